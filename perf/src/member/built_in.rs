//! The member that is built into this command.

use std::process::ExitCode;
use std::{io, thread};

use raftwire_etcd::program::{self, Flags};
use rustix::process::{Signal, getpid, kill_process};

use crate::allocator::{self, Allocator};

/// Runs a member with the allocator of `raftwire-etcd`.
///
/// It stops when its standard input is closed. This also happens when the process that started it ends for
/// any reason.
pub(crate) fn run(flags: &Flags) -> ExitCode {
    if let Err(error) = allocator::ensure(Allocator::Mimalloc) {
        eprintln!("cannot restart with mimalloc: {error}");
        return ExitCode::FAILURE;
    }
    thread::spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        let _ = kill_process(getpid(), Signal::TERM);
    });
    program::run(flags)
}
