//! Appends, heartbeats, and their answers.
//!
//! openraft counts entries from 0, and raft messages from 1. So an index in a message is one higher, and 0 means none.
//!
//! In steady state all log ids of an append are those of its leader. Then the message has no context, and takes the
//! compact frame. Ids that are not numbers always need a context.
//!
//! This answer to 7 requests accepts the log up to entry 9, which node 2 wrote in term 3:
//!
//! ```text
//! 08 04   10 00   18 02   20 00   28 03      30 0a   40 07    50 00 58 00 68 00
//! ANSWER  to      from    term    log_term   index   commit   fields of 0
//!         call    node 2          term 3     9 + 1   count
//! ```
//!
//! The test `writes_the_bytes_that_running_nodes_expect` writes these bytes, and those of two appends.
//!
//! ```
//! # use raftwire::raftpb::{Message, Wire};
//! let bytes = b"\x08\x04\x10\0\x18\x02\x20\0\x28\x03\x30\x0a\x40\x07\x50\0\x58\0\x68\0";
//! let answer = Message::decode(&bytes::Bytes::from_static(bytes)).unwrap();
//! assert_eq!((answer.from.0, answer.log_term, answer.index, answer.commit), (2, 3, 10, 7));
//! ```

use super::details::{Details, Hint, decode, encode};
use super::id::{from_number, to_number};
use super::parts::{OTHER_TYPES, check_leader, check_sender, term};
use super::recent::RecentEntries;
use super::release::{Content, Release};
use super::{ANSWER, Codec, failure, read_details};
use crate::format::{BoxError, CommandEncoder, SPARES};
use raftwire::MemberId;
use raftwire::raftpb::{Entry, EntryType, Message, MessageType, RaftMessage};
use std::borrow::Cow;
use std::fmt;

/// A request is divided after this many bytes, so that the follower works while the rest is on its way.
pub(crate) const REQUEST_BYTES: usize = 1 << 20;

/// How many bytes are counted for an entry in addition to its payload.
const ENTRY_BYTES: usize = 32;

/// No request has more entries.
const ENTRIES_MAX: usize = REQUEST_BYTES / ENTRY_BYTES;

const OTHER_ENTRIES: &str = "give all nodes the same types Entry and Payload";

/// An append or a heartbeat to send.
#[derive(Debug)]
pub(crate) struct Append<'a, R: Release> {
    pub(crate) vote: &'a R::Vote,
    pub(crate) prev: Option<&'a R::LogId>,
    pub(crate) entries: &'a [R::Entry],
    pub(crate) commit: Option<&'a R::LogId>,
}

/// The message for the first `count` entries of an [`Append`].
#[derive(Debug)]
pub(crate) struct Encoded {
    pub(crate) message: Message,
    pub(crate) count: usize,
    pub(crate) bytes: usize,
}

/// The error for an entry that cannot be encoded, or would arrive changed.
#[derive(Clone, Debug)]
pub(crate) struct Unsendable {
    pub(crate) term: Option<u64>,
    pub(crate) index: u64,
    cause: String,
}

impl fmt::Display for Unsendable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot encode entry {}: {}", self.index, self.cause)
    }
}

impl std::error::Error for Unsendable {}

/// An append or a heartbeat that has arrived.
#[derive(Debug)]
pub(crate) struct Received<R: Release> {
    pub(crate) vote: R::Vote,
    pub(crate) prev: Option<R::LogId>,
    pub(crate) entries: Vec<R::Entry>,
    pub(crate) commit: Option<R::LogId>,
}

/// What a follower did with an append.
#[derive(Debug)]
pub(crate) enum Outcome<R: Release> {
    /// Its log now matches up to this id.
    Accepted(Option<R::LogId>),
    Conflict(R::LogId),
    /// A conflict, with samples of the follower's log in ascending order.
    Hinted(R::LogId, Vec<R::LogId>),
    HigherVote(R::Vote),
}

