//! Selects shuttle's locks for this package only. `RUSTFLAGS` would compile all dependencies again.

fn main() {
    println!("cargo::rustc-cfg=shuttle");
    println!("cargo::rerun-if-changed=build.rs");
}
