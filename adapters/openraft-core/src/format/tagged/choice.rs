//! Chooses the style in which a type reads its own bytes correctly.
//!
//! A style is a set of flags. Each flag presents one kind of value, such as bytes or `Some`, as JSON would.
//! A value that a flag would change is called doubtful.
//!
//! An untagged enum is an example. Its variant `Text(String)` accepts the bytes of a later `Blob(Bytes)`, but not JSON's list
//! of numbers. The reader cannot see that in advance. So it encodes its result again, and tries other styles if a value is lost.
//! With all flags set, the type's `Deserialize` gets the same input as from `serde_json`.
//!
//! The plain reading is `AS_WRITTEN`, or `NO_SOME_IN_OPTION` after an error. Applications have loaded stored bytes that way,
//! so no style may lose what it keeps.

use super::digest::{is_same, is_unchanged};
use super::outline::{Doubt, Outline, Position};
use super::passed::Kind;
use super::read::{Reading, read_as};
use super::tags::*;
use super::write::{write_to, write_within};
use crate::format::traits::RoundTrip;
use bytes::{Bytes, BytesMut};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::any::type_name;
use std::mem::discriminant;

pub(super) struct Choice<T> {
    pub(super) reading: Reading<T>,
    /// Whether encoding the decoded value is known to give the original bytes.
    pub(super) is_exact: bool,
}

pub(in crate::format) fn encode(value: &impl Serialize) -> Result<Bytes> {
    let mut bytes = BytesMut::with_capacity(128);
    encode_to(value, &mut bytes)?;
    Ok(bytes.freeze())
}

/// Appends a value to `out`.
pub(in crate::format) fn encode_to(value: &impl Serialize, out: &mut BytesMut) -> Result {
    write_to(value, out, DEPTH_MAX).map(drop)
}

/// Appends the encoding of `value`, and returns the value decoded from it.
///
/// Fails if the value would arrive changed.
pub(in crate::format) fn check_to<T: Serialize + DeserializeOwned>(
    value: &T,
    out: &mut BytesMut,
) -> Result<RoundTrip<T>> {
    let start = out.len();
    let kind = write_kind(value, out)?;
    check_written(value, kind, out, start)
}

/// Appends the encoding of `value`. Fails if the value would arrive changed.
///
/// Unlike [`check_to`], this skips the trial decoding if an equal value has already passed it.
/// Returns how many bytes of `out` the check has used as temporary space.
pub(in crate::format) fn send_to<T: Serialize + DeserializeOwned>(
    value: &T,
    out: &mut BytesMut,
) -> Result<usize> {
    let start = out.len();
    let kind = write_kind(value, out)?;
    if kind.has_passed(&out[start..]) {
        return Ok(0);
    }
    Ok(check_written(value, kind, out, start)?.scratch_bytes)
}

/// Encodes a value that was decoded from `bytes`, and returns whether the result equals `bytes`.
///
/// If they are equal, the value counts as checked.
pub(in crate::format) fn echoes<T: Serialize + DeserializeOwned>(
    value: &T,
    bytes: &[u8],
    out: &mut BytesMut,
) -> Result<bool> {
    let start = out.len();
    let kind = write_kind(value, out)?;
    let is_same = out[start..] == *bytes;
    if is_same {
        kind.remember(bytes);
    }
    Ok(is_same)
}

/// Appends the encoding of a value, and returns the hashes of its types and its variant.
// Do not inline this function. It hashes the addresses of type names, and each inlined copy could have other addresses.
#[inline(never)]
fn write_kind<T: Serialize + DeserializeOwned>(value: &T, out: &mut BytesMut) -> Result<Kind> {
    Kind::write(value, (choose::<T> as *const ()).addr(), out)
}

/// Checks a value whose encoding is in `out`, from `start` on.
fn check_written<T: Serialize + DeserializeOwned>(
    value: &T,
    kind: Kind,
    out: &mut BytesMut,
    start: usize,
) -> Result<RoundTrip<T>> {
    let Choice { reading, .. } = choose::<T>(&out[start..], DEPTH_MAX)
        .map_err(|error| Error::new(format_args!("its type cannot read it again: {error}")))?;
    // Two untagged variants may have the same bytes, so compare the variants too. Only a `Cow` may change its variant.
    let is_twin = reading.may_have_dropped
        && discriminant(value) != discriminant(&reading.value)
        && !type_name::<T>().starts_with("alloc::borrow::Cow<");
    // Usually the copy writes the same bytes with the same types. That spares the digests, which take much longer.
    let end = out.len();
    let again = write_kind(&reading.value, out).ok().filter(|_| out[start..end] == out[end..]);
    again.inspect(|it| it.remember(&out[end..]));
    let is_exact = again.is_some_and(|it| it.types == kind.types);
    let scratch_bytes = out.len() - end;
    out.truncate(end);
    if is_twin || (!is_exact && is_unchanged(value, &reading.value)? == Some(false)) {
        let cause = "it would arrive as another value: look in its type for an untagged variant \
                     that an earlier one accepts, and for a field that is written but not read";
        return Err(Error::new(cause).within([type_name::<T>()]));
    }
    Ok(RoundTrip { copy: reading.value, is_stable: is_exact, scratch_bytes })
}

#[cfg(any(test, feature = "__fuzzing"))]
pub(super) fn check<T: Serialize + DeserializeOwned>(value: &T) -> Result<(Bytes, T)> {
    let mut bytes = BytesMut::new();
    check_to(value, &mut bytes).map(|it| (bytes.freeze(), it.copy))
}