pub(crate) fn next_index<R: Release>(log_id: Option<&R::LogId>) -> u64 {
    log_id.map_or(0, |log_id| R::split_log_id(log_id).1.saturating_add(1))
}

/// Returns the log id for the fields of a message.
fn read_fields<R: Release>(
    term: u64,
    node: &Option<R::Id>,
    index: u64,
) -> Result<Option<R::LogId>, BoxError> {
    let Some(index) = index.checked_sub(1) else { return Ok(None) };
    Ok(Some(R::log_id(term, node.clone(), index).ok_or(OTHER_TYPES)?))
}

impl<R: Release> Codec<R> {
    /// An application's own entries have another type than commands, so that no node decodes one as the other.
    const DATA_TYPE: EntryType =
        if R::HAS_OWN_ENTRIES { EntryType::CONF_CHANGE } else { EntryType::NORMAL };

    /// Encodes entries until they have `REQUEST_BYTES`. `message_type` tells an append from a heartbeat.
    pub(crate) fn append(
        &self,
        message_type: MessageType,
        append: Append<'_, R>,
    ) -> Result<Encoded, BoxError> {
        self.append_with(message_type, append, None, false)
    }

    /// `is_checked` tells that the commands are known to arrive unchanged.
    ///
    /// The message ends before an entry that cannot be sent. If that is the first one, the error is an [`Unsendable`].
    pub(crate) fn append_with(
        &self,
        message_type: MessageType,
        Append { vote, prev, entries, commit }: Append<'_, R>,
        mut recent: Option<&mut RecentEntries<R>>,
        is_checked: bool,
    ) -> Result<Encoded, BoxError> {
        // A dropped message returns its list to this pool.
        let room = entries.len().min(ENTRIES_MAX);
        let mut list = if room == 0 { Vec::new() } else { Message::vec_pool().take(room) };
        let (mut bytes, mut commands) = (0, SPARES.encoder(R::data_coder(self.commands)));
        for entry in entries {
            let mut encode = || -> Result<_, BoxError> {
                let log_id = R::entry_id(entry);
                let (leader, index) = R::split_log_id(&log_id);
                let encoded = self.entry(entry, &mut commands, is_checked);
                Ok(encoded.map_err(|it| Unsendable {
                    term: leader.term,
                    index,
                    cause: it.to_string(),
                })?)
            };
            let entry = match &mut recent {
                Some(recent) => recent.take(&R::entry_id(entry), encode),
                None => encode(),
            };
            let entry = match entry {
                Err(_) if !list.is_empty() => break,
                entry => entry?,
            };
            bytes += ENTRY_BYTES + entry.data.as_ref().map_or(0, |data| data.len());
            list.push(entry);
            if bytes >= REQUEST_BYTES {
                break;
            }
        }
        let count = list.len();
        let entry_ids = entries.iter().take(count).map(R::entry_id);
        let (leader, is_committed) = R::split_vote(vote);
        let number = leader.node.as_deref().and_then(to_number);
        let is_of_leader = |log_id: &R::LogId| {
            let other = R::split_log_id(log_id).0;
            other.term == leader.term && (other.node.is_none() || other.node == leader.node)
        };
        let is_plain = is_committed
            && number.is_some()
            && prev.into_iter().chain(commit).all(is_of_leader)
            && entry_ids.clone().all(|log_id| is_of_leader(&log_id));
        let mut context = None;
        if !is_plain {
            let mut details =
                Details { other_log_id: self.log_id(commit)?, ..self.details(vote, prev)? };
            let mut before: Option<Cow<'_, R::LogId>> = None;
            for log_id in entry_ids {
                let node = R::split_log_id(&log_id).0.node;
                if number.is_some() {
                    details.entry_nodes.push(node.as_deref().and_then(to_number).unwrap_or(0));
                    continue;
                }
                let earlier = before.as_deref().map(|before| R::split_log_id(before).0);
                if node.is_some() && node != earlier.as_ref().unwrap_or(&leader).node {
                    details.entry_leaders.extend(self.log_id(Some(&log_id))?);
                    before = Some(log_id);
                }
            }
            context = encode(&details);
        }
        let message = Message {
            message_type,
            from: MemberId(number.unwrap_or(0)),
            term: term(&leader)?,
            log_term: prev.map_or(Ok(0), |prev| term(&R::split_log_id(prev).0))?,
            index: next_index::<R>(prev),
            entries: list.into(),
            commit: next_index::<R>(commit),
            context,
            ..Message::default()
        };
        Ok(Encoded { message, count, bytes })
    }

