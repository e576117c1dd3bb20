//! All that this member believes about one other member. Sans-IO: no socket, no lock, and the time is an argument.
//!
//! The embedder names the member and its addresses. The tasks report what their dials and streams find.
//! They ask here where and when to dial, and whom to admit.
//!
//! | state | means | is dialed | may open streams | ends when |
//! |---|---|---|---|---|
//! | forgotten | there is no `Contact` | never | no | the embedder names it, or its request makes it *learned* |
//! | learned | only its requests are known | to send to it | only in raftwire's dialects | it is unused for a minute: forgotten |
//! | remote | the embedder has named its address | to send to it | only in raftwire's dialects | the embedder says so |
//! | peer | the embedder has added it | always | yes | the embedder says so |
//! | unnamed | a peer that no membership names | always | yes | it is silent for 5 s, or unused for a minute: forgotten |
//! | banned | the embedder has removed it | never | no, it gets 410 | the embedder adds or forgets it |
//!
//! A peer that gets no messages may rest, and is not dialed meanwhile. `tasks/resting.rs` has those rules.
//!
//! In each state but the first and the last, the member also has:
//!
//! | part | answers | file |
//! |---|---|---|
//! | addresses | where to dial, and which addresses it has left | `addresses.rs` |
//! | processes | which process answers at its address | `processes.rs` |
//! | old network | whether it still runs the old network | `old_network.rs` |
//! | pauses | when to dial again | `pauses.rs` |
//! | failures | what is reported already | `failures.rs` |
//! | reachability | whether it is alive, and why not | `reachability.rs` |
//!
//! Three rules connect the parts:
//!
//! - The peer is the process at the address that the embedder has named. An earlier process cannot take over its streams.
//! - A sign of life ends the pauses between dials. `pauses.rs` limits how often.
//! - While a stream is open, a failed dial does not make the member inactive, or mark it as running the old network.

mod addresses;
mod failures;
mod member_kind;
mod old_network;
mod pauses;
mod processes;
mod reachability;
#[cfg(test)]
mod tests;

pub(crate) use failures::{FailureReport, Reporter};
pub(crate) use member_kind::{KindChange, MemberKind, Usage};
pub(crate) use old_network::Finding;
pub(crate) use processes::Claim;
pub(crate) use reachability::dial_details;

use crate::MemberId;
use crate::error::Fault;
use crate::transport::protocol::identity::Process;
use crate::transport::{ConnectionError, Direction, PeerUrl, Redial, StreamKind};
use addresses::Addresses;
use failures::{Failures, is_refusal};
use old_network::OldNetwork;
use pauses::Pauses;
use processes::Processes;
use reachability::Reachability;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::time::Instant;

/// For how long a new peer may be starting. Members seldom start at the same moment.
const START_TIME_MAX: Duration = Duration::from_secs(10);

/// The longest silence of a peer that still counts as a restart.
const RESTART_TIME_MAX: Duration = Duration::from_secs(100);

/// For how long an accepted request shows that a peer is reachable, although it refuses this member's streams.
const RESPONSE_AGE_MAX: Duration = Duration::from_secs(5);

/// The answer to a member that asks for a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Membership {
    Peer,
    /// A peer whose streams are open to its own address, while the request comes from an unknown one.
    ConnectedElsewhere,
    /// Another process than the one behind the peer's address.
    Moved,
    Removed,
    Unknown,
}

/// The direction of a stream, and who has dialed its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// From the peer, on a connection that this member has dialed.
    Dialed,
    /// From the peer, on a connection that the peer has dialed.
    Pushed,
    Outgoing,
}

impl Role {
    pub(crate) const fn direction(self) -> Direction {
        if matches!(self, Self::Outgoing) { Direction::Outgoing } else { Direction::Incoming }
    }
}

/// What the owner of a [`Contact`] must do after a change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Effects {
    /// Wake the tasks that wait for a change.
    pub(crate) has_changed: bool,
    pub(crate) old_network_changed: bool,
    /// End these outgoing streams, because the wrong process reads them.
    pub(crate) ends_moved: [bool; 2],
    /// End the outgoing streams, because the peer has been silent for this long.
    pub(crate) silence: Option<Duration>,
}

