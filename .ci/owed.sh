# shellcheck shell=bash
# Knows which steps are owed: those whose inputs have changed since they last passed on this machine.
# `.ci/run` sources this file. A step names its inputs as paths for git, and a long step also names its time:
#
#     # inputs: src benches Cargo.toml Cargo.lock
#     # minutes: 5
#
# The step's own file, the scripts that all steps share, and the version of Rust are inputs of each step.

# shellcheck source=.ci/tools.sh
. .ci/tools.sh
records=$cache/steps
rust=$(rustc -vV 2>&1)

# header STEP NAME: prints the value of the line `# NAME: value`, if the step has one.
header() { sed -n "s/^# $2: //p" ".ci/steps/$1"; }

files() { git ls-files -z --cached --others --exclude-standard -- "$@"; }

# check_inputs STEP: fails if an input names no file. After a rename, the step would otherwise miss the changes there.
check_inputs() {
    local input inputs
    read -r -a inputs <<<"$(header "$1" inputs)"
    for input in "${inputs[@]}"; do
        [ "$(files "$input" | wc -c)" -eq 0 ] || continue
        echo ".ci/run: the input '$input' of .ci/steps/$1 names no file; correct its line '# inputs:'" >&2
        return 1
    done
}

# inputs_hash STEP: changes if an input is edited, added, deleted or made executable, also before a commit.
inputs_hash() {
    local inputs names
    read -r -a inputs <<<"$(header "$1" inputs)"
    mapfile -d '' names < <(files "${inputs[@]}" ".ci/steps/$1" .ci/{lib,tools,tie}.sh | LC_ALL=C sort -z)
    {
        echo "$rust"
        sha256sum -- "${names[@]}"
        find "${names[@]}" -maxdepth 0 -perm -u+x
    } 2>/dev/null | sha256sum | cut -c -32
}

# Whether the step has failed with today's inputs, and has not passed since.
is_failing() { [ "$(cat "$records/$1.inputs" 2>/dev/null)" = "failed $(inputs_hash "$1")" ]; }

# A step without inputs is always owed.
is_owed() {
    [ -z "$(header "$1" inputs)" ] || [ "$(cat "$records/$1.inputs" 2>/dev/null)" != "$(inputs_hash "$1")" ]
}

# record STEP KIND VALUE: KIND is `inputs` for their hash, `passed` for the time of day, or `seconds` for the duration.
record() { mkdir -p "$records" && echo "$3" >"$records/$1.$2"; }

# expected_seconds STEP: how long the step took on this machine, or else the time that it names.
expected_seconds() {
    grep -sxE '[0-9]+' "$records/$1.seconds" || echo $(($(header "$1" minutes) * 60))
}

# passed_at STEP: the time at which the step last passed, in seconds since 1970. 0 means never.
passed_at() { grep -sxE '[0-9]+' "$records/$1.passed" || echo 0; }

# owed STEP...: prints those that are owed. The one that has waited longest comes first.
owed() {
    local step
    for step in "$@"; do
        ! is_owed "$step" || echo "$(passed_at "$step") $step"
    done | LC_ALL=C sort -n | cut -d ' ' -f 2
}

# print_owed STEP...: prints a line for each that is owed, and how to run them.
print_owed() {
    local step at total=0 seconds
    for step in $(owed "$@"); do
        [ "$total" -gt 0 ] || printf '\nstill owed:\n'
        at=$(passed_at "$step") seconds=$(expected_seconds "$step")
        if [ "$at" -eq 0 ]; then at=never; else at=$(date -d "@$at" '+%F %R'); fi
        printf '%-16s about %2d min, last passed: %s\n' "$step" $((seconds / 60 + 1)) "$at"
        total=$((total + seconds / 60 + 1))
    done
    if [ "$total" -eq 0 ]; then
        printf '\nno long step is owed\n'
    else
        echo "'.ci/run --owed' runs them in about $total minutes, and '.ci/run --owed MINUTES' runs a part"
    fi
}
