//! Connections between hosts, with the guarantees of TCP. A thread of its own delivers the packets.

use super::counts::{Hit, count, count_if};
use super::scheduler::{self, Event, Process, now};
use super::{Shared, ms, one_in, up_to};
use raftwire::transport::SocketOptions;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::ErrorKind;
use std::sync::LazyLock;
use std::task::Waker;
use std::time::Duration;

/// The port for members. Only this one may have a proxy in front of it.
pub(crate) const PEER_PORT: u16 = 2380;
/// The delay before a lost packet is sent again.
const RESEND_PAUSE: Duration = ms(200);
/// The delay before a lost SYN is sent again.
const SYN_PAUSE: Duration = ms(1000);
/// When a socket without `TCP_USER_TIMEOUT` gives up.
const SILENCE_MAX: Duration = ms(120_000);

static NETWORK: LazyLock<Shared<Network>> = LazyLock::new(Shared::default);

#[derive(Debug)]
pub(super) enum Packet {
    Syn { port: u16 },
    SynAck,
    Data(Vec<u8>),
    Fin,
}

/// One end of a connection. The ids of both ends differ in their last bit.
#[derive(Debug, Default)]
pub(super) struct End {
    host: u8,
    pub(super) other_host: u8,
    /// The port that has accepted this end, or 0 if this end has dialed.
    port: u16,
    pub(super) options: SocketOptions,
    /// The packets on their way to the other end, each with the time at which it should arrive.
    outbox: VecDeque<(Duration, Packet)>,
    /// The bytes that this end has written, and that the other one has not read.
    pub(super) unread_bytes: usize,
    pub(super) inbox: VecDeque<u8>,
    pub(super) is_connected: bool,
    pub(super) has_fin: bool,
    pub(super) error: Option<ErrorKind>,
    /// Whether its process has closed it. It stays until its packets have arrived.
    is_closed: bool,
    /// When keepalive finds out that the other end is gone.
    expiry: Option<Duration>,
    pub(super) reader: Option<Waker>,
    pub(super) writer: Option<Waker>,
}

#[derive(Debug, Default)]
pub(super) struct Backlog {
    pub(super) ends: VecDeque<u64>,
    pub(super) acceptors: Vec<Waker>,
}

#[derive(Debug, Default)]
pub(crate) struct Network {
    pub(crate) latency: Duration,
    /// How many unread bytes a connection holds in each direction.
    pub(super) window: usize,
    /// The time that a byte takes on one link that all members share. Packets wait for that link in one queue.
    pub(crate) byte_time: Duration,
    /// When that queue will be empty.
    busy_until: Duration,
    /// No packet gets from the first host to the second. Overlapping faults may list a pair twice.
    pub(crate) cuts: Vec<(u8, u8)>,
    /// The longest random delay that is added to each packet of a host.
    pub(crate) delays: BTreeMap<u8, Duration>,
    /// A fixed time that each packet of a host takes in addition.
    pub(crate) distances: BTreeMap<u8, Duration>,
    /// A firewall refuses new connections for these pairs of source host and target host. A pair may be listed twice.
    pub(crate) rejected: Vec<(u8, u8)>,
    /// Whether a TCP proxy is in front of each peer port. If its member is down, it accepts connections and resets them.
    pub(crate) has_proxies: bool,
    /// The hosts whose proxy is restarting. A host may be listed twice.
    pub(crate) restarting_proxies: Vec<u8>,
    /// The number of connection attempts for each pair of source host and target host.
    pub(crate) dials: BTreeMap<(u8, u8), usize>,
    powerless: BTreeSet<u8>,
    pub(super) ends: BTreeMap<u64, End>,
    pub(super) ports: BTreeMap<(u8, u16), Backlog>,
    last_id: u64,
    /// The pending timers, each with its time and the id of a connection end.
    timers: BTreeSet<(Duration, u64)>,
    pub(super) woken: Vec<Waker>,
}

/// Uses the network, and then wakes the tasks that can go on.
pub(crate) fn with<T>(work: impl FnOnce(&mut Network) -> T) -> T {
    let (result, woken) = NETWORK.with(|it| (work(it), std::mem::take(&mut it.woken)));
    woken.into_iter().for_each(|waker| scheduler::undisturbed(|| waker.wake()));
    result
}

pub(crate) fn start(latency: Duration, window: usize) {
    with(|it| (it.latency, it.window) = (latency, window));
    Process::start(0, 1.0, || {
        loop {
            match with(|it| it.timers.first().copied()) {
                Some((due, id)) if due <= now() => with(|it| {
                    it.timers.pop_first();
                    it.deliver(id);
                }),
                next => {
                    scheduler::wait(Event::Packet, next.map_or(Duration::MAX, |it| it.0 - now()));
                }
            }
        }
    });
}

