//! A key-value service with TLS and a log on disk. `--help` lists its commands.
//!
//! | file | has |
//! |---|---|
//! | `state.rs` | the commands, and the state that they change |
//! | `store.rs`, `disk.rs` | the log and the state machine |
//! | `api.rs` | the requests of clients, and the client |
//! | `node.rs` | the network, and the answers to requests |
//! | `cli.rs` | the command line |
//! | `demo.rs` | the demonstration, which runs without arguments |
//!
//! `main_09.rs` compiles the same files with openraft 0.9. It takes `store_09.rs` in place of `store.rs`.

mod api;
mod cli;
mod demo;
mod disk;
#[cfg(test)]
mod disk_tests;
mod node;
mod state;
mod store;
#[cfg(test)]
mod store_tests;

fn main() -> std::process::ExitCode {
    cli::main()
}
