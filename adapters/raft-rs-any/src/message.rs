//! The message type of the transport, which is the same for all builds of raft-rs.

use bytes::Bytes;
use raftwire::buf::{Charge, VecPool};
use raftwire::raftpb::{
    EntryExtras, EntryRef, EntryType, Extras, Head, MessageType, Parts, RaftMessage, Snapshot,
};
use std::borrow::Cow;
use std::mem::take;

static LISTS: VecPool<WireEntry> = VecPool::new();

/// A message of raft-rs, as the transport carries it. [`RaftCrate`](crate::RaftCrate) converts it.
///
/// A received message counts against the transport's `pool` until it is converted or dropped.
#[derive(Debug)]
#[non_exhaustive]
pub struct WireMessage {
    fields: Fields,
    entries: Vec<WireEntry>,
    _charge: Option<Charge>,
}

/// All fields of a message except its entries.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct Fields {
    pub head: Head,
    pub extras: Extras,
    pub context: Option<Bytes>,
    pub snapshot: Option<Box<Snapshot>>,
}

#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct WireEntry {
    pub entry_type: EntryType,
    pub term: u64,
    pub index: u64,
    pub data: Option<Bytes>,
    pub context: Option<Bytes>,
    pub sync_log: bool,
}

impl WireEntry {
    pub(crate) fn payload_bytes(&self) -> usize {
        [&self.data, &self.context].into_iter().flatten().map(Bytes::len).sum()
    }
}

impl WireMessage {
    #[doc(hidden)]
    #[inline]
    pub fn join(fields: Fields, entries: impl ExactSizeIterator<Item = WireEntry>) -> Self {
        let mut list = if entries.len() == 0 { Vec::new() } else { LISTS.take(entries.len()) };
        list.extend(entries);
        Self { fields, entries: list, _charge: None }
    }

    #[doc(hidden)]
    #[inline]
    pub fn split(&mut self) -> (Fields, impl ExactSizeIterator<Item = WireEntry>) {
        (take(&mut self.fields), self.entries.drain(..))
    }

    /// Returns about how much memory the message takes.
    pub(crate) fn memory_bytes(&self) -> usize {
        let len = |payload: &Option<Bytes>| payload.as_ref().map_or(0, Bytes::len);
        size_of::<Self>()
            + len(&self.fields.context)
            + self.fields.snapshot.as_ref().map_or(0, |it| len(&it.data))
            + self.entries.capacity() * size_of::<WireEntry>()
            + self.entries.iter().map(WireEntry::payload_bytes).sum::<usize>()
    }

    /// Returns the append that the leader would send to a follower which has the first `count` entries of this one.
    #[cold]
    pub(crate) fn without_first(&self, count: usize) -> Self {
        let Fields { mut head, extras, ref context, snapshot: _ } = self.fields;
        let (known, rest) = self.entries.split_at(count);
        if let Some(previous) = known.last() {
            (head.index, head.log_term) = (previous.index, previous.term);
        }
        let fields = Fields { head, extras, context: context.clone(), snapshot: None };
        Self::join(fields, rest.iter().cloned())
    }

    /// Whether this is a message that raft-rs never sends, and that the node must not get.
    ///
    /// A message whose `to` is 0 would be mistaken for a local message. A proposal or a read without an entry makes raft-rs panic.
    #[inline]
    pub(crate) fn is_malformed(&self) -> bool {
        let head = &self.fields.head;
        let needs_entry = matches!(head.message_type, MessageType::PROP | MessageType::READ_INDEX);
        head.to.0 == 0 || (needs_entry && self.entries.is_empty())
    }
}

impl Drop for WireMessage {
    #[inline]
    fn drop(&mut self) {
        if self.entries.capacity() > 0 {
            LISTS.put(take(&mut self.entries));
        }
    }
}

impl RaftMessage for WireMessage {
    type Entry = WireEntry;

    #[inline]
    fn head(&self) -> Head {
        self.fields.head
    }

    #[inline]
    fn entries(&self) -> &[WireEntry] {
        &self.entries
    }

    #[inline]
    fn entry(entry: &WireEntry) -> EntryRef<'_> {
        let WireEntry { entry_type, term, index, .. } = *entry;
        EntryRef { entry_type, term, index, data: entry.data.as_ref() }
    }

    #[inline]
    fn context(&self) -> Option<&Bytes> {
        self.fields.context.as_ref()
    }

    #[inline]
    fn snapshot(&self) -> Option<Cow<'_, Snapshot>> {
        self.fields.snapshot.as_deref().map(Cow::Borrowed)
    }

    #[inline]
    fn extras(&self) -> Extras {
        self.fields.extras
    }

    fn set_extras(&mut self, extras: Extras) {
        self.fields.extras = extras;
    }

    #[inline]
    fn entry_extras(entry: &WireEntry) -> EntryExtras<'_> {
        EntryExtras { sync_log: entry.sync_log, context: entry.context.as_ref() }
    }

    #[inline]
    fn set_entry_extras(entry: &mut WireEntry, sync_log: bool, context: Option<Bytes>) {
        (entry.sync_log, entry.context) = (sync_log, context);
    }

    #[inline]
    fn knows_message_type(message_type: MessageType) -> bool {
        (0..=MessageType::PRE_VOTE_RESP.0).contains(&message_type.0)
    }

    #[inline]
    fn knows_entry_type(entry_type: EntryType) -> bool {
        (0..=EntryType::CONF_CHANGE_V2.0).contains(&entry_type.0)
    }

    #[inline]
    fn vec_pool() -> &'static VecPool<WireEntry> {
        &LISTS
    }

    #[inline]
    fn make_entry(entry_type: EntryType, term: u64, index: u64, data: Option<Bytes>) -> WireEntry {
        WireEntry { entry_type, term, index, data, context: None, sync_log: false }
    }

    #[inline]
    fn from_parts(parts: Parts<Self>) -> Self {
        let Parts { head, entries, charge, context, snapshot, responses: _ } = parts;
        let fields = Fields { head, extras: Extras::default(), context, snapshot };
        Self { fields, entries, _charge: charge }
    }
}
