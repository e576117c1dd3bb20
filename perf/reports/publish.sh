#!/usr/bin/env bash
# Writes the figures of a report into README.md and BENCHMARKING.md: publish.sh perf/reports/NAME.json [MORE.json...]
set -euo pipefail
cd "$(dirname "$0")/../.."
figures=$(mktemp)
trap 'rm "$figures"' EXIT
for file in README.md BENCHMARKING.md; do
    jq -r --arg file "$file" --arg report "$1" -f perf/reports/tables.jq "$@" >"$figures"
    # Replaces what is between the marks.
    sed -i -e "/<!-- figures -->/r $figures" -e '/<!-- figures -->/,/<!-- \/figures -->/{//!d}' "$file"
done
