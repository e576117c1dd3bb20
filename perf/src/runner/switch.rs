//! Carries the packets between the members, with delays, bandwidths and cuts.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io::{Read, Write};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use raftwire_relay::namespace::destination;

use super::event::Cut;

/// Large packets save processor time. This one takes 13 ms on the slowest link.
pub(crate) const PACKET_BYTES_MAX: usize = 16_000;
/// A link drops the packets of a connection that would wait longer.
const QUEUE_TIME_MAX: Duration = Duration::from_millis(300);

pub(crate) const BYTES_PER_MEGABIT: u64 = 125_000;

/// The delays and the bandwidth between the members.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Links {
    pub(crate) round_trip: Duration,
    /// The number of members at the first member's site, including that one.
    pub(crate) near: usize,
    /// The bandwidth from each member to each other one.
    pub(crate) megabits: Option<u64>,
}

impl Links {
    pub(crate) fn bytes_per_s(self) -> Option<u64> {
        self.megabits.map(|it| it * BYTES_PER_MEGABIT)
    }

    fn delay(self, from: usize, to: usize) -> Duration {
        self.round_trip / if from.max(to) < self.near { 64 } else { 2 }
    }
}

/// A sender and a receiver.
type Link = (usize, usize);
/// When a packet arrives, its receiver, and its bytes.
type Travelling = (Instant, usize, Vec<u8>);

/// The switch. Its threads end with the process.
pub(crate) struct Switch {
    devices: Vec<File>,
    state: Mutex<State>,
}

struct State {
    links: Links,
    /// A link is here once for each event that cuts it.
    cuts: Vec<Link>,
    /// For the ports of each connection that has a queue, when its last packet leaves.
    queues: HashMap<Link, HashMap<[u8; 4], Instant>>,
}

impl Switch {
    pub(crate) fn start(devices: Vec<File>, links: Links) -> Arc<Self> {
        let state = Mutex::new(State { links, cuts: Vec::new(), queues: HashMap::new() });
        let (switch, (sender, packets)) = (Arc::new(Self { devices, state }), channel());
        for from in 0..switch.devices.len() {
            let (switch, sender) = (switch.clone(), sender.clone());
            thread::spawn(move || switch.read(from, &sender));
        }
        let delivering = switch.clone();
        thread::spawn(move || delivering.deliver(&packets));
        switch
    }

    pub(crate) fn set_links(&self, links: Links) {
        self.state().links = links;
    }

    /// Loses all packets on these links, until they are mended.
    pub(super) fn cut(&self, links: &[Link]) {
        self.state().cuts.extend(links);
    }

    pub(super) fn mend(&self, links: &[Link]) {
        let cuts = &mut self.state().cuts;
        for link in links {
            if let Some(at) = cuts.iter().position(|it| it == link) {
                cuts.swap_remove(at);
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn read(&self, from: usize, sender: &Sender<Travelling>) {
        let mut buffer = vec![0; PACKET_BYTES_MAX];
        while let Ok(bytes) = (&self.devices[from]).read(&mut buffer) {
            let (packet, now) = (&buffer[..bytes], Instant::now());
            let Some((to, tcp)) = destination(packet) else { continue };
            let arrival = self.state().arrival((from, to), tcp, now);
            match arrival {
                Some(due) if due == now => self.write(to, packet),
                Some(due) => _ = sender.send((due, to, packet.to_vec())),
                None => {}
            }
        }
    }

    fn deliver(&self, packets: &Receiver<Travelling>) {
        let mut travelling = BTreeMap::<(Instant, u64), (usize, Vec<u8>)>::new();
        for number in 0..u64::MAX {
            let now = Instant::now();
            while let Some(first) = travelling.first_entry().filter(|it| it.key().0 <= now) {
                let (to, packet) = first.remove();
                self.write(to, &packet);
            }
            let wait = travelling.keys().next().map_or(Duration::MAX, |it| it.0 - now);
            if let Ok((due, to, packet)) = packets.recv_timeout(wait) {
                travelling.insert((due, number), (to, packet));
            }
        }
    }

    fn write(&self, to: usize, packet: &[u8]) {
        if let Some(mut device) = self.devices.get(to) {
            // TCP sends a lost packet again.
            let _ = device.write_all(packet);
        }
    }
}

impl State {
    /// Returns when a segment arrives, unless it is lost. The busy connections of a link get equal shares.
    fn arrival(&mut self, link: Link, tcp: &[u8], now: Instant) -> Option<Instant> {
        if self.cuts.contains(&link) {
            return None;
        }
        let delay = self.links.delay(link.0, link.1);
        let Some(rate) = self.links.bytes_per_s() else { return Some(now + delay) };
        let (queues, ports) = (self.queues.entry(link).or_default(), *tcp.first_chunk()?);
        queues.retain(|_, leaves| *leaves > now);
        let begins = *queues.entry(ports).or_insert(now);
        if begins > now + QUEUE_TIME_MAX {
            return None;
        }
        let nanos = (tcp.len() * queues.len()) as u64 * 1_000_000_000 / rate;
        let leaves = begins + Duration::from_nanos(nanos);
        queues.insert(ports, leaves);
        Some(leaves + delay)
    }
}

pub(super) fn cut_links(cut: Cut, member: usize, members: usize) -> Vec<Link> {
    let (incoming, outgoing) =
        ((0..members).map(|it| (it, member)), (0..members).map(|it| (member, it)));
    match cut {
        Cut::All => incoming.chain(outgoing).collect(),
        Cut::Incoming => incoming.collect(),
        Cut::Outgoing => outgoing.collect(),
        Cut::OneLink => vec![(0, member.max(1)), (member.max(1), 0)],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_connection_gets_the_bandwidth_and_does_not_block_another() {
        let (ms, now) = (Duration::from_millis, Instant::now());
        let links = Links { round_trip: ms(40), near: 1, megabits: Some(8) };
        let mut state = State { links, cuts: vec![(1, 0)], queues: HashMap::new() };
        let bulk: Vec<_> =
            (0..50).filter_map(|_| state.arrival((0, 1), &[1; 10_000], now)).collect();
        assert_eq!((bulk.len(), bulk[30]), (31, now + ms(330)));
        assert_eq!(state.arrival((0, 1), &[2; 500], now), Some(now + ms(21)));
        assert_eq!(state.arrival((1, 0), &[2; 500], now), None);
    }
}
