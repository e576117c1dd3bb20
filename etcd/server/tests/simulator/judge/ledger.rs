//! Checks that all requests are linearizable.
//!
//! That needs no search, because each response names its revision, and one watch records the whole history. Three rules
//! are enough:
//!
//! 1. The model gives the same response and the same changes at that revision.
//! 2. A request comes after each revision that any client had seen when it began.
//! 3. Each other revision comes from a request without an answer, from the end of a lease, or from a lock.

use super::history::{History, brief, deletion};
use super::leases::Leases;
use super::model::execute;
use crate::machine::scheduler::now;
use crate::timeline::count;
use raftwire_mvcc::KeyValue;
use raftwire_mvcc::messages::{PutRequest, Request, RequestOp, Response};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The prefix of the keys that members write for locks and elections.
pub(crate) const QUEUES: &str = "queue";

/// A request that fails with such an error has no effect.
const REFUSALS: [&str; 4] =
    ["not found", "permission denied", "invalid auth token", "space exceeded"];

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
        assert!(
            before >= seen,
            "a request ran after revision {before}, but {seen} was known before it began: {request:?}"
        );
        assert!(
            !has_written || self.acknowledged.insert(revision),
            "two writes have the revision {revision}"
        );
        for old in revisions_read(&request, Some(&response)) {
            assert!(!(1..compacted).contains(&old), "the compaction at {compacted} is forgotten");
        }
        if let Request::Put(put) = &request {
            self.leases.saw_alive(put.lease, time);
        }
        count(if has_written { "writes" } else { "reads" });
        self.check_at(revision, move |history| {
            let (expected, changes) = execute(history, before, &request).expect("a request has used a missing key or a future revision");
            let recorded = if has_written { history.changes(revision) } else { &[] };
            assert!(changes == recorded, "revision {revision} has {:?}, but its request makes {:?}", brief(recorded), brief(&changes));
            assert!(response == expected, "a wrong answer at revision {revision}: {request:?} got {response:?}, not {expected:?}");
        });
    }

    /// Notes a request that ended with this error.
    pub(crate) fn failed(&mut self, begun: Begun, error: &str) {
        assert!(!error.contains("duplicate key"), "a valid request is refused: {begun:?}");
        let mut revisions = revisions_read(&begun.request, None).into_iter();
        match &begun.request {
            _ if error.ends_with("has been compacted") => assert!(
                revisions.any(|it| (1..self.compacting).contains(&it)),
                "nobody has compacted {begun:?}"
            ),
            _ if error.ends_with("future revision") => {
                assert!(revisions.any(|it| it > begun.seen), "the revision was known: {begun:?}")
            }
            Request::Range(_) => {}
            Request::Put(put) if error.ends_with("lease not found") => {
                self.leases.saw_end(put.lease, now())
            }
            _ if REFUSALS.iter().any(|end| error.ends_with(end)) => {}
            _ => self.unanswered.push(begun),
        }
    }

    /// Checks the third rule, after all requests have ended.
    pub(crate) fn close(&mut self) {
        assert_eq!(self.history.revision(), self.seen, "a revision that a client has seen is lost");
        for (revision, arrival) in std::mem::take(&mut self.arrivals) {
            if self.acknowledged.contains(&revision)
                || self.take_unanswered(revision)
                || self.is_of_queue(revision)
            {
                continue;
            }
            let changes = self.history.changes(revision);
            let before = self.history.pairs(revision - 1, b"\0", b"\0");
            let lease = before.iter().find(|it| it.key == changes[0].key).map_or(0, |it| it.lease);
            let keys = before.into_iter().filter(|it| lease != 0 && it.lease == lease);
            let ends_lease = keys.map(|it| deletion(it.key, revision)).eq(changes.iter().cloned());
            assert!(
                ends_lease,
                "no request explains revision {revision}, or one ran twice: {:?}",
                brief(changes)
            );
            self.leases.saw_end(lease, arrival);
            count("leases that ended with keys");
        }
    }

    fn explains(&self, request: &Request, revision: i64) -> bool {
        execute(&self.history, revision - 1, request)
            .is_some_and(|it| it.1 == self.history.changes(revision))
    }

    fn take_unanswered(&mut self, revision: i64) -> bool {
        let fits = |it: &Begun| it.seen < revision && self.explains(&it.request, revision);
        let Some(position) = self.unanswered.iter().position(fits) else { return false };
        // Each put has a unique value, so it may explain only one revision. Deletions are not unique, so they stay in the list.
        let is_new = |it: &KeyValue| {
            self.history.pairs(revision - 1, &it.key, b"").iter().all(|old| old.value != it.value)
        };
        if self.history.changes(revision).iter().any(|it| it.version > 0 && is_new(it)) {
            self.unanswered.remove(position);
            count("writes without an answer");
        }
        true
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
