//! The members of `replace`, `scenes` and `bench`, and the member that is built into this command.
//!
//! `raftwire-launcher` has their ports, flags, processes and logs. This module adds their programs and their status.

mod built_in;
mod program;
pub(crate) mod usage;
pub(crate) mod wait;

use std::cell::{Cell, RefCell};
use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use raftwire::transport::PeerUrl;
use raftwire_etcd::messages::StatusResponse;
use raftwire_etcd::program::member_id;
use raftwire_launcher::flags::founder_flags;
use raftwire_launcher::log;
use raftwire_launcher::ports::Addresses;
use raftwire_launcher::process::{self, Process};
use rustix::process::Signal;

use crate::grpc::{Channel, Target};
pub(crate) use built_in::run;
pub(crate) use program::{Kind, Program};
use wait::patiently;

/// The name of the hidden subcommand that runs the built-in member.
pub(crate) const COMMAND: &str = "member";

/// A member that is measured. It keeps its data when its program changes. Dropping it kills its process.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) number: u64,
    pub(crate) id: Cell<u64>,
    pub(crate) addresses: Addresses,
    /// How this command reaches the member.
    pub(crate) target: Target,
    pub(crate) flags: Vec<String>,
    /// Further variables of its environment.
    pub(crate) variables: Vec<(&'static str, &'static str)>,
    /// The words of a command that runs the program, such as `nsenter`.
    pub(crate) wrapper: Vec<String>,
    /// If set, the member appends its full log to this file, also after a restart. Otherwise it logs only errors.
    pub(crate) whole_log: Option<PathBuf>,
    /// The working directory. It contains the data directory.
    folder: PathBuf,
    /// The program that runs, or that ran last.
    program: RefCell<Option<Program>>,
    process: RefCell<Option<Process>>,
    is_stopping: Cell<bool>,
    /// The processor time of earlier processes.
    cpu_before: Cell<Duration>,
}

impl Member {
    /// Returns the members of a new cluster, which do not run yet. Each gets the flags `more` too.
    pub(crate) fn founders(
        count: u64,
        folder: &Path,
        scheme: &str,
        more: &[String],
    ) -> io::Result<Vec<Self>> {
        Self::founders_behind(Ok, count, folder, scheme, more)
    }

    /// Like [`founders`](Self::founders), but peers reach each member through a relay.
    ///
    /// `relay` maps the peer address of a member to the address of its relay.
    pub(crate) fn founders_behind(
        relay: impl Fn(SocketAddr) -> io::Result<SocketAddr>,
        count: u64,
        folder: &Path,
        scheme: &str,
        more: &[String],
    ) -> io::Result<Vec<Self>> {
        let own = Addresses::find(count)?;
        let addresses = own.iter().map(|at| Ok(Addresses { peer: relay(at.peer)?, ..*at }));
        Self::founders_at(&addresses.collect::<io::Result<Vec<_>>>()?, &own, folder, scheme, more)
    }

    /// Returns founders that advertise `addresses`, and listen for their peers at those of `own`.
    pub(crate) fn founders_at(
        addresses: &[Addresses],
        own: &[Addresses],
        folder: &Path,
        scheme: &str,
        more: &[String],
    ) -> io::Result<Vec<Self>> {
        // The token makes the ids unique, so that no other member can be mistaken for one of these.
        let token = format!("measured-{:x}", fastrand::u64(..));
        let mut flags = founder_flags(addresses, [scheme; 2], &token, Self::data_dir);
        for (flags, own) in flags.iter_mut().zip(own) {
            flags.retain(|flag| !flag.starts_with("--listen-peer-urls="));
            flags.push(format!("--listen-peer-urls={scheme}://{}", own.peer));
        }
        let founder = |((number, at), flags): ((u64, Addresses), Vec<String>)| {
            let url: PeerUrl =
                format!("{scheme}://{}", at.peer).parse().map_err(io::Error::other)?;
            Ok(Self::new(number, member_id(&[url], &token).0, at, [&flags, more].concat(), folder))
        };
        (1..).zip(addresses.iter().copied()).zip(flags).map(founder).collect()
    }

    pub(crate) fn new(
        number: u64,
        id: u64,
        addresses: Addresses,
        flags: Vec<String>,
        folder: &Path,
    ) -> Self {
        Self {
            number,
            id: Cell::new(id),
            addresses,
            flags,
            target: addresses.clients.into(),
            variables: Vec::new(),
            wrapper: Vec::new(),
            whole_log: None,
            folder: folder.to_owned(),
            program: RefCell::new(None),
            process: RefCell::new(None),
            is_stopping: Cell::new(false),
            cpu_before: Cell::default(),
        }
    }

    /// Returns the data directory. The path is relative, because a flag must be valid UTF-8.
    pub(crate) fn data_dir(number: u64) -> PathBuf {
        format!("member-{number}").into()
    }

