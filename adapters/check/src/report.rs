//! Runs all checks, and reports what a type lacks.

use crate::fields::lacking;
use crate::link::Stream;
use crate::memory::{ENTRY_COUNTS, check_allocations, check_charge};
use crate::model::{Model, TYPES};
use crate::round_trip::build;
use crate::{Case, Failure};
use raftwire::raftpb::{MessageType, RaftMessage};
use std::fmt;

/// How many cases are generated, and from how many random bytes each.
const CASES: usize = 100;
const CASE_BYTES: usize = 400;

/// Checks the message type `M`. The [crate's documentation](crate) lists the checks.
///
/// `give_back` gets decoded messages. It must do what your raft does with a message that it no longer needs. That is
/// `drop` if the type returns its list of entries to the pool by itself. For raft-rs it is:
///
/// ```
/// use raft_proto::eraftpb::Message;
/// use raftwire::raftpb::RaftMessage;
///
/// let give_back = |message: Message| Message::vec_pool().put(message.entries.into_vec());
/// raftwire_check::check(give_back).unwrap();
/// ```
///
/// # Errors
///
/// The first check that fails.
pub fn check<M: RaftMessage>(mut give_back: impl FnMut(M)) -> Result<Report, Failure> {
    let (known, unknown_types): (Vec<_>, _) =
        TYPES.into_iter().partition(|it| M::knows_message_type(*it));
    let mut lacks = Vec::new();
    for message_type in known {
        // The values of this message are small and differ, so a failure here is the easiest to read.
        build::<M>(&Model::full(message_type).known_by::<M>())?;
        lacks.extend(lacking::<M>(message_type));
    }
    if lacks.contains(&"snapshot") {
        lacks.retain(|name| !name.starts_with("snapshot."));
    }
    lacks.sort_unstable();
    lacks.dedup();

    let (mut random, mut bytes) = (fastrand::Rng::with_seed(1), [0; CASE_BYTES]);
    for _ in 0..CASES {
        random.fill(&mut bytes);
        Case::from_bytes(&bytes).round_trip::<M>()?;
    }
    check_charge(&mut give_back)?;
    for stream in [Stream::MsgAppV2, Stream::Groups] {
        for count in ENTRY_COUNTS {
            check_allocations(stream, count, &mut give_back)?;
        }
    }
    Ok(Report { lacks, unknown_types })
}

/// What a message type cannot carry, although it has passed all checks.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The optional fields that the checked type does not keep in at least one kind of message, sorted by name.
    ///
    /// Examples are `context`, `snapshot`, `snapshot.learners` and `entry.entry_type`. Only raft-rs needs
    /// `entry.context`, `entry.sync_log` and the fields that begin with `extras.`.
    pub lacks: Vec<&'static str>,
    /// The types of messages that members send and that the type refuses. Such a message ends its stream.
    pub unknown_types: Vec<MessageType>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "All round trips pass. An AppEntries of {ENTRY_COUNTS:?} entries takes 0 allocations."
        )?;
        if !self.lacks.is_empty() {
            write!(f, "\nThe type lacks: {}.", self.lacks.join(", "))?;
        }
        if !self.unknown_types.is_empty() {
            let names: Vec<_> = self.unknown_types.iter().map(MessageType::to_string).collect();
            write!(f, "\nThe type refuses: {}.", names.join(", "))?;
        }
        Ok(())
    }
}
