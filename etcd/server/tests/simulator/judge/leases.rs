//! What the cluster has promised about each lease. No id is granted twice.

use crate::machine::scheduler::now;
use crate::plan::DRIFT_MAX;
use crate::promise::ensure;
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Debug, Default)]
pub(crate) struct Leases(BTreeMap<i64, Lease>);

#[derive(Debug, Default)]
struct Lease {
    /// The raft term in the `LeaseGrant` response, or 0 if the test did not record it.
    granted_term: u64,
    promised_end: Duration,
    /// When a client first saw that it had ended.
    seen_end: Option<Duration>,
    /// When its owner began to revoke it.
    revoked: Option<Duration>,
}

impl Leases {
    /// Records a successful grant or renewal. `asked` is the start time of the request.
    pub(crate) fn promise(&mut self, id: i64, asked: Duration, ttl: i64) {
        let lease = self.0.entry(id).or_default();
        let end = asked + Duration::from_secs(ttl.unsigned_abs()).div_f64(1.0 + DRIFT_MAX);
        lease.promised_end = lease.promised_end.max(end);
        lease.check(id);
    }

    /// Checks that a lease that a request has found had not ended before. `asked` is the start time of the request.
    pub(crate) fn saw_alive(&self, id: i64, asked: Duration) {
        let end = self.0.get(&id).and_then(|lease| lease.seen_end);
        let end = end.unwrap_or(Duration::MAX);
        ensure!(
            LeaseEnds,
            end >= asked,
            "lease {id} was gone at {end:?}, but a put at {asked:?} has found it"
        );
    }

    /// Returns whether a grant or a renewal has promised that the lease lives now.
    pub(crate) fn is_promised(&self, id: i64) -> bool {
        self.0.get(&id).is_some_and(|lease| lease.promised_end > now())
    }

    pub(crate) fn granted_in(&mut self, id: i64, term: u64) {
        self.0.entry(id).or_default().granted_term = term;
    }

    /// Returns whether the leader of `term` knows the lease. A leader does not know leases from later terms.
    pub(crate) fn is_known_in(&self, id: i64, term: u64) -> bool {
        self.0.get(&id).is_some_and(|lease| lease.granted_term <= term)
    }

    pub(crate) fn begin_revoking(&mut self, id: i64) {
        self.0.entry(id).or_default().revoked.get_or_insert_with(now);
    }

    /// Notes that the lease had ended at the time `seen`, at the latest.
    pub(crate) fn saw_end(&mut self, id: i64, seen: Duration) {
        let lease = self.0.entry(id).or_default();
        lease.seen_end = Some(lease.seen_end.map_or(seen, |earlier| earlier.min(seen)));
        lease.check(id);
    }
}

impl Lease {
    fn check(&self, id: i64) {
        let earliest = self.promised_end.min(self.revoked.unwrap_or(Duration::MAX));
        if let Some(end) = self.seen_end {
            ensure!(
                LeaseLives,
                end >= earliest,
                "lease {id} was gone at {end:?}, but had to live until {earliest:?}"
            );
        }
    }
}
