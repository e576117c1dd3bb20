//! Counts the requests of clients and the bytes of their messages, and measures their time.

use super::slow::{Call, SlowLog, now};
use crate::config::values::observing::ObservingConfig;
use crate::error::Error;
use bytes::Bytes;
use prometheus::{
    Histogram, IntCounter, IntCounterVec, Registry, register_histogram_vec_with_registry,
    register_int_counter_vec_with_registry, register_int_counter_with_registry,
};
use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;
use tonic::Code;

/// What the metrics know about a method.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MethodName {
    /// The service, the name, and the kind.
    pub(crate) labels: [&'static str; 3],
    /// Whether a call may wait for any time. Such a call gets no warning about being slow.
    pub(crate) may_last: bool,
}

/// The counters that a request to one method changes.
#[derive(Debug)]
pub(super) struct MethodMetrics {
    labels: [&'static str; 3],
    started: IntCounter,
    succeeded: IntCounter,
    handled: IntCounterVec,
    received_bytes: IntCounter,
    sent_bytes: IntCounter,
    /// Only with `--metrics=extensive`.
    seconds: Option<Histogram>,
    slow_calls: Option<Arc<SlowLog>>,
    /// Only for `Range`.
    slow_reads: Option<SlowLog>,
    /// Whether the requests have keys that a warning may show.
    has_keys: bool,
    /// The shortest time that has to be measured.
    span: Duration,
}

pub(super) fn register(
    registry: &Registry,
    methods: impl Iterator<Item = MethodName>,
    config: &ObservingConfig,
) -> prometheus::Result<Vec<Arc<MethodMetrics>>> {
    let labels = ["grpc_service", "grpc_method", "grpc_type", "grpc_code"];
    let vec =
        |name, help, labels| register_int_counter_vec_with_registry!(name, help, labels, registry);
    let one = |name, help| register_int_counter_with_registry!(name, help, registry);
    let started = vec("grpc_server_started_total", "Requests that began", &labels[..3])?;
    let handled = vec("grpc_server_handled_total", "Requests that ended", &labels)?;
    let received =
        one("etcd_network_client_grpc_received_bytes_total", "Bytes of the calls of clients")?;
    let sent =
        one("etcd_network_client_grpc_sent_bytes_total", "Bytes of the responses to clients")?;
    let (name, help) = ("grpc_server_handling_seconds", "How long requests take");
    let seconds = register_histogram_vec_with_registry!(name, help, &labels[..3], registry)?;
    let is_extensive = config.metrics == "extensive";
    let (call_max, read_max) =
        (config.warning_unary_request_duration, config.warning_apply_duration);
    let slow_calls = Arc::new(SlowLog::new(call_max));
    let method = |MethodName { labels, may_last }| {
        let [service, name, kind] = labels;
        MethodMetrics {
            labels,
            started: started.with_label_values(&labels),
            succeeded: handled.with_label_values(&[service, name, kind, "OK"]),
            handled: handled.clone(),
            received_bytes: received.clone(),
            sent_bytes: sent.clone(),
            seconds: is_extensive.then(|| seconds.with_label_values(&labels)),
            slow_calls: (!may_last).then(|| slow_calls.clone()),
            slow_reads: (name == "Range").then(|| SlowLog::new(read_max)),
            has_keys: service == "etcdserverpb.KV" && !may_last,
            span: if is_extensive { Duration::ZERO } else { call_max.min(read_max) },
        }
    };
    Ok(methods.map(method).map(Arc::new).collect())
}

/// A request that is being answered. Counts how it ends.
pub(crate) struct Answering {
    method: Arc<MethodMetrics>,
    code: Code,
    begin: Duration,
    pub(crate) call: Call,
}

impl Answering {
    pub(super) fn begin(method: Arc<MethodMetrics>) -> Self {
        method.started.inc();
        Self { begin: now(method.span), method, code: Code::Cancelled, call: Call::default() }
    }

    pub(crate) fn received(&mut self, bytes: usize) {
        self.call.received_bytes = bytes;
        self.method.received_bytes.inc_by(bytes as u64);
    }

    /// Keeps the request, if a warning may show its key.
    pub(crate) fn keep(&mut self, request: &Bytes) {
        if self.method.has_keys {
            self.call.request = request.clone();
        }
    }

    pub(crate) fn sent(&mut self, bytes: usize) {
        self.call.sent_bytes = bytes;
        self.method.sent_bytes.inc_by(bytes as u64);
    }

    /// Records the end. A request without one counts as canceled.
    pub(crate) fn ended(&mut self, error: Option<&Error>) {
        self.code = error.map_or(Code::Ok, Error::code);
    }
}

impl Drop for Answering {
    fn drop(&mut self) {
        let (method, [service, name, kind]) = (&self.method, self.method.labels);
        let code = match self.code {
            Code::Ok => Cow::Borrowed("OK"),
            // etcd writes it with one l.
            Code::Cancelled => "Canceled".into(),
            code => format!("{code:?}").into(),
        };
        match self.code {
            Code::Ok => method.succeeded.inc(),
            _ => method.handled.with_label_values(&[service, name, kind, &*code]).inc(),
        }
        let took = now(method.span).saturating_sub(self.begin);
        if took < method.span {
            return;
        }
        if let Some(seconds) = &method.seconds {
            seconds.observe(took.as_secs_f64());
        }
        if let Some(log) = &method.slow_reads {
            log.read(took, &self.call.request);
        }
        if let Some(log) = &method.slow_calls {
            log.answered(took, [service, name], &self.call, &code);
        }
    }
}
