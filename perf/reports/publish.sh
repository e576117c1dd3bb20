#!/usr/bin/env bash
# Writes the figures of a report into README.md and docs/results.md: publish.sh perf/reports/NAME.json [MORE.json...]
# Without arguments, it writes the tables again from the reports that docs/results.md names.
# RAFTWIRE may name a built command `raftwire` of this checkout.
set -euo pipefail
cd "$(dirname "$0")/../.."
if [ $# -eq 0 ]; then
    named=$(sed -nE 's|^- \[[^]]*\]\(\.\./(perf/reports/[^)]*json)\):.*|\1|p' docs/results.md)
    grep -vE -e '-(embed|distance|failover)' <<<"$named" | xargs -r perf/reports/publish.sh
    for mark in embed distance failover; do sed -n "/-$mark/p" <<<"$named" | xargs -r perf/reports/publish.sh; done
    exit
fi
figures=$(mktemp)
trap 'rm "$figures"' EXIT
read -r -a raftwire <<<"${RAFTWIRE:-cargo run --quiet -p raftwire-perf --bin raftwire --}"
# Only the command knows what a loss is. It writes each report again, with the same measurements and today's losses.
for report; do
    "${raftwire[@]}" bench --from "$report" --json >"$figures"
    cat "$figures" >"$report"
done
mark=figures
[[ ! ${1##*/} =~ -(embed|distance|failover) ]] || mark=${BASH_REMATCH[1]}
files=$(grep -lxF "<!-- $mark -->" README.md docs/results.md) || { echo "publish.sh: no document has <!-- $mark -->" >&2 && exit 1; }
for file in $files; do
    jq -r --arg mark "$mark" --arg file "$file" -f perf/reports/tables.jq "$@" >"$figures"
    # Replaces what is between the marks.
    sed -i -e "/<!-- $mark -->/r $figures" -e "/<!-- $mark -->/,/<!-- \/$mark -->/{//!d}" "$file"
done
