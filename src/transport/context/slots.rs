//! Limits the accepted connections that have not opened a stream.
//!
//! Anyone can connect to a member's port and send nothing. Peers must still get through. So if no slot is
//! free, a new connection takes the slot of the oldest one. A peer sends its request as soon as it is
//! connected, and needs the slot only for that moment. A snapshot takes longer. Its connection is protected, and
//! the number of snapshots has a limit of its own.
//!
//! `accept` has the sockets, and closes a connection that has lost its slot.

use crate::transport::lock;
use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use tokio::sync::oneshot;

/// How many slots the connections from one unknown address may take.
///
/// A peer needs two for its streams. Several members may share an address, behind a proxy or on one machine.
const PER_ADDRESS_MAX: usize = 32;

/// The same for the address of a peer.
///
/// A follower of etcd needs a connection for each lease that it is renewing, and keeps 1024 idle ones.
const PER_PEER_ADDRESS_MAX: usize = 2048;

/// How many slots all such addresses may take together.
const KNOWN_MAX: usize = 4 * PER_PEER_ADDRESS_MAX;

/// The slots of all connections without a stream.
#[derive(Debug)]
pub(crate) struct ConnectionSlots {
    /// The limit for connections from unknown addresses. Those from peers' addresses are not counted.
    unknown_max: usize,
    taken: Mutex<TakenSlots>,
}

#[derive(Debug, Default)]
struct TakenSlots {
    /// The oldest is first.
    entries: VecDeque<TakenSlot>,
    /// How many slots were ever taken.
    total: u64,
}

#[derive(Debug)]
struct TakenSlot {
    number: u64,
    from: Option<IpAddr>,
    /// The connection does not compete with those of strangers.
    is_known: bool,
    /// The client has shown a valid certificate or the secret.
    is_authenticated: bool,
    is_protected: bool,
    evict: oneshot::Sender<Evicted>,
}

/// A newer connection has taken the slot.
#[derive(Debug)]
pub(crate) struct Evicted;

/// The slot of one connection. Dropping it frees the slot.
#[derive(Debug)]
pub(crate) struct Slot {
    slots: Arc<ConnectionSlots>,
    pub(crate) number: u64,
    pub(crate) from: Option<SocketAddr>,
    /// Whether the connection comes from a peer's address, or from a client with a valid certificate.
    pub(crate) is_peer: bool,
    /// Resolves when the connection must end. It resolves to an error if the transport stops.
    pub(crate) evicted: oneshot::Receiver<Evicted>,
}

impl ConnectionSlots {
    pub(crate) fn new(unknown_max: usize) -> Self {
        Self { unknown_max, taken: Mutex::default() }
    }

    /// Takes a slot. If none is free, the oldest connection is evicted.
    ///
    /// `is_reader` says that the address reads a stream. Behind NAT, that is the only sign of a peer. Such an address
    /// gets as many slots as that of a peer, and no other trust.
    pub(crate) fn take(
        self: &Arc<Self>,
        from: Option<SocketAddr>,
        is_peer: bool,
        is_reader: bool,
    ) -> Slot {
        let is_known = is_peer || is_reader;
        let (evict, evicted) = oneshot::channel();
        let address = from.map(|from| from.ip());
        let mut taken = lock(&self.taken);
        taken.make_room_at(address, is_known, false);
        if !is_known {
            taken.make_room(self.unknown_max, |entry| !entry.is_known);
        }
        taken.total += 1;
        let number = taken.total;
        taken.entries.push_back(TakenSlot {
            number,
            from: address,
            is_known,
            is_authenticated: false,
            is_protected: false,
            evict,
        });
        drop(taken);
        Slot { slots: self.clone(), number, from, is_peer, evicted }
    }

    /// Keeps newer connections from evicting connection `number` until the guard is dropped.
    pub(crate) fn protect(&self, number: u64) -> impl Drop {
        struct Protected<'a>(&'a ConnectionSlots, u64);
        impl Drop for Protected<'_> {
            fn drop(&mut self) {
                lock(&self.0.taken).set_protected(self.1, false);
            }
        }
        lock(&self.taken).set_protected(number, true);
        Protected(self, number)
    }

    /// Keeps strangers from evicting connection `number`, whose client has shown a certificate or the secret.
    #[cfg(any(feature = "secret", feature = "tls-no-provider"))]
    pub(crate) fn authenticated(&self, number: u64, from: Option<SocketAddr>) {
        let mut taken = lock(&self.taken);
        taken.make_room_at(from.map(|from| from.ip()), true, true);
        if let Some(entry) = taken.entries.iter_mut().find(|entry| entry.number == number) {
            (entry.is_known, entry.is_authenticated) = (true, true);
        }
    }

    /// Ends all connections without a stream.
    pub(crate) fn clear(&self) {
        lock(&self.taken).entries.clear();
    }
}

