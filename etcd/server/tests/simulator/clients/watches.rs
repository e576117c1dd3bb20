//! Watches that share a stream, and resume at other members. Each response must be the next part of the history.

use super::keys::{any_key, old_revision, plain_put, span};
use super::recorder::change;
use crate::cluster::grpc::unavailable;
use crate::cluster::{Client, Cluster};
use crate::judge::history::{History, brief, is_within};
use crate::machine::counts::count;
use crate::machine::{ms, one_in, one_of, up_to};
use crate::promise::ensure;
use crate::reach::Seen;
use prost::Message;
use raftwire_etcd::messages::{
    WatchCancelRequest, WatchOperation, WatchProgressRequest, WatchRequest,
};
use raftwire_mvcc::KeyValue;
use raftwire_mvcc::messages::{Event, Request, WatchCreateRequest, WatchFilter, WatchResponse};
use tokio::time::{sleep, timeout};
use tonic::Status;

/// The maximum delay of a watch event, in seconds, at a member that still answers reads.
const OVERDUE_MAX: u32 = 25;
/// The id in a response for all watches of a stream.
const ALL: i64 = -1;

struct Watch {
    /// Its `start_revision` is the first revision that has not arrived, or 0 until that is known.
    request: WatchCreateRequest,
    /// The last revision that the current stream has reported, once it has created the watch.
    reported: Option<i64>,
    fragments: Vec<Event>,
    /// After a request to cancel, the member may leave out events.
    is_canceled: bool,
}

pub(super) async fn round(client: &mut Client) -> Result<(), Status> {
    let mut watches: Vec<_> =
        (1..=one_of(&[1, 2, 5])).map(|id| Watch::new(client.cluster, id)).collect();
    let mut last = Err(unavailable("the round has ended before its first watch"));
    while !watches.is_empty() && client.cluster.pause(3).await && !one_in(4) {
        client.connection = None;
        last = follow(client, &mut watches, async {}).await;
        watches.retain(|watch| !watch.is_canceled);
    }
    last
}

/// Overflows the member's event queue: writes large values while the client does not read its watch.
pub(super) async fn flood(client: &mut Client) -> Result<(), Status> {
    let (cluster, mut writer, mut watch) =
        (client.cluster, client.clone(), Watch::new(client.cluster, 1));
    (watch.request.key, watch.request.range_end, watch.request.prev_kv) =
        ("k".into(), "l".into(), true);
    let write = async {
        for _ in 0..40 {
            let value = format!("{:9}.", cluster.unique()).repeat(10_000);
            let _ = writer.send(Request::Put(plain_put(any_key(cluster), value))).await;
        }
    };
    follow(client, &mut vec![watch], write).await
}

/// Creates the watches, waits for `delay`, and then reads them.
async fn follow(
    client: &mut Client,
    watches: &mut Vec<Watch>,
    delay: impl Future,
) -> Result<(), Status> {
    let (cluster, connection) = (client.cluster, client.connect().await?);
    let mut same_member = Client { host: Some(connection.host), ..client.clone() };
    let (requests, responses) = connection.begin("Watch/Watch");
    let send = |operation| requests.send(&WatchRequest { operation: Some(operation) });
    for watch in &mut *watches {
        (watch.reported, watch.fragments) = (None, Vec::new());
        send(WatchOperation::Create(watch.request.clone()));
    }
    let mut responses = timeout(client.patience, responses).await.map_err(unavailable)??;
    delay.await;
    let (mut left, mut overdue, is_slow, is_loyal) =
        (one_of(&[10, 100, 1000]), 0, one_in(4), one_in(2));
    let is_behind =
        |watches: &[Watch]| watches.iter().any(|it| it.is_behind(&cluster.ledger().history));
    while left > 0 && !watches.is_empty() && (!cluster.is_ending.get() || is_behind(watches)) {
        match fastrand::u8(..100) {
            0..10 => send(WatchOperation::Progress(WatchProgressRequest {})),
            10 => {
                watches[0].is_canceled = true;
                let watch_id = watches[0].request.watch_id;
                send(WatchOperation::Cancel(WatchCancelRequest { watch_id }));
            }
            11..20 if is_slow && !cluster.is_ending.get() => sleep(up_to(ms(3000))).await,
            _ => {}
        }
        let received = responses.received_bytes();
        let Ok(response) = timeout(ms(1000), responses.next::<WatchResponse>()).await else {
            let is_stuck = is_behind(watches) && responses.received_bytes() == received;
            same_member.connection = Some(connection.clone());
            match same_member.read("none", "").await {
                Ok(_) => overdue += u32::from(is_stuck),
                // A member that is cut off may later get a snapshot, while the watch is open.
                Err(_) if is_loyal && !cluster.is_ending.get() => {}
                Err(error) => return Err(error),
            }
            ensure!(
                WatchInTime,
                overdue < OVERDUE_MAX,
                "a watch at m{} has waited {OVERDUE_MAX} s",
                connection.host
            );
            continue;
        };
        let Some(response) = response? else { break };
        if response.watch_id == ALL && response.canceled {
            return Err(Status::unauthenticated(response.cancel_reason));
        }
        let is_known = response.watch_id == ALL
            || watches.iter().any(|it| it.request.watch_id == response.watch_id);
        ensure!(
            WatchOrder,
            is_known || response.canceled,
            "a watch goes on after its end: {response:?}"
        );
        watches.retain_mut(|it| {
            ![ALL, it.request.watch_id].contains(&response.watch_id) || it.take(cluster, &response)
        });
        (left, overdue) = (left - 1, 0);
    }
    Ok(())
}

