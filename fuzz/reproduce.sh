#!/bin/sh
# Runs one input again, or all inputs in a folder: fuzz/reproduce.sh TARGET FILE.
set -eu
test $# -eq 2 || { echo "usage: $0 TARGET FILE" >&2; exit 2; }
test -e "$2" || { echo "error: there is no file '$2'" >&2; exit 2; }
file=$(realpath "$2")
# shellcheck source=fuzz/env.sh
. "$(dirname "$0")/env.sh"

chosen=$(matching "$1")
build "$chosen"
for target in $chosen; do
    # Without -runs=0, libFuzzer would fuzz a folder forever, and add new inputs to it.
    RUST_BACKTRACE=${RUST_BACKTRACE:-1} run_target "$target" -runs=0 "$file"
done
