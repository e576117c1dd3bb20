//! The frames of calls.
//!
//! The input gives the sizes of pieces, and then a stream. In it, `ff` stands for 4 KiB, so that short inputs have
//! bodies of several pieces. Properties:
//!
//! - The stream gives the same result whole, byte by byte and in pieces.
//! - What was decoded can be encoded again, and gives the same bodies.
//! - Memory grows with the bytes that have arrived, whatever length a frame announces.

use super::env::Env;
use super::input::Input;
use crate::transport::calls::inbox::{Inbox, NoFrame, Received};
use crate::transport::calls::outbox::Outbox;
use std::iter::{empty, repeat};

const BYTES_MAX: usize = 16 << 20;

pub(super) fn frames(input: &[u8], env: &Env) {
    let mut input = Input(input);
    let sizes = input.sizes();
    let expand = |byte: &u8| std::iter::repeat_n(*byte, if *byte == 0xff { 4 << 10 } else { 1 });
    let stream: Vec<u8> = input.rest().iter().flat_map(expand).collect();

    env.check_peak(32 * stream.len() + 1024, || drop(decode(&stream, empty())));
    let whole = decode(&stream, empty());
    assert_eq!(whole, decode(&stream, repeat(1)), "byte by byte");
    assert_eq!(whole, decode(&stream, sizes), "in pieces");

    let (mut outbox, mut encoded, mut sent) = (Outbox::default(), Vec::new(), Vec::new());
    for received in whole.0 {
        if let Received::Whole { id, head, body: Some((body, ())) } = &received {
            outbox.push(*id, head.clone(), body.clone(), ());
            sent.push(received);
        }
    }
    while outbox.len() > 0 {
        let mut batch = Vec::new();
        outbox.encode(&mut batch, |_| {});
        encoded.extend(batch);
    }
    let (again, end) = decode(&encoded, empty());
    assert_eq!((again.len(), end), (sent.len(), NoFrame::Incomplete));
    // The lanes may overtake each other.
    assert!(sent.iter().all(|body| again.contains(body)), "encoded again");
}

/// Returns the bodies and cancellations of a stream that arrives in these sizes, and why no more follow.
fn decode(stream: &[u8], mut sizes: impl Iterator<Item = usize>) -> (Vec<Received<()>>, NoFrame) {
    let (mut inbox, mut found) = (Inbox::new(BYTES_MAX), Vec::new());
    let (mut start, mut end) = (0, 0);
    loop {
        let mut rest = &stream[start..end];
        match inbox.decode(&mut rest, |bytes| (bytes % 7 != 3).then_some(())) {
            Ok(Received::Nothing) => {}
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
