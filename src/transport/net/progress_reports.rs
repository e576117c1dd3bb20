//! Progress reports: a member tells its peer that the peer's bytes still arrive.
//!
//! The buffers of sockets and proxies hold megabytes, and take new bytes only in large steps. So on a slow link a writer
//! may see no progress for minutes. Only the reader sees it.
//!
//! A report is a link heartbeat with two fields. `commit` has a bit for each [`Flow`] that has made progress since the last
//! heartbeat period. `index` is the number of bytes that were read from the current `msgapp` stream. Reports travel on the
//! `message` stream, and with the answers on a duplex connection. Only raftwire gets them.

use super::progress::ProgressTimeout;
use super::socket::replace_user_timeout;
use crate::raftpb::Head;
use crate::transport::{BoxSocket, StreamKind, lock};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::Instant;

/// A report is sent only if this many bytes arrive in a heartbeat period. So a nearly idle connection can still time out.
const PROGRESS_BYTES_MIN: u64 = 1 << 10;

/// The smallest posted message for which the receiver sends progress reports.
///
/// All lanes share their reports. Without this limit, small messages on one lane would extend the timeout of a stuck lane.
pub(crate) const POSTED_BYTES_MIN: u64 = 16 << 10;

/// The connections whose progress a report covers, in the order of their bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    Appends,
    Messages,
    Posted,
    Calls,
}

const FLOWS: usize = 4;

impl From<StreamKind> for Flow {
    fn from(kind: StreamKind) -> Self {
        match kind {
            StreamKind::MsgApp => Self::Appends,
            StreamKind::Message => Self::Messages,
        }
    }
}

/// What this member has read from one peer, and what that peer has confirmed.
#[derive(Debug, Default)]
pub(crate) struct PeerProgress {
    read_bytes: [AtomicU64; FLOWS],
    /// For each reader, the number of times that it had to wait for the application.
    waits: [AtomicU64; FLOWS],
    confirmed: Mutex<Confirmed>,
}

#[derive(Debug, Default)]
struct Confirmed {
    /// The time of the last progress report for each flow.
    times: [Option<Instant>; FLOWS],
    /// The `index` of the last report for appends.
    append_bytes: u64,
    /// The bytes that were written to earlier streams of appends.
    earlier_bytes: u64,
}

impl PeerProgress {
    /// Records that a stream from the peer has opened.
    pub(crate) fn begin_reading(&self, flow: Flow) {
        self.read_bytes[flow as usize].store(0, Relaxed);
    }

    #[inline]
    pub(crate) fn read(&self, flow: Flow, bytes: usize) {
        self.read_bytes[flow as usize].fetch_add(bytes as u64, Relaxed);
    }

    /// Returns a number that changes whenever appends arrive, on a stream or in requests.
    pub(crate) fn append_bytes(&self) -> u64 {
        let bytes = |flow: Flow| self.read_bytes[flow as usize].load(Relaxed);
        bytes(Flow::Appends).wrapping_add(bytes(Flow::Posted))
    }

    /// Returns a number that changes whenever bytes arrive on a stream.
    pub(crate) fn stream_bytes(&self) -> u64 {
        let bytes = |flow: Flow| self.read_bytes[flow as usize].load(Relaxed);
        bytes(Flow::Appends).wrapping_add(bytes(Flow::Messages))
    }

    /// Records that a reader waits for the application. The next report counts that as progress.
    pub(crate) fn wait(&self, flow: Flow) {
        self.waits[flow as usize].fetch_add(1, Relaxed);
    }

    /// Records that a stream of appends to the peer has opened.
    pub(crate) fn begin_appends(&self, earlier_bytes: u64) {
        let mut confirmed = lock(&self.confirmed);
        (confirmed.times[Flow::Appends as usize], confirmed.earlier_bytes) = (None, earlier_bytes);
    }

    /// Records a link heartbeat of the peer.
    #[cold]
    pub(crate) fn receive(&self, heartbeat: &Head) {
        let has = |flow: usize| heartbeat.commit & (1 << flow) != 0;
        let mut confirmed = lock(&self.confirmed);
        for flow in (0..FLOWS).filter(|flow| has(*flow)) {
            confirmed.times[flow] = Some(Instant::now());
        }
        if has(Flow::Appends as usize) {
            confirmed.append_bytes = heartbeat.index;
        }
    }

