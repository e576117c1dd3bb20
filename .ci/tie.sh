# shellcheck shell=bash
# Ties processes to a script, so that they end with it, also if it gets SIGKILL. A script begins with:
#
#     . .ci/tie.sh
#     tie PATH_OF_THE_SCRIPT "$@"
#
# The script starts again with a mark in its environment, which all its processes inherit. A keeper in another session
# waits for the end of the script. Then it ends each process that has the mark. A mount namespace ends with its last process.

tie() {
    # A member warns of each unknown variable that begins with RAFTWIRE_.
    local name=TIED_TO_SCRIPT_$$
    [ -n "${!name:-}" ] || exec env "$name=$RANDOM$RANDOM" "$BASH" "$@"
    local mark=$name=${!name}
    if ! grep -qzxF "$mark" "/proc/$$/environ"; then
        echo "$1: /proc does not show this script, so its processes would survive a SIGKILL" >&2
        return
    fi
    env -u "$name" setsid --fork "$BASH" -c "$(declare -f keep); keep $$ $mark" </dev/null &>/dev/null
}

# keep PROCESS MARK
keep() {
    local round marked
    # The keeper of an outer script sends SIGTERM to this one too.
    trap '' TERM
    # If grep itself fails, the script may still run.
    while grep -qzxF "$2" "/proc/$1/environ" || { [ $? != 1 ] && [ -r "/proc/$1/environ" ] && ! grep -qs ') Z ' "/proc/$1/stat"; }; do
        sleep 0.5
    done
    for round in {0..99}; do
        mapfile -t marked < <(grep -lzxF "$2" /proc/[0-9]*/environ | cut -d / -f 3)
        [ ${#marked[@]} -gt 0 ] || return 0
        # The processes get three seconds to remove their files. A stopped process needs SIGCONT for that.
        if [ "$round" -lt 30 ]; then
            [ $((round % 10)) != 0 ] || kill -TERM "${marked[@]}"
            kill -CONT "${marked[@]}"
        else
            kill -KILL "${marked[@]}"
        fi
        sleep 0.1
    done
}
