#!/bin/sh
# Compiles fuzz targets, and runs one after the other. It needs stable Rust and a C++ compiler.
set -eu
# shellcheck source=fuzz/env.sh
. "$(dirname "$0")/env.sh"

usage="usage: fuzz/run.sh [TARGET [SECONDS]]
By default it runs all targets, for 60 seconds each. 0 seconds are no limit. TARGET may be a pattern such as 'http_*':
$(targets | xargs -n 6 echo ' ')"
case ${1:-} in -h | --help) echo "$usage" && exit ;; esac
[ $# -le 2 ] || refuse "$usage"
chosen=$(matching "${1:-*}")
seconds=${2:-60}
check_seconds "$seconds"

echo "Compiling. The first time, this takes a few minutes."
build "$chosen"
for target in $chosen; do
    echo "Fuzzing $target for $seconds s, from the inputs in fuzz/corpus/$target. libFuzzer writes to $found/$target.log."
    fuzz "$target" "$found" "$seconds"
done
echo "No failure. The next run also starts from the new inputs in $found, which git ignores."