impl Network {
    /// Returns the id of the near end of a new connection.
    pub(super) fn connect(&mut self, other_host: u8, port: u16, options: SocketOptions) -> u64 {
        self.last_id += 2;
        let host = Process::current().host();
        *self.dials.entry((host, other_host)).or_default() += 1;
        self.ends.insert(self.last_id, End { host, other_host, options, ..End::default() });
        self.send(self.last_id, Packet::Syn { port });
        self.last_id
    }

    pub(super) fn end(&mut self, id: u64) -> &mut End {
        self.ends.get_mut(&id).expect("an end stays while its process runs")
    }

    pub(super) fn send(&mut self, id: u64, packet: Packet) {
        let delay = self.delays.get(&self.ends[&id].host).copied().unwrap_or_default();
        count_if(!delay.is_zero(), Hit::SlowLink);
        let distance = self.distances.get(&self.ends[&id].host).copied().unwrap_or_default();
        let due =
            self.pass_link(id, &packet) + distance + self.latency / 2 + up_to(self.latency + delay);
        self.end(id).outbox.push_back((due, packet));
        if self.end(id).outbox.len() == 1 {
            self.set_timer(due, id);
        }
    }

    /// Returns when a packet has left the queue of the members' link. The packets of clients do not wait there.
    fn pass_link(&mut self, id: u64, packet: &Packet) -> Duration {
        let is_peer_port = |id: &u64| self.ends.get(id).is_some_and(|end| end.port == PEER_PORT);
        match packet {
            Packet::Data(bytes) if [id, id ^ 1].iter().any(is_peer_port) => {
                let time = self.byte_time * u32::try_from(bytes.len()).unwrap();
                self.busy_until = self.busy_until.max(now()) + time;
                self.busy_until
            }
            _ => now(),
        }
    }

    pub(super) fn close(&mut self, id: u64) {
        let end = self.end(id);
        end.is_closed = true;
        match (end.error, end.is_connected && end.inbox.is_empty()) {
            (None, true) => self.send(id, Packet::Fin),
            (None, false) => {
                self.reset(id ^ 1, ErrorKind::ConnectionReset);
                self.ends.remove(&id);
            }
            (Some(_), _) => drop(self.ends.remove(&id)),
        }
    }

    /// Counts the open sockets for a pair of local host and remote host. Connections in the accept queue do not count.
    pub(crate) fn connections(&self, link: (u8, u8)) -> usize {
        let is_accepted = |id| !self.ports.values().any(|port| port.ends.contains(id));
        self.ends
            .iter()
            .filter(|(id, end)| {
                (end.host, end.other_host) == link && !end.is_closed && is_accepted(id)
            })
            .count()
    }

    fn ends_of(&self, host: u8) -> Vec<u64> {
        self.ends.iter().filter(|(_, end)| end.host == host).map(|(id, _)| *id).collect()
    }

    /// Closes the sockets of a host whose process has ended.
    pub(crate) fn close_all(&mut self, host: u8) {
        self.ports.retain(|port, _| port.0 != host);
        for id in self.ends_of(host) {
            if self.ends.get(&id).is_some_and(|end| !end.is_closed) {
                self.close(id);
            }
        }
    }

    /// Lets a host forget its connections without telling anybody. It then answers no packet.
    pub(crate) fn power_off(&mut self, host: u8) {
        self.powerless.insert(host);
        for id in self.ends_of(host) {
            self.ends.remove(&id);
            self.abandon(id ^ 1);
        }
    }

    pub(crate) fn power_on(&mut self, host: u8) {
        self.powerless.remove(&host);
    }

    /// Resets about half of the connections of a host. Their packets are lost.
    pub(crate) fn reset_some(&mut self, host: u8) {
        self.reset_if(host, |_| fastrand::bool());
    }

    /// Resets all connections between a host and some others.
    pub(crate) fn reset_with(&mut self, host: u8, others: &[u8]) {
        self.reset_if(host, |end| others.contains(&end.other_host));
    }

    /// Resets the connections that pass the proxy of a host. Those that the host has dialed stay.
    pub(crate) fn reset_proxy(&mut self, host: u8) {
        self.reset_if(host, |end| end.port == PEER_PORT);
    }