#[derive(Debug)]
pub(crate) struct Contact {
    added: Instant,
    addresses: Addresses,
    moves: u64,
    processes: Processes,
    old_network: OldNetwork,
    pauses: Pauses,
    failures: Failures,
    /// The number of open streams of each [`Role`] and kind.
    open: [[usize; 2]; 3],
    /// The number of streams of each [`Role`] and kind that have ever opened.
    opened: [[u64; 2]; 3],
    /// Who has opened each outgoing stream last.
    readers: [Claim; 2],
    /// The address of the last dialed stream of each kind, until the peer is reported as gone.
    last_urls: [Option<PeerUrl>; 2],
    /// Whether a stream from the peer has opened since the peer was last found silent.
    was_heard: bool,
    /// Whether the peer has refused this member as unknown, and neither has had a message for the other since.
    is_unwanted: bool,
    /// How many requests without a stream the peer has sent.
    requests: u64,
    active_since: Option<Instant>,
    disconnections: u64,
    reach: Reachability,
    effects: Effects,
}

/// What the embedder says.
impl Contact {
    /// The ids of both members seed the pauses, so that a simulation repeats exactly.
    pub(crate) fn new(ids: [MemberId; 2], urls: &[PeerUrl], redial: Redial, now: Instant) -> Self {
        Self {
            added: now,
            addresses: Addresses::new(urls),
            moves: 0,
            processes: Processes::default(),
            old_network: OldNetwork::default(),
            pauses: Pauses::new(ids, redial),
            failures: Failures::default(),
            open: Default::default(),
            opened: Default::default(),
            readers: Default::default(),
            last_urls: Default::default(),
            was_heard: false,
            is_unwanted: false,
            requests: 0,
            active_since: None,
            disconnections: 0,
            reach: Reachability::default(),
            effects: Effects::default(),
        }
    }

    /// Changes the addresses. Open streams stay open.
    pub(crate) fn set_urls(&mut self, urls: &[PeerUrl]) {
        self.moves += u64::from(!self.addresses.are(urls));
        self.update_urls(urls);
    }

    /// Changes the addresses for the next dials. Open calls end only if `urls` is empty.
    pub(crate) fn update_urls(&mut self, urls: &[PeerUrl]) {
        if self.addresses.set(urls) {
            self.moves += u64::from(urls.is_empty());
            self.pauses.end();
            self.effects.has_changed = true;
        }
    }

    /// Changes the addresses, and ends the streams with the old ones.
    pub(crate) fn move_to(&mut self, urls: &[PeerUrl]) {
        let old = self.urls();
        // A peer without an address has not moved. It can still dial.
        if !urls.is_empty() && !old.is_empty() && !self.addresses.are(urls) {
            self.effects.ends_moved = [!old.iter().any(|url| urls.contains(url)); 2];
            self.addresses.add_former(old);
        }
        self.set_urls(urls);
    }

    /// Records the addresses that the member had when it was banned.
    pub(crate) fn add_former_urls(&mut self, urls: Vec<PeerUrl>) {
        self.addresses.add_former(urls);
    }

    /// Forgets what the dials have found, because this member has stopped dialing the peer.
    pub(crate) fn forget_reach(&mut self) {
        (self.reach.failure, self.reach.has_dialed, self.is_unwanted) = (None, false, false);
        self.reach.failed_urls.clear();
        self.active_since = self.active_since.filter(|_| self.hears());
        self.last_urls = Default::default();
        StreamKind::ALL.into_iter().for_each(|kind| self.pauses.reset(kind));
    }

    /// Returns what to do about the changes since the last call.
    pub(crate) fn take_effects(&mut self) -> Effects {
        std::mem::take(&mut self.effects)
    }
}

/// What the dials of this member find.
impl Contact {
    /// Records the current addresses of the name in `url`, and the one that has accepted a connection.
    pub(crate) fn resolved(&mut self, url: &PeerUrl, all: &[SocketAddr], reached: Option<IpAddr>) {
        if self.addresses.resolved(url, all, reached) && self.count(Role::Dialed) > 0 {
            self.effects.has_changed |= self.processes.doubt();
        }
    }

    /// Records the process that has answered at `url`. It replaces the one before.
    pub(crate) fn found(&mut self, url: &PeerUrl, process: Option<Process>) {
        if !self.addresses.contains(url) {
            return;
        }
        let is_new = self.processes.found(url, process);
        self.effects.has_changed |= is_new;
        // Another process may have opened its streams while the current process did not answer.
        if is_new || process.is_some() {
            self.effects.ends_moved = self.readers.each_ref().map(|it| it.process != process);
        }
    }

