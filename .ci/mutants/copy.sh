#!/usr/bin/env bash
# usage: copy.sh FOLDER
# Copies the library without its transport, and with the tests that need no transport, into a single crate.
# A mutant then takes one small incremental build. The files that get mutants are copied unchanged.
set -euo pipefail
root=$PWD
mkdir -p "$1"
cd "$1"
rm -rf src tests
mkdir tests
cp -r "$root"/{src,Cargo.lock} .
cp -r "$root/tests/integration" tests
ln -sf "$root"/{fuzz,testdata} .

# The features `net` and `compression` stay on, so that the codecs keep their methods for the transport.
sed -i -E 's/feature = "(net|compression)"/false/' src/{lib,fuzzing}.rs
# cargo-mutants also parses modules that are turned off.
truncate -s 0 src/{tls,transport}/mod.rs
sed -i '/mod tcp;/d' tests/integration/support/mod.rs
{
    echo 'extern crate self as raftwire;'
    for module in conformance corpus http malformed/mod memory properties/mod support/mod zero_copy; do
        name=${module%/mod}
        echo "#[path = \"../tests/integration/$module.rs\"] mod ${name/http/http_tests};"
    done
} >>src/lib.rs

features=(__fuzzing compression etcd-2 framed http net prost raft-rs)
cat >Cargo.toml <<END
$(sed -n '/^\[workspace.package\]/,/^$/p; /^\[workspace.dependencies\]/,/^$/p' "$root/Cargo.toml")

[package]
name = "raftwire"
version.workspace = true
edition.workspace = true
autotests = false

[features]
default = [$(printf '"%s", ' "${features[@]}")]
$(printf '%s = []\n' "${features[@]}")

[dependencies]
$(printf '%s.workspace = true\n' bytes const-hex crossbeam-queue fastrand httparse proptest prost raft-proto serde_json)
protobuf = { workspace = true, features = ["with-bytes"] }
tokio-util = { workspace = true, features = ["codec"] }

[lints.rust]
warnings = "allow"

[profile.dev]
debug = false
strip = true
package.bytes.opt-level = 2
END
