//! Frees the memory of the watches whose client does not read.

use super::stream::WatchStream;

impl WatchStream {
    /// Returns the size of the queued events, or 0 if the client has read since the last call.
    #[must_use]
    pub fn stalled_bytes(&self) -> usize {
        self.queue.lock().stalled_bytes()
    }

    /// Drops the queued events. The watches read them from the history when the client goes on.
    pub fn drop_events(&self) {
        self.update(|_, hub, client| hub.drop_events(&self.queue, client, usize::MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{empty_store, put};
    use crate::messages::WatchCreateRequest;
    use crate::read::decode;

    /// Returns the watch and the revision of each event that the stream has now.
    fn events(stream: &WatchStream) -> Vec<(i64, i64)> {
        let mut events = Vec::new();
        while let Some(response) = stream.next().unwrap() {
            let revisions = response.events.iter().map(|it| decode(&it.kv).unwrap().mod_revision);
            events.extend(revisions.map(|revision| (response.watch_id, revision)));
        }
        events.sort_by_key(|(watch, _)| *watch);
        events
    }

    #[test]
    fn a_client_gets_dropped_events_once_and_in_order() {
        // With the larger values the queue is full, and the watches are behind already.
        for value_bytes in [10, 500_000] {
            let store = empty_store();
            let put = |key: &'static str| put(&store, key, value_bytes);
            let [stalled, other] = [(); 2].map(|()| store.watch_stream());
            for (key, end) in [("a", ""), ("a", "z"), ("silent", "")] {
                let (key, range_end) = (key.into(), end.into());
                let create = WatchCreateRequest { key, range_end, ..Default::default() };
                [&stalled, &other].iter().for_each(|stream| stream.create(&create));
            }
            assert_eq!(events(&stalled), []);
            ["a", "b"].repeat(5).into_iter().for_each(put);
            assert_eq!(stalled.stalled_bytes(), 0, "the client has read");
            assert!(stalled.stalled_bytes() > 4 * value_bytes);
            stalled.drop_events();
            assert_eq!(stalled.stalled_bytes(), 0);
            store.commit().unwrap();
            put("a");
            let expected = events(&other);
            assert_eq!((events(&stalled), expected.len()), (expected, 17));
            put("a");
            assert_eq!(events(&stalled), [(0, 13), (1, 13)]);
        }
    }

    #[test]
    fn a_report_of_progress_waits_for_the_dropped_events() {
        let store = empty_store();
        let stream = store.watch_stream();
        stream.create(&WatchCreateRequest { key: "a".into(), ..Default::default() });
        assert_eq!(events(&stream), []);
        put(&store, "a", 10);
        stream.request_progress();
        stream.drop_events();
        assert_eq!(stream.load(), [1, 1, 0]);
        let responses = std::iter::from_fn(|| stream.next().unwrap());
        assert!(responses.map(|it| (it.watch_id, it.events.len())).eq([(0, 1), (-1, 0)]));
    }
}
