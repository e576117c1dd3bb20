//! Checks that all requests are linearizable.
//!
//! That needs no search, because each response names its revision, and one watch records the whole history. Three rules
//! are enough:
//!
//! 1. The model gives the same response and the same changes at that revision.
//! 2. A request comes after each revision that any client had seen when it began.
//! 3. Each other revision comes from a request without an answer, from the end of a lease, or from a lock. No
//!    request explains two revisions.

use super::history::{History, brief, deletion};
use super::leases::Leases;
use super::model::execute;
use super::refusal::Refusal;
use crate::machine::counts::{count, count_if};
use crate::machine::scheduler::now;
use crate::promise::ensure;
use crate::reach::Seen;
use raftwire_mvcc::KeyValue;
use raftwire_mvcc::messages::{PutRequest, Request, RequestOp, Response};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tonic::{Code, Status};

/// The prefix of the keys that members write for locks and elections.
pub(crate) const QUEUES: &str = "queue";

type Check = Box<dyn FnOnce(&History)>;

#[derive(Default)]
pub(crate) struct Ledger {
    pub(crate) history: History,
    pub(crate) leases: Leases,
    /// The highest revision that any client has seen.
    pub(crate) seen: i64,
    /// The highest compaction that was asked for, and the highest that was acknowledged.
    pub(crate) compacting: i64,
    pub(crate) compacted: i64,
    /// Postponed checks, by revision. Each runs when the changes of its revision have been recorded.
    checks: BTreeMap<i64, Vec<Check>>,
    /// When the history got each revision.
    arrivals: Vec<(i64, Duration)>,
    acknowledged: BTreeSet<i64>,
    unanswered: Vec<Begun>,
}

/// A request, and what was known when it began.
#[derive(Debug)]
pub(crate) struct Begun {
    pub(crate) request: Request,
    time: Duration,
    seen: i64,
    compacted: i64,
}

impl Ledger {
    /// Adds the changes of the next revision.
    pub(crate) fn record(&mut self, changes: &[KeyValue]) {
        self.history.push(changes);
        let revision = self.history.revision();
        self.seen = self.seen.max(revision);
        self.arrivals.push((revision, now()));
        self.checks.remove(&revision).into_iter().flatten().for_each(|check| check(&self.history));
    }

    /// Notes that a client has seen a revision, and runs a check as soon as the history has it.
    pub(crate) fn check_at(&mut self, revision: i64, check: impl FnOnce(&History) + 'static) {
        self.seen = self.seen.max(revision);
        match revision <= self.history.revision() {
            true => check(&self.history),
            false => self.checks.entry(revision).or_default().push(Box::new(check)),
        }
    }

    pub(crate) fn begin(&self, request: Request) -> Begun {
        match matches!(&request, Request::Range(range) if range.serializable) {
            true => Begun { request, time: now(), seen: 0, compacted: 0 },
            false => Begun { request, time: now(), seen: self.seen, compacted: self.compacted },
        }
    }

    pub(crate) fn answered(
        &mut self,
        Begun { request, time, seen, compacted }: Begun,
        mut response: Response,
    ) {
        let (revision, has_written) = (take_headers(&mut response), has_written(&response));
        let before = revision - i64::from(has_written);
        ensure!(
            Order,
            before >= seen,
            "a request ran after revision {before}, but {seen} was known before it began: {request:?}"
        );
        ensure!(
            Order,
            !has_written || self.acknowledged.insert(revision),
            "two writes have the revision {revision}"
        );
        for old in revisions_read(&request, Some(&response)) {
            ensure!(
                Compaction,
                !(1..compacted).contains(&old),
                "revision {old} is read after a compaction at {compacted}"
            );
        }
        if let Request::Put(put) = &request {
            self.leases.saw_alive(put.lease, time);
        }
        count(if has_written { Seen::Write } else { Seen::Read });
        self.check_at(revision, move |history| {
            let Some((expected, changes)) = execute(history, before, &request) else {
                return ensure!(
                    Answer,
                    false,
                    "{request:?} needs a missing key or revision, but has succeeded"
                );
            };
            if has_written && response == expected {
                history.check_is_whole(&changes, "the acknowledged request");
            }
            let recorded = if has_written { history.changes(revision) } else { &[] };
            ensure!(
                Answer,
                changes == recorded,
                "revision {revision} has {:?}, but its request makes {:?}",
                brief(recorded),
                brief(&changes)
            );
            ensure!(
                Answer,
                response == expected,
                "at revision {revision}, {request:?} got {response:?}, not {expected:?}"
            );
        });
    }

    /// Notes a request that ended with this error.
    pub(crate) fn failed(&mut self, begun: Begun, error: &Status) {
        use Refusal::*;
        let mut revisions = revisions_read(&begun.request, None).into_iter();
        let is_final =
            matches!(error.code(), Code::InvalidArgument | Code::OutOfRange | Code::NotFound);
        ensure!(RightError, !is_final || Refusal::of(error).is_some(), "{begun:?} gets {error}");
        match (Refusal::of(error), &begun.request) {
            (Some(Compacted), _) => {
                let is_right = revisions.any(|it| (1..self.compacting).contains(&it));
                ensure!(Compaction, is_right, "nobody has compacted what {begun:?} reads");
                count(Seen::CompactedRead);
            }
            (Some(FutureRevision), _) => {
                let is_right = revisions.any(|it| it > begun.seen);
                ensure!(Order, is_right, "{begun:?} reads a known revision, but gets {error}");
                count(Seen::FutureRead);
            }
            (Some(LeaseNotFound), Request::Put(put)) => self.leases.saw_end(put.lease, now()),
            // These requests have no effect.
            (_, Request::Range(_))
            | (Some(KeyNotFound | LeaseNotFound | PermissionDenied | InvalidToken | NoSpace), _) => {
            }
            // A write with this code must have no effect, because etcd's Go client retries it.
            _ if error.code() == Code::DeadlineExceeded => {}
            _ => self.unanswered.push(begun),
        }
    }

