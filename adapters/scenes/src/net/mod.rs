//! The simulated network: hosts, names, and TCP connections with bounded buffers.
//!
//! One thread runs all processes of a scene, so the network is a thread-local value. It has its own clock, and knows no tokio.

mod socket;
mod tcp;

pub(crate) use socket::{Socket, accept, connect, resolve};

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::task::Waker;
use tcp::{End, Packet};

/// The index of a process. A restarted node has a new one.
pub(crate) type Pid = usize;

/// The index of a host, which is the end of its IP address.
pub(crate) type Ip = u16;

pub(crate) const PORT: u16 = 7000;

thread_local! {
    static NET: RefCell<Net> = RefCell::default();
}

pub(crate) fn with<T>(work: impl FnOnce(&mut Net) -> T) -> T {
    NET.with_borrow_mut(work)
}

#[derive(Default)]
pub(crate) struct Net {
    pub(crate) now_ms: u64,
    pub(crate) hosts: BTreeMap<Ip, Host>,
    pub(crate) names: BTreeMap<String, Vec<Ip>>,
    pub(crate) lookup_ms: u64,
    /// No packet passes from the first host to the second.
    pub(crate) cuts: BTreeSet<(Ip, Ip)>,
    /// The first host cannot open a connection to the second.
    pub(crate) firewalls: BTreeSet<(Ip, Ip)>,
    pub(crate) sent_bytes: u64,
    /// The part of `sent_bytes` that old nodes have sent during a switch.
    pub(crate) old_bytes: u64,
    /// The target of each attempt to connect.
    pub(crate) dials: Vec<Ip>,
    /// A hash of the time and the size of all segments.
    pub(crate) digest: u64,
    /// The tasks to wake once their process runs.
    pub(crate) woken: BTreeMap<Pid, Vec<Waker>>,
    /// The two ends of a connection have the indexes `2n` and `2n + 1`. The first one has dialed.
    ends: Vec<End>,
    /// The key is the time in microseconds, and a serial number.
    packets: BTreeMap<(u64, u64), (usize, Packet)>,
    serial: u64,
    /// When each direction of a link is free again, in microseconds.
    busy_until: BTreeMap<(Ip, Ip), u64>,
}

#[derive(Default)]
pub(crate) struct Host {
    pub(crate) listener: Option<Pid>,
    pub(crate) link: Option<Link>,
    /// The host neither sends nor answers.
    pub(crate) is_off: bool,
    /// Whether the host runs a node that has not switched to raftwire.
    pub(crate) is_old: bool,
    /// A sidecar accepts each connection, and ends it at once.
    pub(crate) has_broken_sidecar: bool,
    /// The sidecar does the same with the connections that the process dials.
    pub(crate) has_broken_egress: bool,
    /// The process can neither dial nor accept.
    pub(crate) lacks_files: bool,
    /// How long each sync of a log takes.
    pub(crate) sync_ms: u64,
    /// How much longer the next sync takes.
    pub(crate) stall_ms: u64,
    backlog: VecDeque<usize>,
    acceptor: Option<Waker>,
}

impl Host {
    pub(crate) fn next_sync_ms(&mut self) -> u64 {
        self.sync_ms + std::mem::take(&mut self.stall_ms)
    }
}

/// The speed between a host and each other host, in each direction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Link {
    pub(crate) bytes_per_second: u64,
    pub(crate) latency_ms: u64,
}

impl Link {
    pub(crate) const LAN: Self = Self { bytes_per_second: 125_000_000, latency_ms: 0 };
}

impl Net {
    pub(crate) fn host(&mut self, ip: Ip) -> &mut Host {
        self.hosts.entry(ip).or_default()
    }

    /// Returns the millisecond of the next packet.
    pub(crate) fn next_ms(&self) -> Option<u64> {
        self.packets.first_key_value().map(|((micros, _), _)| micros.div_ceil(1000))
    }

    /// Sets the clock, and handles all packets that are due.
    pub(crate) fn advance(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
        while let Some(first) = self.packets.first_entry().filter(|it| it.key().0 <= now_ms * 1000)
        {
            let ((micros, _), (end, packet)) = first.remove_entry();
            self.handle(end, packet, micros);
        }
    }

    /// Closes the sockets of a process. On a host that is off, they vanish without a packet.
    pub(crate) fn kill(&mut self, pid: Pid, ip: Ip) {
        let host = self.host(ip);
        (host.listener, host.acceptor) = (None, None);
        host.backlog.clear();
        let is_off = host.is_off;
        for index in 0..self.ends.len() {
            if self.ends[index].pid == Some(pid) {
                self.ends[index].is_reset |= is_off;
                self.close(index);
            }
        }
    }

    /// Resets each connection for whose dialing and accepting host `is_hit` holds.
    pub(crate) fn reset(&mut self, is_hit: impl Fn(Ip, Ip) -> bool) {
        for index in (0..self.ends.len()).step_by(2) {
            let (client, server) = (&self.ends[index], &self.ends[index + 1]);
            if server.pid.is_some() && is_hit(client.ip, server.ip) {
                self.handle(index, Packet::Reset, 0);
                self.handle(index + 1, Packet::Reset, 0);
            }
        }
    }

    pub(crate) fn wake_acceptor(&mut self, ip: Ip) {
        let host = self.host(ip);
        let (pid, waker) = (host.listener, host.acceptor.take());
        self.wake(pid, waker);
    }

    fn wake(&mut self, pid: Option<Pid>, waker: Option<Waker>) {
        if let Some((pid, waker)) = pid.zip(waker) {
            self.woken.entry(pid).or_default().push(waker);
        }
    }

    fn schedule(&mut self, micros: u64, end: usize, packet: Packet) {
        self.serial += 1;
        self.packets.insert((micros, self.serial), (end, packet));
    }

    fn is_cut(&self, from: Ip, to: Ip) -> bool {
        let is_off = |ip| self.hosts.get(&ip).is_some_and(|host| host.is_off);
        is_off(from) || is_off(to) || self.cuts.contains(&(from, to))
    }

    fn link(&self, from: Ip, to: Ip) -> Link {
        let link = |ip| self.hosts.get(&ip)?.link;
        link(from).or_else(|| link(to)).unwrap_or(Link::LAN)
    }
}

fn address_of(ip: Ip, port: u16) -> SocketAddr {
    let [high, low] = ip.to_be_bytes();
    SocketAddr::new(Ipv4Addr::new(10, 0, high, low).into(), port)
}

fn ip_of(address: SocketAddr) -> Ip {
    match address.ip() {
        IpAddr::V4(ip) => Ip::from_be_bytes([ip.octets()[2], ip.octets()[3]]),
        IpAddr::V6(_) => 0,
    }
}
