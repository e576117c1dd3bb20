//! Counts the items of a list through its `Serialize`, without visiting them.

use super::bulk::refuse;
use serde::ser::{Impossible, Serialize, Serializer};
use std::fmt;

/// Returns the number of items in a `Vec`. A value that is no list has none.
pub(crate) fn length(value: &impl Serialize) -> usize {
    value.serialize(OnlyLength).unwrap_or(0)
}

/// Returns whether `S` is the serializer of [`length`].
pub(crate) fn asks_for_length<S>() -> bool {
    typeid::of::<S>() == typeid::of::<OnlyLength>()
}

struct OnlyLength;

impl Serializer for OnlyLength {
    type Ok = usize;

    fn collect_seq<I: IntoIterator>(self, items: I) -> Result<usize, fmt::Error> {
        Ok(items.into_iter().count())
    }

    refuse!(usize: serialize_u8(u8));
    refuse!(others);
}
