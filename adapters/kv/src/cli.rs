//! The command line.

use crate::api::{Client, Member, Request};
use crate::{demo, node};
use clap::{Parser, Subcommand};
use raftwire_openraft::BoxError;
use std::path::PathBuf;
use std::process::ExitCode;

/// A key-value service on openraft and raftwire. Without a command, it runs a demonstration.
#[derive(Parser)]
struct Arguments {
    /// The folder with ca.pem, node.pem and node.key. A node keeps its data there too
    #[arg(long, global = true, default_value = ".")]
    dir: PathBuf,
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Subcommand)]
enum Action {
    /// Runs a node
    Node {
        /// Its id and its address, such as 1=127.0.0.1:7001
        member: Member,
        /// Takes a snapshot after this many entries
        #[arg(long, default_value_t = 5000, value_parser = clap::value_parser!(u64).range(1..))]
        snapshot_every: u64,
    },
    /// Sends a request to any node
    Ask {
        /// The node, such as 1=127.0.0.1:7001
        member: Member,
        #[command(subcommand)]
        request: Request,
    },
}

async fn run(Arguments { dir, action }: Arguments) -> Result<(), BoxError> {
    match action {
        Some(Action::Node { member, snapshot_every }) => {
            node::run(&dir, &member, snapshot_every).await
        }
        Some(Action::Ask { member, request }) => {
            println!("{}", Client::new(&dir)?.ask(&member, &request).await?);
            Ok(())
        }
        None => demo::run().await,
    }
}

#[tokio::main]
pub async fn main() -> ExitCode {
    let result = run(Arguments::parse()).await.inspect_err(|error| eprintln!("error: {error}"));
    if result.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
