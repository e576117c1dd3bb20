//! Finds the fields that may be missing after a type has read a value and written it again.

use super::digest::{Names, hash, mix};
use super::outline::{Field, Outline};
use super::tags::*;
use std::collections::{HashMap, HashSet};

/// Returns the fields of `sent` that `kept` may lack.
pub(super) fn missing<'o, 'a>(
    sent: &'o Outline<'a>,
    kept: &Outline<'_>,
    names: &Names,
) -> Vec<&'o Field<'a>> {
    let (sent_places, kept_places) = (places(sent, names), places(kept, names));
    let surplus = |key: fn(&Place) -> u64| {
        let mut counts = HashMap::<u64, isize>::new();
        sent_places.iter().for_each(|it| *counts.entry(key(it)).or_default() += 1);
        kept_places.iter().for_each(|it| *counts.entry(key(it)).or_default() -= 1);
        counts
    };
    let (paths, contents) = (surplus(|it| it.path), surplus(|it| it.content));
    let positions: HashSet<_> = kept.fields.iter().map(|it| it.position).collect();
    // One type may add a field that another type at the same path drops. Then only the position shows the loss.
    // A map that has only moved, as in a `HashSet`, has lost nothing.
    let is_missing = |field: &Field<'_>, place: &Place| {
        paths.get(&place.path) > Some(&0)
            || (contents.get(&place.content) > Some(&0) && !positions.contains(&field.position))
    };
    let fields = sent.fields.iter().zip(&sent_places);
    fields.filter(|(field, place)| is_missing(field, place)).map(|(field, _)| field).collect()
}

/// Identifies a field within its type. List indexes and the keys of data maps are ignored.
#[derive(Clone, Copy, Default)]
struct Place {
    /// A hash of the path to the field: its name, and the names of the fields and enum variants that contain it.
    path: u64,
    /// A hash of the path, and of the names and the scalar values in the same map.
    content: u64,
}

/// Returns the place of each field.
#[allow(clippy::indexing_slicing, reason = "the outline has numbered its own maps and fields")]
fn places(outline: &Outline<'_>, names: &Names) -> Vec<Place> {
    let of_type = |name: &str| if names.contains(name) { hash(name) } else { 0 };
    let mut maps = vec![Place::default(); outline.parents.len()];
    for field in &outline.fields {
        let (map, name) = (&mut maps[field.map], of_type(field.name));
        let scalar = match field.value {
            [LIST | MAP, ..] => 0,
            value => hash(value),
        };
        map.content = map.content.wrapping_add(mix(hash(field.name), scalar));
        if let Some(tag) = field.text.filter(|text| name != 0 && names.contains(*text)) {
            map.path = map.path.wrapping_add(mix(name, hash(tag)));
        }
    }
    // An outer map is listed before the maps that it contains.
    for (at, parent) in outline.parents.iter().enumerate() {
        if let Some(parent) = parent.map(|it| &outline.fields[it]) {
            maps[at].path = mix(mix(maps[parent.map].path, of_type(parent.name)), maps[at].path);
        }
    }
    let place = |Field { name, map, .. }: &Field<'_>| {
        let path = mix(maps[*map].path, hash(name));
        Place { path, content: mix(path, maps[*map].content) }
    };
    outline.fields.iter().map(place).collect()
}
