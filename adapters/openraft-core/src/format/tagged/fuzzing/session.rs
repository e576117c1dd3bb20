//! Builds commands from a recipe.

use super::types::{Adjacent, Command, Id, Role, Tagged, Untagged};
use crate::format::tagged::read::RAW_JSON;
use crate::format::tagged::tags::DEPTH_MAX;
use raftwire::fuzzing::Choices;
use serde_json::Value;

/// How many levels of a value may have several children.
const LEVELS: usize = 2;

/// Returns a command. Some are nested about as deeply as the format allows.
pub(super) fn command(choices: &mut Choices<'_>) -> Command {
    // Each wrapper adds a map, a list and a `Some`. Together they count as 2.25 levels of nesting.
    let wrappers = if choices.one_in(32) { DEPTH_MAX * 4 / 9 + 2 - choices.below(6) } else { 0 };
    (0..wrappers).fold(shallow(choices, LEVELS), |inner, _| Command::Many(vec![Some(inner)]))
}

fn shallow(choices: &mut Choices<'_>, levels: usize) -> Command {
    match choices.below(12) {
        1 => {
            let number = i128::from(signed(choices)) << choices.pick(&[0, 1, 63, 64]);
            let float = choices.pick(&[0.1, -0.0, f32::MAX, f32::INFINITY, f32::NAN]);
            Command::Scalars(number, float, choices.pick(&['a', '\0', char::MAX]), bytes(choices))
        }
        2 => Command::Keys(several(choices, |choices| {
            let key = choices.pick(&[None, Some(0), Some(i8::MIN), Some(i8::MAX)]);
            (key, choices.pick(&[None, Some(None), Some(Some(()))]))
        })),
        3 | 4 if levels > 0 => Command::Many(several(choices, |choices| {
            (!choices.one_in(4)).then(|| shallow(choices, levels - 1))
        })),
        5 => Command::Json(json(choices, levels)),
        6 => Command::Tagged(Tagged::Set { value: untagged(choices) }),
        7 => {
            let ttl = choices.pick(&[None, Some(None), Some(Some(u32::MAX))]);
            Command::Tagged(Tagged::Patch { ttl })
        }
        8 => Command::Adjacent(Adjacent::Empty),
        9 => Command::Adjacent(Adjacent::Pair(choices.one_in(2), choices.byte().checked_sub(64))),
        10 => {
            let rest = several(choices, |choices| (text(choices), untagged(choices)));
            Command::Flat { key: text(choices), rest }
        }
        11 => {
            let roles = [Role::Reader, Role::Writer];
            Command::Grant {
                roles: several(choices, |choices| (Id(choices.number()), choices.pick(&roles))),
                owners: several(choices, |choices| (choices.pick(&roles), Id(choices.number()))),
                note: [(RAW_JSON.to_owned(), text(choices))].into(),
            }
        }
        _ => Command::Unit,
    }
}

fn untagged(choices: &mut Choices<'_>) -> Untagged {
    match choices.below(4) {
        0 => Untagged::Number(signed(choices)),
        1 => Untagged::Text(text(choices)),
        2 => Untagged::Blob(bytes(choices).into()),
        _ => Untagged::Record { id: choices.pick(&[0, 128, u16::MAX]) },
    }
}

/// Adds, removes or replaces one part of `value`, as another release of its type might do.
pub(super) fn change(choices: &mut Choices<'_>, value: &mut Value) {
    let name = choices.pick(&["new", "k", "id", "ttl", "op", "c"]);
    let child = match (choices.below(8), value) {
        (0..5, Value::Object(fields)) => {
            let at = choices.below(fields.len());
            fields.values_mut().nth(at)
        }
        (0..5, Value::Array(items)) => {
            let at = choices.below(items.len());
            items.get_mut(at)
        }
        (5, Value::Object(fields)) => Some(fields.entry(name).or_insert(Value::Null)),
        (5, Value::Array(items)) => return items.push(json(choices, LEVELS)),
        (6, Value::Object(fields)) => return fields.retain(|_, _| choices.one_in(2)),
        (6, Value::Array(items)) => return drop(items.pop()),
        (_, value) => return *value = json(choices, LEVELS),
    };
    if let Some(child) = child {
        change(choices, child);
    }
}

fn json(choices: &mut Choices<'_>, levels: usize) -> Value {
    match choices.below(8) {
        1 => choices.one_in(2).into(),
        2 => choices.number().into(),
        3 => signed(choices).into(),
        4 => f64::from_bits(choices.number()).into(),
        5 => text(choices).into(),
        6 if levels > 0 => several(choices, |choices| json(choices, levels - 1)),
        7 if levels > 0 => several(choices, |choices| (text(choices), json(choices, levels - 1))),
        _ => Value::Null,
    }
}

fn several<T, C: FromIterator<T>>(
    choices: &mut Choices<'_>,
    item: impl Fn(&mut Choices<'_>) -> T,
) -> C {
    (0..choices.below(5)).map(|_| item(choices)).collect()
}

fn signed(choices: &mut Choices<'_>) -> i64 {
    choices.number().cast_signed() ^ choices.pick(&[0, -1])
}

fn text(choices: &mut Choices<'_>) -> String {
    choices.pick(&["a", "1", "\u{20ac}"]).repeat(choices.length(256))
}

fn bytes(choices: &mut Choices<'_>) -> Vec<u8> {
    let len = choices.length(1 << 10);
    choices.payload(len)
}
