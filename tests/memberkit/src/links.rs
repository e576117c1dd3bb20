//! The network between members. A relay in front of each member can delay or cut each link.
//!
//! A link is one direction between two members. The relay reads the dialing member from the request
//! header `X-Server-From`. A stream carries messages from the accepting member to the dialing one,
//! and a POST request in the other direction.
//!
//! - A *held* link delays all bytes until it is healed.
//! - A *cut* link closes its connections and refuses new ones. Messages on their way are lost.
//!
//! Connections with TLS belong to no link, because the relay cannot read their requests.
//!
//! The number of a member is its id, unless [`Links::name`] says otherwise.

use raftwire_relay::{Connection, Line, Passage, Relays};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Mutex;

/// The sender and the receiver.
pub type Link = (u64, u64);

/// The relays in front of all members. Dropping this value closes them.
pub struct Links {
    relays: Relays,
    state: Mutex<State>,
}

#[derive(Clone, Default)]
struct State {
    /// The address of each member's relay.
    addresses: BTreeMap<u64, SocketAddr>,
    /// The numbers of members with other ids.
    numbers: BTreeMap<u64, u64>,
    held: BTreeSet<Link>,
    cut: BTreeSet<Link>,
}

impl Links {
    pub(crate) fn new() -> Self {
        let relays = Relays::start(Line { reads_heads: true, ..Line::default() }).unwrap();
        Self { relays, state: Mutex::default() }
    }

    /// Returns the URL of a member's relay. Creates the relay on the first call. The member listens at `real`.
    pub fn url(&self, member: u64, real: SocketAddr) -> String {
        let start = || self.relays.in_front_of(real).unwrap();
        format!("http://{}", self.change(|it| *it.addresses.entry(member).or_insert_with(start)))
    }

    /// Closes the relay of a member, as if the member had moved. The next call of `url` starts a new relay.
    pub fn move_member(&self, member: u64) {
        let address = self.change(|it| it.addresses.remove(&member));
        self.relays.close(address.expect("the member has a relay"));
    }

    /// Sets the number of the member with this id.
    pub fn name(&self, id: u64, number: u64) {
        self.change(|it| it.numbers.insert(id, number));
    }

    pub fn cut(&self, link: Link) {
        self.change(|it| it.cut.insert(link));
    }

    pub fn hold(&self, link: Link) {
        self.change(|it| it.held.insert(link));
    }

    /// Cuts all links between a member and the others.
    pub fn isolate(&self, member: u64, others: impl IntoIterator<Item = u64>) {
        for other in others.into_iter().filter(|other| *other != member) {
            self.cut((member, other));
            self.cut((other, member));
        }
    }

    /// Heals all links.
    pub fn heal(&self) {
        self.change(|it| (it.held, it.cut) = Default::default());
    }

    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock().unwrap();
        let result = change(&mut state);
        let changed = state.clone();
        self.relays.set_rule(move |connection| changed.passage(connection));
        result
    }
}

impl State {
    fn passage(&self, Connection { relay, head }: &Connection) -> Passage {
        let Some((&member, _)) = self.addresses.iter().find(|(_, it)| *it == relay) else {
            return Passage::Cut;
        };
        // A request without a sender belongs to no link.
        let from = sender(head).map_or(0, |id| *self.numbers.get(&id).unwrap_or(&id));
        let is_stream = head.starts_with(b"GET /raft/stream");
        let link = if is_stream { (member, from) } else { (from, member) };
        match (self.cut.contains(&link), self.held.contains(&link)) {
            (true, _) => Passage::Cut,
            (false, true) => Passage::Held,
            (false, false) => Passage::Open,
        }
    }
}

/// Returns the member that sent a request.
fn sender(head: &[u8]) -> Option<u64> {
    let head = String::from_utf8_lossy(head);
    let value = head.lines().find_map(|line| {
        let (name, value) = line.split_once(':')?;
        name.eq_ignore_ascii_case("X-Server-From").then(|| value.trim().to_owned())
    })?;
    u64::from_str_radix(&value, 16).ok()
}