    fn entry(
        &self,
        entry: &R::Entry,
        commands: &mut CommandEncoder<'_, R::Data>,
        is_checked: bool,
    ) -> Result<Entry, BoxError> {
        let (log_id, content) = (R::entry_id(entry), R::content(entry));
        let (leader, index) = R::split_log_id(&log_id);
        let (entry_type, data) = match content {
            Content::Blank => (EntryType::NORMAL, None),
            Content::Command(it) if is_checked => (Self::DATA_TYPE, Some(commands.encode(it)?)),
            // The application may have passed the command to its raft without a check.
            Content::Command(it) => (Self::DATA_TYPE, Some(commands.encode_checked(it)?)),
            Content::Membership(it) => (EntryType::CONF_CHANGE_V2, encode(&self.members(&it)?)),
        };
        Ok(Entry { entry_type, term: term(&leader)?, index: index.saturating_add(1), data })
    }

    pub(crate) fn read_append(
        &self,
        peer: MemberId,
        mut message: Message,
    ) -> Result<Received<R>, BoxError> {
        let count = message.entries.len();
        if count > ENTRIES_MAX {
            return Err(format!("it has {count} entries, and the limit is {ENTRIES_MAX}").into());
        }
        let (vote, prev, commit, numbers, leaders);
        if message.context.is_some() {
            let details = read_details(&message)?;
            vote = self.read_vote(details.vote)?;
            prev = self.read_log_id(details.log_id)?;
            commit = self.read_log_id(details.other_log_id)?;
            (numbers, leaders) = (details.entry_nodes, details.entry_leaders);
        } else {
            let node = Some(from_number(message.from.0).ok_or(OTHER_TYPES)?);
            prev = read_fields::<R>(message.term, &node, message.index)?;
            commit = read_fields::<R>(message.term, &node, message.commit)?;
            vote = R::vote(message.term, node, true).ok_or(OTHER_TYPES)?;
            (numbers, leaders) = (Vec::new(), Vec::new());
        }
        check_sender::<R>(&vote, peer)?;
        let (mut numbers, mut leaders) = (numbers.into_iter(), leaders.into_iter().peekable());
        let mut node = R::split_vote(&vote).0.node.map(|node| node.into_owned());
        let mut entries: Vec<R::Entry> = Vec::with_capacity(count);
        for entry in message.entries.drain(..) {
            let index = entry.index.checked_sub(1).ok_or("an entry has no index")?;
            if let Some(number) = numbers.next() {
                node = from_number(number);
            } else if let Some(first) = leaders.next_if(|first| first.index == index) {
                node = self.read_id(first.node, first.name)?;
            }
            let log_id = R::log_id(entry.term, node.clone(), index).ok_or(OTHER_TYPES)?;
            // openraft trusts that entries follow one another, and panics otherwise.
            let last = entries.last().map(R::entry_id);
            let last = last.as_deref().or(prev.as_ref());
            if index != next_index::<R>(last) || last > Some(&log_id) {
                return Err(format!("entry {index} does not follow the one before").into());
            }
            let content = self.read_content(entry);
            let content = content.map_err(|it| format!("cannot decode entry {index}: {it}"))?;
            let misfit = || format!("entry {index} has another log id or type: {OTHER_ENTRIES}");
            entries.push(R::entry(log_id, content).ok_or_else(misfit)?);
        }
        let last = entries.last().map(R::entry_id);
        check_leader::<R>(&vote, last.as_deref().or(prev.as_ref()))?;
        Ok(Received { vote, prev, entries, commit })
    }

