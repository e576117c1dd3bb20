//! The program of `guide.rs` on openraft 0.9. `adapters/kv-09` has its dependencies.

mod disk;
mod prompt;
mod state;
mod store_09;

use store_09 as store;

fn main() -> Result<(), raftwire_openraft::BoxError> {
    prompt::main()
}
