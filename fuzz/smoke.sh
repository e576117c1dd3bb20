#!/bin/sh
# Fuzzes for CI, 10 seconds for each target by default: new inputs are dropped. Each processor fuzzes a target at a time.
# The targets member_* run only if TARGET names them, because they take minutes to compile.
set -eu
# shellcheck source=fuzz/env.sh
. "$(dirname "$0")/env.sh"

usage="usage: fuzz/smoke.sh [SECONDS [TARGET]]. TARGET may be a pattern such as 'member_*'."
[ $# -le 2 ] || refuse "$usage"
seconds=${1:-10}
check_seconds "$seconds"
chosen=$(matching "${2:-$(targets | grep -v ^member_)}")

build "$chosen"
new=$(mktemp -d)
trap 'rm -rf "$new"' EXIT
# After status 255, xargs starts no other target.
# shellcheck disable=SC2016 # the inner shell expands these
echo "$chosen" | xargs -P "$(nproc)" -I {} \
    sh -euc '. fuzz/env.sh; fuzz "$@" || exit 255' fuzz/smoke.sh {} "$new" "$seconds"
