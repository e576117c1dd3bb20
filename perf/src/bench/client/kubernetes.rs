//! Clients that do what the API servers of Kubernetes do: update, watch, compact and list.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use prost::Message;
use raftwire_etcd::messages::{WatchOperation, WatchRequest};
use raftwire_mvcc::messages::{
    Event, EventType, RangeRequest, RangeResponse, WatchCreateRequest, WatchResponse,
};

use crate::bench::error::TrialError;
use crate::bench::objects::{Objects, PREFIX, PREFIX_END, Stored, key};
use crate::grpc::{Call, Channel, Method, frame};

/// The default of `kubectl` and of client-go.
pub(super) const PAGE_OBJECTS: usize = 500;

/// A client that updates objects that no other client updates.
pub(super) struct Updater {
    objects: Rc<Objects>,
    txn: Method,
    numbers: Vec<usize>,
    rng: fastrand::Rng,
}

impl Updater {
    /// Creates client number `at` of `clients`.
    pub(super) fn new(
        objects: &Rc<Objects>,
        member: &Channel,
        (at, clients): (usize, usize),
        seed: u64,
    ) -> Result<Self, String> {
        Ok(Self {
            objects: Rc::clone(objects),
            txn: member.method("KV/Txn")?,
            numbers: (at..objects.count()).step_by(clients).collect(),
            rng: fastrand::Rng::with_seed(seed ^ ((at as u64) << 32)),
        })
    }

    pub(super) async fn update(&mut self) -> Result<(), TrialError> {
        let number = self.numbers[self.rng.usize(..self.numbers.len())];
        self.objects.update(&mut self.txn, &[number]).await
    }
}

/// A watch of all objects on each member, with previous values.
pub(super) struct Caches {
    objects: Rc<Objects>,
    member: Channel,
    watches: Vec<(Call, Cache)>,
}

/// The state that one watch has learned from its events.
struct Cache {
    revision: i64,
    stored: Vec<Stored>,
}

impl Caches {
    pub(super) async fn start(
        objects: &Rc<Objects>,
        members: &[Channel],
    ) -> Result<Self, TrialError> {
        let create = WatchCreateRequest {
            key: PREFIX.into(),
            range_end: PREFIX_END.into(),
            start_revision: objects.revision() + 1,
            prev_kv: true,
            ..WatchCreateRequest::default()
        };
        let create = frame(&WatchRequest { operation: Some(WatchOperation::Create(create)) });
        let mut watches = Vec::new();
        for member in members {
            let mut call = member.method("Watch/Watch")?.open(create.clone(), false).await?;
            let created = WatchResponse::decode(call.next().await?)?;
            if !created.created || created.canceled {
                return Err(TrialError::Wrong(format!("no watch was created: {created:?}")));
            }
            watches.push((call, Cache::of(objects)));
        }
        Ok(Self { objects: Rc::clone(objects), member: members[0].clone(), watches })
    }

    /// Returns a task that waits, and then removes the versions that are old by now.
    ///
    /// Like Kubernetes it compacts to an earlier revision, which all watches have passed.
    pub(super) fn compaction(
        &self,
        after: Duration,
    ) -> impl Future<Output = Result<(), TrialError>> + use<> {
        let (member, revision) = (self.member.clone(), self.objects.revision());
        async move {
            tokio::time::sleep(after).await;
            Ok(member.compact(revision).await?)
        }
    }

    /// Receives events during `updates`, and then until each watch has seen all of them.
    pub(super) async fn follow(
        &mut self,
        updates: impl Future<Output = Result<(), TrialError>>,
    ) -> Result<(), TrialError> {
        tokio::select! {
            result = updates => result?,
            result = self.receive_until(i64::MAX) => result?,
        }
        self.receive_until(self.objects.revision()).await?;
        let expected = Cache::of(&self.objects).stored;
        if self.watches.iter().any(|(_, cache)| cache.stored != expected) {
            return Err(TrialError::Wrong(
                "the events differ from the acknowledged updates".to_owned(),
            ));
        }
        Ok(())
    }

    async fn receive_until(&mut self, revision: i64) -> Result<(), TrialError> {
        let objects = &*self.objects;
        let watches = self.watches.iter_mut().map(|(call, cache)| async move {
            while cache.revision < revision {
                let WatchResponse { canceled, cancel_reason, events, .. } =
                    WatchResponse::decode(call.next().await?)?;
                if canceled {
                    return Err(TrialError::Wrong(format!(
                        "a watch was canceled: {cancel_reason}"
                    )));
                }
                events.into_iter().try_for_each(|event| cache.apply(event, objects))?;
            }
            Ok(())
        });
        try_join_all(watches).await.map(drop)
    }
}

impl Cache {
    fn of(objects: &Objects) -> Self {
        let stored = (0..objects.count()).map(|number| objects.stored(number)).collect();
        Self { revision: objects.revision(), stored }
    }

