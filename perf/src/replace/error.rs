//! The errors of the command, and their exit status.

use std::io;
use std::path::Path;

use crate::bench::error::BenchError;

/// A message quotes at most this much of a line that another program wrote.
const QUOTED_CHARS_MAX: usize = 400;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ReplaceError {
    /// A program, a file or a folder cannot be used.
    #[error("{0}")]
    Setup(String),
    /// A member ended, or did not answer.
    #[error("{0}")]
    Member(String),
    #[error("check failed: {0}")]
    Check(String),
    /// A signal arrived. The field is the exit status.
    #[error("interrupted; the members are stopped, and their data is removed")]
    Interrupted(u8),
}

impl ReplaceError {
    pub(super) fn system(error: io::Error) -> Self {
        Self::Setup(error.to_string())
    }

    pub(super) fn exit_status(&self) -> u8 {
        match self {
            Self::Member(_) | Self::Check(_) => 1,
            Self::Setup(_) => 2,
            Self::Interrupted(status) => *status,
        }
    }
}

impl From<BenchError> for ReplaceError {
    fn from(error: BenchError) -> Self {
        Self::Setup(printable(&error.to_string()))
    }
}

/// Escapes control characters, so that a text cannot steer the terminal. Shortens a long text.
pub(super) fn printable(text: &str) -> String {
    let mut printable = String::new();
    for (count, char) in text.chars().enumerate() {
        match char {
            _ if count == QUOTED_CHARS_MAX => return printable + "...",
            '"' | '\'' | '\\' => printable.push(char),
            _ => printable.extend(char.escape_debug()),
        }
    }
    printable
}

/// Returns a path for a message.
pub(super) fn quoted(path: &Path) -> String {
    printable(&path.to_string_lossy())
}
