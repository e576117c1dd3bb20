#!/usr/bin/env bash
# usage: test.sh PROGRAM
# Runs the tests of one mutant up to the first failure, the quick ones first. Cargo calls this script as its runner.
set -euo pipefail
# A mutant may loop or allocate without end. The limits are 4 GiB, and several times the CPU seconds that the tests need.
ulimit -c 0 -v $((4 << 20)) -t 60
# With a fixed seed, a mutant has the same result in each run.
export PROPTEST_CASES=16 PROPTEST_RNG_SEED=1 PROPTEST_MAX_SHRINK_ITERS=0 PROPTEST_DISABLE_FAILURE_PERSISTENCE=1
export RUST_BACKTRACE=0 RUSTC_BOOTSTRAP=1
tests=("$1" -Zunstable-options --fail-fast --test-threads=1)
# The first only reads the sources. The other two take longer than all the rest together.
tests+=(--skip=boundary:: --skip=fuzzing:: --skip=rejects_a_message_with_too_many_entries)
slow=(corpus:: memory:: http_tests:: properties:: every_session_however ignores_an_error too_many)
(ulimit -t 10 && "${tests[@]}" "${slow[@]/#/--skip=}")
"${tests[@]}" "${slow[@]}"
