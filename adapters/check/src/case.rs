//! Generates messages from the bytes of a fuzzer. Any bytes give a valid case.

use crate::model::{Model, ModelEntry, TYPES};
use crate::seed;
use arbitrary::{Arbitrary, Result, Unstructured};
use bytes::Bytes;
use raftwire::buf::SHARE_BYTES_MIN;
use raftwire::raftpb::{
    ConfState, Dialect, Entry, EntryType, Extras, Head, MessageType, RaftMessage, Snapshot,
    SnapshotMetadata,
};
use raftwire::{GroupId, MemberId};

const MESSAGES_MAX: usize = 32;

/// Indexes start at most here, so that they never wrap.
const INDEX_MAX: u64 = u64::MAX - (1 << 20);

/// The messages of one member to another, and how they travel.
///
/// Most appends follow each other, as those of a leader do. Some messages are link heartbeats.
#[derive(Clone, Debug)]
pub struct Case {
    pub(crate) dialect: Dialect,
    pub(crate) from: MemberId,
    pub(crate) to: MemberId,
    /// The sizes of the pieces in which the bytes arrive. They repeat.
    pub(crate) piece_bytes: [usize; 3],
    pub(crate) messages: Vec<(GroupId, Model)>,
}

impl Case {
    /// Generates a case, for a fuzzer that has only bytes. Any bytes give a case.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Self {
        Self::generate(&mut Source(&mut Unstructured::new(&seed::expand(bytes))))
    }

    /// Returns the messages that a transport would pass to raft, if `M` knows their types.
    pub fn messages<M: RaftMessage>(&self) -> impl Iterator<Item = M> {
        let models = self.known_by::<M>().map(|(_, model)| model);
        models.filter(|model| !model.head.is_link_heartbeat()).map(|model| model.build())
    }

    /// Returns the dialect that can carry all fields of the messages.
    #[must_use]
    pub fn dialect(&self) -> Dialect {
        self.dialect
    }

    pub(crate) fn known_by<M: RaftMessage>(&self) -> impl Iterator<Item = (GroupId, Model)> {
        let known =
            self.messages.iter().filter(|(_, it)| M::knows_message_type(it.head.message_type));
        known.map(|(group, model)| (*group, model.clone().known_by::<M>()))
    }

    fn generate(source: &mut Source<'_, '_>) -> Self {
        let dialect = source.one_of([Dialect::V3_4, Dialect::V3_6, Dialect::V3_7, Dialect::RaftRs]);
        let [from, to] = [(); 2].map(|()| MemberId(source.number().max(1)));
        let piece_bytes = [(); 3].map(|()| source.one_of([usize::MAX, 1, 2, 7, 61, 1000]));
        let mut messages = Vec::new();
        let mut log_end = Head { from, to, term: 1, log_term: 1, ..Head::default() };
        while !source.0.is_empty() && messages.len() < MESSAGES_MAX {
            let mut message = source.message(&mut log_end);
            if dialect != Dialect::RaftRs {
                message.clear_extras();
            }
            messages.push((GroupId(source.number()), message));
        }
        Self { dialect, from, to, piece_bytes, messages }
    }
}

impl<'a> Arbitrary<'a> for Case {
    fn arbitrary(bytes: &mut Unstructured<'a>) -> Result<Self> {
        Ok(Self::generate(&mut Source(bytes)))
    }

    fn arbitrary_take_rest(bytes: Unstructured<'a>) -> Result<Self> {
        Ok(Self::from_bytes(bytes.take_rest()))
    }
}

/// Returns a strategy of proptest for a [`Case`].
///
/// ```
/// # use raftwire::raftpb::Message as MyMessage;
/// proptest::proptest!(|(case in raftwire_check::cases())| {
///     case.round_trip::<MyMessage>()?;
/// });
/// ```
#[cfg(feature = "proptest")]
pub fn cases() -> impl proptest::strategy::Strategy<Value = Case> {
    use proptest::prelude::{Strategy, any};
    // This skips `seed::expand`. proptest shrinks a failure by removing bytes, so fewer bytes must give a simpler case.
    proptest::collection::vec(any::<u8>(), 0..1000)
        .prop_map(|bytes| Case::generate(&mut Source(&mut Unstructured::new(&bytes))))
}

