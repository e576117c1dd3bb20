#!/usr/bin/env bash
# Runs etcd's robustness suite until RUNS runs have passed, and counts the results.
#
#   robustness.sh BIN_DIR [RUNS]
#
# BIN_DIR is the same as for run.sh. RUNS is 200 by default. With 0, the script only prints the counts.
#
# A run is one cluster with one kind of traffic and one fault. Each run adds a line to $WORK/tally.txt, so the next
# call goes on where this one stopped. A run has one of these results:
#
#   passed      etcd's model accepts the requests, the watches and the reads of old revisions
#   violation   the model refuses one of them, or the members have different hashes or logs
#   error       the run failed in another way. For example, a member did not come back after the fault
#   no-verdict  the machine was too busy: the traffic was too slow, or the checker took too long.
#               Or all members ran etcd, or the suite could not merge their logs (see differs_only_by_release)
#
# $WORK/kept has the log of each run that did not pass. For a violation or an error, it also has etcd's report, with
# the clients' histories and the members' data. Only the first 5 reports are kept.
#
# Environment:
#   WORK   folder for everything written (default ~/.cache/etcd-robustness)
#   LIMIT  seconds that one run may take (default 240)
#   TOTAL  seconds after which no further run starts (default 43200)
#
# Exits 0 if RUNS runs passed and the tally has no violation and no error, 1 if not, 2 if a run could not start.
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=.ci/tie.sh
. "$here/../../.ci/tie.sh"
tie "$0" "$@"
work=${WORK:-${XDG_CACHE_HOME:-$HOME/.cache}/etcd-robustness}
tally=$work/tally.txt
# The script gives up after this many runs in a row that did not pass.
misses_max=20
reports_max=5
total=${TOTAL:-43200}
unset TOTAL

die() { echo "robustness.sh: $*" >&2; exit 2; }