impl Watch {
    fn new(cluster: &Cluster, watch_id: i64) -> Self {
        let (key, range_end) =
            if one_in(4) { ("k".into(), "\0".into()) } else { span(0..cluster.plan.keys) };
        let request = WatchCreateRequest {
            key,
            range_end,
            start_revision: if one_in(3) {
                0
            } else {
                old_revision(cluster) + one_of(&[0, 0, 0, 20])
            },
            progress_notify: one_in(2),
            filters: [WatchFilter::NoPut, WatchFilter::NoDelete]
                .into_iter()
                .filter(|_| one_in(8))
                .map(Into::into)
                .collect(),
            prev_kv: one_in(2),
            watch_id,
            fragment: one_in(2),
        };
        Self { request, reported: None, fragments: Vec::new(), is_canceled: false }
    }

    fn is_behind(&self, history: &History) -> bool {
        self.reported.is_none()
            || expected(&self.request, history, history.revision()).next().is_some()
    }

    /// Checks a response. Returns whether the watch goes on.
    fn take(&mut self, cluster: &Cluster, response: &WatchResponse) -> bool {
        let (revision, next) = (response.header.unwrap().revision, self.request.start_revision);
        let mut ledger = cluster.ledger();
        if self.is_canceled {
            return !response.canceled;
        }
        if response.canceled {
            let compacted = response.compact_revision;
            ensure!(
                Compaction,
                (next + 1..=ledger.compacting).contains(&compacted),
                "revision {next} was not compacted: {response:?}"
            );
            count(Seen::CompactedWatch);
            return false;
        }
        let Some(reported) = self.reported else {
            ensure!(WatchOrder, response.created, "a watch has a response before it exists");
            // The revision must exist.
            ledger.check_at(revision, |_| {});
            self.reported = Some(0);
            self.request.start_revision = if next == 0 { revision + 1 } else { next };
            return true;
        };
        self.fragments.extend_from_slice(&response.events);
        if response.fragment {
            count(Seen::WatchFragment);
            return true;
        }
        let events = std::mem::take(&mut self.fragments);
        count(if events.is_empty() { Seen::WatchProgress } else { Seen::WatchEvent });
        let last = events.last().map_or(revision, |event| change(event).mod_revision);
        ensure!(
            WatchOrder,
            reported <= last && last <= revision,
            "a watch reports {last} after {reported}, with the header {revision}"
        );
        let (request, compacting) = (self.request.clone(), ledger.compacting);
        ledger.check_at(last, move |history| {
            let changes: Vec<_> = events.iter().map(change).collect();
            let expected: Vec<_> = expected(&request, history, last).cloned().collect();
            ensure!(
                WatchOrder,
                changes == expected,
                "up to revision {last}, {request:?} got {:?}, not {:?}",
                brief(&changes),
                brief(&expected)
            );
            for (event, KeyValue { key, mod_revision, .. }) in events.into_iter().zip(changes) {
                let old =
                    history.pairs(mod_revision - 1, &key, b"").pop().filter(|_| request.prev_kv);
                let told = event.prev_kv.map(|it| KeyValue::decode(it).unwrap());
                ensure!(
                    WatchOrder,
                    told == old || told.is_none() && mod_revision <= compacting,
                    "the event for {key:?} at revision {mod_revision} has a wrong previous pair"
                );
            }
        });
        (self.reported, self.request.start_revision) = (Some(last), next.max(last + 1));
        true
    }
}

/// Returns the changes that a watch must get, up to the revision `last`.
fn expected<'a>(
    watch: &WatchCreateRequest,
    history: &'a History,
    last: i64,
) -> impl Iterator<Item = &'a KeyValue> {
    (watch.start_revision..=last).flat_map(|revision| history.changes(revision)).filter(|change| {
        let filter = if change.version == 0 { WatchFilter::NoDelete } else { WatchFilter::NoPut };
        is_within(&change.key, &watch.key, &watch.range_end)
            && !watch.filters.contains(&filter.into())
    })
}
