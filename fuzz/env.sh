# Sourced by the scripts beside it: where things are, and how targets are built.
#
# Targets build with the toolchain at hand: cargo-fuzz needs two flags that stable rustc keeps back.
# No sanitizer: the crate forbids unsafe code, and overflow checks and debug assertions are on.
# `SANITIZER=address fuzz/run.sh ...` works as well, at a tenth of the speed (`raftpb_message`).

cd "$(dirname "$0")/.."
export RUSTC_BOOTSTRAP=1
SANITIZER=${SANITIZER:-none}
# cargo-fuzz ignores this variable, with which CI saves time.
[ "${CARGO_PROFILE_RELEASE_DEBUG:-}" != false ] || export RUSTFLAGS="${RUSTFLAGS:--Cdebuginfo=0}"
CARGO_FUZZ_VERSION=0.13.2

. .ci/tools.sh
cargo_tool cargo-fuzz "$CARGO_FUZZ_VERSION"

targets() {
    cargo fuzz list
}

# run_target TARGET ARGUMENT...: compiles a target, and runs it.
run_target() {
    case $1 in member_*) set -- --features member "$@" ;; esac
    cargo fuzz run -s "$SANITIZER" "$@"
}

# dictionary TARGET: makes a dictionary of the words on stdin, and prints its path.
dictionary() {
    mkdir -p fuzz/target
    sort -u | sed 's/.*/"&"/' >"fuzz/target/$1.dict"
    echo "fuzz/target/$1.dict"
}

# The flags of libFuzzer for a target. Longer inputs than these find nothing a shorter one does not,
# but for a decoder's blocks and lists, and the trailers of a body, which need some length.
flags() {
    case $1 in
    wal_read | snap_read) echo "-max_len=8192" ;;
    http2_connection | member_grpc) echo "-max_len=4096" ;;
    member_json) echo "-max_len=4096 -dict=$(grep -rhoE '[A-Za-z_]+ = [0-9]' proto/etcd | cut -d ' ' -f 1 | dictionary "$1")" ;;
    member_config) echo "-max_len=4096 -dict=$(grep -oE -- '--[a-z][a-z0-9-]+' docs/flags.md | cut -c 3- | dictionary "$1")" ;;
    snapshot_parts) echo "-max_len=98" ;;
    call_frames) echo "-max_len=256" ;;
    bolt_open) echo "-max_len=16386" ;;
    *_decode | framed | stream_receive) echo "-dict=fuzz/dict/stream.dict -max_len=16384" ;;
    http_body) echo "-dict=fuzz/dict/http.dict -max_len=20480" ;;
    *_connection) echo "-dict=fuzz/dict/http.dict -max_len=4096" ;;
    http_*) echo "-dict=fuzz/dict/http.dict -max_len=2048" ;;
    craft) echo "-dict=fuzz/dict/craft.dict -max_len=4096" ;;
    raftpb_*) echo "-dict=fuzz/dict/raftpb.dict -max_len=4096" ;;
    *) echo "-max_len=1024" ;;
    esac
}

# New inputs of `fuzz/run.sh`, a directory for each target.
found=fuzz/target/found

# fuzz TARGET DIR SECONDS [FLAG...]: new inputs go to DIR. libFuzzer writes to the first directory only,
# so the committed corpus stays as it is.
fuzz() (
    target=$1 new=$2 seconds=$3
    shift 3
    mkdir -p "$new"
    # shellcheck disable=SC2046 # flags are words
    run_target "$target" "$new" "fuzz/corpus/$target" -- \
        $(flags "$target") -max_total_time="$seconds" "$@"
)
