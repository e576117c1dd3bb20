//! A message with every field that members send to each other.

use bytes::Bytes;
use raftwire::MemberId;
use raftwire::raftpb::{
    ConfState, Entry, EntryType, Extras, Head, MessageType, Parts, RaftMessage, Snapshot,
    SnapshotMetadata,
};

/// The types of the messages that members send to each other.
pub(crate) const TYPES: [MessageType; 14] = [
    MessageType::APP,
    MessageType::APP_RESP,
    MessageType::HEARTBEAT,
    MessageType::HEARTBEAT_RESP,
    MessageType::PROP,
    MessageType::SNAP,
    MessageType::VOTE,
    MessageType::VOTE_RESP,
    MessageType::PRE_VOTE,
    MessageType::PRE_VOTE_RESP,
    MessageType::TRANSFER_LEADER,
    MessageType::TIMEOUT_NOW,
    MessageType::READ_INDEX,
    MessageType::READ_INDEX_RESP,
];

#[derive(Clone, Debug, Default)]
pub(crate) struct Model {
    pub(crate) head: Head,
    pub(crate) entries: Vec<ModelEntry>,
    pub(crate) context: Option<Bytes>,
    pub(crate) snapshot: Option<Snapshot>,
    pub(crate) extras: Extras,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct ModelEntry {
    pub(crate) entry: Entry,
    pub(crate) sync_log: bool,
    pub(crate) context: Option<Bytes>,
}

impl Model {
    /// Returns a `MsgApp` of term 2, whose `count` entries follow `index`.
    pub(crate) fn append(index: u64, count: usize, data: Option<&Bytes>) -> Self {
        let (message_type, from, to) = (MessageType::APP, MemberId(3), MemberId(4));
        let head = Head { message_type, from, to, term: 2, log_term: 2, index, ..Head::default() };
        let entry = |index| ModelEntry {
            entry: Entry { term: 2, index, data: data.cloned(), ..Entry::default() },
            ..ModelEntry::default()
        };
        Self { head, entries: (index + 1..).take(count).map(entry).collect(), ..Self::default() }
    }

    /// Returns a message in which all fields of this type are set, with different values.
    pub(crate) fn full(message_type: MessageType) -> Self {
        let payload = |text: &'static str| Some(Bytes::from(text));
        let [voters, learners, voters_outgoing, learners_next] =
            [5, 6, 7, 8].map(|id| vec![MemberId(id)]);
        let conf_state =
            ConfState { voters, learners, voters_outgoing, learners_next, auto_leave: true };
        let metadata = SnapshotMetadata { conf_state, index: 9, term: 10 };
        let mut full = Self {
            context: payload("context"),
            snapshot: Some(Snapshot { data: payload("snapshot"), metadata }),
            extras: Extras {
                request_snapshot: 11,
                deprecated_priority: 12,
                commit_term: 13,
                priority: 14,
            },
            ..Self::append(15, 1, payload("data").as_ref())
        };
        full.head = Head {
            message_type,
            log_term: 1,
            commit: 17,
            reject: true,
            reject_hint: 18,
            ..full.head
        };
        for it in &mut full.entries {
            it.entry.entry_type = EntryType::CONF_CHANGE;
            (it.sync_log, it.context) = (true, payload("entry context"));
        }
        full.with_used_fields()
    }

    /// Clears the fields that neither etcd nor raft-rs sets in a message of this type.
    pub(crate) fn with_used_fields(self) -> Self {
        use MessageType as T;
        let Head { message_type, to, from, term, log_term, index, commit, .. } = self.head;
        let Self { head: Head { reject, reject_hint, .. }, entries, context, snapshot, extras } =
            self;
        let head = Head { message_type, to, from, term, ..Head::default() };
        let none = Self { head, ..Self::default() };
        match message_type {
            T::APP => Self { head: Head { log_term, index, commit, ..head }, entries, ..none },
            T::APP_RESP => Self {
                head: Head { log_term, index, commit, reject, reject_hint, ..head },
                extras: Extras { request_snapshot: extras.request_snapshot, ..none.extras },
                ..none
            },
            T::HEARTBEAT | T::HEARTBEAT_RESP => {
                Self { head: Head { commit, ..head }, context, ..none }
            }
            T::VOTE | T::PRE_VOTE => Self {
                head: Head { log_term, index, commit, ..head },
                context,
                extras: Extras { request_snapshot: 0, ..extras },
                ..none
            },
            T::VOTE_RESP | T::PRE_VOTE_RESP => Self {
                head: Head { commit, reject, ..head },
                extras: Extras { commit_term: extras.commit_term, ..none.extras },
                ..none
            },
            T::PROP | T::READ_INDEX => Self { entries, ..none },
            T::READ_INDEX_RESP => Self { head: Head { index, ..head }, entries, ..none },
            T::SNAP => Self { snapshot, ..none },
            _ => none,
        }
    }

    /// Clears the fields that only raft-rs has.
    pub(crate) fn clear_extras(&mut self) {
        self.extras = Extras::default();
        for entry in &mut self.entries {
            (entry.sync_log, entry.context) = (false, None);
        }
    }

    /// Replaces the types of entries that `M` refuses.
    pub(crate) fn known_by<M: RaftMessage>(mut self) -> Self {
        for ModelEntry { entry, .. } in &mut self.entries {
            if !M::knows_entry_type(entry.entry_type) {
                entry.entry_type = EntryType::NORMAL;
            }
        }
        self
    }

    /// Creates an `M` with the calls that a decoder makes.
    pub(crate) fn build<M: RaftMessage>(&self) -> M {
        let entry = |ModelEntry { entry, sync_log, context }: &ModelEntry| {
            let mut made =
                M::make_entry(entry.entry_type, entry.term, entry.index, entry.data.clone());
            if *sync_log || context.is_some() {
                M::set_entry_extras(&mut made, *sync_log, context.clone());
            }
            made
        };
        let mut message = M::from_parts(Parts {
            head: self.head,
            entries: self.entries.iter().map(entry).collect(),
            charge: None,
            context: self.context.clone(),
            snapshot: self.snapshot.clone().map(Box::new),
            responses: Vec::new(),
        });
        if self.extras != Extras::default() {
            message.set_extras(self.extras);
        }
        message
    }

    /// Reads an `M` with the calls that an encoder makes.
    pub(crate) fn read<M: RaftMessage>(message: &M) -> Self {
        let entry = |entry| {
            let (read, extras) = (M::entry(entry), M::entry_extras(entry));
            let (entry_type, term, index) = (read.entry_type, read.term, read.index);
            let entry = Entry { entry_type, term, index, data: read.data.cloned() };
            ModelEntry { entry, sync_log: extras.sync_log, context: extras.context.cloned() }
        };
        Self {
            head: message.head(),
            entries: message.entries().iter().map(entry).collect(),
            context: message.context().cloned(),
            snapshot: message.snapshot().map(std::borrow::Cow::into_owned),
            extras: message.extras(),
        }
    }
}
