//! `raftwire tap`: a proxy for a peer port that records all bytes.
//!
//! ```text
//! DIR/conn-0001-to-server.bin   the request
//! DIR/conn-0001-to-client.bin   the response, which contains the stream
//! DIR/index.jsonl               a line for each connection that has ended
//! ```
//!
//! `raftwire inspect DIR` prints the streams.
//!
//! | file | content |
//! |---|---|
//! | `connection.rs` | forwards a connection |
//! | `recording.rs` | records one direction |
//! | `index.rs` | writes `index.jsonl` |

mod connection;
mod index;
mod recording;

use connection::Tap;
use index::{Connection, Index};
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// The file with a line for each connection.
pub(crate) const INDEX: &str = "index.jsonl";
/// The ends of the names of a connection's two files.
pub(crate) const REQUEST_SUFFIX: &str = "-to-server.bin";
pub(crate) const RESPONSE_SUFFIX: &str = "-to-client.bin";

/// The addresses and the directory of a tap.
#[derive(Clone, Debug)]
pub struct Options {
    /// The address to listen on, `HOST:PORT`. The actual address is printed.
    pub listen: String,
    /// The address to forward to, `HOST:PORT`.
    pub to: String,
    /// The directory for the recording. It must not contain another recording. It is created if missing.
    pub out: PathBuf,
    /// How many bytes of each direction are recorded. Further bytes are only forwarded and counted.
    pub limit: u64,
}

/// Why the tap failed.
#[derive(Debug, thiserror::Error)]
enum TapError {
    #[error("cannot listen on {address}: the port is in use; choose another one, or 0 for any")]
    PortInUse { address: String },
    #[error("cannot listen on {address}: {error}")]
    Listen { address: String, error: io::Error },
    #[error("{} holds a recording already; name another directory, or remove this one", .0.display())]
    Recorded(PathBuf),
    #[error("{} is a file; name a directory to record into", .0.display())]
    NoDirectory(PathBuf),
    #[error("cannot record into {}: {error}", out.display())]
    Record { out: PathBuf, error: io::Error },
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
}

/// How many connections are served at a time. Each needs two sockets and two files, and a process usually has
/// 4096 descriptors.
const CONNECTIONS_MAX: usize = 1000;

/// The pause after `accept` fails, for example because the process has too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Forwards and records until ctrl-c or SIGTERM.
///
/// Exit codes: 0 for a complete recording, 2 for an error or an incomplete recording.
pub fn run(options: &Options) -> ExitCode {
    let runtime = tokio::runtime::Runtime::new().map_err(TapError::Io);
    match runtime.and_then(|runtime| runtime.block_on(serve(options))) {
        Ok(Recorded::Completely) => ExitCode::SUCCESS,
        Ok(Recorded::Partly) => ExitCode::from(2),
        Err(error) => {
            complain(&error);
            ExitCode::from(2)
        }
    }
}

/// Whether the recording is complete.
#[derive(Clone, Copy, PartialEq)]
enum Recorded {
    Completely,
    Partly,
}

async fn serve(options: &Options) -> Result<Recorded, TapError> {
    let Options { listen, to, out, limit } = options.clone();
    let listener = TcpListener::bind(&listen).await.map_err(|error| match error.kind() {
        io::ErrorKind::AddrInUse => TapError::PortInUse { address: listen },
        _ => TapError::Listen { address: listen, error },
    })?;
    let stop = CancellationToken::new();
    stop_on_signal(stop.clone())?;
    // Create the index last. If it were left behind by a failed start, the next start would refuse the
    // directory.
    let mut index = Index::create(&out)?;
    let tap = Arc::new(Tap { to, out, limit, stop: stop.clone() });
    announce(&listener)?;

    let mut recorded = Recorded::Completely;
    let mut connections = JoinSet::new();
    let mut number = 0;
    loop {
        tokio::select! {
            biased;
            Some(ended) = connections.join_next() => {
                note(&mut index, &ended?, &mut recorded);
            }
            () = stop.cancelled() => break,
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((client, address)) => {
                    number += 1;
                    let connection = Connection::open(number, address);
                    connections.spawn(Arc::clone(&tap).forward(client, connection));
                }
                Err(error) => {
                    complain(format_args!("cannot accept a connection: {error}"));
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
    drop(listener);
    while let Some(ended) = connections.join_next().await {
        note(&mut index, &ended?, &mut recorded);
    }
    Ok(recorded)
}

/// Adds a connection that has ended to the index, and prints its errors.
fn note(index: &mut Index, ended: &Connection, recorded: &mut Recorded) {
    let number = ended.connection;
    if let Err(error) = index.add(ended) {
        *recorded = Recorded::Partly;
        // Print this once. If the disk is full, every connection fails.
        if !index.failed {
            complain(format_args!("connection {number}: cannot write the index: {error}"));
        }
        index.failed = true;
    }
    // Members keep dialing, so print a repeated error once.
    if index.unreachable != ended.error {
        if let Some(error) = &ended.error {
            complain(format_args!("connection {number}: cannot connect to {error}"));
        }
        index.unreachable.clone_from(&ended.error);
    }
    if let Some(error) = ended.recording_error() {
        *recorded = Recorded::Partly;
        complain(format_args!("connection {number}: the recording is incomplete: {error}"));
    }
}

/// Prints to standard error, and ignores errors.
fn complain(what: impl std::fmt::Display) {
    let _ = writeln!(io::stderr(), "raftwire tap: {what}");
}

/// Prints the actual address, so that scripts can read the port.
fn announce(listener: &TcpListener) -> io::Result<()> {
    let address = listener.local_addr()?;
    let mut stdout = io::stdout().lock();
    match writeln!(stdout, "listening on {address}").and_then(|()| stdout.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        _ => Ok(()),
    }
}

/// Cancels `stop` at the first ctrl-c or SIGTERM.
fn stop_on_signal(stop: CancellationToken) -> io::Result<()> {
    #[cfg(unix)]
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    tokio::spawn(async move {
        #[cfg(unix)]
        tokio::select! {
            _ = tokio::signal::ctrl_c() => {}
            _ = terminate.recv() => {}
        }
        #[cfg(not(unix))]
        let _ = tokio::signal::ctrl_c().await;
        stop.cancel();
    });
    Ok(())
}

/// Returns the options that create a file for its owner only. A recording has the values of users.
fn private_file() -> std::fs::OpenOptions {
    let mut options = std::fs::OpenOptions::new();
    options.append(true).create_new(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}
