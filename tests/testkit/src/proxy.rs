//! A relay in front of one member. It splits and joins the forwarded bytes at random places.

use raftwire_relay::{Line, Passage, Relays};
use std::cell::Cell;
use std::net::SocketAddr;

/// A proxy in front of one server. Dropping it closes its connections.
#[derive(Debug)]
pub struct Proxy {
    pub address: SocketAddr,
    relays: Relays,
    /// The first value applies to connections that request a stream. The second applies to all other connections.
    passages: Cell<[Passage; 2]>,
}

impl Proxy {
    /// Starts a proxy on a free port. `seed` determines where it splits the bytes.
    pub fn start(to: SocketAddr, seed: u64) -> Self {
        let line = Line { chopping_seed: Some(seed), reads_heads: true, ..Line::default() };
        let relays = Relays::start(line).unwrap();
        let address = relays.in_front_of(to).unwrap();
        Self { address, relays, passages: [Passage::Open; 2].into() }
    }

    /// Closes each connection that requests a stream, so that members send their messages as requests.
    ///
    /// After [`silence`](Self::silence), this call also makes the relay forward bytes again.
    pub fn refuse_streams(&self, refuses: bool) {
        self.set([if refuses { Passage::Cut } else { Passage::Open }, Passage::Open]);
    }

    /// Stops forwarding bytes, but keeps all connections open. This simulates a host that has lost power.
    pub fn silence(&self) {
        self.set([Passage::Held; 2]);
    }

    /// Closes all connections that have sent a request, and drops their bytes in flight.
    ///
    /// After [`silence`](Self::silence), this call also makes the relay forward bytes again.
    pub fn cut(&self) {
        let passages = self.passages.get();
        self.set([Passage::Cut; 2]);
        self.set(passages.map(|it| if it == Passage::Held { Passage::Open } else { it }));
    }

    fn set(&self, passages @ [streams, others]: [Passage; 2]) {
        self.passages.set(passages);
        self.relays.set_rule(move |connection| {
            if connection.head.starts_with(b"GET /raft/stream/") { streams } else { others }
        });
    }
}
