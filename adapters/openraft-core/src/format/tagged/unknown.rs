//! Finds a field that the type of the reader does not know.
//!
//! serde drops the fields of a tagged enum or a flattened struct from a buffer of its own. So the reader writes the value again.
//! A field that is then missing is unknown, or has `skip_serializing_if` or an `alias`. To tell which, the reader replaces
//! that field's value with nonsense, and decodes again. If this probe changes nothing, the type does not read the field.
//!
//! Each field gets a probe of its own, because two types may have fields that look alike. A probe leaves out the other items
//! of long lists and maps. Otherwise a long list would take quadratic time.

use super::choice::{Choice, choose, unmarked};
use super::digest::{Names, Shape, shape};
use super::missing::missing;
use super::other::refuse_other;
use super::outline::{Field, Outline, TUPLE_MAX};
use super::read::{Reader, read_as};
use super::tags::*;
use super::write::write_within;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::any::type_name;

/// `[true, "?", {"?": null}]`. Most types refuse it. `serde_json::Value` takes it, and then writes one more field.
const NONSENSE: [u8; 13] = [LIST, 0, TRUE, STRING, 1, b'?', MAP, STRING, 1, b'?', UNIT, END, END];
const NONSENSE_LEVELS: usize = 2;

/// Decodes a value from the network. Fails if the bytes have a field or a variant that `T` does not know.
pub(in crate::format) fn decode<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    depth_max: usize,
) -> Result<T> {
    read(bytes, depth_max, true)
}

/// Decodes a stored value. An old log may have a variant that the type has since left to `#[serde(other)]`.
pub(in crate::format) fn load<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    read(bytes, STORED_DEPTH_MAX, false)
}

fn read<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    depth_max: usize,
    refuses_other: bool,
) -> Result<T> {
    let bytes = unmarked(bytes);
    let Choice { reading, is_exact, .. } = choose::<T>(bytes, depth_max)?;
    if is_exact || !(reading.may_have_dropped || (refuses_other && reading.has_unlisted)) {
        return Ok(reading.value);
    }
    let written = write_within(&reading.value, depth_max)?;
    if written == bytes {
        return Ok(reading.value);
    }
    let depth_max = depth_max + NONSENSE_LEVELS;
    let copy = |bytes: &[u8]| {
        let value = read_as::<T>(bytes, reading.style, depth_max)?.value;
        Ok(Echo { written: write_within(&value, depth_max)?, shape: shape(&value)? })
    };
    let whole = Echo { written, shape: shape(&reading.value)? };
    let (sent, kept) = (Outline::of(bytes, depth_max)?, Outline::of(&whole.written, depth_max)?);
    let in_type = |error: Error| error.within([type_name::<T>()]);
    refuse_unknown(bytes, (&sent, &kept), &whole, &copy, depth_max).map_err(in_type)?;
    if refuses_other {
        refuse_other(bytes, (&sent, &kept), &whole.shape, &reading, depth_max).map_err(in_type)?;
    }
    Ok(reading.value)
}

/// What a type writes after it has read some bytes.
struct Echo {
    written: Vec<u8>,
    shape: Shape,
}

impl Echo {
    /// Compares no data, because a type may write other data each time.
    fn is_like(&self, other: &Self, depth_max: usize) -> Result<bool> {
        Ok(self.shape.parts == other.shape.parts
            && sorted_names(&self.written, depth_max)? == sorted_names(&other.written, depth_max)?)
    }
}

