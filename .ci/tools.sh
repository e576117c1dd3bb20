# Installs tools into a cache outside the checkout. `.ci/lib.sh` and scripts that need a tool source this file.
# shellcheck shell=sh

# The name of each entry holds its version, or a hash of its inputs. It is safe to delete the folder.
cache=${XDG_CACHE_HOME:-$HOME/.cache}/raftwire-ci

# cargo_tool NAME VERSION: puts a program from crates.io on the path. Installs it if the cache lacks it.
cargo_tool() {
    PATH=$cache/$1-$2/bin:$PATH
    [ ! -x "$cache/$1-$2/bin/$1" ] || return 0
    echo "installing $1 $2"
    # Optimizing takes longer than it saves, also where the tool's own manifest asks for it.
    cargo install --quiet --locked --debug --config 'profile.dev.debug=false' \
        --config 'profile.dev.package."*".opt-level=0' --root "$cache/$1-$2" --version "$2" "$1"
}

# conda_rust RELEASE PACKAGE...: puts that Rust from conda-forge on the path. Installs it if the cache lacks it.
conda_rust() {
    rust_folder=$cache/rust-$1
    if [ ! -e "$rust_folder/complete" ]; then
        echo "installing Rust $1 from conda-forge"
        rm -rf "$rust_folder"
        rust_package=rust=$1
        shift
        micromamba create --quiet --yes --prefix "$rust_folder" --channel conda-forge "$rust_package" "$@" &&
            touch "$rust_folder/complete" || return
    fi
    PATH=$rust_folder/bin:$PATH
}

# rust_release RELEASE: makes cargo use that release of Rust, from rustup or else from conda-forge.
rust_release() {
    if [ ! -e "$cache/rust-$1/complete" ] && timeout 300 rustup --quiet toolchain install "$1" --profile minimal --no-self-update; then
        export RUSTUP_TOOLCHAIN="$1"
    else
        conda_rust "$1"
    fi
}

# rust_targets: makes sure that cargo has the standard library for Windows, macOS, Linux on Arm, and wasm.
# If rustup cannot add them, this puts a Rust from conda-forge on the path.
rust_targets() {
    set -- x86_64-pc-windows-msvc aarch64-apple-darwin aarch64-unknown-linux-gnu wasm32-unknown-unknown
    # conda-forge has all four for this release.
    rust_version=1.94.0
    [ -e "$cache/rust-$rust_version/complete" ] || ! timeout 300 rustup --quiet target add "$@" || return 0
    # shellcheck disable=SC2046 # Each package is a word.
    conda_rust $rust_version $(printf "rust-std-%s=$rust_version\n" "$@")
}