    /// Records that no process answers at the peer's address. Until one answers, a new process may take over the streams.
    pub(crate) fn found_nobody(&mut self) {
        self.processes.is_mute = true;
    }

    /// Records what the process at a current address announces. Behind a proxy, that may be a former address.
    pub(crate) fn announced(&mut self, urls: Vec<PeerUrl>) {
        self.addresses.announced(urls);
    }

    /// Records which kind of server a dial has found.
    pub(crate) fn record_finding(&mut self, finding: Finding, now: Instant) {
        let finding = if self.has_streams() { Finding::Raftwire } else { finding };
        self.effects.old_network_changed |= self.old_network.record(finding, now);
    }

    /// Records whether a server of the old network has answered at `url`. `None` means that the dial could not tell.
    pub(crate) fn dialed_old(&mut self, url: &PeerUrl, has_answered: Option<bool>) {
        self.reach.dialed_old(url, has_answered, |known| self.addresses.contains(known));
    }

    /// Records the reason for which the peer may be unreachable.
    pub(crate) fn failed(
        &mut self,
        url: Option<&PeerUrl>,
        error: &ConnectionError,
        difference: Option<&str>,
    ) {
        self.reach.failed(url, error, difference);
    }

    /// Records how a dial has ended, whatever it was for.
    pub(crate) fn dialed(&mut self, url: &PeerUrl, error: Option<&ConnectionError>) {
        let Some(error) = error else { return self.reach.failed_urls.clear() };
        self.reach.failed_urls.retain(|it| it != url && self.addresses.contains(it));
        self.reach.failed_urls.push(url.clone());
        // Otherwise the readers of the streams dial too, and record the reason.
        if self.count(Role::Dialed) > 0 {
            self.reach.failed(Some(url), error, None);
        }
    }

    /// Records that the first lookup of the peer's name is slow.
    pub(crate) fn lookup_is_slow(&mut self) {
        self.old_network.has_slow_lookup = true;
        self.effects.old_network_changed = true;
    }

    /// Records that the peer has accepted a request.
    pub(crate) fn responded(&mut self, now: Instant) {
        self.active_since.get_or_insert(now);
        self.reach.responded = Some(now);
        self.effects.has_changed |= self.pauses.heard(None, false, now);
    }

    /// Switches to the next address if `url` is the current one.
    pub(crate) fn skip(&mut self, url: &PeerUrl) {
        self.addresses.skip(url);
    }

    /// Records that the peer could not be reached. It becomes inactive if no other connection works.
    ///
    /// The socket of an idle stream accepts heartbeats for long after the peer is gone. So silence ends the outgoing
    /// streams, but only once. Otherwise a peer that can only dial would lose its streams again and again.
    pub(crate) fn unreached(&mut self, error: &ConnectionError) {
        let silence = silence(error);
        let hears = self.hears();
        let works = hears || (self.count(Role::Outgoing) > 0 && silence.is_none());
        if !works && self.active_since.take().is_some() {
            self.disconnections += 1;
            self.reach.failed(self.url().as_ref(), error, None);
        }
        self.effects.silence = silence.filter(|_| !hears && std::mem::take(&mut self.was_heard));
    }

    /// Records that a stream could not be opened. Returns whether the process of the peer has just ended.
    pub(crate) fn stream_failed(
        &mut self,
        kind: StreamKind,
        url: Option<&PeerUrl>,
        error: &ConnectionError,
    ) -> bool {
        self.unreached(error);
        (self.reach.has_dialed, self.is_unwanted) = (false, false);
        url.inspect(|url| self.skip(url));
        self.old_network.frozen_since.take_if(|_| is_refusal(error));
        let last = &mut self.last_urls[kind as usize];
        is_refusal(error) && last.take_if(|last| Some(&*last) == url).is_some()
    }

    /// Records that a peer with a dialect has refused a stream, because it does not know this member.
    ///
    /// Such a peer has reached its limit of unknown members. It admits this member after a message, or dials when it has one. Both
    /// are signs of life. So an idle member waits for one.
    pub(crate) fn turned_away(&mut self, now: Instant) {
        self.is_unwanted = self.silent_for(now) >= self.pauses.redial.wait_max;
    }

    /// Keeps the pause short while a peer restarts, during a switch.
    ///
    /// The peer may come back on the old network. It hears nothing from this member until a dial shows that.
    pub(crate) fn expect_old(&mut self, kind: StreamKind, error: &ConnectionError, now: Instant) {
        let is_restarting = !self.has_streams() && self.silent_for(now) < RESTART_TIME_MAX;
        if is_restarting && is_refusal(error) && self.is_old() == Some(false) {
            self.pauses.shorten(kind);
        }
    }