/// Turns bytes into values. After the last byte, all values are the simplest ones.
struct Source<'a, 'b>(&'a mut Unstructured<'b>);

impl<'b> Source<'_, 'b> {
    fn any<T: Arbitrary<'b> + Default>(&mut self) -> T {
        self.0.arbitrary().unwrap_or_default()
    }

    fn one_of<T: Copy, const COUNT: usize>(&mut self, choices: [T; COUNT]) -> T {
        choices[usize::from(self.any::<u8>()) % COUNT]
    }

    /// Returns a number, which is mostly small or at the edge of a varint's length.
    fn number(&mut self) -> u64 {
        match self.any::<u8>() {
            small @ ..0xc0 => small.into(),
            bits @ ..0xf0 => {
                (u64::MAX >> ((bits - 0xc0) / 2 * 7 % 64)).wrapping_add((bits & 1).into())
            }
            _ => self.any(),
        }
    }

    fn payload(&mut self) -> Option<Bytes> {
        // The encoder copies shorter payloads, and shares the others.
        let len = match self.any::<u8>() {
            ..0x20 => return None,
            long @ 0xfc.. => SHARE_BYTES_MIN - 2 + usize::from(long & 3),
            0xf8.. => usize::from(self.any::<u16>()) % SHARE_BYTES_MIN,
            short => usize::from(short - 0x20),
        };
        Some((0..=u8::MAX).cycle().skip(self.any::<u8>().into()).take(len).collect())
    }

    /// Returns the next message. `log_end` has the members, and the term and index after the last append.
    fn message(&mut self, log_end: &mut Head) -> Model {
        let (message_type, follows) = match self.any::<u8>() {
            ..0x50 => (MessageType::APP, true),
            0x50..0x58 => {
                let head = Head { message_type: MessageType::HEARTBEAT, ..Head::default() };
                return Model { head, ..Model::default() };
            }
            _ => (self.one_of(TYPES), false),
        };
        let mut head = Head { message_type, commit: self.number(), ..*log_end };
        if !follows {
            (head.term, head.index) = (self.number().max(1), self.number().min(INDEX_MAX));
            head.log_term = self.number().min(head.term);
            (head.reject, head.reject_hint) = (self.any(), self.number());
        }
        let entries = self.entries(&head);
        if message_type == MessageType::APP {
            let (term, index) = (head.term, head.index + entries.len() as u64);
            *log_end = Head { term, log_term: term, index, ..*log_end };
        }
        let mut model = Model { head, entries, ..Model::default() };
        if message_type != MessageType::APP {
            model.context = self.payload();
            model.snapshot = (message_type == MessageType::SNAP).then(|| self.snapshot());
            model.extras = Extras {
                request_snapshot: self.number(),
                deprecated_priority: self.number(),
                commit_term: self.number(),
                priority: self.number().cast_signed(),
            };
        }
        model.with_used_fields()
    }

    fn entries(&mut self, head: &Head) -> Vec<ModelEntry> {
        let (count, copies) = match self.any::<u8>() {
            // A list of this length counts against the memory budget.
            0xff => (1, 600),
            count => (count % 4, 1),
        };
        let mut entries = Vec::new();
        for _ in 0..count {
            let entry_type =
                self.one_of([EntryType::NORMAL, EntryType::CONF_CHANGE, EntryType::CONF_CHANGE_V2]);
            let entry = Entry { entry_type, term: head.term, index: 0, data: self.payload() };
            let context = if self.any() { self.payload() } else { None };
            let entry = ModelEntry { entry, sync_log: self.any(), context };
            entries.extend(std::iter::repeat_n(entry, copies));
        }
        for (index, it) in (head.index + 1..).zip(&mut entries) {
            it.entry.index = index;
        }
        entries
    }

    fn snapshot(&mut self) -> Snapshot {
        let [voters, learners, voters_outgoing, learners_next] = [(); 4]
            .map(|()| (0..self.one_of([0, 1, 3])).map(|_| MemberId(self.number())).collect());
        let conf_state =
            ConfState { voters, learners, voters_outgoing, learners_next, auto_leave: self.any() };
        let (index, term) = (self.number().max(1), self.number());
        Snapshot { data: self.payload(), metadata: SnapshotMetadata { conf_state, index, term } }
    }
}
