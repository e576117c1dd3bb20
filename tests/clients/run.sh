#!/usr/bin/env bash
# Runs tests that others wrote, unchanged, against an etcd server: tests/clients/run.sh PROGRAM [WORK]
#
# - h2spec, for HTTP/2 and HPACK.
# - A watch of OpenStack's library etcd3gw. The library is unchanged, and etcd3gw_watch.py calls it.
# - The tests of the Rust library etcd-client. They connect to port 2379, so all runs in a network namespace.
#
# Needs Go, Python with venv, curl, jq, protoc, unshare and ip, and root or unprivileged user namespaces. WORK gets the logs.
# The folder BUILT keeps what is compiled (default: that of CI, ~/.cache/raftwire-ci).
set -euo pipefail
program=$(realpath "$1")
work=$(mkdir -p "${2:-target/clients}" && realpath "${2:-target/clients}")

client_version=0.21.1
h2spec_version=v2.2.1+incompatible
built=$(realpath -m "${BUILT:-${XDG_CACHE_HOME:-$HOME/.cache}/raftwire-ci}")
client=$built/etcd-client-$client_version
h2spec=$built/h2spec-$h2spec_version/h2spec
here=$(dirname "$(realpath "$0")")
venv=$built/etcd3gw-$({ python3 --version && cat "$here/requirements.txt"; } | sha256sum | cut -c -16)
client_tests() {
    (cd "$client" && CARGO_TARGET_DIR=$client/target CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false \
        cargo test --quiet --test client --test namespace "$@")
}

if [ -z "${IN_NAMESPACE:-}" ]; then
    if [ ! -d "$client" ]; then
        mkdir -p "$work/source" "$built"
        cat >"$work/source/Cargo.toml" <<END
[package]
name = "source"
version = "0.0.0"
edition = "2024"
[lib]
path = "/dev/null"
[dependencies]
etcd-client = "=$client_version"
[workspace]
END
        manifest=$(cargo metadata --quiet --manifest-path "$work/source/Cargo.toml" --format-version 1 |
            jq -r '.packages[] | select(.name == "etcd-client").manifest_path')
        cp -r "$(dirname "$manifest")" "$client.$$"
        # BUILT may be inside of another workspace.
        printf '\n[workspace]\n' >>"$client.$$/Cargo.toml"
        mv -T "$client.$$" "$client"
    fi
    client_tests --no-run
    [ -x "$h2spec" ] || GOBIN=${h2spec%/*} go install "github.com/summerwind/h2spec/cmd/h2spec@$h2spec_version"
    # A venv cannot be moved, so a file marks it as complete.
    if [ ! -e "$venv/complete" ]; then
        python3 -m venv --clear "$venv"
        "$venv/bin/pip" install --quiet --disable-pip-version-check --requirement "$here/requirements.txt"
        touch "$venv/complete"
    fi

    namespaces=(--net)
    [ "$(id -u)" = 0 ] || namespaces+=(--user --map-root-user)
    IN_NAMESPACE=1 exec unshare "${namespaces[@]}" "$0" "$program" "$work"
fi
ip link set lo up

data=$(mktemp -d)
member=
trap 'kill $member 2>/dev/null; rm -rf "$data"' EXIT
# start_member NAME: starts a member with a new directory, and waits until it listens.
start_member() {
    "$program" --data-dir "$data/$1" >"$work/$1.log" 2>&1 &
    member=$!
    until (exec 3<>/dev/tcp/127.0.0.1/2379) 2>/dev/null; do
        kill -0 "$member" || { cat "$work/$1.log" && exit 1; }
        sleep 0.1
    done
}

start_member etcd3gw
"$venv/bin/python" "$here/etcd3gw_watch.py" 127.0.0.1 2379
kill "$member"
# etcd ends with the status of the signal.
wait "$member" || true

# One test needs this limit, to get a response in parts. Others wait 4 s for a token to expire.
ETCD_MAX_REQUEST_BYTES=10240 ETCD_AUTH_TOKEN_TTL=3 start_member etcd-client

# test_cluster starts other members in containers.
client_tests --offline -- --include-ignored --skip auth --skip test_cluster
# These turn the authentication on, so nothing else may run beside them. They expect the user root.
post() { curl --fail --silent --show-error --noproxy '*' --output /dev/null "127.0.0.1:2379/v3/auth/user/$1" -d "$2"; }
post add '{"name":"root","password":"rootpwd"}'
post grant '{"user":"root","role":"root"}'
client_tests --offline -- --include-ignored --test-threads 1 auth

# The port also serves HTTP/1.1, so a client without the preface gets an answer in that version.
"$h2spec" --port 2379 --path /etcdserverpb.KV/Range --timeout 5 >"$work/h2spec.log" || true
tail -n 1 "$work/h2spec.log"
failed=$(sed '1,/^Failures:/d' "$work/h2spec.log" | grep '×' | xargs)
if [ "$failed" != '× 2: Sends invalid connection preface' ]; then
    sed '1,/^Failures:/d' "$work/h2spec.log"
    exit 1
fi
