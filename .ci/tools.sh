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

# rust_targets: makes sure that cargo has the standard library for Windows, macOS, Linux on Arm, and wasm.
# If rustup cannot add them, this puts a Rust from conda-forge on the path.
rust_targets() {
    set -- x86_64-pc-windows-msvc aarch64-apple-darwin aarch64-unknown-linux-gnu wasm32-unknown-unknown
    # conda-forge has all four for this release.
    rust_release=1.94.0
    rust_folder=$cache/rust-$rust_release
    if [ ! -e "$rust_folder/complete" ]; then
        ! timeout 300 rustup --quiet target add "$@" || return 0
        echo "installing Rust $rust_release from conda-forge"
        rm -rf "$rust_folder"
        printf "rust-std-%s=$rust_release\n" "$@" |
            xargs micromamba create --quiet --yes --prefix "$rust_folder" --channel conda-forge "rust=$rust_release" &&
            touch "$rust_folder/complete" || return
    fi
    PATH=$rust_folder/bin:$PATH
}
