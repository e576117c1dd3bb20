//! Counts the requests of clients, and the bytes of their messages.

use crate::error::Error;
use prometheus::{
    IntCounter, IntCounterVec, Registry, register_int_counter_vec_with_registry,
    register_int_counter_with_registry,
};
use std::sync::Arc;
use tonic::Code;

/// The counters that a request to one method changes.
#[derive(Debug)]
pub(super) struct MethodMetrics {
    /// The service, the name, and the kind.
    labels: [&'static str; 3],
    started: IntCounter,
    succeeded: IntCounter,
    handled: IntCounterVec,
    received_bytes: IntCounter,
    sent_bytes: IntCounter,
}

pub(super) fn register(
    registry: &Registry,
    methods: impl Iterator<Item = [&'static str; 3]>,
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
    let method = |labels @ [service, name, kind]: [&'static str; 3]| MethodMetrics {
        labels,
        started: started.with_label_values(&labels),
        succeeded: handled.with_label_values(&[service, name, kind, "OK"]),
        handled: handled.clone(),
        received_bytes: received.clone(),
        sent_bytes: sent.clone(),
    };
    Ok(methods.map(method).map(Arc::new).collect())
}

/// A request that is being answered. Counts how it ends.
pub(crate) struct Answering {
    method: Arc<MethodMetrics>,
    code: Code,
}

impl Answering {
    pub(super) fn begin(method: Arc<MethodMetrics>) -> Self {
        method.started.inc();
        Self { method, code: Code::Cancelled }
    }

    pub(crate) fn received(&self, bytes: usize) {
        self.method.received_bytes.inc_by(bytes as u64);
    }

    pub(crate) fn sent(&self, bytes: usize) {
        self.method.sent_bytes.inc_by(bytes as u64);
    }

    /// Records the end. A request without one counts as canceled.
    pub(crate) fn ended(&mut self, error: Option<&Error>) {
        self.code = error.map_or(Code::Ok, Error::code);
    }
}

impl Drop for Answering {
    fn drop(&mut self) {
        let code = match self.code {
            Code::Ok => return self.method.succeeded.inc(),
            // etcd writes it with one l.
            Code::Cancelled => "Canceled".to_owned(),
            code => format!("{code:?}"),
        };
        let [service, name, kind] = self.method.labels;
        self.method.handled.with_label_values(&[service, name, kind, &code]).inc();
    }
}