/// `copy` reads bytes and writes them again. It has made `whole` of `bytes`.
fn refuse_unknown(
    bytes: &[u8],
    (sent, kept): (&Outline<'_>, &Outline<'_>),
    whole: &Echo,
    copy: &dyn Fn(&[u8]) -> Result<Echo>,
    depth_max: usize,
) -> Result {
    let collections = collections(sent, bytes.len(), &whole.shape.names);
    let notices = |probe: &[u8], usual: &Echo| match copy(probe) {
        Ok(echo) => echo.is_like(usual, depth_max).map(|is_like| !is_like),
        Err(_) => Ok(true),
    };
    let mut budget = probe_budget(bytes);
    let reader = Reader::new(bytes, depth_max);
    for field in missing(sent, kept, &whole.shape.names) {
        let fault =
            |cause| sent.fault(cause, sent.parents.get(field.map).copied().flatten(), &whole.shape);
        let mut spend = |len: usize| {
            budget = budget.checked_sub(len).ok_or_else(|| {
                fault(
                    "cannot tell whether a field is known: the type leaves out or renames too \
                     many fields of this value",
                )
            })?;
            Ok::<_, Error>(())
        };
        let end = bytes.len() - field.left;
        let start = end - field.value.len();
        let (before, after) = excerpt(&reader, &collections, start, end)?;
        let short = [&before, field.value, &after].concat();
        if short.len() < bytes.len() {
            spend(short.len())?;
            // An untagged enum may read the excerpt as another variant. Then the excerpt proves nothing.
            if let Ok(usual) = copy(&short)
                && usual.shape.parts.keys().all(|it| whole.shape.parts.contains_key(it))
                && notices(&with_nonsense(&before, field, &after), &usual)?
            {
                continue;
            }
        }
        spend(bytes.len())?;
        let (before, after) = (reader.between(0, start)?, reader.between(end, bytes.len())?);
        if !notices(&with_nonsense(before, field, after), whole)? {
            return Err(fault("unknown field"));
        }
    }
    Ok(())
}

/// Returns the offsets of the items, and of their end, for each long list or map that is not a struct. The result is sorted.
#[allow(clippy::indexing_slicing, reason = "the outline has numbered its own maps and fields")]
fn collections(outline: &Outline<'_>, len: usize, names: &Names) -> Vec<Vec<usize>> {
    let mut named = vec![0; outline.parents.len()];
    outline.fields.iter().filter(|it| names.contains(it.name)).for_each(|it| named[it.map] += 1);
    let mut all: Vec<Vec<_>> = (outline.collections.iter())
        .filter(|it| it.left.len() > TUPLE_MAX + 1 + it.map.map_or(0, |map| named[map]))
        .map(|it| it.left.iter().map(|left| len - left).collect())
        .collect();
    all.sort_unstable();
    all
}

/// Returns the bytes before `start` and after `end`. Of each collection they have only the item around these offsets.
fn excerpt(
    reader: &Reader<'_>,
    collections: &[Vec<usize>],
    start: usize,
    end: usize,
) -> Result<(Vec<u8>, Vec<u8>)> {
    let (mut before, mut after) = (Vec::new(), Vec::new());
    // The offsets between which the later items of each enclosing collection lie. The innermost one is last.
    let mut gaps = Vec::new();
    let next = |at: usize, limit: usize| {
        let items = collections.get(collections.partition_point(|it| it.first() < Some(&at)))?;
        let (first, last) = (*items.first()?, *items.last()?);
        (first < limit).then_some((items, first, last))
    };
    let (mut at, mut from) = (0, 0);
    while let Some((items, first, last)) = next(from, start) {
        before.extend_from_slice(reader.between(at, first)?);
        at = last;
        let index = items.partition_point(|it| *it <= start);
        if let Some(&[item_start, item_end]) = items.get(index - 1..=index) {
            at = item_start;
            gaps.push((item_end, last));
        }
        from = at + 1;
    }
    before.extend_from_slice(reader.between(at, start)?);
    at = end;
    for (limit, resume) in gaps.into_iter().rev().chain([(reader.bytes.len(), 0)]) {
        while let Some((_, first, last)) = next(at + 1, limit) {
            after.extend_from_slice(reader.between(at, first)?);
            at = last;
        }
        after.extend_from_slice(reader.between(at, limit)?);
        at = resume;
    }
    Ok((before, after))
}

fn with_nonsense(before: &[u8], field: &Field<'_>, after: &[u8]) -> Vec<u8> {
    let run: &[u8] = if field.run > 0 { &[RUN, field.run] } else { &[] };
    [before, &NONSENSE, run, after].concat()
}

fn sorted_names(bytes: &[u8], depth_max: usize) -> Result<Vec<&str>> {
    let outline = Outline::of(bytes, depth_max)?;
    let mut names: Vec<_> = outline.fields.iter().map(|it| it.name).collect();
    names.sort_unstable();
    Ok(names)
}