    /// Records the end of a stream that was dialed at `url`, without a proxy if `is_direct`.
    pub(crate) fn dialed_ended(
        &mut self,
        kind: StreamKind,
        (url, is_direct): (PeerUrl, bool),
        lasted: Duration,
    ) {
        if lasted >= self.pauses.redial.wait_max || self.has_left(&url) {
            self.pauses.reset(kind);
        }
        // A proxy hides whether the peer refuses a dial.
        self.last_urls[kind as usize] = is_direct.then_some(url);
    }

    /// Returns the pause before the next dial of a stream.
    pub(crate) fn next_pause(&mut self, kind: StreamKind) -> Duration {
        if self.is_unwanted { Duration::MAX } else { self.pauses.next(kind) }
    }

    /// Lets the next dial of a stream follow at once.
    pub(crate) fn reset_pause(&mut self, kind: StreamKind) {
        self.pauses.reset(kind);
    }

    /// Returns a number that grows whenever the pauses end early.
    pub(crate) const fn wakes(&self) -> u64 {
        self.pauses.wakes
    }

    /// Returns whether a dial should check which process answers, and then counts that as done.
    pub(crate) fn take_doubt(&mut self) -> bool {
        std::mem::take(&mut self.processes.is_doubted)
    }

    /// Records a failure, and returns how to report it.
    pub(crate) fn report(
        &mut self,
        reporter: Reporter,
        url: Option<&PeerUrl>,
        error: &ConnectionError,
        now: Instant,
    ) -> FailureReport {
        let may_start = now - self.added < START_TIME_MAX && failures::is_usual_at_start(error);
        let is_usual = may_start || self.is_old() == Some(true);
        let has_dialed = self.count(Role::Dialed) > 0;
        self.failures.record(reporter, url, error, is_usual, has_dialed)
    }

    /// Lets the next failure of `reporter` be reported again.
    pub(crate) fn succeeded(&mut self, reporter: Reporter) {
        self.failures.forget(reporter);
    }
}

/// What the peer does.
impl Contact {
    /// Decides whether the sender of a request may open a stream.
    pub(crate) fn admit(&mut self, claim: &Claim, is_trusted: bool, now: Instant) -> Membership {
        if self.is_superseded(claim.process) {
            self.effects.has_changed |= self.processes.doubt_rarely(now);
            return Membership::Moved;
        }
        let rival = claim.process.filter(|_| claim.process != self.process());
        if rival != claim.process {
            self.processes.refute_rivals();
        }
        let is_alive = !rival.is_some_and(|rival| self.processes.yields_to(rival));
        let is_connected = is_alive && self.has_reader(|reader| self.addresses.has_address(reader));
        let answers = is_alive && self.count(Role::Dialed) > 0;
        let is_current = answers && claim.process == self.process();
        let is_second = answers && self.process().is_some();
        let is_at_old_address = claim.from.is_some_and(|from| self.addresses.has_lost(from));
        let is_rival = match claim.process {
            Some(_) => {
                !is_current && (is_second || is_at_old_address || self.is_contested(claim.process))
            }
            None => is_second || (is_connected && is_at_old_address),
        };
        // The peer may have moved back, so a former address counts only while another process answers.
        let is_replaced = answers && self.addresses.announces_other_than(&claim.urls);
        let verdict = match () {
            () if is_connected && !is_trusted => Membership::ConnectedElsewhere,
            () if is_replaced => return Membership::Moved,
            () if is_rival => Membership::Moved,
            () => return Membership::Peer,
        };
        // The sender may be the successor, while the streams of a dead process still look open.
        self.effects.has_changed |= !is_current && self.processes.doubt();
        verdict
    }

    /// Records a valid request of the peer that opens no stream.
    pub(crate) fn asked(&mut self, process: Option<Process>, now: Instant) {
        if self.is_superseded(process) {
            return;
        }
        self.requests += 1;
        // Only raftwire sends such a request. Without a verdict, the answers would take the old network during a slow
        // lookup, and later messages would overtake them.
        if self.is_old().is_none() {
            self.record_finding(Finding::Raftwire, now);
        }
        let is_other = process.zip(self.process()).is_some_and(|(one, other)| one != other);
        self.effects.has_changed |=
            is_other && self.count(Role::Dialed) > 0 && self.processes.doubt();
        self.effects.has_changed |= self.pauses.heard(process, false, now);
    }

