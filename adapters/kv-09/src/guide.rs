//! The program of adapters/kv/README.md, with the store for openraft 0.9.

#[path = "../../kv/src/disk.rs"]
mod disk;
#[path = "../../kv/src/prompt.rs"]
mod prompt;
#[path = "../../kv/src/state.rs"]
mod state;
mod store;

fn main() -> Result<(), raftwire_openraft::BoxError> {
    prompt::main()
}
