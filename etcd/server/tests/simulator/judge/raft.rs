//! Checks the rules of raft, in the messages and the logs of the members.
//!
//! Clients notice a violation of these rules only after rare combinations of faults. These checks detect it directly.

use crate::machine::Shared;
use crate::machine::counts::{count, count_if};
use crate::promise::ensure;
use crate::reach::Seen;
use bytes::Bytes;
use raftwire::MemberId;
use raftwire::raftpb::{Entry, HardState, Message, MessageType, Wire};
use raftwire_mvcc::messages::DeleteRangeRequest;
use raftwire_storage::wal::{RecordKind, SnapshotRecord, WalReader};
use raftwire_testkit::FaultDisk;
use std::collections::BTreeMap;
use std::path::Path;

/// The leader of each term.
static LEADERS: Shared<BTreeMap<u64, MemberId>> = Shared::new(BTreeMap::new());
/// The committed entries by index.
static COMMITTED: Shared<BTreeMap<u64, Entry>> = Shared::new(BTreeMap::new());
/// The keys with the prefix [`DELETED_ONCE`] that a committed entry deletes, each with the index of that entry.
static DELETED: Shared<BTreeMap<Bytes, u64>> = Shared::new(BTreeMap::new());

/// Clients send only one deletion for each key with this prefix.
pub(crate) const DELETED_ONCE: &str = "once/";

/// The field of an entry's data that has a deletion.
#[derive(prost::Message)]
struct EntryData {
    #[prost(message, tag = "5")]
    deletion: Option<DeleteRangeRequest>,
}

/// Checks that a term has one leader, and that only the leader gets the proposals of that term.
pub(crate) fn check_leader(message: &Message) {
    let leader = match message.message_type {
        // Link heartbeats and proposals in etcd's format have no term.
        _ if message.term == 0 => return,
        MessageType::HEARTBEAT | MessageType::APP => message.from,
        // An etcd follower panics if it receives a proposal that carries the current term.
        MessageType::PROP => message.to,
        _ => return,
    };
    let known = LEADERS.with(|leaders| *leaders.entry(message.term).or_insert(leader));
    ensure!(OneLeader, known == leader, "{known} leads this term, but a member sends {message:?}");
}

/// Checks that no other committed entry has the same deletion. Clients rarely notice that, because the key is gone.
fn check_deletion(entry: &Entry) {
    let data = <EntryData as prost::Message>::decode(entry.data.clone().unwrap_or_default());
    let Ok(EntryData { deletion: Some(DeleteRangeRequest { key, .. }) }) = data else { return };
    if key.starts_with(DELETED_ONCE.as_bytes()) {
        let first = DELETED.with(|all| *all.entry(key.clone()).or_insert(entry.index));
        ensure!(
            Once,
            first == entry.index,
            "the entries {first} and {} have the one deletion of {key:?}",
            entry.index
        );
        count(Seen::DeletionInLog);
    }
}

/// What a member would restore from its log. The replay shares no code with the member.
#[derive(Default)]
pub(crate) struct Log {
    entries: BTreeMap<u64, Entry>,
    state: HardState,
    /// The index of the last entry or snapshot.
    last_index: u64,
}

impl Log {
    /// Reads up to the first torn record. A missing log is empty.
    pub(crate) fn read(disk: &FaultDisk, dir: &Path) -> Self {
        let (mut log, mut records) = (Self::default(), Vec::new());
        let Ok(mut reader) = WalReader::open(disk, dir) else { return log };
        while let Ok(Some(record)) = reader.next_record() {
            match record.kind {
                RecordKind::HARD_STATE => log.set_state(HardState::decode(&record.data).unwrap()),
                _ => records.push(record),
            }
        }
        for record in records {
            match record.kind {
                RecordKind::ENTRY => log.append(Entry::decode(&record.data).unwrap()),
                RecordKind::SNAPSHOT => log.install(&SnapshotRecord::decode(&record.data).unwrap()),
                _ => {}
            }
        }
        log
    }

    /// Checks that the term never falls, and that no vote changes within a term.
    fn set_state(&mut self, new: HardState) {
        let old = &self.state;
        let keeps_vote = new.term == old.term && [0, new.vote.0].contains(&old.vote.0);
        ensure!(Committed, new.term > old.term || keeps_vote, "a log has {new:?} after {old:?}");
        self.state = new;
    }

    fn append(&mut self, entry: Entry) {
        if entry.index <= self.last_index {
            self.entries.split_off(&entry.index);
        }
        self.last_index = entry.index;
        self.entries.insert(entry.index, entry);
    }

    /// Discards all entries if the snapshot is committed, and conflicts with the log or is newer than its last entry.
    fn install(&mut self, snapshot: &SnapshotRecord) {
        let differs = self.entries.get(&snapshot.index).is_some_and(|it| it.term != snapshot.term);
        if snapshot.index <= self.state.commit && (differs || snapshot.index > self.last_index) {
            self.entries.clear();
            self.last_index = snapshot.index;
        }
    }

    /// Checks that each committed entry equals the entry at the same index in all logs that were read earlier.
    pub(crate) fn check_committed(&self) {
        COMMITTED.with(|committed| {
            for (index, entry) in self.entries.range(..=self.state.commit) {
                let known = committed.entry(*index).or_insert_with(|| {
                    check_deletion(entry);
                    entry.clone()
                });
                ensure!(Committed, known == entry, "one log has {known:?}, and another {entry:?}");
            }
        });
    }

    /// Checks that a member had saved a vote or entries to its log before it confirmed them in `message`.
    pub(crate) fn check_promise(&self, message: &Message) {
        let (state, last) = (&self.state, self.last_index);
        let is_kept = match message.message_type {
            // A later leader may replace the entries, and a later term has a new vote.
            _ if state.term != message.term => state.term > message.term,
            MessageType::VOTE => state.vote == message.from,
            MessageType::VOTE_RESP => state.vote == message.to,
            _ => last >= message.index,
        };
        ensure!(
            OnDisk,
            is_kept,
            "a crash could leave {state:?} and entries up to {last}, after {message:?}"
        );
        count_if(message.message_type == MessageType::APP_RESP, Seen::AppendOnDisk);
        if message.message_type == MessageType::HEARTBEAT_RESP && state.term == message.term {
            let term = self.entries.get(&message.index).map_or(message.term, |it| it.term);
            ensure!(
                Committed,
                term == message.term,
                "a later leader may replace the entry of term {term} in the receipt {message:?}"
            );
            count(Seen::ReceiptOnDisk);
        }
    }
}
