//! Clients that write keys and renew leases until they are stopped.

use futures_util::{StreamExt, stream};
use raftwire_etcd::messages::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use raftwire_memberkit::client::Client;
use raftwire_memberkit::{Site, until, wait};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::{Status, Streaming};

const PAUSE: Duration = Duration::from_millis(50);

#[derive(Default)]
pub(super) struct Seen {
    /// The keys whose puts were acknowledged, with their revisions.
    pub(super) keys: Vec<(String, i64)>,
    /// For each client, when it began the last work that succeeded.
    succeeded: Vec<Option<Instant>>,
    /// How many streams of renewals have failed.
    pub(super) failed_streams: usize,
    /// How many renewals have found no lease.
    pub(super) lost_leases: usize,
}

#[derive(Default)]
pub(super) struct Clients {
    seen: Arc<Mutex<Seen>>,
    tasks: JoinSet<()>,
}

impl Clients {
    pub(super) fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().unwrap()
    }

    fn add(&self) -> (usize, Arc<Mutex<Seen>>) {
        let succeeded = &mut self.seen().succeeded;
        succeeded.push(None);
        (succeeded.len() - 1, self.seen.clone())
    }

    /// Starts a client that puts new keys through a member.
    pub(super) fn write(&mut self, member: &Site) {
        let ((number, seen), client) = (self.add(), member.client());
        let write = async move {
            for count in 0..u64::MAX {
                let (key, begin) = (format!("{number}/{count}"), Instant::now());
                let put = client.set(key.clone(), "");
                if let Ok(Ok(response)) = timeout(Duration::from_secs(2), put).await {
                    let mut seen = seen.lock().unwrap();
                    seen.keys.push((key, response.header.unwrap().revision));
                    seen.succeeded[number] = Some(begin);
                }
                sleep(PAUSE).await;
            }
        };
        wait(async { self.tasks.spawn(write) });
    }

    /// Starts a client for each group of leases, which renews them through a member once in each period.
    pub(super) fn renew<'a>(
        &mut self,
        member: &Site,
        groups: impl Iterator<Item = &'a [i64]>,
        period: Duration,
    ) {
        let client = member.client();
        for ids in groups {
            let ((number, seen), client, ids) = (self.add(), client.clone(), ids.to_vec());
            let renew = async move {
                loop {
                    let begin = Instant::now();
                    if let Ok(lost) = renew_all(&client, ids.clone()).await {
                        seen.lock().unwrap().lost_leases += lost;
                        seen.lock().unwrap().succeeded[number] = Some(begin);
                        sleep_until(begin + period).await;
                    } else {
                        seen.lock().unwrap().failed_streams += 1;
                        sleep(PAUSE).await;
                    }
                }
            };
            wait(async { self.tasks.spawn(renew) });
        }
    }

    /// Waits until each client has begun and finished its work once more. Returns how long that took.
    pub(super) fn await_progress(&self) -> Duration {
        let begin = Instant::now();
        until("each client succeeds", || {
            self.seen().succeeded.iter().all(|at| *at > Some(begin)).then(|| begin.elapsed())
        })
    }

    pub(super) fn stop(&mut self) {
        wait(self.tasks.shutdown());
    }
}

/// Renews leases on one stream. Returns how many of them do not exist.
async fn renew_all(client: &Client, ids: Vec<i64>) -> Result<usize, Status> {
    let (count, mut lost) = (ids.len(), 0);
    let requests = stream::iter(ids).map(|id| LeaseKeepAliveRequest { id });
    let mut responses: Streaming<LeaseKeepAliveResponse> =
        client.try_open("Lease/LeaseKeepAlive", requests).await?;
    for _ in 0..count {
        let response = responses.message().await?.ok_or_else(|| Status::aborted("no answer"))?;
        lost += usize::from(response.ttl <= 0);
    }
    Ok(lost)
}
