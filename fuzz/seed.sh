#!/bin/sh
# Makes the committed corpora anew: fuzz/seed.sh. Takes the seeds made from testdata, the
# corpora, and what fuzz/run.sh found, and keeps the fewest inputs that cover the same code.
set -eu
# shellcheck source=fuzz/env.sh
. "$(dirname "$0")/env.sh"

smaller=$(mktemp -d)
trap 'rm -rf "$smaller"' EXIT
cargo run --quiet --manifest-path fuzz/Cargo.toml --example seed
build "$(targets)"
for target in $(targets); do
    mkdir -p "$smaller/$target" "$found/$target"
    # `cargo fuzz cmin` keeps several times as many files.
    run_target "$target" "$smaller/$target" "fuzz/corpus/$target" \
        "$found/$target" -set_cover_merge=1 -use_counters=0
    rm -r "fuzz/corpus/$target"
    mv "$smaller/$target" fuzz/corpus/
done

# These test memory and numbers that are one too large, which no coverage shows.
cargo run --quiet --manifest-path fuzz/Cargo.toml --example seed -- kept
