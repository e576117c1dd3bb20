#!/usr/bin/env bash
# Writes the figures of a report into README.md and docs/results.md: publish.sh perf/reports/NAME.json [MORE.json...]
set -euo pipefail
cd "$(dirname "$0")/../.."
figures=$(mktemp)
trap 'rm "$figures"' EXIT
mark=figures files=(README.md docs/results.md)
[[ $1 != *-embed* ]] || mark=embed files=(docs/results.md)
for file in "${files[@]}"; do
    jq -r --arg file "$file" --arg report "$1" -f perf/reports/tables.jq "$@" >"$figures"
    # Replaces what is between the marks.
    sed -i -e "/<!-- $mark -->/r $figures" -e "/<!-- $mark -->/,/<!-- \/$mark -->/{//!d}" "$file"
done