/// Writes a value for a store. Fails if each style loses one of its doubtful values.
pub(in crate::format) fn write_checked<T: Serialize + DeserializeOwned>(
    value: &T,
    depth_max: usize,
) -> Result<Vec<u8>> {
    let mut bytes = BytesMut::new();
    if write_to(value, &mut bytes, depth_max)?.is_doubtful {
        let copy = choose::<T>(&bytes, depth_max)
            .map_err(|error| Error::new(format_args!("its type cannot read it again: {error}")))?;
        if !copy.is_exact && !is_same(value, &copy.reading.value)? {
            let written = write_within(&copy.reading.value, depth_max)?;
            let (sent, kept) = (Outline::of(&bytes, depth_max)?, Outline::of(&written, depth_max)?);
            if lost(&sent.doubts, &kept.doubts).iter().any(|it| it.0 != JSON_SCALARS) {
                return Err(Error::new(
                    "it would be loaded as another value: look in its type for an untagged \
                     variant that an earlier one accepts, and for `Some(None)`",
                ));
            }
        }
    }
    Ok(bytes.into())
}

pub(super) fn unmarked(bytes: &[u8]) -> &[u8] {
    bytes.trim_prefix(&[NEEDS_STYLE])
}

pub(super) fn choose<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    depth_max: usize,
) -> Result<Choice<T>> {
    let plain = |reading, is_exact| Ok(Choice { reading, is_exact });
    let reading = match read_as::<T>(bytes, AS_WRITTEN, depth_max) {
        Ok(reading) if !reading.is_doubtful => return plain(reading, false),
        Ok(reading) => Ok(reading),
        Err(error) => read_as(bytes, NO_SOME_IN_OPTION, depth_max).map_err(|_| error),
    };
    match reading {
        Ok(reading) => match write_within(&reading.value, depth_max) {
            Ok(written) if written == bytes => plain(reading, true),
            Ok(written) => search(bytes, Ok((reading, written)), depth_max),
            // Some types cannot encode every value that they decode.
            Err(_) => plain(reading, false),
        },
        Err(error) => search(bytes, Err(error), depth_max),
    }
}

/// Returns the first reading that loses the fewest doubtful values. `plain` is the plain reading, and its encoding.
///
/// A reading must keep each doubtful value that `plain` keeps. So stored bytes never lose what was once read from them.
///
/// Other differences do not count. They come from the order of a `HashMap`, or from another version of the type.
fn search<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    plain: Result<(Reading<T>, Vec<u8>)>,
    depth_max: usize,
) -> Result<Choice<T>> {
    let sent = match Outline::of(bytes, depth_max) {
        Ok(outline) => outline.doubts,
        Err(error) => return Err(plain.err().unwrap_or(error)),
    };
    let (plain, written) = match plain {
        Ok((reading, written)) => (Ok(reading), Some(written)),
        Err(error) => (Err(error), None),
    };
    let kept_plainly = match &written {
        Some(written) => Outline::of(written, depth_max)?.doubts,
        None => Vec::new(),
    };
    let mut best = plain.map(|reading| {
        let count = lost(&sent, &kept_plainly).len();
        (count, Choice { reading, is_exact: false })
    });
    // A type that asks for a number in a string, or for 128 bits, fails without these two flags.
    let after_error = if best.is_err() { KEYS_AS_TEXT | JSON_SCALARS } else { AS_WRITTEN };
    let flags = sent.iter().fold(after_error, |flags, it| flags | it.0.0);
    for style in (1..=flags).filter(|style| style & !flags == 0) {
        if matches!(best, Ok((0, _))) {
            break;
        }
        let Ok(reading) = read_as::<T>(bytes, style, depth_max) else { continue };
        let Ok(written) = write_within(&reading.value, depth_max) else { continue };
        // Equal values may have different encodings. Such a difference must not decide the style.
        if best.as_ref().is_ok_and(|(_, it)| is_same(&it.reading.value, &reading.value) == Ok(true))
        {
            continue;
        }
        let kept = Outline::of(&written, depth_max)?.doubts;
        let lost = lost(&sent, &kept);
        // A value at another position is not lost, because a `HashSet` may reorder its items.
        if kept_plainly
            .iter()
            .any(|it| lost.binary_search(&it.0).is_ok() && kept.binary_search(it).is_err())
        {
            continue;
        }
        let (count, kinds) = (lost.len(), lost.iter().fold(0, |kinds, it| kinds | it.0));
        // An error is better than a style that reads a value only by changing it.
        if best.as_ref().map_or(kinds & style == 0, |best| count < best.0) {
            best = Ok((count, Choice { reading, is_exact: written == bytes }));
        }
    }
    best.map(|(_, choice)| choice)
}

/// Returns the doubtful values that `kept` lacks, at whichever position. All three lists are sorted.
fn lost<'a>(sent: &[(Doubt<'a>, Position)], kept: &[(Doubt<'_>, Position)]) -> Vec<Doubt<'a>> {
    let mut kept = kept.iter().map(|it| it.0).peekable();
    let lost = sent.iter().map(|it| it.0).filter(|doubt| {
        while kept.next_if(|it| it < doubt).is_some() {}
        kept.next_if(|it| it == doubt).is_none()
    });
    lost.collect()
}