    /// Returns the whole path of the data directory.
    pub(crate) fn data_path(&self) -> PathBuf {
        self.folder.join(Self::data_dir(self.number))
    }

    pub(crate) fn kind(&self) -> Kind {
        self.program.borrow().as_ref().map_or(Kind::Etcd, |program| program.kind)
    }

    /// Returns a command that runs in the member's wrapper.
    pub(crate) fn command(&self, program: &Path) -> Command {
        let Some((wrapper, words)) = self.wrapper.split_first() else {
            return process::command(program);
        };
        let mut command = process::command(Path::new(wrapper));
        command.args(words).arg(program);
        command
    }

    /// Returns the processor time of all programs that have run as this member.
    pub(crate) fn cpu(&self) -> Duration {
        self.cpu_before.get()
            + self.process.borrow_mut().as_mut().map_or(Duration::ZERO, Process::cpu)
    }

    /// Starts a program as this member, and returns the id of its process.
    pub(crate) fn start(&self, program: &Program) -> io::Result<u32> {
        let failed = |path, error| io::Error::other(format!("{}: {error}", log::quoted(path)));
        let (path, mut command) = (self.log_path(), self.command(&program.path));
        command.args(program.subcommand).args(&self.flags).envs(self.variables.iter().copied());
        let log = if self.whole_log.is_some() {
            log::append_to(&path)
        } else {
            command.arg("--log-level=error");
            File::create(&path)
        };
        let log = log.map_err(|error| failed(&path, error))?;
        let process = Process::start_member(command.current_dir(&self.folder), log);
        let process = process.map_err(|error| failed(&program.path, error))?;
        let id = process.id();
        self.cpu_before.set(self.cpu());
        self.process.replace(Some(process));
        self.program.replace(Some(program.clone()));
        self.is_stopping.set(false);
        Ok(id)
    }

    /// Starts the program that ran last.
    pub(crate) fn start_again(&self) -> io::Result<u32> {
        let program = self.program.borrow().clone();
        self.start(&program.ok_or_else(|| io::Error::other("the member has never run"))?)
    }

    fn log_path(&self) -> PathBuf {
        self.whole_log.clone().unwrap_or_else(|| log::path(&self.folder, self.number))
    }

    /// Sends SIGKILL, and waits for the end of the process.
    pub(crate) fn kill(&self) {
        self.cpu_before.set(self.cpu());
        self.process.take();
    }

    /// Calls `act` with the process, if one was started.
    pub(crate) fn with_process<T>(&self, act: impl FnOnce(&Process) -> T) -> Option<T> {
        self.process.borrow().as_ref().map(act)
    }

    /// Returns the id of the process, if it runs.
    pub(crate) fn process_id(&self) -> Option<u32> {
        self.exit_status().is_none().then(|| self.with_process(Process::id)).flatten()
    }

    /// Stops the member with SIGTERM, as a service manager does.
    pub(crate) async fn stop(&self) -> Result<(), String> {
        self.expect_alive()?;
        self.is_stopping.set(true);
        self.with_process(|process| process.signal(Signal::TERM));
        let ended = async || self.exit_status().ok_or_else(|| "it still runs".to_owned());
        let status = patiently(&format!("member {} does not stop", self.number), ended).await?;
        // etcd ends by sending itself the signal again.
        if status.success() || status.signal() == Some(Signal::TERM.as_raw()) {
            return Ok(());
        }
        Err(self.failed(&format!("failed while it stopped ({status})")))
    }

    fn exit_status(&self) -> Option<ExitStatus> {
        self.process.borrow_mut().as_mut()?.status()
    }

    /// Fails if the member has ended by itself.
    pub(crate) fn expect_alive(&self) -> Result<(), String> {
        match self.exit_status() {
            Some(status) if !self.is_stopping.get() => {
                Err(self.failed(&format!("died ({status})")))
            }
            _ => Ok(()),
        }
    }

    /// Returns an error that ends with the member's log.
    fn failed(&self, what: &str) -> String {
        let log = log::tail(&self.log_path());
        let log = if log.is_empty() { "is empty".to_owned() } else { format!("says:{log}") };
        format!("member {} ({}) {what}. Its log {log}", self.number, self.kind())
    }

    /// Connects to the member, and returns its status too.
    ///
    /// Fails if another member has taken the port, so that no request goes to another cluster.
    pub(crate) async fn connect(&self) -> Result<(Channel, StatusResponse), String> {
        let (channel, status) = wait::status(self.target.clone()).await?;
        if status.header.is_none_or(|header| header.member_id != self.id.get()) {
            return Err(format!("another member answers at {}", self.target.address));
        }
        Ok((channel, status))
    }
}
