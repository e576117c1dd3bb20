#!/bin/sh
# Fuzzes every target for 10 seconds, or for SECONDS: fuzz/smoke.sh [SECONDS [TARGET]]. For CI: new inputs are
# dropped. Each processor fuzzes a target at a time. A failure prints how to reproduce it.
# The targets member_* run only if TARGET names one, because they take minutes to compile.
set -eu
. "$(dirname "$0")/env.sh"

seconds=${1:-10}
if [ $# -lt 2 ]; then
    fuzz/build.sh
    targets | grep -v ^member_ | xargs -P "$(nproc)" -n 1 fuzz/smoke.sh "$seconds"
    exit
fi
target=$2
new=$(mktemp -d)
trap 'rm -rf "$new"' EXIT
fuzz "$target" "$new/$target" "$seconds" -print_final_stats=1 >"$new/log" 2>&1 || {
    cat "$new/log"
    echo "FAILED: $target. To reproduce: fuzz/reproduce.sh $target fuzz/artifacts/$target/FILE" >&2
    ls "fuzz/artifacts/$target" >&2
    # xargs starts no other target.
    exit 255
}
echo "== $target: $(sed -n 's/.*number_of_executed_units: */runs /p; s/^Done/done/p' "$new/log" | xargs)"
