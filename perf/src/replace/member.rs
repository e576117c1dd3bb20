//! A member whose program can change, and questions to the members.

use std::cell::{Cell, RefCell};
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use raftwire::transport::PeerUrl;
use raftwire_etcd::messages::{MoveLeaderRequest, StatusRequest, StatusResponse};
use raftwire_etcd::program::member_id;
use rustix::process::Signal;
use tokio::time::{sleep, timeout};

use super::error::{ReplaceError, printable, quoted};
use super::process::{self, Process};
use super::programs::{Kind, Program};
use crate::bench::scratch::Scratch;
use crate::grpc::Channel;
use crate::member::{Addresses, founder_flags};

/// How long a member may take to start, to stop, or to answer.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);
/// The pause before a question is asked again.
pub(crate) const PAUSE: Duration = Duration::from_millis(10);
const ALIVE_PAUSE: Duration = Duration::from_millis(100);

/// An error quotes so many lines from so many bytes at the end of a log.
const LOG_LINES: usize = 5;
const LOG_BYTES: u64 = 64 << 10;

/// The flags of all members. No run reaches the quota.
const FLAGS: [&str; 2] = ["--log-level=error", "--quota-backend-bytes=68719476736"];

pub(crate) struct Member {
    pub(super) number: u64,
    pub(super) id: u64,
    pub(super) addresses: Addresses,
    pub(super) flags: Vec<String>,
    /// The working directory. It contains the data directory.
    folder: PathBuf,
    log: PathBuf,
    /// The program that runs, or that ran last.
    kind: Cell<Kind>,
    process: RefCell<Option<Process>>,
    is_stopping: Cell<bool>,
    /// The processor time of earlier processes.
    cpu_before: Cell<Duration>,
}

impl Member {
    /// Returns the members of a new cluster, which do not run yet.
    pub(crate) fn founders(count: u64, scratch: &Scratch) -> Result<Vec<Self>, ReplaceError> {
        let addresses = Addresses::find(count).map_err(ReplaceError::system)?;
        let flags = founder_flags(&addresses, "http", Self::data_dir);
        // The token makes the ids unique, so that no other member can be mistaken for one of these.
        let token = format!("replace-{:x}", fastrand::u64(..));
        let founder = |((number, at), mut flags): ((u64, Addresses), Vec<String>)| {
            flags.push(format!("--initial-cluster-token={token}"));
            let url = format!("http://{}", at.peer).parse::<PeerUrl>();
            let url = url.map_err(|error| ReplaceError::Setup(error.to_string()))?;
            Ok(Self::new(number, member_id(&[url], &token).0, at, flags, scratch))
        };
        (1..).zip(addresses).zip(flags).map(founder).collect()
    }

    pub(super) fn new(
        number: u64,
        id: u64,
        addresses: Addresses,
        flags: Vec<String>,
        scratch: &Scratch,
    ) -> Self {
        Self {
            number,
            id,
            addresses,
            flags,
            folder: scratch.path().to_owned(),
            log: scratch.log_of(number),
            kind: Cell::new(Kind::Etcd),
            process: RefCell::new(None),
            is_stopping: Cell::new(false),
            cpu_before: Cell::default(),
        }
    }

    /// Returns the data directory. The path is relative, because a flag must be valid UTF-8.
    pub(super) fn data_dir(number: u64) -> PathBuf {
        format!("member-{number}").into()
    }

    pub(super) fn kind(&self) -> Kind {
        self.kind.get()
    }

    /// Returns the processor time of all programs that have run as this member.
    pub(super) fn cpu(&self) -> Duration {
        self.cpu_before.get()
            + self.process.borrow_mut().as_mut().map_or(Duration::ZERO, Process::cpu)
    }

