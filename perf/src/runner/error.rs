//! The errors of a run, and their exit status.

use std::io;

use raftwire_launcher::log::printable;

use crate::bench::error::BenchError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum RunError {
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

impl RunError {
    pub(crate) fn exit_status(&self) -> u8 {
        match self {
            Self::Member(_) | Self::Check(_) => 1,
            Self::Setup(_) => 2,
            Self::Interrupted(status) => *status,
        }
    }
}

impl From<BenchError> for RunError {
    fn from(error: BenchError) -> Self {
        Self::Setup(printable(&error.to_string()))
    }
}

impl From<io::Error> for RunError {
    fn from(error: io::Error) -> Self {
        Self::Setup(error.to_string())
    }
}

impl From<String> for RunError {
    fn from(reason: String) -> Self {
        Self::Member(reason)
    }
}
