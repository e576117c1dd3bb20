#!/bin/sh
# Replays the corpora through etcd's own decoders, 3.6's and 3.7's, and compares: fuzz/replay-etcd.sh.
# Needs Go; what may differ, and why, is listed in fuzz/examples/replay.rs.
# RAFTWIRE_PEERS may name a folder with the programs of perf/peers/go/build.sh. Otherwise they are built.
set -eu
cd "$(dirname "$0")/.."

peers=${RAFTWIRE_PEERS:-}
if [ -z "$peers" ]; then
    peers=$(mktemp -d)
    trap 'rm -rf "$peers"' EXIT
    perf/peers/go/build.sh "$peers"
fi
# With the variable of the other scripts, cargo reuses the procedural macros that they compiled.
RUSTC_BOOTSTRAP=1 cargo run --quiet --manifest-path fuzz/Cargo.toml --example replay -- \
    "3.6=$peers/peer-3.6" "3.7=$peers/peer-3.7"
