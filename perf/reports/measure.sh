#!/usr/bin/env bash
# Measures the published reports with one build and --full. Each replaces its older perf/reports/DATE*.json.
#
#     measure.sh RAFTWIRE LAST_RELEASE [NAME...]
#
# RAFTWIRE is the command `raftwire`. LAST_RELEASE is that command or the member of the last release.
# For the reports `last-release/NAME`, LAST_RELEASE must be the command.
# Keep both programs in `target`, because the reports name them. A NAME, such as `failover`, selects one report.
# `main` selects the loads of `bench --against etcd`. If a report fails, its older file stays, and the others still run.
set -euo pipefail
[[ $# -ge 2 && -x $1 && -x $2 ]] || { echo "usage: measure.sh RAFTWIRE LAST_RELEASE [NAME...]" >&2 && exit 2; }
raftwire=$(realpath "$1") release=$(realpath "$2") today=$(date +%F)
shift 2
cd -P "$(dirname "$0")/../.."

# These cover the loads of `bench --against etcd`. One report of them all would take hours, and one error would discard it.
main=(kubernetes put range watch-list codec stream commit database)
embed='embed --repetitions 7 --duration 600ms'
declare -A options=(
    [kubernetes]='client --against etcd --operation kubernetes'
    [put]='client --against etcd --operation put'
    [range]='client --against etcd --operation range --clients 1,256'
    [watch-list]='client --against etcd --operation watch,list'
    [codec]='codec --against etcd'
    [stream]='stream --against etcd'
    [commit]='commit --against etcd'
    [database]='database --against etcd'
    [restart]='database --against etcd --objects 500000 --cold'
    [data]='database --data 1GB,10GB'
    [embed]="$embed --proposers 1,32,256,4096"
    [embed-4KiB]="$embed --proposers 64 --bytes 4096"
    [embed-64KiB]="$embed --proposers 8 --bytes 65536"
    [embed-vector]="$embed --proposers 64 --bytes 4096 --vector"
    [embed-packed]="$embed --proposers 1,256,4096 --pack"
    [embed-follower]="$embed --proposers 1,256 --at-follower"
    [embed-prost]="$embed --proposers 1,256 --prost"
    [embed-production]="$embed --proposers 1,256 --production"
    [failover]='failover --against etcd --plot docs/failover.svg'
    [distance-40ms-3]='client --against etcd --clients 1 --round-trip 40ms'
    [distance-40ms-5]='client --against etcd --clients 1 --round-trip 40ms --members 5'
    [distance-2ms]='client --against etcd --clients 1 --round-trip 2ms'
    [distance-adapters-40ms]='embed --proposers 1,1000 --round-trip 40ms'
    [distance-adapters-2ms]='embed --proposers 1 --round-trip 2ms'
    [distance-pods]='client --against etcd --compression --values pods --operation kubernetes --clients 64 --objects 2000 --bandwidth 20Mbit --round-trip 2ms'
    [distance-random]='client --against etcd --compression --values random --operation put --clients 64 --value-bytes 4096 --repetitions 15 --duration 1s'
)
# `codec` and `embed` cannot run another build, so the last release measures these loads by itself.
# That release lacks the options of the other variants of `embed`.
for name in codec embed embed-4KiB embed-64KiB distance-adapters-2ms distance-adapters-40ms; do
    options[last-release/$name]=${options[$name]% --against etcd}
done
[ $# -gt 0 ] || set -- "${!options[@]}"
read -r -a names <<<"${*/#main/${main[*]}}"
for name in "${names[@]}"; do
    [ -n "${options[$name]:-}" ] || { echo "measure.sh: there is no report '$name'. Choose from: main ${!options[*]}" >&2 && exit 2; }
done

# measure PROGRAM ARGUMENT...: prints a report.
measure() {
    # If etcd's programs do not build, the command measures without them, and succeeds. A short run shows that first.
    if [[ $* == *'--against etcd'* ]]; then
        [[ $("$1" bench codec --against etcd --shape 1x64 --duration 5ms --json) == *'"contender":"etcd '* ]] || return 1
    fi
    "$1" bench "${@:2}" --full --json
}

failed=()
for name in "${names[@]}"; do
    read -r -a arguments <<<"${options[$name]}"
    # `data` would take too long with a second build.
    [[ ${arguments[0]} =~ ^(codec|embed)$ || $name == data ]] || arguments+=(--last-release "$release")
    program=$raftwire file=perf/reports/$today-$name.json
    [[ $name != last-release/* ]] || program=$release file=perf/reports/$name.json
    echo "measuring $file"
    report=$(measure "$program" "${arguments[@]}") || { failed+=("$name") && continue; }
    rm -f perf/reports/????-??-??-"$name".json
    # The paths in a published report are relative to the checkout.
    printf '%s\n' "${report//"$PWD/"}" >"$file"
done

# The report `kubernetes` becomes DATE.json. The older DATE.json may hold all main loads, so it stays until each has a report.
has_reports() { for name; do compgen -G "perf/reports/????-??-??-$name.json" >/dev/null || return 1; done; }
if has_reports "${main[@]}"; then
    files=(perf/reports/????-??-??-kubernetes.json)
    rm -f perf/reports/????-??-??.json
    mv "${files[-1]}" "${files[-1]%-kubernetes.json}.json"
fi
[ ${#failed[@]} -eq 0 ] || { echo "measure.sh: these reports failed: ${failed[*]}. Name them to measure them again" >&2 && exit 1; }
