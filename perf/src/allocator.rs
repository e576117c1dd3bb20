//! The command's global allocator: the system's or mimalloc, with counters.
//!
//! The environment chooses it before `main`. So [`ensure`] starts the command again if an option
//! asks for the other allocator.

use std::io;
use std::os::unix::process::CommandExt;

use raftwire_count::allocator::{Counting, VARIABLE, name};
pub(crate) use raftwire_count::allocator::{resume, total};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// An allocator that the command can use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Allocator {
    /// The allocator of the C library
    System,
    /// Microsoft's mimalloc
    Mimalloc,
}

impl Allocator {
    pub(crate) fn current() -> Self {
        if name() == Self::Mimalloc.label() { Self::Mimalloc } else { Self::System }
    }

    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::System => "system",
            Self::Mimalloc => "mimalloc",
        }
    }
}

/// Returns if this process uses `wanted`. Otherwise starts the command again with it.
///
/// # Errors
/// The command cannot be started again.
pub(crate) fn ensure(wanted: Allocator) -> io::Result<()> {
    if Allocator::current() == wanted {
        return Ok(());
    }
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    let variable = VARIABLE.to_string_lossy();
    let mut command = std::process::Command::new(std::env::current_exe()?);
    Err(command.arg0(name).args(arguments).env(variable.as_ref(), wanted.label()).exec())
}
