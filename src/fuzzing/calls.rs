//! The frames of calls.
//!
//! The input gives the sizes of pieces, and then a stream. In it, `ff` stands for 4 KiB, so that short inputs have
//! bodies of several pieces. Properties:
//!
//! - The stream gives the same result whole, byte by byte and in pieces.
//! - What was decoded can be encoded again, and gives the same bodies.
//! - Memory grows with the bytes that have arrived, whatever length a frame announces.
//! - If the input is a recipe for a [`Session`], the stream gives exactly the calls that were sent.

mod session;

use super::Choices;
use super::env::Env;
use super::input::Input;
use crate::transport::calls::inbox::{Arrived, Inbox, NoFrame};
use crate::transport::calls::outbox::Outbox;
use session::Session;
use std::iter::{empty, repeat};

const BYTES_MAX: usize = 16 << 20;

/// The bodies and cancellations of a stream, and why no more follow.
type Outcome = (Vec<Arrived<()>>, NoFrame);

pub(super) fn frames(input: &[u8], env: &Env) {
    if let Some(choices) = Choices::of(input) {
        return generated(choices, env);
    }
    let mut input = Input(input);
    let sizes = input.sizes();
    let expand = |byte: &u8| std::iter::repeat_n(*byte, if *byte == 0xff { 4 << 10 } else { 1 });
    let stream: Vec<u8> = input.rest().iter().flat_map(expand).collect();
    let whole = check(&stream, BYTES_MAX, sizes, env);
    assert_eq!(whole, decode(&stream, BYTES_MAX, repeat(1)), "byte by byte");
}

fn generated(mut choices: Choices<'_>, env: &Env) {
    let sizes = Input(choices.bytes(1)).sizes();
    let session = Session::new(&mut choices);
    let (found, end) = check(&session.stream, session.bytes_max, sizes, env);
    if session.is_damaged {
        assert!(found.starts_with(&session.expected), "the calls before the damage arrive");
    } else {
        assert_eq!(matches!(end, NoFrame::Invalid(_)), session.is_invalid, "{end:?}");
        assert_eq!(found, session.expected);
    }
}

fn check(
    stream: &[u8],
    bytes_max: usize,
    sizes: impl Iterator<Item = usize>,
    env: &Env,
) -> Outcome {
    env.check_peak(32 * stream.len() + 1024, || drop(decode(stream, bytes_max, empty())));
    let whole = decode(stream, bytes_max, empty());
    assert_eq!(whole, decode(stream, bytes_max, sizes), "in pieces");

    let (mut outbox, mut encoded, mut sent) = (Outbox::default(), Vec::new(), Vec::new());
    for received in &whole.0 {
        if let Arrived::Whole { id, head, body: Some((body, ())) } = received {
            outbox.push(*id, head.clone(), body.clone(), ());
            sent.push(received);
        }
    }
    while outbox.len() > 0 {
        let mut batch = Vec::new();
        outbox.encode(&mut batch, |_| {});
        encoded.extend(batch);
    }
    let (again, end) = decode(&encoded, bytes_max, empty());
    assert_eq!((again.len(), end), (sent.len(), NoFrame::Incomplete));
    // The lanes may overtake each other.
    assert!(sent.iter().all(|body| again.contains(body)), "encoded again");
    whole
}

/// Refuses some bodies, so that the inbox discards them.
fn admit(bytes: usize) -> Option<()> {
    (bytes % 7 != 3).then_some(())
}

/// Decodes a stream that arrives in these sizes.
fn decode(stream: &[u8], bytes_max: usize, mut sizes: impl Iterator<Item = usize>) -> Outcome {
    let (mut inbox, mut found) = (Inbox::new(bytes_max), Vec::new());
    let (mut start, mut end) = (0, 0);
    loop {
        let mut rest = &stream[start..end];
        match inbox.decode(&mut rest, admit) {
            Ok(Arrived::Nothing) => {}
            Ok(received) => found.push(received),
            Err(NoFrame::Incomplete) if end < stream.len() => {
                end += sizes.next().unwrap_or(usize::MAX).min(stream.len() - end);
                continue;
            }
            Err(why) => return (found, why),
        }
        start = end - rest.len();
    }
}
