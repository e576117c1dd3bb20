//! Fuzz targets for single raftpb messages, compared with the code that prost generates.
//!
//! The input is the message, or a recipe for one. `raftpb_others` has one byte before it that selects the type.
//! Properties:
//!
//! - We and prost accept the same bytes and decode the same message, except for [`may_differ`].
//! - In each dialect, the encoding is what prost writes for the fields of that dialect.
//! - That encoding decodes to the fields that the dialect carries. The encoder completes a snapshot, which adds
//!   two levels. If those exceed the limit, prost must refuse the encoding too.

use super::carried::written;
use super::choices::Choices;
use super::env::Env;
use super::{naive, protobuf};
use crate::error::{DecodeError, DecodeErrorKind};
use crate::raftpb::{
    ConfChange, ConfChangeV2, ConfState, Dialect, Entry, HardState, Message, MessageType, Snapshot,
    Wire, plain,
};
use bytes::Bytes;
use std::borrow::Cow;
use std::fmt::Debug;

/// Returns whether we and prost may differ.
///
/// `error` is our error, and `too_deep` is whether prost found too many nesting levels. There are
/// two reasons:
///
/// - We limit the responses of a message and the ids of a `ConfState`
///   ([`RESPONSES_MAX`](crate::raftpb::RESPONSES_MAX),
///   [`CONF_STATE_IDS_MAX`](crate::raftpb::CONF_STATE_IDS_MAX)), because each takes far more memory
///   than bytes on the wire.
/// - prost counts an unknown field as a nesting level, and rejects it at the last level. We count
///   messages and groups.
pub(super) fn may_differ(error: Option<&DecodeError>, too_deep: bool) -> bool {
    let bounded = error.is_some_and(|error| {
        matches!(error.kind, DecodeErrorKind::Limit { .. })
            && (error.field == "Message.responses" || error.field.starts_with("ConfState."))
    });
    bounded || too_deep
}

/// Compares with prost's type `P`.
///
/// `plain` returns the fields that a dialect writes. `carried` returns the message after encoding
/// and decoding.
fn compare<T, P>(input: &[u8], plain: impl Fn(&T, Dialect) -> P, carried: impl Fn(&T, Dialect) -> T)
where
    T: Wire + Debug + PartialEq,
    P: prost::Message + Default + Into<T>,
{
    let bytes = Bytes::copy_from_slice(input);
    let ours = T::decode(&bytes);
    let theirs = P::decode(input);
    let message = match (ours, theirs) {
        (Ok(ours), Ok(theirs)) => {
            assert_eq!(ours, theirs.into(), "our result differs from prost's");
            ours
        }
        (Err(error), Err(_)) => {
            assert!(error.offset <= input.len() as u64);
            return;
        }
        (ours, theirs) => {
            let too_deep = theirs.as_ref().is_err_and(naive::is_too_deep);
            let theirs = theirs.map(Into::<T>::into);
            assert!(may_differ(ours.as_ref().err(), too_deep), "{ours:?}, prost {theirs:?}");
            let Ok(ours) = ours else { return };
            ours
        }
    };
    for dialect in Dialect::ETCD {
        let encoded = message.encode(dialect);
        let expected = plain(&message, dialect).encode_to_vec();
        assert_eq!(encoded, expected, "our encoding differs from prost's in {dialect:?}");
        match T::decode(&encoded.into()) {
            Err(error) if error.kind == DecodeErrorKind::Nesting => {
                let theirs = P::decode(&expected[..]);
                assert!(theirs.is_err_and(|it| naive::is_too_deep(&it)), "{error} in {dialect:?}");
            }
            again => assert_eq!(again, Ok(carried(&message, dialect)), "{dialect:?}"),
        }
    }
}

fn same<T: Clone>(message: &T, _dialect: Dialect) -> T {
    message.clone()
}

/// Returns a raw input as it is, and for a recipe a message of this schema.
fn bytes_of<'a>(input: &'a [u8], schema: &[protobuf::Type]) -> Cow<'a, [u8]> {
    match Choices::of(input) {
        Some(mut choices) => protobuf::message(&mut choices, schema, 4).into(),
        None => input.into(),
    }
}

pub(super) fn message(input: &[u8], _env: &Env) {
    let input = &bytes_of(input, &protobuf::MESSAGE);
    compare::<Message, plain::Message>(input, naive::plain_message, written);
}

pub(super) fn entry(input: &[u8], _env: &Env) {
    // A single entry is encoded as one of the log, unless nothing is set.
    let plain = |entry: &Entry, dialect| {
        let bare = *entry == Entry::default();
        let of = if bare { MessageType::PROP } else { MessageType::APP };
        naive::plain_entry(entry, dialect, of)
    };
    compare::<Entry, plain::Entry>(&bytes_of(input, protobuf::ENTRY), plain, same);
}

pub(super) fn others(input: &[u8], _env: &Env) {
    use protobuf::{CONF_CHANGE, CONF_CHANGE_V2, CONF_STATE, HARD_STATE, SNAPSHOT};
    let recipe = Choices::of(input);
    let mut choices = recipe.clone().unwrap_or(Choices(input));
    let which = choices.below(5);
    let schema = [SNAPSHOT, CONF_STATE, HARD_STATE, CONF_CHANGE, CONF_CHANGE_V2][which];
    let generated = recipe.map(|_| protobuf::message(&mut choices, schema, 4));
    let rest = generated.as_deref().unwrap_or(choices.0);
    match which {
        0 => compare::<Snapshot, plain::Snapshot>(rest, naive::plain_snapshot, same),
        1 => compare::<ConfState, plain::ConfState>(rest, naive::plain_conf_state, same),
        2 => compare::<HardState, plain::HardState>(rest, naive::plain_hard_state, same),
        3 => compare::<ConfChange, plain::ConfChange>(rest, naive::plain_conf_change, same),
        _ => compare::<ConfChangeV2, plain::ConfChangeV2>(rest, naive::plain_conf_change_v2, same),
    }
}
