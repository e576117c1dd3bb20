//! The settings of etcd 3.4 to 3.7 that the member cannot honour.
//!
//! One that concerns data, access or limits stops the start. Any other gets a warning.

/// A setting that the member cannot honour.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lacking {
    /// The name of the flag.
    pub(super) name: &'static str,
    /// Whether the flag may stand without a value.
    pub(super) is_switch: bool,
    /// Values that ask for what the member does anyway.
    pub(super) honoured: &'static [&'static str],
    /// Whether another value stops the start.
    pub(super) is_refused: bool,
    /// What the member does instead.
    pub(super) instead: &'static str,
}

/// A switch that is turned off, in the plain form.
const OFF: &[&str] = &["false"];

/// Settings that get the same treatment. A name that ends with `?` is that of a switch.
struct Group {
    names: &'static str,
    honoured: &'static [&'static str],
    instead: &'static str,
}

const fn group(
    names: &'static str,
    honoured: &'static [&'static str],
    instead: &'static str,
) -> Group {
    Group { names, honoured, instead }
}

#[rustfmt::skip]
const REFUSED: &[Group] = &[
    group("wal-dir", &[],
        "keeps its log in DATA-DIR/member/wal. Move the log there only if that folder has none"),
    group("auto-compaction-retention", &["0", "0s", "0m", "0h", "0h0m0s"],
        "never compacts by itself. Run `etcdctl compact` regularly"),
    group("force-new-cluster?", OFF, "cannot drop the other members. Do that with etcd, or restore a backup"),
    group("max-snapshots max-wals", &["5"], "keeps 5 old files of each kind"),
    group("discovery discovery-srv discovery-endpoints discovery-token", &[],
        "has no discovery. List the members in --initial-cluster"),
    group("proxy", &["off"], "is no proxy"),
    group("experimental-enable-v2v3", &[], "has no v2 API"),
    group("listen-metrics-urls", &[],
        "serves metrics and probes only at its addresses for clients. Point Prometheus and probes there"),
    group("cors host-whitelist", &["*"], "does not check the origin or the host of a request"),
    group("auth-token", &["simple"], "has no authentication"),
    group("auth-token-ttl", &["300"], "has no authentication"),
    group("bcrypt-cost", &["10"], "has no authentication"),
];

#[rustfmt::skip]
const IGNORED: &[Group] = &[
    group("auto-compaction-mode", &["periodic"], "never compacts by itself"),
    group("backend-batch-interval backend-batch-limit backend-bbolt-freelist-type \
        experimental-backend-bbolt-freelist-type compaction-batch-limit experimental-compaction-batch-limit \
        compaction-sleep-interval experimental-compaction-sleep-interval bootstrap-defrag-threshold-megabytes \
        experimental-bootstrap-defrag-threshold-megabytes experimental-txn-mode-write-with-shared-buffer? \
        experimental-stop-grpc-service-on-defrag? memory-mlock? experimental-memory-mlock?",
        &[], "has a database of its own, which needs no tuning"),
    group("unsafe-no-fsync?", OFF, "always waits for the disk"),
    group("corrupt-check-time experimental-corrupt-check-time compact-hash-check-time \
        experimental-compact-hash-check-time experimental-compact-hash-check-enabled? \
        experimental-initial-corrupt-check?",
        &[], "compares its data with that of other raftwire members all the time, and logs a difference"),
    group("experimental-enable-lease-checkpoint? experimental-enable-lease-checkpoint-persist?", OFF,
        "gives all leases their full time again when it becomes the leader"),
    group("downgrade-check-time experimental-downgrade-check-time", &[], "cannot downgrade"),
    group("discovery-srv-name discovery-fallback discovery-proxy discovery-dial-timeout \
        discovery-request-timeout discovery-keepalive-time discovery-keepalive-timeout \
        discovery-insecure-transport? discovery-insecure-skip-tls-verify? discovery-cert discovery-key \
        discovery-cacert discovery-user discovery-password", &[], "has no discovery"),
    group("proxy-failure-wait proxy-refresh-interval proxy-dial-timeout proxy-write-timeout proxy-read-timeout",
        &[], "is no proxy"),
    group("enable-v2? v2-deprecation", OFF, "has no v2 API, and refuses data that has its keys"),
    group("next-cluster-version-compatible?", OFF, "joins clusters of etcd 3.4 to 3.7 without it"),
    group("client-cert-file client-key-file", &[], "has a JSON gateway that needs no connection, and so no certificate"),
    group("grpc-keepalive-min-time", &[], "answers every ping of a client"),
    group("raft-read-timeout raft-write-timeout initial-election-tick-advance? \
        experimental-wait-cluster-ready-timeout", &[], "has fixed times for this"),
    group("socket-reuse-port? socket-reuse-address?", OFF, "always sets SO_REUSEADDR, and never SO_REUSEPORT"),
    group("logger", &["zap"], "logs in the forms of etcd's logger zap. See --log-format"),
    group("log-package-levels", &[], "has one level for all lines. See --log-level"),
    group("warning-apply-duration experimental-warning-apply-duration warning-unary-request-duration \
        experimental-warning-unary-request-duration", &[], "does not log slow requests"),
    group("metrics", &["basic"], "has one set of metrics"),
    group("enable-pprof?", OFF, "has no profiler"),
    group("enable-distributed-tracing? experimental-enable-distributed-tracing?", OFF, "has no tracing"),
    group("distributed-tracing-address distributed-tracing-service-name distributed-tracing-instance-id \
        distributed-tracing-sampling-rate experimental-distributed-tracing-address \
        experimental-distributed-tracing-service-name experimental-distributed-tracing-instance-id \
        experimental-distributed-tracing-sampling-rate", &[], "has no tracing"),
    group("cluster-active-size? cluster-remove-delay? cluster-sync-interval? config? force? max-result-buffer? \
        max-retry-attempts? peer-heartbeat-interval? peer-election-timeout? retry-interval? snapshot? v? vv? \
        test.coverprofile? test.outputdir?", &[], "has no use for it, and neither has etcd"),
];

impl Lacking {
    /// Returns all such settings.
    pub(super) fn all() -> impl Iterator<Item = Self> {
        let groups =
            REFUSED.iter().map(|it| (it, true)).chain(IGNORED.iter().map(|it| (it, false)));
        let command = super::command::honoured();
        let honoured: Vec<String> =
            command.get_arguments().flat_map(super::command::names).map(str::to_owned).collect();
        let all = groups.flat_map(|(&Group { names, honoured, instead }, is_refused)| {
            names.split_whitespace().map(move |word| {
                let name = word.trim_end_matches('?');
                Self { name, is_switch: name != word, honoured, is_refused, instead }
            })
        });
        all.filter(move |it| !honoured.iter().any(|name| name == it.name))
    }

    /// Returns whether a value asks for what the member does anyway.
    pub(super) fn is_honoured(&self, value: &str) -> bool {
        self.honoured.contains(&value)
    }
}