impl TakenSlots {
    /// Evicts the oldest connection from `address` if there are too many.
    ///
    /// Clients with a valid certificate are counted on their own, so that strangers behind the same address cannot
    /// evict them.
    fn make_room_at(&mut self, address: Option<IpAddr>, is_known: bool, is_authenticated: bool) {
        let max = if is_known { PER_PEER_ADDRESS_MAX } else { PER_ADDRESS_MAX };
        self.make_room(max, |entry| {
            // Peers on Unix sockets have no address, and share one limit.
            (address.is_some() || entry.is_known)
                && entry.from == address
                && entry.is_known == is_known
                && entry.is_authenticated == is_authenticated
        });
        if is_known && self.entries.len() >= KNOWN_MAX {
            self.make_room(KNOWN_MAX, |it| it.is_known && it.is_authenticated == is_authenticated);
        }
    }

    fn set_protected(&mut self, number: u64, is_protected: bool) {
        if let Some(entry) = self.entries.iter_mut().find(|entry| entry.number == number) {
            entry.is_protected = is_protected;
        }
    }

    /// Evicts the oldest connection that matches if there are `max` of them.
    fn make_room(&mut self, max: usize, matches: impl Fn(&TakenSlot) -> bool) {
        let matches = |entry: &TakenSlot| !entry.is_protected && matches(entry);
        if self.entries.iter().filter(|entry| matches(entry)).count() < max {
            return;
        }
        let oldest = self.entries.iter().position(matches);
        if let Some(entry) = oldest.and_then(|oldest| self.entries.remove(oldest)) {
            let _ = entry.evict.send(Evicted);
        }
    }
}

#[cfg(feature = "tls-no-provider")]
impl Slot {
    /// Records that the client has shown a valid certificate. Strangers can no longer take the slot.
    pub(crate) fn authenticated(&mut self) {
        self.is_peer = true;
        self.slots.authenticated(self.number, self.from);
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        lock(&self.slots.taken).entries.retain(|entry| entry.number != self.number);
    }
}

#[cfg(all(test, feature = "tls-no-provider"))]
mod tests {
    use super::*;
    use tokio::sync::oneshot::error::TryRecvError;

    #[test]
    fn strangers_cannot_evict_authenticated_clients_behind_the_same_address() {
        let slots = Arc::new(ConnectionSlots::new(256));
        let take = || slots.take("10.0.0.1:1".parse().ok(), false, false);
        let mut member = take();
        member.authenticated();
        let mut strangers: Vec<_> = (0..2 * PER_ADDRESS_MAX).map(|_| take()).collect();
        assert!(member.evicted.try_recv().is_err_and(|error| error == TryRecvError::Empty));
        let evicted = strangers.iter_mut().filter_map(|slot| slot.evicted.try_recv().ok());
        assert_eq!(evicted.count(), PER_ADDRESS_MAX);
        // Authenticated clients have a limit too.
        let members: Vec<_> = strangers.drain(PER_ADDRESS_MAX..).collect();
        for mut other in members {
            other.authenticated();
        }
        assert!(member.evicted.try_recv().is_err(), "the others have left");
        let others: Vec<_> = (0..PER_PEER_ADDRESS_MAX)
            .map(|_| {
                let mut other = take();
                other.authenticated();
                other
            })
            .collect();
        assert!(member.evicted.try_recv().is_ok());
        drop(others);
    }

    #[test]
    fn readers_at_many_addresses_share_a_limit() {
        let slots = Arc::new(ConnectionSlots::new(256));
        let take = |number: usize| {
            slots.take(format!("10.0.0.{}:1", number % 8).parse().ok(), false, true)
        };
        let mut taken: Vec<_> = (0..=KNOWN_MAX).map(take).collect();
        assert!(taken[0].evicted.try_recv().is_ok() && taken[1].evicted.try_recv().is_err());
        // Each drop searches the slots.
        slots.clear();
    }

    #[test]
    fn only_the_address_of_a_peer_or_of_a_reader_gets_many_slots() {
        for (is_peer, is_reader, max) in
            [(false, false, 32), (true, false, 2048), (false, true, 2048)]
        {
            let slots = Arc::new(ConnectionSlots::new(256));
            let take = |_| slots.take("10.0.0.1:1".parse().ok(), is_peer, is_reader);
            let mut taken: Vec<_> = (0..max + 10).map(take).collect();
            assert!(taken.iter().all(|slot| slot.is_peer == is_peer));
            assert_eq!(
                taken.iter_mut().filter_map(|slot| slot.evicted.try_recv().ok()).count(),
                10
            );
        }
    }
}
