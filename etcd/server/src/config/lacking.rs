//! The settings of etcd 3.4 to 3.7 that the member cannot honour.
//!
//! One with which the member would be another kind of server stops the start. Any other gets a warning.

/// A setting that the member cannot honour.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lacking {
    /// The name of the flag.
    pub(super) name: &'static str,
    /// Whether the flag may stand without a value.
    pub(super) is_switch: bool,
    /// Values that ask for what the member does anyway, or that are etcd's default.
    pub(super) honoured: &'static [&'static str],
    /// Whether another value stops the start.
    pub(super) is_refused: bool,
    /// What the member does instead.
    pub(super) instead: &'static str,
}

/// A switch that is turned off, in the plain form.
const OFF: &[&str] = &["false"];
const ON: &[&str] = &["true"];

/// Any value, because the setting matters only beside one that stops the start or gets a warning.
const ANY: &[&str] = &["any value"];

/// Settings that get the same treatment: their names, and [`honoured`](Lacking::honoured) and
/// [`instead`](Lacking::instead) for each of them. A name that ends with `?` is that of a switch.
struct Rule(&'static str, &'static [&'static str], &'static str);

#[rustfmt::skip]
const REFUSED: &[Rule] = &[
    Rule("proxy", &["off"], "is no proxy"),
    Rule("experimental-enable-v2v3", &[], "does not keep v2 keys in the v3 store. See --enable-v2"),
];

const OWN_DATABASE: &str = "has a database of its own, which needs no tuning";

#[rustfmt::skip]
const IGNORED: &[Rule] = &[
    Rule("backend-bbolt-freelist-type experimental-backend-bbolt-freelist-type", &["map"], OWN_DATABASE),
    Rule("experimental-txn-mode-write-with-shared-buffer?", ON, OWN_DATABASE),
    Rule("experimental-stop-grpc-service-on-defrag?", OFF, "serves clients during a defragmentation"),
    Rule("memory-mlock? experimental-memory-mlock?", OFF, "does not lock its database in memory"),
    Rule("unsafe-no-fsync?", OFF, "always waits for the disk"),
    Rule("discovery-fallback", ANY, "has no v2 discovery"),
    Rule("discovery-proxy", &[], "has no v2 discovery"),
    Rule("proxy-failure-wait proxy-refresh-interval proxy-dial-timeout proxy-write-timeout proxy-read-timeout",
        ANY, "is no proxy"),
    Rule("v2-deprecation", &[], "keeps all v2 keys, and serves them only with --enable-v2"),
    Rule("next-cluster-version-compatible?", OFF, "joins clusters of etcd 3.4 to 3.7 without it"),
    Rule("client-cert-file client-key-file", &[], "has a JSON gateway that needs no connection, and so no certificate"),
    Rule("grpc-keepalive-min-time", &["5s", "5000000000"], "answers every ping of a client"),
    Rule("initial-election-tick-advance?", ON, "has fixed times for this"),
    Rule("experimental-wait-cluster-ready-timeout", &["5s", "5000000000"], "has fixed times for this"),
    Rule("logger", &["zap"], "logs in the forms of etcd's logger zap. See --log-format"),
    Rule("log-package-levels", &[], "has one level for all lines. See --log-level"),
    Rule("enable-pprof?", OFF, "has no profiler"),
    Rule("enable-distributed-tracing? experimental-enable-distributed-tracing?", OFF, "has no tracing"),
    Rule("distributed-tracing-address distributed-tracing-service-name distributed-tracing-instance-id \
        distributed-tracing-sampling-rate experimental-distributed-tracing-address \
        experimental-distributed-tracing-service-name experimental-distributed-tracing-instance-id \
        experimental-distributed-tracing-sampling-rate", ANY, "has no tracing"),
    Rule("cluster-active-size? cluster-remove-delay? cluster-sync-interval? config? force? max-result-buffer? \
        max-retry-attempts? peer-heartbeat-interval? peer-election-timeout? retry-interval? snapshot? v? vv? \
        test.coverprofile? test.outputdir?", &[], "has no use for it, and neither has etcd"),
];

impl Lacking {
    /// Returns all such settings.
    pub(super) fn all() -> impl Iterator<Item = Self> {
        let rules = REFUSED.iter().map(|it| (it, true)).chain(IGNORED.iter().map(|it| (it, false)));
        rules.flat_map(|(&Rule(names, honoured, instead), is_refused)| {
            names.split_whitespace().map(move |word| {
                let name = word.trim_end_matches('?');
                Self { name, is_switch: name != word, honoured, is_refused, instead }
            })
        })
    }

    pub(super) fn takes_any_value(&self) -> bool {
        self.honoured == ANY
    }

    /// Returns whether a value asks for what the member does anyway.
    pub(super) fn is_honoured(&self, value: &str) -> bool {
        self.takes_any_value() || self.honoured.contains(&value)
    }
}