    pub(crate) fn start(&self, program: &Program) -> Result<(), ReplaceError> {
        let failed = |path, error| ReplaceError::Setup(format!("{}: {error}", quoted(path)));
        let log = File::create(&self.log).map_err(|error| failed(&self.log, error))?;
        let mut command = process::command(&program.path);
        command.args(program.subcommand).args(&self.flags).args(FLAGS).current_dir(&self.folder);
        // The built-in member stops when its input is closed.
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log);
        let process = Process::start(&mut command).map_err(|error| failed(&program.path, error))?;
        self.cpu_before.set(self.cpu());
        self.process.replace(Some(process));
        self.kind.set(program.kind);
        self.is_stopping.set(false);
        Ok(())
    }

    /// Calls `act` with the process, if one was started.
    pub(crate) fn with_process<T>(&self, act: impl FnOnce(&Process) -> T) -> Option<T> {
        self.process.borrow().as_ref().map(act)
    }

    /// Stops the member with SIGTERM, as a service manager does.
    pub(super) async fn stop(&self) -> Result<(), ReplaceError> {
        self.expect_alive()?;
        self.is_stopping.set(true);
        self.process.borrow().iter().for_each(|process| process.signal(Signal::TERM));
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

    fn expect_alive(&self) -> Result<(), ReplaceError> {
        match self.exit_status() {
            Some(status) if !self.is_stopping.get() => {
                Err(self.failed(&format!("died ({status})")))
            }
            _ => Ok(()),
        }
    }

    /// Returns an error that ends with the member's log.
    fn failed(&self, what: &str) -> ReplaceError {
        let mut log = Vec::new();
        let _ = File::open(&self.log).and_then(|mut file| {
            file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(LOG_BYTES)))?;
            file.take(LOG_BYTES).read_to_end(&mut log)
        });
        let log = String::from_utf8_lossy(&log);
        let lines: Vec<_> = log.lines().filter(|line| !line.trim().is_empty()).collect();
        // Go prints the reason for a panic before a long trace.
        let panic = lines.iter().position(|line| line.starts_with("panic: "));
        let first = panic.unwrap_or_else(|| lines.len().saturating_sub(LOG_LINES));
        let lines = lines[first..].iter().take(LOG_LINES);
        let log: String = lines.map(|line| format!("\n  {}", printable(line))).collect();
        let log = if log.is_empty() { "is empty".to_owned() } else { format!("says:{log}") };
        ReplaceError::Member(format!(
            "member {} ({}) {what}. Its log {log}",
            self.number,
            self.kind()
        ))
    }

    /// Connects to the member, and returns its status too.
    ///
    /// Fails if another member has taken the port, so that no request goes to another cluster.
    pub(super) async fn connect(&self) -> Result<(Channel, StatusResponse), String> {
        let address = self.addresses.clients;
        let channel = Channel::connect(address).await?;
        let status: StatusResponse = channel.ask("Maintenance/Status", &StatusRequest {}).await?;
        if status.header.is_none_or(|header| header.member_id != self.id) {
            return Err(format!("another member answers at {address}"));
        }
        Ok((channel, status))
    }
}

/// Runs `work`, but fails as soon as a member dies.
pub(crate) async fn while_alive<T>(
    members: &[Member],
    work: impl Future<Output = Result<T, ReplaceError>>,
) -> Result<T, ReplaceError> {
    let mut work = std::pin::pin!(work);
    loop {
        let done = timeout(ALIVE_PAUSE, &mut work).await;
        members.iter().try_for_each(Member::expect_alive)?;
        if let Ok(done) = done {
            return done;
        }
    }
}

/// Repeats `attempt` until it succeeds. After [`PATIENCE`], the error begins with `failure`.
pub(crate) async fn patiently<T>(
    failure: &str,
    attempt: impl AsyncFn() -> Result<T, String>,
) -> Result<T, ReplaceError> {
    let (deadline, mut reason) = (Instant::now() + PATIENCE, "no answer".to_owned());
    while Instant::now() < deadline {
        match tokio::time::timeout_at(deadline.into(), attempt()).await {
            Ok(Ok(done)) => return Ok(done),
            Ok(Err(error)) => reason = printable(&error),
            Err(_) => break,
        }
        sleep(PAUSE).await;
    }
    Err(ReplaceError::Member(format!("{failure} after {PATIENCE:?}: {reason}")))
}

/// The member that leads, as an index, and its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leadership {
    pub(super) leader: usize,
    pub(super) term: u64,
}

/// Waits until all members serve clients and name the same leader.
pub(crate) async fn leadership(members: &[Member]) -> Result<Leadership, ReplaceError> {
    patiently("the members agree on no leader", async || agreed(members).await).await
}

async fn agreed(members: &[Member]) -> Result<Leadership, String> {
    let all = try_join_all(members.iter().map(Member::connect)).await?;
    let mut views: Vec<_> =
        all.iter().map(|(_, status)| (status.leader, status.raft_term)).collect();
    views.dedup();
    let [(id, term)] = views[..] else { return Err("they name different leaders".to_owned()) };
    let leader = members.iter().position(|member| member.id == id).ok_or("none of them leads")?;
    Ok(Leadership { leader, term })
}

/// Moves the leadership to a member, as `etcdctl move-leader` does.
pub(crate) async fn make_leader(members: &[Member], wanted: usize) -> Result<(), ReplaceError> {
    let request = MoveLeaderRequest { target_id: members[wanted].id };
    let attempt = async || {
        let leader = agreed(members).await?.leader;
        if leader == wanted {
            return Ok(());
        }
        members[leader].connect().await?.0.ask("Maintenance/MoveLeader", &request).await
    };
    patiently(&format!("member {} does not lead", members[wanted].number), attempt).await
}
