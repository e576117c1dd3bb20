#!/usr/bin/env bash
# Tests which reports perf/reports/publish.sh takes. It works on a copy, and needs jq.
#
#     publish.sh RAFTWIRE
set -euo pipefail
RAFTWIRE=$(realpath "${1:?usage: publish.sh RAFTWIRE}")
export RAFTWIRE
cd "$(dirname "$0")/../.."
copy=$(mktemp -d)
trap 'rm -r "$copy"' EXIT
cp -r --parents README.md docs/results.md docs/speed.svg perf/reports "$copy"
cd "$copy/perf/reports"
main=(????-??-??.json)

fail() { echo "$1" >&2 && exit 1; }

# kept SECONDS: adds a copy of the main report that began that much later. Prints what is left of the main report.
kept() {
    jq ".run.started_unix_s += $1" "${main[-1]}" >"$copy/2000-01-01-again.json"
    jq -n -L . 'include "figures"; reports[0]
        | .loads + .losses + .unclear_losses + (.verdicts | map(select(.outcome != "no_figure"))) | length' \
        "${main[-1]}" "$copy/2000-01-01-again.json"
}
[ "$(kept 1)" -eq 0 ] || fail "a newer run must replace loads, losses and verdicts"
[ "$(kept -1)" -gt 0 ] || fail "an older run must not replace a newer one"

cp "${main[-1]}" mine.json
./publish.sh
! grep -qF mine.json tables.md || fail "a file without a date must not count unasked"
./publish.sh perf/reports/mine.json
grep -qF mine.json tables.md || fail "a named file must count"
