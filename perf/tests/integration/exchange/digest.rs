//! Digests of messages, computed as in the Go peers (`drivers/exchange.go`).
//!
//! Each message has the SHA-256 of its JSON form and a line feed. The digest of a stream is over these.

use raftwire::raftpb::{Message, MessageType};
use raftwire::transport::StreamKind;
use raftwire_tools::json::Written;
use sha2::{Digest, Sha256};

/// The digests of both streams. Proposals have their own, because neither end keeps their order among
/// the other messages of the stream.
#[derive(Default)]
pub(crate) struct Digests {
    apps: Running,
    proposals: Running,
    others: Running,
    line: Vec<u8>,
}

#[derive(Default)]
struct Running {
    hash: Sha256,
    each: Vec<u64>,
}

/// The number of messages of a stream, and their digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Digested {
    pub(crate) count: u64,
    pub(crate) sha256: String,
}

impl Digests {
    pub(crate) fn add(&mut self, message: &Message) {
        self.line.clear();
        serde_json::to_writer(&mut self.line, &Written(message)).unwrap();
        self.line.push(b'\n');
        let of = match message.message_type {
            MessageType::APP => &mut self.apps,
            MessageType::PROP => &mut self.proposals,
            _ => &mut self.others,
        };
        let sum = Sha256::digest(&self.line);
        of.hash.update(sum);
        of.each.push(u64::from_be_bytes(*sum.first_chunk().unwrap()));
    }

    /// Returns the first 8 bytes of each message's digest.
    pub(crate) fn each(&self, kind: StreamKind) -> Vec<u64> {
        match kind {
            StreamKind::MsgApp => self.apps.each.clone(),
            StreamKind::Message => [&self.others.each[..], &self.proposals.each].concat(),
        }
    }

    pub(crate) fn count(&self, kind: StreamKind) -> u64 {
        let count = match kind {
            StreamKind::MsgApp => self.apps.each.len(),
            StreamKind::Message => self.others.each.len() + self.proposals.each.len(),
        };
        count as u64
    }

    pub(crate) fn of(&self, kind: StreamKind) -> Digested {
        let sum = |running: &Running| running.hash.clone().finalize();
        let sum = match kind {
            StreamKind::MsgApp => sum(&self.apps),
            StreamKind::Message => Sha256::new()
                .chain_update(sum(&self.others))
                .chain_update(sum(&self.proposals))
                .finalize(),
        };
        Digested { count: self.count(kind), sha256: const_hex::encode(sum) }
    }
}
