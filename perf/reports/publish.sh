#!/usr/bin/env bash
# Writes the figures of all reports in this folder into README.md, docs/results.md, docs/speed.svg and tables.md.
#
#     publish.sh [perf/reports/NAME.json...]
#
# Of reports that differ only in their date, it takes the one that is named, or else the newest.
# A file without a date counts only if it is named.
# RAFTWIRE may name a built command `raftwire` of this checkout.
set -euo pipefail
cd "$(dirname "$0")/../.."
reports=(perf/reports/[0-9][0-9][0-9][0-9]-??-??*.json "$@") replace=(perf/reports/*-replace.txt)
[ -f "${replace[-1]}" ] || { echo "publish.sh: perf/reports needs a DATE-replace.txt" >&2 && exit 1; }
new=$(mktemp -d)
trap 'rm -r "$new"' EXIT

read -r -a raftwire <<<"${RAFTWIRE:-cargo run --quiet -p raftwire-perf --bin raftwire --}"
# Only the command knows what a loss is. It writes each report again, with the same measurements and today's losses.
for report in "${reports[@]}"; do
    "${raftwire[@]}" bench --from "$report" --json >"$new/report"
    cp "$new/report" "$report"
done

# render PROGRAM OPTION...: runs a jq program of this folder on all reports.
render() { jq -n -r -L perf/reports "${@:2}" -f "perf/reports/$1" "${reports[@]}"; }
render pages.jq -j --rawfile page README.md >"$new/README.md"
render pages.jq -j --rawfile page docs/results.md >"$new/results.md"
render speed.jq >"$new/speed.svg"
render tables.jq --slurpfile released <(cat perf/reports/last-release/*.json) --arg replace "${replace[-1]##*/}" >"$new/tables.md"
# No document changes unless all of them could be rendered.
for file in README.md docs/results.md docs/speed.svg perf/reports/tables.md; do
    cp "$new/${file##*/}" "$file"
done
