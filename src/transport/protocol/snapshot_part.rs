//! The requests of a snapshot in parts, as both sides know them. `docs/wire.md` describes the protocol.
//!
//! The parts together are the body of etcd's snapshot request: the `MsgSnap` with its length, and the database.
//!
//! ```text
//! X-Raftwire-Snapshot: ID OFFSET CHECKSUM      each in hexadecimal
//! ```
//!
//! This is the header of the part `56789` of snapshot 42, after the bytes `1234`:
//!
//! ```text
//! X-Raftwire-Snapshot: 2a 4 e3069283
//! ```
//!
//! `snapshots/send_parts.rs` sends them, and `snapshots/receive_parts.rs` receives them.

use crate::http::Headers;
use std::fmt;

/// A request has a [`PartHead`] in this header. A response has it to show that the server knows the protocol.
pub(crate) const SNAPSHOT: &str = "X-Raftwire-Snapshot";

/// Both sides have this header at `open` if they know [`PartKind::Wait`] and [`BUSY`].
pub(crate) const WAITS: &str = "X-Raftwire-Waits";

/// How many parts may be unanswered. Together they have 8 MiB, which fills 1 Gbit/s at a round trip of 60 ms.
pub(crate) const WINDOW_PARTS: usize = 32;

/// The longest body of a part.
///
/// The receiver holds a whole part in memory until it has verified the checksum. At this size, the HTTP head and the
/// response add less than 1 %. Released members refuse a longer part.
pub(crate) const PART_BYTES_MAX: usize = 256 << 10;

/// The status for a part whose checksum is wrong. The sender repeats the part.
pub(crate) const DAMAGED: u16 = 422;

/// The status of a receiver that waits for its handler. It has taken the part, but has no room for a further window.
///
/// For the end it means that the snapshot is not saved yet. The sender then repeats the end.
pub(crate) const BUSY: u16 = 202;

/// What a request does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PartKind {
    Open,
    Part,
    /// Shows that the sender lives, and asks whether the receiver has room.
    Wait,
    End,
    Cancel,
}

impl PartKind {
    pub(crate) const fn path(self) -> &'static str {
        match self {
            Self::Open => "/raftwire/snapshot/open",
            Self::Part => "/raftwire/snapshot/part",
            Self::Wait => "/raftwire/snapshot/wait",
            Self::End => "/raftwire/snapshot/end",
            Self::Cancel => "/raftwire/snapshot/cancel",
        }
    }

    pub(crate) fn of_path(path: &str) -> Option<Self> {
        [Self::Open, Self::Part, Self::Wait, Self::End, Self::Cancel]
            .into_iter()
            .find(|it| it.path() == path)
    }
}

/// The place of a part in its snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PartHead {
    /// The sender's number for the snapshot.
    pub(crate) id: u64,
    /// How many bytes precede the part.
    pub(crate) offset: u64,
    /// The CRC-32C of all bytes up to the end of the part.
    pub(crate) checksum: u32,
}

impl PartHead {
    pub(crate) fn read(headers: &Headers) -> Option<Self> {
        let text = std::str::from_utf8(headers.get(SNAPSHOT)?).ok()?;
        let mut numbers = text.split(' ').map(|number| u64::from_str_radix(number, 16).ok());
        let (id, offset) = (numbers.next()??, numbers.next()??);
        let checksum = numbers.next()??.try_into().ok()?;
        numbers.next().is_none().then_some(Self { id, offset, checksum })
    }
}

impl fmt::Display for PartHead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x} {:x} {:x}", self.id, self.offset, self.checksum)
    }
}

#[test]
fn writes_and_reads_the_layout_of_the_module_documentation() {
    let head = PartHead { id: 42, offset: 4, checksum: crc32c::crc32c(b"123456789") };
    let example = format!("//! {SNAPSHOT}: {head}");
    assert!(include_str!("snapshot_part.rs").lines().any(|line| line == example), "{example}");
    let mut headers = Headers::new();
    headers.insert(SNAPSHOT, head.to_string()).unwrap();
    assert_eq!(PartHead::read(&headers), Some(head));
}