    /// Checks an event. Each revision is one update, so the events have consecutive revisions.
    fn apply(&mut self, event: Event, objects: &Objects) -> Result<(), TrialError> {
        let (number, new) = objects.identify(event.kv)?;
        let old = self.stored[number];
        let next = Stored { revision: self.revision + 1, version: old.version + 1 };
        if new != next || event.r#type != i32::from(EventType::Put) {
            return Err(TrialError::Wrong(format!(
                "an event of {} is {new:?}, not {next:?}",
                key(number)
            )));
        }
        let previous = event.prev_kv.map(|pair| objects.identify(pair)).transpose()?;
        if previous != Some((number, old)) {
            let what = format!("the previous pair of {} is {previous:?}, not {old:?}", key(number));
            return Err(TrialError::Wrong(what));
        }
        (self.stored[number], self.revision) = (new, new.revision);
        Ok(())
    }
}

/// A client that lists all objects in pages, again and again.
pub(super) struct Lister {
    objects: Rc<Objects>,
    range: Method,
    position: Position,
}

/// Where a list continues. The default is its beginning.
#[derive(Debug, Default, PartialEq)]
struct Position {
    listed: usize,
    /// The revision of the first page.
    revision: i64,
}

impl Lister {
    pub(super) fn new(objects: &Rc<Objects>, member: &Channel) -> Result<Self, String> {
        let range = member.method("KV/Range")?;
        Ok(Self { objects: Rc::clone(objects), range, position: Position::default() })
    }

    pub(super) async fn read_page(&mut self) -> Result<(), TrialError> {
        let page = RangeResponse::decode(self.range.call(frame(&self.position.request())).await?)?;
        self.position.advance(page, &self.objects)
    }
}

impl Position {
    fn request(&self) -> RangeRequest {
        // The first possible key after the last one.
        let after = |last| Bytes::from(key(last) + "\0");
        RangeRequest {
            key: self.listed.checked_sub(1).map_or_else(|| PREFIX.into(), after),
            range_end: PREFIX_END.into(),
            limit: PAGE_OBJECTS as i64,
            revision: self.revision,
            ..RangeRequest::default()
        }
    }

    /// Checks a page, and advances the position to the next page.
    fn advance(&mut self, page: RangeResponse, objects: &Objects) -> Result<(), TrialError> {
        let left = objects.count() - self.listed;
        let found = (page.kvs.len(), page.count, page.more);
        let expected = (left.min(PAGE_OBJECTS), left as i64, left > PAGE_OBJECTS);
        if found != expected {
            let what = format!("pairs, count and more of a page are {found:?}, not {expected:?}");
            return Err(TrialError::Wrong(what));
        }
        page.kvs
            .into_iter()
            .zip(self.listed..)
            .try_for_each(|(pair, at)| objects.expect(pair, at))?;
        if self.listed == 0 {
            self.revision = page.header.map_or(0, |header| header.revision);
        }
        self.listed += PAGE_OBJECTS;
        if !page.more {
            *self = Self::default();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use raftwire_mvcc::messages::ResponseHeader;

    use super::*;
    use crate::bench::objects::tests::{pair, stored};

    #[test]
    fn a_watch_needs_each_event_once_with_its_previous_pair() {
        let objects = stored(2);
        let event = |(revision, version), previous: Option<(usize, i64, i64)>| Event {
            kv: pair(&objects, 0, revision, version),
            prev_kv: previous.map(|(at, revision, version)| pair(&objects, at, revision, version)),
            ..Event::default()
        };
        let mut cache = Cache::of(&objects);
        let first = event((4, 2), Some((0, 2, 1)));
        for wrong in [
            event((5, 2), Some((0, 2, 1))),
            event((4, 2), None),
            event((4, 2), Some((1, 3, 1))),
            Event { r#type: EventType::Delete.into(), ..first.clone() },
        ] {
            assert!(cache.apply(wrong, &objects).is_err());
        }
        cache.apply(first.clone(), &objects).unwrap();
        assert!(cache.apply(first, &objects).is_err(), "the same event again");
        assert!(cache.apply(event((5, 3), Some((0, 2, 1))), &objects).is_err(), "an older pair");
        cache.apply(event((5, 3), Some((0, 4, 2))), &objects).unwrap();
    }

    #[test]
    fn a_list_continues_after_the_last_key_at_the_first_revision() {
        let objects = stored(501);
        let page = |numbers: std::ops::Range<usize>, count, more| RangeResponse {
            header: Some(ResponseHeader { revision: 502, ..ResponseHeader::default() }),
            kvs: numbers.map(|at| pair(&objects, at, at as i64 + 2, 1)).collect(),
            more,
            count,
        };
        let mut position = Position::default();
        for wrong in [page(0..499, 501, true), page(1..501, 501, true), page(0..500, 501, false)] {
            assert!(position.advance(wrong, &objects).is_err());
        }
        position.advance(page(0..500, 501, true), &objects).unwrap();
        let next = position.request();
        assert_eq!((next.key, next.revision), (Bytes::from(key(499) + "\0"), 502));
        position.advance(page(500..501, 1, false), &objects).unwrap();
        assert_eq!(position, Position::default());
    }
}
