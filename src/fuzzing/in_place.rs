//! Compares `decode_in_place` with `decode`.

use super::codecs::{Outcome, feed};
use super::compare::assert_same;
use super::env::Env;
use super::session::Session;
use crate::codec::CodecConfig;
use crate::codec::msgappv2::{BorrowedEntries, BorrowedEntry, Decoder};
use crate::raftpb::{Entry, Head, Message, RaftMessage};

const WHAT: &str = "reading in place has another result";

/// `expected` is the result of `decode` with the same settings.
pub(super) fn check(session: &Session, config: &CodecConfig, expected: &Outcome, env: &Env) {
    for arrival in [&session.whole(), &session.arrivals[0]] {
        let mut frames = expected.frames.iter().filter(|frame| !frame.is_link_heartbeat());
        let mut read = |head: Head, entries: BorrowedEntries<'_>| {
            compare(head, entries, &frames.next().expect(WHAT).message);
        };
        let mut decoder = Decoder::new(config.clone());
        let (mut received, fed) =
            feed(&session.bytes, arrival, env.now, decoder.needed(), &mut |received| {
                while decoder.decode_in_place(received, &mut read)?.is_some() {}
                Ok(decoder.needed())
            });
        let again = decoder.decode_in_place(&mut received, &mut read);
        assert_eq!(again.map(drop), fed, "a further call has the same result");
        let end = fed.and_then(|()| decoder.finish(&received));
        assert_eq!(
            (end, decoder.offset(), Some(decoder.state()), frames.count()),
            (expected.end, expected.offset, expected.state, 0),
            "{WHAT}"
        );
    }
}

fn compare(head: Head, mut entries: BorrowedEntries<'_>, expected: &Message) {
    assert_eq!((head, entries.len()), (expected.head(), expected.entries.len()), "{WHAT}");
    for &Entry { entry_type, term, index, ref data } in &expected.entries {
        let data = data.as_deref().unwrap_or_default();
        assert_same(&entries.next(), &Some(BorrowedEntry { entry_type, term, index, data }), WHAT);
    }
    assert_eq!(entries.next(), None, "{WHAT}");
}
