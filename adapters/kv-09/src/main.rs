//! The service of adapters/kv, with the store for openraft 0.9.

#[path = "../../kv/src/api.rs"]
mod api;
#[path = "../../kv/src/cli.rs"]
mod cli;
#[path = "../../kv/src/demo.rs"]
mod demo;
#[path = "../../kv/src/disk.rs"]
mod disk;
#[path = "../../kv/src/node.rs"]
mod node;
#[path = "../../kv/src/state.rs"]
mod state;
mod store;
#[cfg(test)]
mod tests;

fn main() -> std::process::ExitCode {
    cli::main()
}
