//! Compares the format with `serde_json`, for types and values that are drawn from a seed.
//!
//! `RAFTWIRE_TYPES` sets the number of types.

mod kinds;
mod slot;

use super::tests::read;
use super::*;
use crate::format::{Format, Serde};
use slot::{Slot, Type};
use std::collections::BTreeMap;
use std::fmt::Debug;

type Root = Slot<0>;

/// Values are equal if their `Debug` texts are. So NaN equals itself.
fn shown<E>(value: Result<impl Debug, E>) -> Option<String> {
    value.ok().map(|value| format!("{value:?}"))
}

/// Hides the order of a `HashSet`.
fn sorted(mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.sort_unstable();
    bytes
}

/// Returns what has happened to the value.
fn judge(value: &Root, case: &str) -> &'static str {
    let sent = Some(format!("{value:?}"));
    let json = serde_json::to_vec(value).and_then(|json| serde_json::from_slice::<Root>(&json));
    let is_json = shown(json) == sent;
    let plain = write(value).and_then(|bytes| read::<Root>(&bytes));
    let is_plain = shown(plain) == sent;
    let (for_leader, copy) = match check(value) {
        Ok(checked) => checked,
        Err(error) => {
            // A hand-written variant may write `None` or bytes, and read only what JSON makes of them. If a later untagged
            // variant accepts those bytes, old logs have given them to that one.
            let is_odd = case.contains("Null(None)") || case.contains("BytesToList([");
            let is_taken =
                is_odd && write(value).and_then(|it| decode::<Root>(&it, DEPTH_MAX)).is_ok();
            assert!((!is_json || is_taken) && !is_plain, "refused with {error}: {case}");
            return "refused";
        }
    };

    // All nodes and all stores have the same command.
    let (bytes, arrived) = (Serde::encode(&copy).unwrap(), Some(format!("{copy:?}")));
    for bytes in [&bytes, &for_leader, &Serde::encode(value).unwrap()] {
        assert_eq!(shown(<Serde as Format<Root>>::decode(bytes.clone())), arrived, "{case}");
    }
    assert_eq!(shown(Serde::load::<Root>(&Serde::save(&copy).unwrap())), arrived, "{case}");

    if arrived == sent {
        return match (is_json, is_plain) {
            (true, true) => "carried",
            (true, false) => "carried in a style",
            (false, _) => "carried, but not by JSON",
        };
    }
    // No serializer can tell the two values apart.
    assert!(!is_json && !is_plain, "arrives as {arrived:?}: {case}");
    let json = |value| serde_json::to_value(value).ok();
    let bytes = |value| write(value).map(sorted);
    assert!(json(value) == json(&copy) || bytes(value) == bytes(&copy), "{arrived:?}: {case}");
    "replaced by a twin"
}

#[test]
fn a_value_arrives_as_with_json_or_better() {
    let types = std::env::var("RAFTWIRE_TYPES").map_or(2000, |count| count.parse().unwrap());
    let mut counts = BTreeMap::<_, u64>::new();
    for seed in 0..types {
        let mut random = fastrand::Rng::with_seed(seed);
        let root = Type::draw_root(&mut random);
        for _ in 0..4 {
            let value = Root::draw(&mut random);
            let case = format!("seed {seed}\ntype {root:?}\nvalue {value:?}");
            *counts.entry(judge(&value, &case)).or_default() += 1;
        }
    }
    println!("{counts:#?}");
    for outcome in ["carried", "carried in a style", "carried, but not by JSON", "refused"] {
        assert!(counts[outcome] > types / 50, "{counts:?}");
    }
}
