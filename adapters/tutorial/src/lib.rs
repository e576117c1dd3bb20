//! Shared code for both programs of `docs/tutorial.md`. It reads the command line, and starts the gRPC server.

use clap::{Parser, Subcommand};
use futures_util::Stream;
use prometheus::{Registry, TextEncoder};
use raftwire::transport::PeerStatus;
use raftwire_services::BoxError;
use raftwire_services::grpc::{self, Json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::net::TcpStream;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

pub type Result<T> = std::result::Result<T, BoxError>;
pub type Client = grpc::Client<Json>;
pub type Routes = grpc::Routes<Json>;

/// The `HOST:PORT` of each node, by its id.
pub type Addresses = BTreeMap<u64, String>;

/// The settings of one node.
pub struct Options {
    pub id: u64,
    /// Where the gRPC servers listen.
    pub addresses: Addresses,
    /// Where raftwire listens in the steps 1 and 2.
    pub raft_addresses: Addresses,
    pub secret: Option<String>,
    pub file: PathBuf,
}

impl Options {
    /// Returns the settings of a node that needs no separate port for raftwire.
    pub fn new(id: u64, ports: &[u16], secret: Option<String>, folder: &Path) -> Self {
        let file = folder.join(format!("{id}.store"));
        Self { id, addresses: on_loopback(ports), raft_addresses: Addresses::new(), secret, file }
    }

    pub fn secret(&self) -> Result<&str> {
        Ok(self.secret.as_deref().ok_or("this step needs the variable REGISTER_SECRET")?)
    }
}

/// Stores one word on three nodes.
#[derive(Parser)]
struct Arguments {
    /// The gRPC ports of the nodes 1, 2 and 3.
    #[arg(long, value_delimiter = ',', default_value = "7001,7002,7003")]
    ports: Vec<u16>,
    /// Their ports for raftwire in the steps 1 and 2.
    #[arg(long, value_delimiter = ',', default_value = "8001,8002,8003")]
    raft_ports: Vec<u16>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Runs a node. Its files are in the folder register-data.
    Serve {
        id: u64,
        /// The step of the tutorial, from 0 to 4.
        #[arg(long)]
        step: u8,
    },
    /// Stores a word through a node.
    Set { id: u64, word: String },
    /// Shows the word and the peers of a node.
    Status { id: u64 },
    /// Shows the metrics of a node.
    Metrics { id: u64 },
    /// Ends the processes of these nodes.
    Stop { ids: Vec<u64> },
}

fn on_loopback(ports: &[u16]) -> Addresses {
    (1..).zip(ports).map(|(id, port)| (id, format!("127.0.0.1:{port}"))).collect()
}

/// Runs the command. `start` starts a node at a step.
pub async fn run<S>(start: impl AsyncFnOnce(&Options, u8) -> Result<S>) -> Result<()> {
    let Arguments { ports, raft_ports, command } = Arguments::parse();
    let addresses = on_loopback(&ports);
    let address = |id| addresses.get(&id).ok_or(format!("there is no node {id}"));
    let ask = async |id, method: &str| -> Result<String> {
        Client::lazy(address(id)?, None)?.call(method, &()).await
    };
    match command {
        Command::Serve { id, step } => {
            address(id)?;
            std::fs::create_dir_all("register-data")?;
            let file = std::fs::File::create(format!("register-data/{id}.log"))?;
            let log = tracing_subscriber::fmt::layer().with_ansi(false).with_writer(file);
            let filter = Targets::new().with_target("raftwire", LevelFilter::INFO);
            tracing_subscriber::registry().with(log).with(filter).init();
            let secret = std::env::var("REGISTER_SECRET").ok();
            let mut options = Options::new(id, &ports, secret, "register-data".as_ref());
            options.raft_addresses = on_loopback(&raft_ports);
            let _service = start(&options, step).await?;
            std::future::pending().await
        }
        // Storing the same word again does no harm, so the client may repeat the request.
        Command::Set { id, word } => {
            let client = Client::lazy(address(id)?, None)?;
            let () = retry(async || client.call("set", &word).await).await?;
            println!("stored");
        }
        Command::Status { id } => print!("{}", ask(id, "status").await?),
        Command::Metrics { id } => print!("{}", ask(id, "metrics").await?),
        Command::Stop { ids } => {
            for id in ids {
                // The process ends without an answer.
                let _ = ask(id, "stop").await;
            }
        }
    }
    Ok(())
}

/// Runs tonic's server in the background.
pub fn spawn_server(
    routes: Routes,
    incoming: impl Stream<Item = std::io::Result<TcpStream>> + Send + 'static,
) {
    let stop = async |(), ()| -> Result<()> { std::process::exit(0) };
    tokio::spawn(routes.with("stop", &(), stop).serve_tcp(incoming));
}

/// Repeats a request while the nodes start or elect a leader. Each attempt has 2 s.
pub async fn retry<T>(request: impl AsyncFn() -> Result<T>) -> Result<T> {
    let start = std::time::Instant::now();
    loop {
        let answer = tokio::time::timeout(Duration::from_secs(2), request()).await;
        let answer = answer.unwrap_or_else(|late| Err(late.into()));
        if answer.is_ok() || start.elapsed() > Duration::from_secs(30) {
            return answer;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Answers the method `metrics`.
pub async fn metrics(registry: Registry, (): ()) -> Result<String> {
    Ok(TextEncoder::new().encode_to_string(&registry.gather())?)
}

pub fn describe(status: PeerStatus) -> String {
    match status.is_reachable {
        Some(true) if status.is_old => "reachable on the old network".into(),
        Some(true) => "reachable on raftwire".into(),
        Some(false) => format!("unreachable: {}", status.reason.unwrap_or_default()),
        None => "not known yet".into(),
    }
}
