//! The places that log lines go to.

use super::file::LogFile;
use super::line::Line;
use crate::config::values::log::{LogOutput, Rotation};
use std::collections::BTreeSet;
use std::io::{self, Write};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tracing::Level;

/// Where systemd's journal takes entries.
const JOURNAL: &str = "/run/systemd/journal/socket";
/// How long a line waits for a journal that is behind.
const JOURNAL_WAIT: Duration = Duration::from_millis(100);

pub(super) struct Outputs {
    has_stderr: bool,
    others: Vec<Output>,
}

enum Output {
    Stdout,
    Journal(Journal),
    File(LogFile),
}

impl Outputs {
    pub(super) const fn stderr() -> Self {
        Self { has_stderr: true, others: Vec::new() }
    }

    pub(super) fn open(outputs: &[LogOutput], rotation: Option<Rotation>) -> Result<Self, String> {
        let mut opened = Self { has_stderr: false, others: Vec::new() };
        for output in outputs.iter().collect::<BTreeSet<_>>() {
            match output {
                LogOutput::Stderr => opened.has_stderr = true,
                LogOutput::Stdout => opened.others.push(Output::Stdout),
                LogOutput::Journal => opened.others.push(Output::Journal(open_journal()?)),
                LogOutput::File(path) => {
                    let file = LogFile::open(path, rotation).map_err(failed(path))?;
                    opened.others.push(Output::File(file));
                }
            }
        }
        Ok(opened)
    }

    /// Writes a line to each output. If one of them refuses it, standard error gets it.
    pub(super) fn write(&mut self, line: &Line) {
        let (bytes, mut is_for_stderr) = (line.text.as_bytes(), self.has_stderr);
        for output in &mut self.others {
            let written = match output {
                Output::Stdout => io::stdout().write_all(bytes),
                Output::Journal(journal) => journal.send(line),
                Output::File(file) => file.write(bytes),
            };
            is_for_stderr |= written.is_err();
        }
        if is_for_stderr {
            // No place is left to report this error.
            let _ = io::stderr().write_all(bytes);
        }
    }
}

pub(super) fn check(outputs: &[LogOutput], creates_dirs: bool) -> Result<(), String> {
    for output in outputs {
        match output {
            LogOutput::Stderr | LogOutput::Stdout => {}
            LogOutput::Journal => drop(open_journal()?),
            LogOutput::File(path) => LogFile::check(path, creates_dirs).map_err(failed(path))?,
        }
    }
    Ok(())
}

fn open_journal() -> Result<Journal, String> {
    let path = Path::new(JOURNAL);
    Journal::open(path).map_err(failed(path))
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> String {
    move |error| format!("cannot log to {}: {error}. Check --log-outputs", path.display())
}

/// A client of the journal's native protocol: a datagram has a line `NAME=VALUE` for each field.
pub(super) struct Journal {
    socket: UnixDatagram,
    path: PathBuf,
    /// The name of the program, for `journalctl --identifier`.
    identifier: String,
}

impl Journal {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        // The socket that sends stays unconnected, so that it outlives a restart of the journal.
        UnixDatagram::unbound()?.connect(path)?;
        let socket = UnixDatagram::unbound()?;
        socket.set_write_timeout(Some(JOURNAL_WAIT))?;
        let program = PathBuf::from(std::env::args_os().next().unwrap_or_default());
        let identifier = program.file_name().unwrap_or_default().to_string_lossy();
        Ok(Self {
            socket,
            path: path.to_owned(),
            identifier: identifier.escape_debug().to_string(),
        })
    }

    pub(super) fn send(&self, Line { level, text }: &Line) -> io::Result<()> {
        let priority = match *level {
            Level::ERROR => 3,
            Level::WARN => 4,
            Level::INFO => 6,
            _ => 7,
        };
        let identifier = &self.identifier;
        let entry = format!("PRIORITY={priority}\nSYSLOG_IDENTIFIER={identifier}\nMESSAGE={text}");
        self.socket.send_to(entry.as_bytes(), &self.path).map(drop)
    }
}
