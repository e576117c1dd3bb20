# Sourced by the scripts beside it: which targets there are, and how to compile and run one.
#
# The scripts pass the flags of cargo-fuzz to stable Rust themselves, because installing that tool takes minutes.
# No sanitizer: the crate forbids unsafe code, and overflow checks and debug assertions are on.
# `SANITIZER=address fuzz/run.sh ...` works as well, at a tenth of the speed (`raftpb_message`).
# shellcheck shell=sh disable=SC2034,SC2154 # the scripts read `found`, and set `usage`

cd "$(dirname "$0")/.." || exit
# For the sanitizers. With the same value in all scripts, cargo reuses the procedural macros.
export RUSTC_BOOTSTRAP=1

# New inputs of `fuzz/run.sh`, a directory for each target.
found=fuzz/target/found

# refuse LINE...: ends the script, because it was called wrongly or a tool is missing.
refuse() {
    printf '%s\n' "$@" >&2
    exit 2
}

command -v cargo >/dev/null || refuse "error: cargo is missing. Install Rust from https://rustup.rs"
host=$(rustc -vV | sed -n 's/^host: //p')
build_folder=${CARGO_TARGET_DIR:-fuzz/target}

targets() {
    sed -n 's/^ *{ name = "\([a-z0-9_]*\)".*/\1/p' fuzz/Cargo.toml
}

# matching NAMES: prints the targets with these names. A name may be a pattern, such as 'http_*'.
matching() (
    set -f
    for pattern in $1; do
        targets | grep -xe "$(printf '%s\n' "$pattern" | sed 's/[^a-z0-9_*]/-/g; s/\*/.*/g')" ||
            refuse "error: there is no target '$pattern'. The targets are:" "$(targets | xargs -n 6 echo ' ')"
    done
)

check_seconds() {
    case $1 in
    *[!0-9]* | ??????????*) refuse "error: SECONDS must be a whole number of at most 9 digits, not '$1'" "$usage" ;;
    esac
}

# build TARGETS: compiles these targets, with only the features that they need.
build() (
    compiler=${CXX:-c++}
    command -v "${compiler%% *}" >/dev/null ||
        refuse "error: libFuzzer needs a C++ compiler, and '$compiler' is missing. Install g++ or clang, or set CXX."
    names=$1
    set --
    for name in $names; do
        feature=$(sed -n "s/.*{ name = \"$name\".*required-features = \[\"\(.*\)\"\].*/\1/p" fuzz/Cargo.toml)
        set -- "$@" --bin "$name" --features "$feature"
    done
    options='--cfg fuzzing -Cdebug-assertions -Cpasses=sancov-module -Cllvm-args=-simplifycfg-branch-fold-threshold=0'
    for kind in level=4 inline-8bit-counters pc-table; do
        options="$options -Cllvm-args=-sanitizer-coverage-$kind"
    done
    # Traced comparisons help to guess bytes. The codecs of streams get generated sessions, and are twice as fast without.
    if echo "$names" | grep -qvxE '(msgappv2|msgapp|message|groups)_(de|en)code'; then
        options="$options -Cllvm-args=-sanitizer-coverage-trace-compares"
        case $host in *-linux-*) options="$options -Cllvm-args=-sanitizer-coverage-stack-depth" ;; esac
    fi
    [ "${SANITIZER:-none}" = none ] || options="$options -Zsanitizer=$SANITIZER"
    # With --target, build scripts and macros do not get these options.
    RUSTFLAGS="$options ${RUSTFLAGS:-}" cargo build --manifest-path fuzz/Cargo.toml --release --no-default-features \
        --target "$host" --target-dir "$build_folder" "$@"
)

# run_target TARGET ARGUMENT...: runs a compiled target.
run_target() (
    name=$1
    shift
    mkdir -p "fuzz/artifacts/$name"
    export ASAN_OPTIONS="detect_odr_violation=0:${ASAN_OPTIONS:-}"
    # By default, libFuzzer reports an endless loop only after 20 minutes. OSS-Fuzz also allows 25 seconds.
    "$build_folder/$host/release/$name" -timeout=25 -artifact_prefix="fuzz/artifacts/$name/" "$@"
)

# dictionary TARGET: makes a dictionary of the words on stdin, and prints its path.
dictionary() {
    mkdir -p fuzz/target
    sort -u | sed 's/.*/"&"/' >"fuzz/target/$1.dict"
    echo "fuzz/target/$1.dict"
}

# The flags of libFuzzer for a target. Longer inputs than these find nothing a shorter one does not,
# but for a decoder's blocks and lists, and the trailers of a body, which need some length.
flags() {
    # Inputs grow slowly. That is the default only without a custom mutator.
    echo -len_control=100
    case $1 in
    wal_read | snap_read) echo "-max_len=8192" ;;
    http2_connection | member_grpc | packs) echo "-max_len=4096" ;;
    member_json) echo "-max_len=4096 -dict=$(grep -rhoE '[A-Za-z_]+ = [0-9]' proto/etcd | cut -d ' ' -f 1 | dictionary "$1")" ;;
    member_config) echo "-max_len=4096 -dict=$(grep -oE -- '--[a-z][a-z0-9-]+' docs/flags.md | cut -c 3- | dictionary "$1")" ;;
    certificates) echo "-max_len=8192" ;;
    serde_decode) echo "-max_len=4096 -dict=fuzz/dict/serde.dict" ;;
    snapshot_parts) echo "-max_len=98" ;;
    call_frames) echo "-max_len=512" ;;
    bolt_open) echo "-max_len=16386" ;;
    # Nearly each session runs some loop a new number of times. Keeping and weighing all these took two thirds of the time.
    *_decode | *_encode | framed | stream_receive) echo "-dict=fuzz/dict/stream.dict -max_len=16384 -entropic=0 -use_counters=0 -reduce_inputs=0" ;;
    http_body) echo "-dict=fuzz/dict/http.dict -max_len=20480" ;;
    *_connection) echo "-dict=fuzz/dict/http.dict -max_len=4096" ;;
    http_*) echo "-dict=fuzz/dict/http.dict -max_len=2048" ;;
    craft) echo "-dict=fuzz/dict/craft.dict -max_len=4096" ;;
    raftpb_*) echo "-dict=fuzz/dict/raftpb.dict -max_len=4096" ;;
    *) echo "-max_len=1024" ;;
    esac
}

# fuzz TARGET DIR SECONDS: prints a summary, or the failure. New inputs go to DIR/TARGET, and libFuzzer's output to
# DIR/TARGET.log. libFuzzer writes to the first directory only, so the committed corpus stays as it is.
fuzz() (
    new=$2/$1 log=$2/$1.log
    mkdir -p "$new"
    # shellcheck disable=SC2046 # flags are words
    if ! run_target "$1" "$new" "fuzz/corpus/$1" $(flags "$1") -max_total_time="$3" >"$log" 2>&1; then
        grep -v '^#[0-9]*.\(NEW\|REDUCE\|pulse\)' "$log" >&2
        input=$(sed -n 's/.*Test unit written to //p' "$log")
        echo "FAILED: $1.${input:+ To reproduce: fuzz/reproduce.sh $1 $input}" >&2
        exit 1
    fi
    awk -v name="$1" '$2 == "DONE" { edges = $4 }
        $1 == "Done" { print name ": no failure in " $2 " inputs and " $5 " s, which reached " edges " branches" }' "$log"
)
