//! Warns about slow requests. A warning has a key of the request, and never a value, a password or a token.

use crate::mutex::lock;
use bytes::Bytes;
use prost::Message;
use rustix::time::{ClockId, clock_gettime};
use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tracing::warn;

/// How many warnings of one kind are logged in a period.
const LINES_PER_PERIOD: u64 = 10;
const PERIOD: Duration = Duration::from_secs(10);

/// How much of a key is logged.
const KEY_BYTES_MAX: usize = 128;

/// Decides whether something took too long, and limits the warnings about it.
#[derive(Debug)]
pub(crate) struct SlowLog {
    time_max_ns: AtomicU64,
    counts: Mutex<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    all: u64,
    /// The warnings that were left out since the last one.
    unlogged: u64,
    period_end: Duration,
    lines_left: u64,
}

impl SlowLog {
    pub(crate) fn new(time_max: Duration) -> Self {
        let log = Self { time_max_ns: AtomicU64::new(0), counts: Mutex::default() };
        log.set_time_max(time_max);
        log
    }

    pub(crate) fn set_time_max(&self, time_max: Duration) {
        self.time_max_ns
            .store(time_max.as_nanos().try_into().unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    fn time_max(&self) -> Duration {
        Duration::from_nanos(self.time_max_ns.load(Ordering::Relaxed))
    }

    /// Returns how often something took too long.
    pub(crate) fn count(&self) -> u64 {
        lock(&self.counts).all
    }

    /// Counts a time that is too long. If it may be logged, returns how many warnings were left out before it.
    fn admit(&self, took: Duration) -> Option<u64> {
        if took <= self.time_max() {
            return None;
        }
        let (mut counts, now) = (lock(&self.counts), now(PERIOD));
        counts.all += 1;
        if now >= counts.period_end {
            (counts.period_end, counts.lines_left) = (now + PERIOD, LINES_PER_PERIOD);
        }
        if counts.lines_left == 0 {
            counts.unlogged += 1;
            return None;
        }
        counts.lines_left -= 1;
        Some(std::mem::take(&mut counts.unlogged))
    }

    /// Warns if applying `entries` entries took too long. `last` is the data of the last one.
    pub(crate) fn applied(&self, took: Duration, entries: usize, last: Option<&Bytes>) {
        self.warn_of_apply(took, "", || match last.filter(|_| entries == 1) {
            Some(entry) => Entry::decode(entry.clone()).unwrap_or_default().describe(),
            None => format!("{entries} entries"),
        });
    }

    /// Warns if a range took too long, with the wait for the leader.
    pub(super) fn read(&self, took: Duration, range: &Bytes) {
        self.warn_of_apply(took, "read-only range ", || describe("Range", range));
    }

    fn warn_of_apply(&self, took: Duration, prefix: &str, request: impl FnOnce() -> String) {
        let Some(unlogged) = self.admit(took) else { return };
        let (expected, request) = (self.time_max(), request());
        warn!(?took, "expected-duration" = ?expected, prefix, request, unlogged, "apply request took too long");
    }

    /// Warns if a call took too long.
    pub(super) fn answered(
        &self,
        took: Duration,
        [service, name]: [&str; 2],
        call: &Call,
        code: &str,
    ) {
        let Some(unlogged) = self.admit(took) else { return };
        warn!(
            remote = call.address.map(|address| address.to_string()),
            "time spent" = ?took,
            "response type" = format!("/{service}/{name}"),
            "request size" = call.received_bytes,
            "response size" = call.sent_bytes,
            "request content" = describe(name, &call.request),
            code,
            unlogged,
            "request stats"
        );
    }
}

/// What a warning says about a call.
#[derive(Debug, Default)]
pub(crate) struct Call {
    pub(crate) address: Option<SocketAddr>,
    /// The request, if its method is one of the service `KV`.
    pub(crate) request: Bytes,
    pub(crate) received_bytes: usize,
    pub(super) sent_bytes: usize,
}

/// Returns the time of a clock that is exact enough to measure `span`.
///
/// Linux has a clock with steps of up to 10 ms, which takes a few nanoseconds to read.
pub(super) fn now(span: Duration) -> Duration {
    #[cfg(target_os = "linux")]
    const COARSE: ClockId = ClockId::MonotonicCoarse;
    #[cfg(not(target_os = "linux"))]
    const COARSE: ClockId = ClockId::Monotonic;
    let clock = if span >= Duration::from_millis(100) { COARSE } else { ClockId::Monotonic };
    clock_gettime(clock).try_into().unwrap_or_default()
}

/// Describes the request of a method.
fn describe(method: &str, request: &Bytes) -> String {
    let (mut entry, keyed) = (Entry::default(), || Keyed::decode(request.clone()).ok());
    match method {
        "Range" => entry.range = keyed(),
        "Put" => entry.put = keyed(),
        "DeleteRange" => entry.delete_range = keyed(),
        "Txn" => entry.txn = Txn::decode(request.clone()).ok(),
        _ => {}
    }
    entry.describe()
}

/// The parts of a log entry that may be logged. The types below have no field for anything else.
#[derive(Message)]
struct Entry {
    #[prost(message, optional, tag = "3")]
    range: Option<Keyed>,
    #[prost(message, optional, tag = "4")]
    put: Option<Keyed>,
    #[prost(message, optional, tag = "5")]
    delete_range: Option<Keyed>,
    #[prost(message, optional, tag = "6")]
    txn: Option<Txn>,
}

#[derive(Message)]
struct Keyed {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
}

/// The lists of a transaction. Each item replaces the one before it, so decoding needs no memory.
#[derive(Message)]
struct Txn {
    #[prost(message, optional, tag = "2")]
    success: Option<TxnOp>,
}

#[derive(Message)]
struct TxnOp {
    #[prost(message, optional, tag = "1")]
    range: Option<Keyed>,
    #[prost(message, optional, tag = "2")]
    put: Option<Keyed>,
    #[prost(message, optional, tag = "3")]
    delete_range: Option<Keyed>,
}

impl Entry {
    fn describe(self) -> String {
        let Self { range, put, delete_range, txn } = self;
        match txn {
            Some(txn) => format!("txn:<{}>", txn.success.unwrap_or_default().describe()),
            None => TxnOp { range, put, delete_range }.describe(),
        }
    }
}

impl TxnOp {
    fn describe(self) -> String {
        let all = [("range", self.range), ("put", self.put), ("delete_range", self.delete_range)];
        let texts = all.into_iter().filter_map(|(name, keyed)| {
            let key = keyed?.key;
            let (shown, cut) = key.split_at(key.len().min(KEY_BYTES_MAX));
            let dots = if cut.is_empty() { "" } else { "..." };
            Some(format!("{name}:<key:\"{}\"{dots}>", shown.escape_ascii()))
        });
        texts.collect::<Vec<_>>().join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftwire_mvcc::messages::{PutRequest, Request, RequestOp, TxnRequest};

    #[test]
    fn a_key_is_escaped_and_cut_and_a_value_is_left_out() {
        let key = [&b"a\"\n\xff"[..], &[b'b'; 1000]].concat().into();
        let put = PutRequest { key, value: "secret".into(), ..Default::default() };
        let expected = format!(r#"put:<key:"a\"\n\xff{}"...>"#, "b".repeat(KEY_BYTES_MAX - 4));
        assert_eq!(describe("Put", &put.encode_to_vec().into()), expected);
        assert_eq!(describe("Authenticate", &put.encode_to_vec().into()), "");
        let success = vec![RequestOp { request: Some(Request::Put(put)) }; 3];
        let txn = TxnRequest { success, ..Default::default() }.encode_to_vec();
        assert_eq!(describe("Txn", &txn.into()), format!("txn:<{expected}>"));
    }

    #[test]
    fn a_period_has_few_warnings_and_the_next_one_counts_the_rest() {
        let (log, second) = (SlowLog::new(Duration::from_secs(1)), Duration::from_secs(1));
        assert_eq!(log.admit(second), None);
        assert_eq!(log.admit(2 * second), Some(0));
        log.counts.lock().unwrap().period_end = Duration::MAX;
        assert_eq!((1..100).filter_map(|_| log.admit(2 * second)).count(), 9);
        log.counts.lock().unwrap().period_end = Duration::ZERO;
        assert_eq!((log.admit(2 * second), log.count()), (Some(90), 101));
    }
}