    /// Whether the peer has recently reported that it is reading a posted message. `within` is the maximum age of that report.
    pub(crate) fn is_reading_posts(&self, within: Duration) -> bool {
        lock(&self.confirmed).times[Flow::Posted as usize].is_some_and(|at| at.elapsed() < within)
    }

    /// Whether the peer has recently reported that it is reading appends, and has not read `written_bytes` yet.
    /// `within` is the maximum age of that report.
    pub(crate) fn is_reading_appends(&self, written_bytes: u64, within: Duration) -> bool {
        let Confirmed { times, append_bytes, earlier_bytes } = *lock(&self.confirmed);
        times[Flow::Appends as usize].is_some_and(|at| at.elapsed() < within)
            && earlier_bytes.saturating_add(append_bytes) < written_bytes
    }
}

/// Makes the reports that one connection carries.
#[derive(Debug)]
pub(crate) struct ProgressReporter {
    /// How many of the flows it reports.
    flows: usize,
    read_bytes: [u64; FLOWS],
    waits: [u64; FLOWS],
}

impl ProgressReporter {
    /// Returns a reporter for all flows, or for the appends only.
    pub(crate) fn new(progress: &PeerProgress, has_all_flows: bool) -> Self {
        let read_bytes = progress.read_bytes.each_ref().map(|it| it.load(Relaxed));
        let waits = progress.waits.each_ref().map(|it| it.load(Relaxed));
        Self { flows: if has_all_flows { FLOWS } else { 1 }, read_bytes, waits }
    }

    /// Returns the report for the time since the last call, if there was progress.
    pub(crate) fn next(&mut self, progress: &PeerProgress) -> Option<Head> {
        let now = progress.read_bytes.each_ref().map(|it| it.load(Relaxed));
        let before = std::mem::replace(&mut self.read_bytes, now);
        let waits = progress.waits.each_ref().map(|it| it.load(Relaxed));
        let waits_before = std::mem::replace(&mut self.waits, waits);
        let has_progressed = |&it: &usize| {
            now[it].saturating_sub(before[it]) >= PROGRESS_BYTES_MIN
                || waits[it] != waits_before[it]
        };
        let commit = (0..self.flows).filter(has_progressed).map(|flow| 1 << flow).sum();
        let index = now[Flow::Appends as usize];
        (commit != 0).then_some(Head { commit, index, ..Head::link_heartbeat() })
    }
}

/// Watches the peer's progress reports for one socket.
#[derive(Debug)]
pub(crate) struct ProgressWatch {
    flow: Flow,
    /// The time of the last report, or else when the watch began.
    last: Instant,
    /// The socket's `TCP_USER_TIMEOUT` while it is turned off.
    suspended: Option<Duration>,
}

impl ProgressWatch {
    pub(crate) fn new(flow: Flow) -> Self {
        Self { flow, last: Instant::now(), suspended: None }
    }

    /// Extends `timeout` if a progress report has arrived since the last call.
    ///
    /// While reports come, `TCP_USER_TIMEOUT` is off. It would also end a connection whose proxy has a full buffer.
    pub(crate) fn check(
        &mut self,
        progress: &PeerProgress,
        socket: &BoxSocket,
        timeout: &mut ProgressTimeout,
    ) {
        let last = lock(&progress.confirmed).times[self.flow as usize];
        if let Some(last) = last.filter(|last| *last > self.last) {
            self.last = last;
            timeout.extend_from(last);
            self.suspended = self.suspended.or_else(|| replace_user_timeout(socket, None));
        } else if self.suspended.is_some_and(|length| self.last.elapsed() >= length / 2) {
            self.end(socket);
        }
    }

    /// Turns `TCP_USER_TIMEOUT` on again.
    pub(crate) fn end(&mut self, socket: &BoxSocket) {
        if let Some(timeout) = self.suspended.take() {
            replace_user_timeout(socket, Some(timeout));
        }
    }
}
