//! Which process answers at the address of a peer.
//!
//! An old pod and its successor have the same id and the same name. Behind a sidecar they also seem to have the same IP
//! address. So each process names itself with a random number, and only a dial of this member shows which one is right.

use crate::transport::PeerUrl;
use crate::transport::protocol::identity::Process;
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::Instant;

/// How many earlier processes are remembered.
const SUPERSEDED_MAX: usize = 8;

/// How often the address is checked for a superseded process that keeps asking.
const RECHECK_PERIOD: Duration = Duration::from_secs(5);

/// What a request tells about its sender.
#[derive(Clone, Debug, Default)]
pub(crate) struct Claim {
    pub(crate) from: Option<IpAddr>,
    /// `None` for etcd's dialects.
    pub(crate) process: Option<Process>,
    /// The addresses that the sender names as its own.
    pub(crate) urls: Vec<PeerUrl>,
}

#[derive(Debug, Default)]
pub(super) struct Processes {
    pub(super) current: Option<Process>,
    /// The address at which the current process has answered.
    url: Option<PeerUrl>,
    /// The processes whose address another one has taken, newest first.
    superseded: Vec<Process>,
    /// Another process may have taken the address.
    pub(super) is_doubted: bool,
    /// True if a check of the address got no answer. The streams of `current` may then be dead, although they look open.
    pub(super) is_mute: bool,
    /// The other processes that have asked for streams, newest first. Each has a flag: whether the current process was heard since then.
    rivals: Vec<(Process, bool)>,
    /// When a request of a replaced process last caused a check of the address.
    last_rare_doubt: Option<Instant>,
}

impl Processes {
    /// Returns whether another process has answered before.
    pub(super) fn found(&mut self, url: &PeerUrl, process: Option<Process>) -> bool {
        let before = std::mem::replace(&mut self.current, process);
        self.refute_rivals();
        let last_url = self.url.replace(url.clone());
        self.superseded.retain(|it| Some(*it) != process);
        if before == process {
            return false;
        }
        // The peer may move back to a process at another address.
        if last_url.as_ref() == Some(url) {
            self.superseded.splice(..0, before);
            self.superseded.truncate(SUPERSEDED_MAX);
        }
        true
    }

    /// Records that the current process is alive.
    pub(super) fn refute_rivals(&mut self) {
        self.is_mute = false;
        self.rivals.iter_mut().for_each(|(_, is_refuted)| *is_refuted = true);
    }

    /// Records that `rival` asks for a stream. Returns whether it may be the successor of a dead current process.
    ///
    /// Only the first check counts for each rival. If later checks counted, one lost packet would let an old pod take over the streams.
    pub(super) fn yields_to(&mut self, rival: Process) -> bool {
        let known = self.rivals.iter().find(|it| it.0 == rival).copied();
        if known.is_none() {
            self.rivals.truncate(SUPERSEDED_MAX - 1);
            self.rivals.insert(0, (rival, false));
        }
        self.is_mute && known.is_some_and(|(_, is_refuted)| !is_refuted)
    }

    pub(super) fn has_superseded(&self, process: Process) -> bool {
        self.superseded.contains(&process)
    }

    /// Asks for a check of which process answers, at most once in each `RECHECK_PERIOD`.
    pub(super) fn doubt_rarely(&mut self, now: Instant) -> bool {
        let is_due = self.last_rare_doubt.is_none_or(|last| now - last >= RECHECK_PERIOD);
        if is_due {
            self.last_rare_doubt = Some(now);
        }
        is_due && self.doubt()
    }

    /// Asks for a check of which process answers. Returns false if one is already due, or if the process sends no id.
    pub(super) fn doubt(&mut self) -> bool {
        self.current.is_some() && !std::mem::replace(&mut self.is_doubted, true)
    }
}
