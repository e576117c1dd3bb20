//! The program of `main.rs` on openraft 0.9. `adapters/kv-09` has its dependencies.

mod api;
mod cli;
mod demo;
mod disk;
mod node;
mod state;
mod store_09;
#[cfg(test)]
mod store_09_tests;

use store_09 as store;

fn main() -> std::process::ExitCode {
    cli::main()
}
