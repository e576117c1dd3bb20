//! A key-value service with TLS and a log on disk. `--help` lists its commands.
//!
//! | file | has |
//! |---|---|
//! | `state.rs` | the commands, and the state that they change |
//! | `store.rs`, `disk.rs` | the log and the state machine. Only `store.rs` depends on the release of openraft |
//! | `api.rs` | the requests of clients, and the client |
//! | `node.rs` | the network, and the answers to requests |
//! | `cli.rs` | the command line |
//! | `demo.rs` | the demonstration, which runs without arguments |

mod api;
mod cli;
mod demo;
mod disk;
mod node;
mod state;
mod store;
#[cfg(test)]
mod tests;

fn main() -> std::process::ExitCode {
    cli::main()
}
