//! The commands and the state machine, which all rafts share.

use bytes::Bytes;
use raftwire_services::lock;
use serde::de::{self, Deserializer, Visitor};
use serde::{Deserialize, Serialize, Serializer};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::{LazyLock, MutexGuard};

/// Appends its number to the list.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Command {
    pub(crate) number: u64,
    pub(crate) filler: Filler,
    /// The size of the response, with openraft.
    pub(crate) answer_bytes: usize,
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "write {}", self.number)
    }
}

/// This many bytes on the wire, and none in memory. Decoding fails if a byte has changed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Filler(pub(crate) usize);

static PATTERN: LazyLock<Vec<u8>> = LazyLock::new(|| Vec::from_iter(0..251).repeat(21_000));
static SHORT_PATTERN: LazyLock<Vec<u8>> = LazyLock::new(|| Vec::from_iter(0..251).repeat(4));

impl Filler {
    pub(crate) fn bytes(self) -> Bytes {
        // Most runs never need the long pattern, which takes milliseconds to write.
        let pattern = if self.0 <= SHORT_PATTERN.len() { &SHORT_PATTERN } else { &PATTERN };
        Bytes::from_static(&pattern[..self.0])
    }

    pub(crate) fn of(bytes: &[u8]) -> Option<Self> {
        Some(Self(bytes.len())).filter(|it| it.bytes() == bytes)
    }
}

impl Serialize for Filler {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.bytes())
    }
}

impl<'de> Deserialize<'de> for Filler {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_bytes(Self(0))
    }
}

impl Visitor<'_> for Filler {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the pattern")
    }

    fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Self, E> {
        Self::of(bytes).ok_or_else(|| E::custom("the bytes have changed"))
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) numbers: Vec<u64>,
    /// Each term that has had a leader who committed something.
    pub(crate) terms: BTreeSet<u64>,
    pub(crate) voters: BTreeSet<u64>,
    pub(crate) learners: BTreeSet<u64>,
    /// A change of the voters is half done.
    pub(crate) is_joint: bool,
    /// The bytes that a snapshot has beyond the fields above.
    #[serde(skip)]
    padding: usize,
}

impl State {
    pub(super) fn new(padding: usize) -> Self {
        Self { padding, ..Self::default() }
    }

    /// Returns the response.
    pub(super) fn run(&mut self, command: Command) -> Filler {
        self.numbers.push(command.number);
        Filler(command.answer_bytes)
    }
}

impl raftwire_services::State for State {
    fn to_snapshot(&self) -> Vec<u8> {
        postcard::to_vec(&(self, Filler(self.padding))).expect("postcard carries all values")
    }

    fn restore(&mut self, snapshot: &[u8]) {
        let (state, Filler(padding)) = postcard::from_bytes(snapshot).expect("a whole snapshot");
        *self = Self { padding, ..state };
        SNAPSHOTS.set(SNAPSHOTS.get() + 1);
    }
}

thread_local! {
    /// How many snapshots all nodes have installed.
    pub(crate) static SNAPSHOTS: Cell<u64> = const { Cell::new(0) };
    /// How many snapshots of openraft 0.10 raftwire has sent. A follower that has caught up meanwhile installs none.
    pub(crate) static SENT_SNAPSHOTS: Cell<u64> = const { Cell::new(0) };
}

/// A state that the scene can look at.
#[derive(Clone, Debug, Default)]
pub(crate) struct Shared(pub(super) raftwire_services::Shared<State>);

impl Shared {
    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }
}
