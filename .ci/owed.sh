# shellcheck shell=bash
# Knows which steps are owed: those whose inputs have changed since they last passed on this machine.
# `.ci/run` sources this file. A step names its inputs as paths for git:
#
#     # inputs: src benches Cargo.toml Cargo.lock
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

# A step without inputs is always owed.
is_owed() {
    [ -z "$(header "$1" inputs)" ] || [ "$(cat "$records/$1.inputs" 2>/dev/null)" != "$(inputs_hash "$1")" ]
}

# record STEP HASH: remembers the inputs with which the step has passed. An empty hash makes it owed again.
record() { mkdir -p "$records" && echo "$2" >"$records/$1.inputs"; }

# owed STEP...: prints those that are owed.
owed() {
    local step
    for step in "$@"; do ! is_owed "$step" || echo "$step"; done
}

print_owed() {
    local names
    names=$(owed "$@" | xargs)
    printf '\nlong steps that are owed: %s\n' "${names:-none}"
}