[[ $# -ge 1 && $# -le 2 && ${2:-0} =~ ^[0-9]+$ ]] || die "usage: robustness.sh BIN_DIR [RUNS]"
bin=$1 wanted=${2:-200}
[ -x "$bin/etcd" ] || die "no etcd in $bin"
mkdir -p "$work/kept"
exec 9>>"$tally"
flock -n 9 || [ "$wanted" = 0 ] || die "another call uses $work; set WORK to another folder"

# Each scenario is a test, and the members that run the real etcd 3.7. The suite itself draws the fault. In 4 of 10
# exploratory clusters of three, it also lets one or two members run etcd 3.6.
scenarios=()
while read -r traffic regression; do
  scenarios+=("Exploratory/$traffic/ClusterOfSize"{'3 0',3,'3 0 1',1,'3 2'} "Regression/$regression")
done <<END
KubernetesHighTraffic Issue20221
EtcdTrafficDeleteLeases Issue15220
KubernetesLowTraffic Issue15271
EtcdHighTraffic Issue13766
END

# cluster LOG REAL: prints the program with which each member started first.
cluster() {
  sed -nE 's|.*spawning process.*"args": \["[^"]*/([^/"]+)", "--name=[^"]*-([0-9]+)".*|\2 \1|p' "$1" |
    awk -v real="$2" '!seen[$1]++ { print ($2 != "etcd" ? "etcd-3.6" : index(real, $1) ? "etcd-3.7" : "raftwire") }' |
    sort -r | paste -sd +
}

# differs_only_by_release LOG: whether the suite has stopped at the first entry, because only one member wrote its id of 0.
# Each founder writes that entry itself. etcd 3.7 leaves the id out, and etcd 3.6 and raftwire write it.
differs_only_by_release() {
  local changed
  changed=$(LC_ALL=C sed -nE '/mismatching entries on raft index 1,/,/\}\)\)/s/^ +[-+][^[:graph:]]*//p' "$1")
  [ "$changed" = '"\b\x00",' ]
}

# result LOG: prints the result and its reason, with a tab between them.
result() {
  local found errors is_unmerged=false
  local violation='Linearization illegal|(Watch|Serializable) validation failed|hash mismatch'
  local slow='Requiring minimal [0-9.]+ qps' timeout='linearization: (Timeout|DeadlineExceeded)'
  # A line of the test's own, a failed assertion, or a panic of the test or of a member.
  local failure='    (main_test|traffic|execute)\.go:[0-9]+: +[^ ]|\sError: {6}|(^|\): )panic: |panicked at'
  errors=$(grep -aoE "($failure).*" "$1" | grep -vE "$slow|$timeout") || true
  if grep -qa 'Validating linearizable operations' "$1" && ! grep -qa 'Linearization success' "$1"; then
    timeout+='|^panic: test timed out'
    errors=$(grep -vE "$timeout" <<<"$errors") || true
  fi
  if differs_only_by_release "$1"; then
    is_unmerged=true
    errors=$(grep -v 'mismatching entries' <<<"$errors") || true
  else
    violation+='|mismatching entries'
  fi
  if found=$(grep -aoE -m 1 "$violation" "$1"); then
    printf 'violation\t%s\n' "$found"
  elif [ -n "$errors" ]; then
    printf 'error\t%s\n' "$(head -n 1 <<<"$errors" | tr -s '\t\r ' ' ' | cut -c -200)"
  elif "$is_unmerged"; then
    printf 'no-verdict\tetcd 3.7 encodes the first entry in another way\n'
  elif grep -qaE "$timeout" "$1"; then
    printf 'no-verdict\tthe checker took too long\n'
  elif grep -qaE "$slow" "$1"; then
    printf 'no-verdict\ttoo few requests per second\n'
  elif grep -qa '^--- PASS' "$1" &&
    [ "$(grep -acE '(Linearization|(Watch|Serializable) validation) success' "$1")" = 3 ]; then
    printf 'passed\t-\n'
  else
    printf 'error\tthe run ended before all checks\n'
  fi
}

# one NUMBER: does a run, and adds its line to the tally.
one() {
  local test real log fault members verdict reason start=$SECONDS status=0
  read -r test real <<<"${scenarios[($1 - 1) % ${#scenarios[@]}]}"
  SUITES=robustness WORK=$work/last LIMIT=${LIMIT:-240} REAL=$real EXPECT='' RETRY=0 \
    "$here/run.sh" "$bin" "TestRobustness$test\$" >"$work/last.txt" 2>&1 9>&- || status=$?
  [ "$status" -le 1 ] || die "$(cat "$work/last.txt")"
  log=$work/last/log/robustness.TestRobustness${test%%/*}
  members=$(cluster "$log" "$real")
  fault=$(sed -nE 's/.*\sTriggering failpoint.*"failpoint": "([^"]+)".*/\1/p' "$log")
  IFS=$'\t' read -r verdict reason < <(result "$log")
  [[ $verdict != passed || $members = *raftwire* ]] || verdict=no-verdict reason='all members ran etcd'
  if [ "$verdict" = no-verdict ] || [ "$(compgen -G "$work/kept/*/reports" | wc -l)" -ge "$reports_max" ]; then
    rm -rf "$work/last/log/reports"
  fi
  [ "$verdict" = passed ] || { rm -rf "$work/kept/$1" && mv "$work/last/log" "$work/kept/$1"; }
  printf '%s\t%s\t%s\t%s\t%s\t%s\t%s s\t%s\n' "$1" "$verdict" "${members:--}" "$(cut -d / -f 2 <<<"$test")" \
    "${fault:--}" "$(sha256sum <"$bin/etcd" | cut -c -12)" $((SECONDS - start)) "$reason" | tee -a "$tally"
}

count() { awk -F '\t' -v result="$1" '$2 == result { n++ } END { print n + 0 }' "$tally"; }

# table TITLE COLUMN: counts the results for each value in a column of the tally.
table() {
  local row='%-32s %7s %10s %6s %11s\n'
  # shellcheck disable=SC2059 # The format is a constant.
  printf "\n$row" "$1" passed violation error no-verdict
  awk -F '\t' -v column="$2" -v row="$row" '
    { values[$column]; n[$column, $2]++ }
    END { for (v in values) printf row, v, n[v, "passed"] + 0, n[v, "violation"] + 0, n[v, "error"] + 0, n[v, "no-verdict"] + 0 }
  ' "$tally" | sort
}

misses=0
while [ "$(count passed)" -lt "$wanted" ] && [ "$misses" -lt "$misses_max" ]; do
  if [ "$SECONDS" -ge "$total" ]; then
    echo "stopped after $SECONDS s: call the script again to go on" >&2
    break
  fi
  before=$(count passed)
  one $(($(wc -l <"$tally") + 1))
  if [ "$(count passed)" = "$before" ]; then misses=$((misses + 1)); else misses=0; fi
done
[ "$misses" -lt "$misses_max" ] || echo "gave up: the last $misses runs did not pass" >&2

table cluster 3
table traffic 4
table fault 5
table 'SHA-256 of the program' 6
echo
echo "$(count passed) passed, $(count violation) violations, $(count error) errors, $(count no-verdict) without a verdict: $tally"
[ "$(count passed)" -ge "$wanted" ] && [ "$(count violation)" = 0 ] && [ "$(count error)" = 0 ]
