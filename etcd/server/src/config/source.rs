//! A setting as it was given, and where it came from.

use super::secrets::without_passwords;
use std::ffi::OsString;
use std::fmt;
use std::path::PathBuf;

/// A setting whose value is not parsed yet.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Given {
    /// The newest name of its flag, without dashes.
    pub(super) flag: String,
    pub(super) text: OsString,
    pub(super) origin: Origin,
}

/// Where a value came from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Flag(String),
    Variable(String),
    File { path: PathBuf, line: usize, key: String },
}

impl Given {
    /// Returns it as an argument of a command line.
    pub(super) fn to_arg(&self) -> OsString {
        let mut arg = OsString::from(format!("--{}=", self.flag));
        arg.push(&self.text);
        arg
    }
}

/// Leaves out the value, which may be a password.
impl fmt::Debug for Given {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.origin)
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flag(name) => write!(f, "--{name}"),
            Self::Variable(name) => write!(f, "{}", name.escape_debug()),
            Self::File { path, line, key } => {
                write!(f, "{} in line {line} of {}", key.escape_debug(), path.display())
            }
        }
    }
}

/// Returns the flag, variable or line that has set a value. Returns the flag if nothing has set it.
pub(super) fn origin(all: &[Given], flag: &str) -> String {
    let given = all.iter().find(|given| given.flag == flag);
    given.map_or_else(|| format!("--{flag}"), |given| given.origin.to_string())
}

/// Returns the error for a setting with which the member does not start.
pub(super) fn invalid(text: impl fmt::Display) -> clap::Error {
    let text = format!("{text}\n");
    clap::Error::raw(clap::error::ErrorKind::InvalidValue, without_passwords(&text))
}