    fn read_content(&self, entry: Entry) -> Result<Content<R::Data, R::Membership>, BoxError> {
        Ok(match (entry.entry_type, entry.data) {
            (EntryType::NORMAL, None) => Content::Blank,
            (entry_type, Some(data)) if entry_type == Self::DATA_TYPE => {
                Content::Command((R::data_coder(self.commands).decode)(data)?)
            }
            (EntryType::CONF_CHANGE_V2, data) => {
                Content::Membership(self.read_members(decode(data.as_ref())?)?)
            }
            _ => return Err(format!("its type is unknown: {OTHER_ENTRIES}").into()),
        })
    }

    /// Returns the answer to the next `count` requests of a call. `outcome` is that of the last one.
    pub(crate) fn append_answer(&self, count: u64, outcome: &Outcome<R>) -> Message {
        let answer = Message { message_type: ANSWER, commit: count, ..Message::default() };
        let of_log_id =
            |id| self.log_id(Some(id)).map(|log_id| Details { log_id, ..Details::default() });
        let (reject, details) = match outcome {
            Outcome::Accepted(None) => return answer,
            Outcome::Accepted(Some(log_id)) => {
                let (leader, index) = R::split_log_id(log_id);
                let number = leader.node.as_deref().map_or(Some(0), to_number);
                if let Some((log_term, number)) = leader.term.zip(number) {
                    let (from, index) = (MemberId(number), index.saturating_add(1));
                    return Message { from, log_term, index, ..answer };
                }
                (false, of_log_id(log_id))
            }
            Outcome::HigherVote(vote) => (true, self.details(vote, None)),
            Outcome::Conflict(log_id) => (true, of_log_id(log_id)),
            Outcome::Hinted(log_id, samples) => {
                let with_hint =
                    |details| Ok(Details { hint: Some(self.hint(samples)?), ..details });
                (true, of_log_id(log_id).and_then(with_hint))
            }
        };
        details.map_or_else(failure, |it| Message { reject, context: encode(&it), ..answer })
    }

    pub(crate) fn read_append_answer(
        &self,
        answer: &Message,
    ) -> Result<(u64, Outcome<R>), BoxError> {
        if !answer.reject && answer.context.is_none() {
            let last = read_fields::<R>(answer.log_term, &from_number(answer.from.0), answer.index);
            return Ok((answer.commit, Outcome::Accepted(last?)));
        }
        let Details { vote, log_id, hint, .. } = read_details(answer)?;
        let outcome = match (answer.reject, self.read_log_id(log_id)?) {
            (false, log_id) => Outcome::Accepted(log_id),
            (true, Some(log_id)) if vote.is_none() => match hint.filter(|_| R::TAKES_HINTS) {
                Some(hint) => Outcome::Hinted(log_id, self.read_hint(hint)?),
                None => Outcome::Conflict(log_id),
            },
            (true, _) => Outcome::HigherVote(self.read_vote(vote)?),
        };
        Ok((answer.commit, outcome))
    }

    fn hint(&self, samples: &[R::LogId]) -> Result<Hint, BoxError> {
        let log_ids = samples.iter().filter_map(|id| self.log_id(Some(id)).transpose());
        Ok(Hint { log_ids: log_ids.collect::<Result<_, _>>()? })
    }

    fn read_hint(&self, Hint { log_ids }: Hint) -> Result<Vec<R::LogId>, BoxError> {
        // openraft adds 1 to the last index.
        if !log_ids.iter().map(|id| id.index).chain([u64::MAX]).is_sorted_by(|a, b| a < b) {
            return Err("the indexes of its hint do not ascend, or are too high".into());
        }
        log_ids.into_iter().filter_map(|id| self.read_log_id(Some(id)).transpose()).collect()
    }
}
