//! Splits the answers of a batch into parts if their total size exceeds the limit of one call.
//!
//! Nobody knows the size of a response before its command is applied. So the leader keeps what does not fit, and the caller
//! fetches it with further calls. Each part ends with the ticket for the next one, or with the ticket 0.
//!
//! ```text
//! a part             piece of the answers | ticket: 8
//! the next request   ticket: 8
//! ```
//!
//! A number after a colon is the field's size in bytes. The test below has the bytes of an example.

use super::lock;
use crate::format::BoxError;
use bytes::Bytes;
use std::sync::{Arc, Mutex};
use std::time::Duration;

type Ticket = [u8; TICKET_BYTES];

const TICKET_BYTES: usize = 8;
const LAST: Ticket = [0; TICKET_BYTES];

/// The leader drops the remaining answers if their caller does not ask for the next part within this time.
const KEPT_FOR: Duration = Duration::from_secs(60);

/// The size limit for unfetched answers, excluding the newest batch. Above it, the leader drops the oldest batch.
const KEPT_BYTES_MAX: usize = 256 << 20;

/// The answers that callers have not fetched yet, the oldest first.
#[derive(Default)]
pub(super) struct Parts(Arc<Mutex<Vec<(Ticket, Rest)>>>);

struct Rest {
    answers: Vec<u8>,
    fetched: usize,
    part_bytes: usize,
}

impl Parts {
    pub(super) fn first(&self, answers: Vec<u8>, bytes_max: usize) -> Bytes {
        self.cut(Rest { answers, fetched: 0, part_bytes: bytes_max.saturating_sub(TICKET_BYTES) })
    }

    pub(super) fn next(&self, ticket: &[u8]) -> Result<Bytes, BoxError> {
        let found = lock(&self.0).extract_if(.., |it| it.0 == ticket).next();
        Ok(self.cut(found.ok_or("the responses have expired")?.1))
    }

    fn cut(&self, mut rest: Rest) -> Bytes {
        let left = &rest.answers[rest.fetched..];
        if left.len() <= rest.part_bytes {
            rest.answers.extend_from_slice(&LAST);
            return Bytes::from(rest.answers).slice(rest.fetched..);
        }
        // The ticket is random. A counter would repeat after a restart, and a caller could get the responses of another batch.
        let ticket = fastrand::u64(1..).to_be_bytes();
        let part = [&left[..rest.part_bytes], &ticket].concat();
        rest.fetched += rest.part_bytes;
        let (mut kept, shared) = (lock(&self.0), self.0.clone());
        while kept.iter().map(|it| it.1.answers.len()).sum::<usize>() > KEPT_BYTES_MAX {
            kept.remove(0);
        }
        kept.push((ticket, rest));
        tokio::spawn(async move {
            tokio::time::sleep(KEPT_FOR).await;
            lock(&shared).retain(|it| it.0 != ticket);
        });
        part.into()
    }
}

/// Removes the ticket from a part. Returns it if another part follows.
pub(super) fn take_ticket(part: &mut Bytes) -> Option<Bytes> {
    let ticket = part.split_off(part.len().saturating_sub(TICKET_BYTES));
    (ticket[..] != LAST).then_some(ticket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_part_ends_with_a_ticket() {
        let parts = Parts::default();
        let mut first = parts.first(vec![0xa1, 0xa2, 0xa3], 10);
        let ticket = take_ticket(&mut first).unwrap();
        assert_eq!(first[..], [0xa1, 0xa2]);
        assert_eq!(parts.next(&ticket).unwrap()[..], [0xa3, 0, 0, 0, 0, 0, 0, 0, 0]);
    }
}