    /// Checks the third rule, after all requests have ended.
    pub(crate) fn close(&mut self) {
        let (last, seen) = (self.history.revision(), self.seen);
        ensure!(
            Durable,
            last == seen,
            "the history ends at revision {last}, but a client has seen {seen}"
        );
        let mut explained = vec![None; self.unanswered.len()];
        for (revision, arrival) in std::mem::take(&mut self.arrivals) {
            if self.acknowledged.contains(&revision) || self.is_of_queue(revision) {
                continue;
            }
            let changes = self.history.changes(revision);
            match self.ended_lease(revision) {
                // A deletion may have removed the same keys while the lease lived.
                Some(_) if self.unanswered.iter().any(|it| self.fits(it, revision)) => {}
                Some(lease) => {
                    self.leases.saw_end(lease, arrival);
                    count(Seen::EndOfLeaseWithKeys);
                }
                None => {
                    let has_request = self.assign(revision, &mut explained, &mut BTreeSet::new());
                    ensure!(
                        Once,
                        has_request,
                        "no request is left to explain {:?}",
                        brief(changes)
                    );
                    count_if(changes.iter().any(|it| it.version > 0), Seen::UnansweredWrite);
                    count_if(changes.iter().all(|it| it.version == 0), Seen::UnansweredDeletion);
                }
            }
        }
    }

    /// Returns the lease whose keys are exactly those that a revision deletes.
    fn ended_lease(&self, revision: i64) -> Option<i64> {
        let changes = self.history.changes(revision);
        let lease = self.history.pairs(revision - 1, &changes[0].key, b"").pop()?.lease;
        let before = (lease != 0).then(|| self.history.pairs(revision - 1, b"\0", b"\0"))?;
        let keys = before.into_iter().filter(|it| it.lease == lease);
        keys.map(|it| deletion(it.key, revision)).eq(changes.iter().cloned()).then_some(lease)
    }

    /// Finds an unanswered request that has caused a revision. A request explains at most one revision, which `explained` records.
    ///
    /// Several deletions may fit a revision. So a request that is in use moves here, if another request can explain its old revision.
    fn assign(
        &self,
        revision: i64,
        explained: &mut [Option<i64>],
        tried: &mut BTreeSet<usize>,
    ) -> bool {
        let mut positions = Vec::from_iter(0..explained.len());
        positions.sort_by_key(|it| explained[*it].is_some());
        let found = positions.into_iter().find(|&position| {
            self.fits(&self.unanswered[position], revision)
                && tried.insert(position)
                && explained[position].is_none_or(|other| self.assign(other, explained, tried))
        });
        found.inspect(|position| explained[*position] = Some(revision)).is_some()
    }

    fn fits(&self, begun: &Begun, revision: i64) -> bool {
        begun.seen < revision && self.explains(&begun.request, revision)
    }

    fn explains(&self, request: &Request, revision: i64) -> bool {
        execute(&self.history, revision - 1, request)
            .is_some_and(|it| it.1 == self.history.changes(revision))
    }

    fn is_of_queue(&self, revision: i64) -> bool {
        let [change] = self.history.changes(revision) else { return false };
        let KeyValue { key, value, lease, version, .. } = change.clone();
        key.starts_with(QUEUES.as_bytes())
            && (version == 0
                || self.explains(
                    &Request::Put(PutRequest { key, value, lease, ..Default::default() }),
                    revision,
                ))
    }
}

/// Returns the revision of each range read in a request. With a `response`, it skips the branches that did not run.
fn revisions_read(request: &Request, response: Option<&Response>) -> Vec<i64> {
    let of = |operation: &RequestOp, response| {
        revisions_read(operation.request.as_ref().unwrap(), response)
    };
    match (request, response) {
        (Request::Range(range), _) => vec![range.revision],
        (Request::Txn(txn), Some(Response::Txn(done))) => {
            let branch = if done.succeeded { &txn.success } else { &txn.failure };
            branch
                .iter()
                .zip(&done.responses)
                .flat_map(|(it, done)| of(it, done.response.as_ref()))
                .collect()
        }
        (Request::Txn(txn), _) => {
            txn.success.iter().chain(&txn.failure).flat_map(|it| of(it, None)).collect()
        }
        _ => Vec::new(),
    }
}

/// Removes all headers. Returns the revision in the outermost one.
fn take_headers(response: &mut Response) -> i64 {
    let header = match response {
        Response::Range(range) => &mut range.header,
        Response::Put(put) => &mut put.header,
        Response::DeleteRange(delete) => &mut delete.header,
        Response::Txn(txn) => {
            for inner in txn.responses.iter_mut().flat_map(|it| &mut it.response) {
                take_headers(inner);
            }
            &mut txn.header
        }
    };
    header.take().unwrap_or_default().revision
}

fn has_written(response: &Response) -> bool {
    match response {
        Response::Range(_) => false,
        Response::Put(_) => true,
        Response::DeleteRange(delete) => delete.deleted > 0,
        Response::Txn(txn) => txn.responses.iter().flat_map(|it| &it.response).any(has_written),
    }
}
