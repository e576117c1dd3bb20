//! Finds a field that the type of the reader does not know.
//!
//! serde drops the fields of a tagged enum or a flattened struct from a buffer of its own. So the reader writes the value again.
//! A field that is then missing is unknown, or has `skip_serializing_if` or an `alias`. To tell which, the reader replaces
//! that field's value with nonsense. The type does not notice that in an unknown field.

use super::choice::{Choice, choose, unmarked};
use super::digest::{Names, hash, mix, names};
use super::outline::{Field, Outline};
use super::read::read_as;
use super::*;
use serde::Serialize;
use serde::de::{DeserializeOwned, Error as _};
use std::collections::{HashMap, HashSet};

/// `[true, "?", {"?": null}]`. Most types refuse it. `serde_json::Value` takes it, and then writes one more field.
const NONSENSE: [u8; 13] = [LIST, 0, TRUE, STRING, 1, b'?', MAP, STRING, 1, b'?', UNIT, END, END];
const NONSENSE_LEVELS: usize = 2;

/// Each probe reads the whole value. They end once both limits are reached.
const PROBES_MAX: usize = 64;
const PROBED_BYTES_MAX: usize = 64 << 20;

/// Fails if the bytes have a field that `T` does not read.
pub(in crate::format) fn read_strictly<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    depth_max: usize,
) -> Result<T> {
    let bytes = unmarked(bytes);
    let Choice { reading, is_exact, .. } = choose::<T>(bytes, depth_max)?;
    if reading.may_have_dropped && !is_exact {
        let written = write_within(&reading.value, depth_max)?;
        if written != bytes {
            let depth_max = depth_max + NONSENSE_LEVELS;
            let copy = |bytes: &[u8]| {
                write_within(&read_as::<T>(bytes, reading.style, depth_max)?.value, depth_max)
            };
            refuse_unknown(bytes, &written, &names(&reading.value)?, &copy, depth_max)?;
        }
    }
    Ok(reading.value)
}

/// `copy` reads bytes and writes them again. It has made `written` of `bytes`.
fn refuse_unknown(
    bytes: &[u8],
    written: &[u8],
    names: &Names,
    copy: &dyn Fn(&[u8]) -> Result<Vec<u8>>,
    depth_max: usize,
) -> Result {
    let (sent, kept) = (Outline::of(bytes, depth_max)?, Outline::of(written, depth_max)?);
    let sent_places = places(&sent, names);
    let mut missing = HashMap::<u64, isize>::new();
    sent_places.iter().for_each(|it| *missing.entry(it.path).or_default() += 1);
    places(&kept, names).iter().for_each(|it| *missing.entry(it.path).or_default() -= 1);

    // One probe answers for all fields at the same place. Otherwise a long list would take quadratic time.
    let mut probed = HashSet::new();
    for (field @ Field { name, .. }, place) in sent.fields.iter().zip(sent_places) {
        if missing[&place.path] <= 0 || !probed.insert(place) {
            continue;
        }
        if probed.len() > PROBES_MAX.max(PROBED_BYTES_MAX / bytes.len()) {
            return Err(Error::custom(format_args!(
                "cannot tell whether the field `{name}` is known: the type leaves out or renames \
                 too many fields of this value"
            )));
        }
        let Ok(other) = copy(&with_nonsense(bytes, field)) else { continue };
        if sorted_names(&Outline::of(&other, depth_max)?) == sorted_names(&kept) {
            return Err(Error::custom(format_args!("unknown field `{name}`")));
        }
    }
    Ok(())
}

/// Where a field is in its type. The positions in lists and the keys that are data do not count.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Place {
    /// A hash of the field's name, of the fields around it, and of the tags of the enums around it.
    path: u64,
    /// A hash of the names in the same map. They tell untagged variants apart.
    siblings: u64,
}

/// Returns the place of each field.
fn places(outline: &Outline<'_>, names: &Names) -> Vec<Place> {
    let of_type = |name: &str| if names.contains(name) { hash(name) } else { 0 };
    let mut maps = vec![Place { path: 0, siblings: 0 }; outline.parents.len()];
    for field in &outline.fields {
        let (map, name) = (&mut maps[field.map], of_type(field.name));
        map.siblings = map.siblings.wrapping_add(name);
        if let Some(tag) = field.text.filter(|text| name != 0 && names.contains(*text)) {
            map.path = map.path.wrapping_add(mix(name, hash(tag)));
        }
    }
    // Each map comes after the maps around it.
    for (at, parent) in outline.parents.iter().enumerate() {
        if let Some(parent) = parent.map(|it| &outline.fields[it]) {
            maps[at].path = mix(mix(maps[parent.map].path, of_type(parent.name)), maps[at].path);
        }
    }
    let place = |Field { name, map, .. }: &Field<'_>| Place {
        path: mix(maps[*map].path, hash(name)),
        ..maps[*map]
    };
    outline.fields.iter().map(place).collect()
}

fn with_nonsense(bytes: &[u8], field: &Field<'_>) -> Vec<u8> {
    let (start, end) = (bytes.len() - field.left.0, bytes.len() - field.left.1);
    let run: &[u8] = if field.run > 0 { &[RUN, field.run] } else { &[] };
    [&bytes[..start], &NONSENSE, run, &bytes[end..]].concat()
}

fn sorted_names<'a>(outline: &Outline<'a>) -> Vec<&'a str> {
    let mut names: Vec<_> = outline.fields.iter().map(|it| it.name).collect();
    names.sort_unstable();
    names
}