    /// Records who reads an outgoing stream. Call this before the stream opens.
    pub(crate) fn set_reader(&mut self, kind: StreamKind, reader: Claim) {
        self.readers[kind as usize] = reader;
    }

    /// Records a new stream. Returns its number among those of its role and kind.
    pub(crate) fn stream_opened(&mut self, role: Role, kind: StreamKind, now: Instant) -> u64 {
        let at = kind as usize;
        let hears = self.hears();
        // An outgoing stream alone shows that the peer is back. The timeout of an earlier dial must not end it.
        self.was_heard = role != Role::Outgoing || hears;
        self.is_unwanted = false;
        self.open[role as usize][at] += 1;
        self.opened[role as usize][at] += 1;
        self.active_since.get_or_insert(now);
        self.record_finding(Finding::Raftwire, now);
        self.old_network.frozen_since = None;
        self.reach.stream_opened();
        self.effects.has_changed = true;
        match role {
            Role::Dialed => {
                (self.reach.failure, self.reach.has_dialed) = (None, true);
                self.failures.forget(Reporter::Stream(kind));
            }
            Role::Pushed => _ = self.pauses.heard(None, true, now),
            Role::Outgoing => {
                let reader = self.readers[at].process;
                self.effects.ends_moved[at] = self.is_superseded(reader);
                self.pauses.heard(reader, true, now);
            }
        }
        self.opened(role, kind)
    }

    pub(crate) fn stream_ended(
        &mut self,
        role: Role,
        kind: StreamKind,
        error: &ConnectionError,
        now: Instant,
    ) {
        self.open[role as usize][kind as usize] -= 1;
        self.pauses.last_stream = Some(now);
        if silence(error).is_some() {
            self.old_network.frozen_since = Some(now);
        }
        self.effects.has_changed = true;
        // After other errors, the next attempt to dial decides whether the peer is still active.
        if silence(error).is_some() || matches!(error, ConnectionError::Stopped) {
            self.unreached(error);
        }
    }
}

/// What is believed now.
impl Contact {
    /// Returns the address to dial, or `None` if the peer has none.
    pub(crate) fn url(&self) -> Option<PeerUrl> {
        self.addresses.in_dial_order().next().cloned()
    }

    /// Returns all addresses, beginning with the one to dial.
    pub(crate) fn urls(&self) -> Vec<PeerUrl> {
        self.addresses.in_dial_order().cloned().collect()
    }

    pub(crate) fn has_url(&self, url: &PeerUrl) -> bool {
        self.addresses.contains(url)
    }

    /// Counts the changes of address that end the open calls at the old address.
    pub(crate) const fn moves(&self) -> u64 {
        self.moves
    }

    /// Whether the peer has [moved](Self::move_to) away from `url`.
    pub(crate) fn has_left(&self, url: &PeerUrl) -> bool {
        self.addresses.has_left(std::slice::from_ref(url))
    }

    /// Whether a URL contains this address, or the peer was reached there.
    pub(crate) fn has_address(&self, address: IpAddr) -> bool {
        self.addresses.has_address(address)
    }

    /// Whether an outgoing stream is open to an IP address for which `matches` returns true.
    pub(crate) fn has_reader(&self, matches: impl Fn(IpAddr) -> bool) -> bool {
        let mut readers = self.readers.iter().zip(self.open[Role::Outgoing as usize]);
        readers.any(|(reader, open)| open > 0 && reader.from.is_some_and(&matches))
    }

    /// Whether the process that reads this outgoing stream differs from the process that answered the last dial.
    pub(crate) fn has_new_reader(&self, kind: StreamKind) -> bool {
        let reader = self.readers[kind as usize].process;
        reader.zip(self.process()).is_some_and(|(reader, current)| reader != current)
    }

    /// Whether `process` has answered earlier, but a different process now reads a stream.
    pub(crate) fn is_contested(&self, process: Option<Process>) -> bool {
        let is_taken = |kind| {
            self.open[Role::Outgoing as usize][kind as usize] > 0 && self.has_new_reader(kind)
        };
        process == self.process() && StreamKind::ALL.into_iter().any(is_taken)
    }

    /// Returns the process that has last answered at the peer's address, if it names itself.
    pub(crate) const fn process(&self) -> Option<Process> {
        self.processes.current
    }

