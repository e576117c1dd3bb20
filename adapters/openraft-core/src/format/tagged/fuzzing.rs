//! The fuzz target for the format `Serde`. The private feature `__fuzzing` enables it.
//!
//! The input is a byte that selects a style, followed by the bytes of a [`Command`]. Properties:
//!
//! - Nothing panics in any style. The input bounds the memory, and a decoded value has a bounded depth.
//! - A decoded value passes the check, and arrives unchanged over the network and from a store.
//!
//! An input can also be a recipe for a command. That command must arrive unchanged too, and is then damaged.

mod session;
pub(super) mod types;

use super::read::read_as;
use super::tags::{DEPTH_MAX, JSON_SCALARS, STORED_DEPTH_MAX};
use super::write::{write, write_within};
use crate::format::serde_format::Serde;
use crate::format::traits::Format;
use bytes::Bytes;
use raftwire::fuzzing::{Body, Choices, Env};
use types::Command;

/// All targets, by the name of their corpus.
pub const TARGETS: &[(&str, Body)] = &[("serde_decode", decode)];

/// Checks the command of a recipe, and returns a raw input that differs slightly from it.
fn generate(mut choices: Choices<'_>) -> Vec<u8> {
    let style = choices.byte();
    let command = session::command(&mut choices);
    survives_encoding(&command);
    let mut bytes = match choices.one_in(2).then(|| serde_json::to_value(&command)) {
        Some(Ok(mut value)) => {
            session::change(&mut choices, &mut value);
            write_within(&value, STORED_DEPTH_MAX)
        }
        _ => write_within(&command, STORED_DEPTH_MAX),
    }
    .expect("a store allows this depth");
    if choices.one_in(2) {
        choices.damage(&mut bytes);
    }
    [vec![style], bytes].concat()
}

fn decode(input: &[u8], env: &Env) {
    let generated = Choices::of(input).map(generate);
    let input = generated.as_deref().unwrap_or(input);
    let (style, bytes) = input.split_first().unwrap_or((&0, &[]));
    // `JSON_SCALARS` is the highest flag.
    let style = style % (2 * JSON_SCALARS);
    let (mut styled, mut decoded) = (None, None);
    let peak = (env.peak_of)(&mut || {
        styled = read_as::<Command>(bytes, style, DEPTH_MAX).ok().map(|it| it.value);
        decoded = Serde::decode(Bytes::copy_from_slice(bytes)).ok();
    });
    // A `serde_json::Value` takes 632 bytes for a map of 4 bytes, and up to five readings exist at a time.
    let peak_max = 1024 * bytes.len() + (16 << 10);
    assert!(peak <= peak_max, "{peak} bytes for {} bytes", bytes.len());
    styled.iter().chain(&decoded).for_each(survives_encoding);
}

fn survives_encoding(command: &Command) {
    let saved = Serde::save_checked(command).expect("a store takes each decoded value");
    assert_same(&Serde::load(&saved).expect("load"), command);
    // A value at the limit may grow by a level, such as bytes that become a list.
    if write(command).is_err() {
        return;
    }
    let (for_leader, copy) = super::choice::check(command).expect("check");
    assert_same(&copy, command);
    for bytes in [for_leader, Serde::encode(command).expect("encode")] {
        assert_same(&Serde::decode(bytes).expect("decode"), command);
    }
}

/// Compares the `Debug` texts, so that NaN equals itself.
#[track_caller]
fn assert_same(one: &Command, other: &Command) {
    assert_eq!(format!("{one:?}"), format!("{other:?}"));
}

#[test]
#[allow(clippy::disallowed_methods, reason = "the target does not read the time")]
fn every_committed_input_passes() {
    let peak_of = |run: &mut dyn FnMut()| {
        usize::try_from(allocation_counter::measure(run).bytes_max).unwrap()
    };
    let corpus = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus");
    let env = Env { now: std::time::Instant::now(), peak_of };
    raftwire::fuzzing::check_corpus(TARGETS, corpus.as_ref(), &env);
}
