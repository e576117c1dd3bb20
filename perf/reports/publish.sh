#!/usr/bin/env bash
# Measures the reports of this folder, and writes their figures into README.md, docs/results.md and docs/speed.svg.
#
#     publish.sh [NAME...]
#
# Without a NAME, such as `failover`, it measures all reports. If one fails, its older file stays, and the others still run.
set -euo pipefail
cd -P "$(dirname "$0")/../.."
last_release=$(sed -n 's/^released=//p' .ci/lib.sh)
target=${CARGO_TARGET_DIR:-target}
raftwire=$target/release/raftwire
release="--last-release $target/$last_release/bin/raftwire"

embed='embed --repetitions 7 --duration 600ms'
service='embed --repetitions 7 --duration 1s --service'
client='client --against etcd --no-tmpfs'
declare -A options=(
    [codec]='codec --against etcd --shape 1x64,64x1KiB'
    [stream]="stream --against etcd --shape 1x256,64x1KiB,1x1MiB $release"
    [service]=$service
    [service-follower]="$service --at-follower"
    [embed]="$embed --proposers 1,256"
    [embed-packed]="$embed --proposers 256 --pack"
    [embed-follower]="$embed --proposers 256 --at-follower"
    [many-groups]="embed --repetitions 7 --duration 1s --many-groups 1,1000,10000"
    [openraft-groups]="embed --repetitions 7 --duration 1s --openraft-groups 1000"
    [put]="$client --operation put --clients 1,256 $release"
    [put-1MiB]="$client --operation put --clients 4 --value-bytes 1048576 $release"
    [range]="$client --operation range --clients 256 $release"
    [kubernetes]="$client --operation kubernetes --clients 64 $release"
    [distance]="$client --operation put,keep-alive --clients 1 --round-trip 40ms"
    [compression]="$client --operation kubernetes --clients 64 --objects 2000 --values pods --compression --bandwidth 20Mbit --round-trip 2ms"
    [restart]="database --against etcd --objects 500000 --cold $release"
    [failover]='failover --against etcd --fault kill --fault pause --fault hung-log --plot docs/failover.svg'
)
[ $# -gt 0 ] || set -- "${!options[@]}"
chosen=
for name; do
    [ -n "${options[$name]:-}" ] || { echo "publish.sh: there is no report '$name'. Choose from: ${!options[*]}" >&2 && exit 2; }
    chosen+=" ${options[$name]}"
done

cargo build --quiet --locked --release -p raftwire-perf -p raftwire-embedded
if [[ $chosen == *--last-release* && ! -x $target/$last_release/bin/raftwire ]]; then
    cargo install --quiet --locked --git "file://$PWD" --rev "$last_release" --root "$target/$last_release" raftwire-perf
fi
# If etcd's programs do not build, the command measures without them, and succeeds. A short run shows that first.
if [[ $chosen == *--against* && $("$raftwire" bench codec --against etcd --shape 1x64 --duration 5ms --json) != *'"contender":"etcd '* ]]; then
    echo "publish.sh: etcd's programs do not build. They need Go and a Go module proxy" >&2 && exit 1
fi

failed=()
for name; do
    echo "measuring $name"
    read -r -a arguments <<<"${options[$name]}"
    report=$("$raftwire" bench "${arguments[@]}" --full --json) || { failed+=("$name") && continue; }
    # The command succeeds although it has left out a load, for example without strace.
    if grep -oE '"[^"]* not measured: [^"]*"' <<<"$report" >&2; then failed+=("$name") && continue; fi
    # The paths in a published report are relative to the checkout.
    printf '%s\n' "${report//"$PWD/"}" >"perf/reports/$name.json"
done
"$raftwire" bench-publish .
[ ${#failed[@]} -eq 0 ] || { echo "publish.sh: these reports failed: ${failed[*]}. Name them to measure them again" >&2 && exit 1; }