    /// Whether another process has taken the address at which `process` answered.
    pub(crate) fn is_superseded(&self, process: Option<Process>) -> bool {
        process.is_some_and(|process| self.processes.has_superseded(process))
    }

    /// Whether this member must dial an outgoing stream itself: it reaches the peer, but the peer has opened none.
    ///
    /// Only a process that names itself accepts such a stream.
    pub(crate) const fn lacks_stream(&self, kind: StreamKind) -> bool {
        let [dialed, _, outgoing] = self.open;
        dialed[kind as usize] > 0 && outgoing[kind as usize] == 0 && self.process().is_some()
    }

    /// Returns how many streams of this role and kind have ever opened.
    pub(crate) const fn opened(&self, role: Role, kind: StreamKind) -> u64 {
        self.opened[role as usize][kind as usize]
    }

    pub(crate) const fn is_pushed(&self, kind: StreamKind) -> bool {
        self.open[Role::Pushed as usize][kind as usize] > 0
    }

    /// See [`turned_away`](Self::turned_away).
    pub(crate) const fn is_unwanted(&self) -> bool {
        self.is_unwanted
    }

    pub(crate) const fn requests(&self) -> u64 {
        self.requests
    }

    /// Whether a stream from the peer is open.
    pub(crate) fn hears(&self) -> bool {
        self.count(Role::Dialed) + self.count(Role::Pushed) > 0
    }

    pub(crate) fn has_dialed_stream(&self) -> bool {
        self.count(Role::Dialed) > 0
    }

    pub(crate) fn has_streams(&self) -> bool {
        self.open != [[0; 2]; 3]
    }

    /// Returns for how long the peer has had no stream, and has given no sign of life.
    pub(crate) fn silent_for(&self, now: Instant) -> Duration {
        let last = self.pauses.last_sign().unwrap_or(self.added);
        if self.has_streams() { Duration::ZERO } else { now - last }
    }

    /// Whether the peer runs the old network. `None` before the first finding.
    pub(crate) const fn is_old(&self) -> Option<bool> {
        self.old_network.is_old
    }

    /// Returns whether to reach the peer through the old network. That is the case if [`is_old`](Self::is_old) says so,
    /// or if the first lookup of the peer's name is slow and has not answered yet.
    pub(crate) fn is_presumed_old(&self) -> Option<bool> {
        self.is_old().or_else(|| self.old_network.has_slow_lookup.then_some(true))
    }

    /// Returns since when this member can reach the peer, and how often it has lost it.
    ///
    /// etcd has one flag for all connections of a peer, and clears it whenever one of them fails. So its flag flaps while
    /// the other connections work. Here a peer stays active as long as any of them works.
    pub(crate) const fn activity(&self) -> (Option<Instant>, u64) {
        (self.active_since, self.disconnections)
    }

    /// Whether this member reaches the peer, on raftwire or on the old network. `None` if no dial could tell.
    ///
    /// The streams that the peer has dialed do not count, because snapshots and calls need a dial of this member.
    pub(crate) fn is_reachable(&self, now: Instant) -> Option<bool> {
        let has_responded = self.reach.responded.is_some_and(|it| now - it < RESPONSE_AGE_MAX);
        let dials = self.count(Role::Dialed) > 0 || self.reach.has_dialed || has_responded;
        match self.is_old() {
            Some(true) => self.reach.is_old_alive(),
            _ if self.active_since.is_some() && dials && !self.cannot_dial() => Some(true),
            _ => self.reach.failure.is_some().then_some(false),
        }
    }

    /// Whether the last dial of each address has failed. Older connections may still work.
    pub(crate) fn cannot_dial(&self) -> bool {
        let failed = &self.reach.failed_urls;
        !failed.is_empty() && self.addresses.in_dial_order().all(|url| failed.contains(url))
    }

    /// Returns the fault and the text of the last failure.
    pub(crate) const fn failure(&self) -> Option<&(Option<Fault>, String)> {
        self.reach.failure.as_ref()
    }

    fn count(&self, role: Role) -> usize {
        self.open[role as usize].iter().sum()
    }
}

/// Returns how long the peer has not answered, if that is the error.
const fn silence(error: &ConnectionError) -> Option<Duration> {
    use ConnectionError::{DialTimeout, ReadTimeout, WriteTimeout};
    match error {
        DialTimeout(timeout) | ReadTimeout(timeout) | WriteTimeout(timeout) => Some(*timeout),
        _ => None,
    }
}
