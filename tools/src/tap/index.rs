//! Writes `index.jsonl`, which has a line for each connection that has ended.

use super::{INDEX, TapError, private_file};
use serde::Serialize;
use std::fs::{self, File};
use std::io::{self, Write};
use std::net::SocketAddr;
use std::path::Path;
use std::time::SystemTime;

/// The index file. It stays open while the tap runs.
#[derive(Debug)]
pub(super) struct Index {
    file: File,
    /// The length of the complete lines.
    bytes: u64,
    /// Whether a line is missing.
    pub(super) failed: bool,
    /// Why the last connection could not be forwarded.
    pub(super) unreachable: Option<String>,
}

impl Index {
    /// Creates the index in `out`. Creates the directory if it is missing.
    pub(super) fn create(out: &Path) -> Result<Self, TapError> {
        let failed = |error: io::Error| match error.kind() {
            // Never overwrite an existing recording.
            io::ErrorKind::AlreadyExists if out.is_dir() => TapError::Recorded(out.to_owned()),
            io::ErrorKind::AlreadyExists => TapError::NoDirectory(out.to_owned()),
            _ => TapError::Record { out: out.to_owned(), error },
        };
        fs::create_dir_all(out).map_err(failed)?;
        let file = private_file().open(out.join(INDEX));
        Ok(Self { file: file.map_err(failed)?, bytes: 0, failed: false, unreachable: None })
    }

    /// Adds a line. This can be called again after an error, because the disk may have room later.
    pub(super) fn add(&mut self, connection: &Connection) -> io::Result<()> {
        let mut line = serde_json::to_vec(connection)?;
        line.push(b'\n');
        if let Err(error) = self.file.write_all(&line) {
            // Remove an incomplete line, which would corrupt the next one.
            let _ = self.file.set_len(self.bytes);
            return Err(error);
        }
        self.bytes += line.len() as u64;
        Ok(())
    }
}

/// A line of the index.
#[derive(Debug, Serialize)]
pub(super) struct Connection {
    /// The number in the names of the files, counted from 1.
    pub(super) connection: u64,
    started_unix_ms: u128,
    ended_unix_ms: u128,
    /// The address of the client.
    client: SocketAddr,
    /// The HTTP request line, such as `GET /raft/stream/msgapp/… HTTP/1.1`.
    pub(super) request: Option<String>,
    /// The two directions. `None` if the server could not be reached.
    pub(super) to_server: Option<Direction>,
    pub(super) to_client: Option<Direction>,
    /// Why the server could not be reached.
    pub(super) error: Option<String>,
}

/// One direction of a connection.
#[derive(Debug, Serialize)]
pub(super) struct Direction {
    pub(super) file: String,
    /// The bytes received from the sender.
    pub(super) bytes: u64,
    /// The bytes in the file. There are fewer if the limit was reached or an error occurred.
    pub(super) recorded_bytes: u64,
    /// The error that ended the recording early.
    pub(super) recording_error: Option<String>,
    pub(super) end: End,
}

/// How a direction ended.
#[derive(Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum End {
    /// The sender closed the direction.
    Closed,
    /// Reading from the sender failed.
    ReadError(String),
    /// Writing to the receiver failed.
    WriteError(String),
    /// The other direction failed.
    Aborted,
    /// The tap was stopped.
    Stopped,
}

impl Connection {
    pub(super) fn open(connection: u64, client: SocketAddr) -> Self {
        let now = unix_ms();
        Self {
            connection,
            started_unix_ms: now,
            ended_unix_ms: now,
            client,
            request: None,
            to_server: None,
            to_client: None,
            error: None,
        }
    }

    pub(super) fn ended(self) -> Self {
        Self { ended_unix_ms: unix_ms(), ..self }
    }

    pub(super) fn recording_error(&self) -> Option<&str> {
        [&self.to_server, &self.to_client]
            .into_iter()
            .flatten()
            .find_map(|direction| direction.recording_error.as_deref())
    }
}

fn unix_ms() -> u128 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    since.map_or(0, |duration| duration.as_millis())
}
