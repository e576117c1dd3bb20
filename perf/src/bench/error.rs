//! The errors of a benchmark, and their exit status.

use std::io;
use std::path::{Path, PathBuf};

use super::scratch::Scratch;

#[derive(Debug, thiserror::Error)]
pub(crate) enum BenchError {
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("{}: invalid capture: {reason}", path.display())]
    Capture { path: PathBuf, reason: String },
    #[error("{}: cannot use it as a report: {reason}", path.display())]
    Report { path: PathBuf, reason: String },
    /// A contender that returns wrong answers has no valid time.
    #[error("{contender} gave a wrong answer for {input}: {what}")]
    WrongAnswer { contender: String, input: String, what: String },
    #[error("{name}: {reason}")]
    Process { name: String, reason: String },
    #[error("cannot restart with the other allocator: {0}")]
    Restart(io::Error),
    #[error("{}: {reason}", path.display())]
    Folder { path: PathBuf, reason: String },
    #[error("{0}")]
    Usage(&'static str),
}

impl BenchError {
    pub(crate) fn io(path: impl AsRef<Path>, source: io::Error) -> Self {
        Self::Io { path: path.as_ref().to_owned(), source }
    }

    pub(crate) fn wrong(contender: &str, input: &str, what: impl ToString) -> Self {
        let [contender, input] = [contender, input].map(str::to_owned);
        Self::WrongAnswer { contender, input, what: what.to_string() }
    }

    /// Returns 1 for wrong answers and malformed input, and 2 for other errors.
    pub(crate) fn exit_status(&self) -> u8 {
        if matches!(self, Self::Capture { .. } | Self::WrongAnswer { .. }) { 1 } else { 2 }
    }
}

/// Why a run of clients is not valid.
#[derive(Debug)]
pub(crate) enum TrialError {
    Failed(String),
    Wrong(String),
}

impl TrialError {
    /// Names the contender and its load, and adds the end of the members' logs.
    pub(crate) fn of(self, contender: &str, load: &str, scratch: Option<&Scratch>) -> BenchError {
        match self {
            Self::Wrong(what) => BenchError::wrong(contender, load, what),
            Self::Failed(reason) => BenchError::Process {
                name: format!("{contender}, {load}"),
                reason: scratch.into_iter().fold(reason, |reason, it| it.explain(reason)),
            },
        }
    }
}

impl From<String> for TrialError {
    fn from(reason: String) -> Self {
        Self::Failed(reason)
    }
}

impl From<io::Error> for TrialError {
    fn from(error: io::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<prost::DecodeError> for TrialError {
    fn from(error: prost::DecodeError) -> Self {
        Self::Wrong(error.to_string())
    }
}
