#!/bin/sh
# Makes the committed corpora anew: fuzz/seed.sh. Takes the seeds made from testdata, the
# corpora, and what fuzz/run.sh found, and keeps the fewest inputs that cover the same code.
set -eu
# shellcheck source=fuzz/env.sh
. "$(dirname "$0")/env.sh"

[ $# -eq 0 ] || refuse "usage: fuzz/seed.sh. It takes no arguments, and rewrites the corpora of all targets."

# merge FOLDER...: adds the inputs that cover new code. `cargo fuzz cmin` keeps several times as many files.
merge() {
    run_target "$target" "$smaller/$target" "$@" -set_cover_merge=1 -use_counters=0
}

smaller=$(mktemp -d)
trap 'rm -rf "$smaller"' EXIT
cargo run --quiet --manifest-path fuzz/Cargo.toml --example seed
build "$(targets)"
for target in $(targets); do
    mkdir -p "$smaller/$target" "$found/$target" "$smaller/raw-$target"
    # The raw inputs are chosen first. A recipe must not replace one, because its meaning changes with its generator.
    for input in "fuzz/corpus/$target"/* "$found/$target"/*; do
        if [ -f "$input" ] && [ "$(od -An -N1 -tx1 "$input" | tr -d ' ')" != be ]; then
            cp "$input" "$smaller/raw-$target/"
        fi
    done
    merge "$smaller/raw-$target"
    merge "fuzz/corpus/$target" "$found/$target"
    rm -r "fuzz/corpus/$target"
    mv "$smaller/$target" fuzz/corpus/
done

# These test memory and numbers that are one too large, which no coverage shows.
cargo run --quiet --manifest-path fuzz/Cargo.toml --example seed -- kept