    fn reset_if(&mut self, host: u8, is_meant: impl Fn(&End) -> bool) {
        let mut ids = self.ends_of(host);
        ids.retain(|id| is_meant(&self.ends[id]));
        for id in ids {
            count(Hit::Reset);
            self.fail(id, ErrorKind::ConnectionReset);
            self.fail(id ^ 1, ErrorKind::ConnectionReset);
        }
    }

    fn set_timer(&mut self, due: Duration, id: u64) {
        self.timers.insert((due, id));
        scheduler::wake_at(Event::Packet, due);
    }

    fn is_cut(&self, from: u8, to: u8) -> bool {
        self.cuts.contains(&(from, to)) || self.powerless.contains(&to)
    }

    fn fail(&mut self, id: u64, error: ErrorKind) {
        let Some(end) = self.ends.get_mut(&id) else { return };
        end.error.get_or_insert(error);
        end.outbox.clear();
        self.woken.extend(end.reader.take().into_iter().chain(end.writer.take()));
        if end.is_closed {
            self.ends.remove(&id);
        }
    }

    /// Tells an end that the other one is gone, if a packet gets through.
    fn reset(&mut self, id: u64, error: ErrorKind) {
        match self.ends.get(&id) {
            Some(end) if self.is_cut(end.other_host, end.host) => self.abandon(id),
            _ => self.fail(id, error),
        }
    }

    /// Starts the keepalive timer of a socket whose peer has disappeared.
    fn abandon(&mut self, id: u64) {
        if let Some(end) = self.ends.get_mut(&id)
            && let Some(period) = end.options.keepalive
        {
            let due = *end.expiry.get_or_insert_with(|| now() + period);
            self.set_timer(due, id);
        }
    }

    /// Delivers the packets of an end that are due.
    fn deliver(&mut self, id: u64) {
        while let Some(end) = self.ends.get(&id) {
            let (now, patience) = (now(), end.options.user_timeout.unwrap_or(SILENCE_MAX));
            let give_up = end.outbox.front().map(|(due, _)| *due + patience);
            if end.expiry.into_iter().chain(give_up).any(|time| time <= now) {
                self.abandon(id ^ 1);
                return self.fail(id, ErrorKind::TimedOut);
            }
            match end.outbox.front() {
                None if end.is_closed => return drop(self.ends.remove(&id)),
                None => return,
                Some((due, _)) if *due > now => return self.set_timer(*due, id),
                Some(_) if self.is_cut(end.host, end.other_host) => {
                    count_if(!self.powerless.contains(&end.other_host), Hit::CutLink);
                    return self.set_timer(
                        now + if end.is_connected { RESEND_PAUSE } else { SYN_PAUSE },
                        id,
                    );
                }
                Some(_) => self.deliver_first(id),
            }
        }
    }

    fn deliver_first(&mut self, id: u64) {
        let end = self.end(id);
        let (other_host, host, (_, packet)) =
            (end.host, end.other_host, end.outbox.pop_front().unwrap());
        let other = self.ends.get_mut(&(id ^ 1)).filter(|it| !it.is_closed && it.error.is_none());
        match (packet, other) {
            (Packet::Syn { port }, _) => return self.accept(id ^ 1, (host, port), other_host),
            (Packet::Fin, None) => return,
            (_, None) => return self.reset(id, ErrorKind::ConnectionReset),
            (Packet::SynAck, Some(other)) => other.is_connected = true,
            (Packet::Data(bytes), Some(other)) => other.inbox.extend(&bytes),
            (Packet::Fin, Some(other)) => other.has_fin = true,
        }
        let reader = self.end(id ^ 1).reader.take();
        self.woken.extend(reader);
    }

    fn accept(&mut self, id: u64, (host, port): (u8, u16), other_host: u8) {
        if self.rejected.contains(&(other_host, host)) {
            count(Hit::Firewall);
            return self.reset(id ^ 1, ErrorKind::ConnectionRefused);
        }
        let is_restarting = port == PEER_PORT && self.restarting_proxies.contains(&host);
        count_if(is_restarting, Hit::RestartingProxy);
        // A proxy that restarts may keep its listener.
        let has_proxy =
            if is_restarting { one_in(2) } else { port == PEER_PORT && self.has_proxies };
        let mut end = End { host, other_host, port, is_connected: true, ..End::default() };
        match self.ports.get_mut(&(host, port)).filter(|_| !is_restarting) {
            Some(backlog) => {
                backlog.ends.push_back(id);
                self.woken.append(&mut backlog.acceptors);
            }
            None if has_proxy => end.is_closed = true,
            None => return self.reset(id ^ 1, ErrorKind::ConnectionRefused),
        }
        self.ends.insert(id, end);
        self.send(id, Packet::SynAck);
    }
}
