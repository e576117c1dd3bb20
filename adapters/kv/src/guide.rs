//! The program of adapters/kv/README.md.

mod disk;
mod prompt;
mod state;
mod store;

fn main() -> Result<(), raftwire_openraft::BoxError> {
    prompt::main()
}
