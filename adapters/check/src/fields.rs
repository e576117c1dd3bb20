//! Compares a message with what the user's type has made of it, field by field.

use crate::Failure;
use crate::model::{Model, ModelEntry};
use bytes::Bytes;
use raftwire::MemberId;
use raftwire::raftpb::{MessageType, RaftMessage, Snapshot};
use std::fmt;

/// The fields that a type may lack begin with one of these.
const OPTIONAL: [&str; 6] =
    ["context", "snapshot", "extras.", "entry.entry_type", "entry.sync_log", "entry.context"];

#[derive(Debug, PartialEq)]
enum Value {
    Number(i128),
    Payload(Bytes),
    Ids(Vec<MemberId>),
}

impl Value {
    fn is_unset(&self) -> bool {
        match self {
            Self::Number(number) => *number == 0,
            Self::Payload(bytes) => bytes.is_empty(),
            Self::Ids(ids) => ids.is_empty(),
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => write!(f, "{number}"),
            Self::Payload(bytes) if bytes.len() > 32 => {
                write!(f, "{:?}... ({} bytes)", bytes.slice(..32), bytes.len())
            }
            Self::Payload(bytes) => write!(f, "{bytes:?}"),
            Self::Ids(ids) => write!(f, "{ids:?}"),
        }
    }
}

/// A field that has changed.
struct Difference {
    name: &'static str,
    expected: Value,
    found: Value,
}

impl Difference {
    fn is_optional_and_lost(&self) -> bool {
        self.found.is_unset() && OPTIONAL.iter().any(|name| self.name.starts_with(name))
    }
}

/// Fails if `found` differs from `expected` in a field that `M` has. `when` tells what has happened in between.
pub(crate) fn compare<M: RaftMessage>(
    expected: &Model,
    found: &M,
    when: &str,
) -> Result<(), Failure> {
    let message_type = expected.head.message_type;
    let mut lacks = None;
    for difference in differences(expected, &Model::read(found)) {
        let Difference { name, expected, found } = &difference;
        if difference.is_optional_and_lost()
            && lacks.get_or_insert_with(|| lacking::<M>(message_type)).contains(name)
        {
            continue;
        }
        let (writer, reader) = methods(name);
        return Err(Failure(format!(
            "{message_type}: `{name}` is {found} {when}, but was {expected}. \
            Make `{reader}` return what `{writer}` has got"
        )));
    }
    Ok(())
}

/// Returns the optional fields that `M` lacks in messages of this type.
pub(crate) fn lacking<M: RaftMessage>(message_type: MessageType) -> Vec<&'static str> {
    let full = Model::full(message_type);
    let found = Model::read(&full.clone().known_by::<M>().build::<M>());
    differences(&full, &found).filter(Difference::is_optional_and_lost).map(|it| it.name).collect()
}

/// Returns the methods of `RaftMessage` that set and read a field.
fn methods(name: &str) -> (&'static str, &'static str) {
    match name.split_once('.').unwrap_or((name, "")) {
        ("entry", "sync_log" | "context") => ("set_entry_extras", "entry_extras"),
        ("entry", _) => ("make_entry", "entry"),
        ("extras", _) => ("set_extras", "extras"),
        ("entries", _) => ("from_parts", "entries"),
        ("context", _) => ("from_parts", "context"),
        ("snapshot", _) => ("from_parts", "snapshot"),
        _ => ("from_parts", "head"),
    }
}

fn differences(expected: &Model, found: &Model) -> impl Iterator<Item = Difference> + use<> {
    let pairs = fields(expected).into_iter().zip(fields(found));
    pairs.filter_map(|((name, expected), (_, found))| {
        (expected != found).then_some(Difference { name, expected, found })
    })
}

/// Lists all fields. Those of the entries come last, so the lists of any two messages are aligned.
fn fields(model: &Model) -> Vec<(&'static str, Value)> {
    fn number(number: impl Into<i128>) -> Value {
        Value::Number(number.into())
    }
    let payload = |bytes: &Option<Bytes>| Value::Payload(bytes.clone().unwrap_or_default());
    let Model { head, entries, context, snapshot, extras } = model;
    let Snapshot { data, metadata } = snapshot.clone().unwrap_or_default();
    let members = metadata.conf_state;
    let mut fields = vec![
        ("message_type", number(head.message_type.0)),
        ("to", number(head.to.0)),
        ("from", number(head.from.0)),
        ("term", number(head.term)),
        ("log_term", number(head.log_term)),
        ("index", number(head.index)),
        ("commit", number(head.commit)),
        ("reject", number(head.reject)),
        ("reject_hint", number(head.reject_hint)),
        ("vote", number(head.vote.0)),
        ("context", payload(context)),
        ("snapshot", number(snapshot.as_ref().is_some_and(|it| !it.is_empty()))),
        ("snapshot.data", payload(&data)),
        ("snapshot.index", number(metadata.index)),
        ("snapshot.term", number(metadata.term)),
        ("snapshot.voters", Value::Ids(members.voters)),
        ("snapshot.learners", Value::Ids(members.learners)),
        ("snapshot.voters_outgoing", Value::Ids(members.voters_outgoing)),
        ("snapshot.learners_next", Value::Ids(members.learners_next)),
        ("snapshot.auto_leave", number(members.auto_leave)),
        ("extras.request_snapshot", number(extras.request_snapshot)),
        ("extras.deprecated_priority", number(extras.deprecated_priority)),
        ("extras.commit_term", number(extras.commit_term)),
        ("extras.priority", number(extras.priority)),
        ("entries.len", number(entries.len() as u64)),
    ];
    for ModelEntry { entry, sync_log, context } in entries {
        fields.extend([
            ("entry.entry_type", number(entry.entry_type.0)),
            ("entry.term", number(entry.term)),
            ("entry.index", number(entry.index)),
            ("entry.data", payload(&entry.data)),
            ("entry.sync_log", number(*sync_log)),
            ("entry.context", payload(context)),
        ]);
    }
    fields
}
