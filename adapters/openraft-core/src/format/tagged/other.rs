//! Finds an unknown variant that the type has read as another one, as `#[serde(other)]` does.
//!
//! The type then writes a name that was not sent. So does a variant with an `alias`, or a new field with a default.
//! To tell which, the reader replaces a string that the type has lost. If that changes nothing, the type does not know the string.

use super::digest::{Shape, digest};
use super::outline::{Outline, Text};
use super::read::{Reader, Reading, read_as};
use super::tags::*;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{HashMap, HashSet};

const NO_NAME: [u8; 4] = [STRING, 2, b'?', 0];

/// `sent` is the outline of `bytes`, and `kept` that of the value in `reading`.
pub(super) fn refuse_other<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    (sent, kept): (&Outline<'_>, &Outline<'_>),
    shape: &Shape,
    reading: &Reading<T>,
    depth_max: usize,
) -> Result {
    let mut lost = HashMap::<&str, isize>::new();
    for (outline, step) in [(sent, 1), (kept, -1)] {
        let keys = outline.fields.iter().map(|it| it.name);
        for text in keys.chain(outline.texts.iter().map(|it| it.text)) {
            *lost.entry(text).or_default() += step;
        }
    }
    let is_name = |text: &str| shape.names.contains(text) || shape.declared.contains(text);
    if !lost.iter().any(|(text, count)| *count < 0 && is_name(text)) {
        return Ok(());
    }
    if reading.has_unlisted {
        return Err(Error::new("unknown variant"));
    }

    // serde reads tagged enums and flattened structs from a buffer of its own, where the reader sees no variants.
    let in_place: HashSet<_> = kept.texts.iter().map(|it| (it.position, it.text)).collect();
    let (reader, usual) = (Reader::new(bytes, depth_max), digest(&reading.value)?);
    let (mut probed, mut budget) = (HashSet::new(), probe_budget(bytes));
    for &Text { text, position, field, left } in &sent.texts {
        let name = field.and_then(|it| sent.fields.get(it)).map(|it| it.name);
        // A string is also missing if the type reads its field but never writes it.
        if lost.get(text) <= Some(&0)
            || name.is_some_and(|it| lost.get(it) > Some(&0))
            || in_place.contains(&(position, text))
            || !probed.insert((text, name))
        {
            continue;
        }
        let too_many = "cannot tell whether a variant is known: the type changes too many strings";
        budget =
            budget.checked_sub(bytes.len()).ok_or_else(|| sent.fault(too_many, field, shape))?;
        let before = reader.between(0, bytes.len() - left.0)?;
        let probe = [before, &NO_NAME, reader.between(bytes.len() - left.1, bytes.len())?].concat();
        let copy = read_as::<T>(&probe, reading.style, depth_max);
        if copy.and_then(|it| digest(&it.value)) == Ok(usual) {
            return Err(sent.fault("unknown variant", field, shape));
        }
    }
    Ok(())
}
