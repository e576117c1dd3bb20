//! Reads, writes and watches the keys of the v2 API.

use super::{Failure, V2, WatchRight};
use crate::error::Error;
use crate::member::v2::unix_nanos;
use crate::member::{Member, Permit};
use crate::service::encode::Holding;
use crate::state::v2_request::sets_attributes;
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use raftwire_v2::{Code, Event, Request, Watcher};
use std::sync::Arc;
use std::task::Poll;
use tokio::task::JoinSet;
use tracing::warn;

/// A longer response takes memory of the budget, and is written on another thread.
pub(super) const SHORT_BYTES_MAX: usize = 256 << 10;

/// What a watcher takes of the budget for lasting requests, beside its path.
const WATCHER_BYTES: usize = 256;

/// The response to a request about a key.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) json: Bytes,
    pub(crate) is_created: bool,
    /// Whether `json` holds memory that other clients need.
    pub(crate) is_long: bool,
    /// The index of the store.
    pub(crate) index: u64,
}

/// A watcher that leaves the store when it is dropped.
struct Watch {
    member: Arc<Member>,
    watcher: Watcher,
    _permit: Permit,
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.member.state().v2.lock().unwatch(&self.watcher);
        if self.watcher.has_fallen_behind() {
            warn!("a watcher of the v2 API has fallen behind, so its stream has ended");
        }
    }
}

impl V2 {
    /// Answers a request. One without a method is a local read. `omits_nodes` is etcd's `noValueOnSuccess`.
    pub(crate) async fn keys(
        &self,
        request: Request,
        omits_nodes: bool,
    ) -> Result<Answer, Failure> {
        if sets_attributes(&request) {
            let cause =
                "a key must not contain /0/members/ID/attributes: etcd would take it for a member";
            return Err(raftwire_v2::Error::new(Code::InvalidField, cause).into());
        }
        let request = Arc::new(request);
        let event = match request.method() {
            Some(_) => self.propose(request.clone()).await?,
            None => self.store().read(&request.path, request.is_recursive, unix_nanos())?,
        };
        let (is_created, index) = (event.is_created(), event.index());
        let json = match omits_nodes.then(|| event.json_without_nodes()).flatten() {
            Some(json) => json.into(),
            None if event.json_bytes(SHORT_BYTES_MAX).is_some() => event.to_json().into(),
            None => {
                let (json, index) = Box::pin(self.long_json(event, request)).await?;
                return Ok(Answer { json, is_created, is_long: true, index });
            }
        };
        Ok(Answer { json, is_created, is_long: false, index })
    }

    /// Waits for the memory of a long response, and writes it. Returns the index of the store too.
    async fn long_json(
        &self,
        event: Arc<Event>,
        request: Arc<Request>,
    ) -> Result<(Bytes, u64), Failure> {
        let (member, long_lists) = (self.member.clone(), self.long_lists.clone());
        // A waiting request reads the directory again when it gets a permit. Otherwise each request that waits could keep its own copy of a directory.
        let kept = Some(event).filter(|event| !event.is_listing());
        // A new task waits, for the same reason as in `Permits::run`.
        let mut task = JoinSet::new();
        task.spawn(async move {
            let (event, _turn) = match kept {
                Some(event) => (event, None),
                None => {
                    let permit = long_lists.acquire_owned().await.ok();
                    let store = member.state().v2.lock();
                    (store.read_again(&request.path, request.is_recursive, unix_nanos())?, permit)
                }
            };
            let (budgets, measured, index) = (&member.budgets, event.clone(), event.index());
            let bytes = budgets.long_reads.run(move || measured.json_bytes(usize::MAX)).await?;
            let permit =
                budgets.range_mib.take(bytes.unwrap_or(usize::MAX).div_ceil(1 << 20)).await;
            let json = budgets.long_reads.run(move || event.to_json()).await?;
            Ok((Bytes::from_owner(Holding(json, permit)), index))
        });
        task.join_next().await.and_then(Result::ok).unwrap_or_else(|| Err(Error::Stopped.into()))
    }

    /// Starts a watcher. Returns the index of the store, and a line of JSON for each event.
    ///
    /// The response ends when the watcher loses its right. The client's next request then gets the refusal.
    pub(crate) fn watch(
        &self,
        request: &Request,
        right: WatchRight,
    ) -> Result<(u64, impl Stream<Item = Bytes> + use<>), Failure> {
        let bytes = WATCHER_BYTES + request.path.len() + right.bytes();
        let permit = self.member.budgets.lasting_bytes.try_take(bytes);
        let (member, _permit) = (self.member.clone(), permit.ok_or(Error::TooManyRequests)?);
        self.member.counters.v2_watches.inc();
        let mut store = self.store();
        // The users may have changed since the check of the credentials.
        if !right.holds(&store) {
            return Err(unauthorized());
        }
        let watcher = store.watch(request)?;
        store.watch_while(&watcher, move |store| right.holds(store));
        drop(store);
        let (index, watch) = (watcher.start_index(), Watch { member, watcher, _permit });
        let events = stream::poll_fn(move |context| {
            let Watch { member, watcher, .. } = &watch;
            if member.check_sound().is_ok() {
                watcher.poll_next(context)
            } else {
                Poll::Ready(None)
            }
        });
        Ok((index, events.map(|event| event.shared_json())))
    }
}

/// Returns the refusal of a request whose user lacks the right to its key.
pub(crate) fn unauthorized() -> Failure {
    raftwire_v2::Error::new(Code::Unauthorized, "Insufficient credentials").into()
}
