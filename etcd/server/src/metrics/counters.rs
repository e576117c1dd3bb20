//! The counters that the services and the tasks of a member increase.

use prometheus::{IntCounter, Registry};

#[derive(Debug)]
pub(crate) struct Counters {
    pub(crate) events: IntCounter,
    pub(crate) expired_leases: IntCounter,
    pub(crate) healthy: IntCounter,
    pub(crate) unhealthy: IntCounter,
    pub(crate) slow_reads: IntCounter,
    pub(crate) failed_reads: IntCounter,
    pub(crate) v2_watches: IntCounter,
}

impl Counters {
    #[rustfmt::skip]
    pub(crate) fn new() -> Self {
        let counter = |name, help| IntCounter::new(name, help).expect("the names are valid");
        Self {
            events: counter("etcd_debugging_mvcc_events_total", "Events that watches have sent"),
            expired_leases: counter("etcd_debugging_server_lease_expired_total", "Leases that have expired under this leader"),
            healthy: counter("etcd_server_health_success", "Passed checks of /health"),
            unhealthy: counter("etcd_server_health_failures", "Failed checks of /health"),
            slow_reads: counter("etcd_server_slow_read_indexes_total", "Reads that a leader has not confirmed in time"),
            failed_reads: counter("etcd_server_read_indexes_failed_total", "Reads that have failed without a leader"),
            v2_watches: counter("etcd_debugging_store_watch_requests_total", "Requests for watches of v2"),
        }
    }

    pub(crate) fn register(&self, registry: &Registry) -> prometheus::Result<()> {
        // The pattern names each field, so that the compiler reports a counter that is left out.
        let Self {
            events,
            expired_leases,
            healthy,
            unhealthy,
            slow_reads,
            failed_reads,
            v2_watches,
        } = self;
        let all =
            [events, expired_leases, healthy, unhealthy, slow_reads, failed_reads, v2_watches];
        all.into_iter().try_for_each(|it| registry.register(Box::new(it.clone())))
    }
}
