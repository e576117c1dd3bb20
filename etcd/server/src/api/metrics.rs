//! The metrics of a member for Prometheus, with etcd's names.

use super::router::methods;
use super::{Api, ETCD_VERSION};
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::Response;
use prometheus::{Counter, IntCounter, IntCounterVec, IntGauge, Opts, Registry, TextEncoder};
use raftwire_consensus::Role;
use raftwire_mvcc::WrittenKeys;
use rustix::time::{ClockId, clock_gettime};
use std::fs;
use std::sync::Arc;
use tonic::body::Body;
use tonic::{Code, Status};

/// Counts the requests of clients, and the bytes of their messages.
#[derive(Debug)]
pub(super) struct GrpcMetrics {
    started: IntCounterVec,
    handled: IntCounterVec,
    received_bytes: IntCounter,
    sent_bytes: IntCounter,
    /// In the order of [`methods`].
    methods: Vec<MethodMetrics>,
}

#[derive(Debug)]
struct MethodMetrics {
    /// The service, the name, and the kind.
    labels: [&'static str; 3],
    started: IntCounter,
    succeeded: IntCounter,
}

/// A request that is being answered. Counts how it ends.
pub(super) struct Answering {
    metrics: Arc<GrpcMetrics>,
    method: usize,
    /// `None` if the client has canceled the request.
    code: Option<Code>,
}

impl Default for GrpcMetrics {
    fn default() -> Self {
        let labels = ["grpc_service", "grpc_method", "grpc_type", "grpc_code"];
        let vec = |name, help, labels| valid(IntCounterVec::new(Opts::new(name, help), labels));
        let started = vec("grpc_server_started_total", "Requests that began", &labels[..3]);
        let handled = vec("grpc_server_handled_total", "Requests that ended", &labels);
        let methods = methods().map(|labels| MethodMetrics {
            started: started.with_label_values(&labels),
            succeeded: handled.with_label_values(&[labels[0], labels[1], labels[2], "OK"]),
            labels,
        });
        Self {
            methods: methods.collect(),
            received_bytes: valid(IntCounter::new(
                "etcd_network_client_grpc_received_bytes_total",
                "Bytes of the calls of clients",
            )),
            sent_bytes: valid(IntCounter::new(
                "etcd_network_client_grpc_sent_bytes_total",
                "Bytes of the responses to clients",
            )),
            started,
            handled,
        }
    }
}

impl Answering {
    /// Counts a request. `method` is a position in [`methods`].
    pub(super) fn begin(metrics: &Arc<GrpcMetrics>, method: usize) -> Self {
        metrics.methods[method].started.inc();
        Self { metrics: metrics.clone(), method, code: None }
    }

    pub(super) fn received(&self, bytes: usize) {
        self.metrics.received_bytes.inc_by(bytes as u64);
    }

    pub(super) fn sent(&self, bytes: usize) {
        self.metrics.sent_bytes.inc_by(bytes as u64);
    }

    pub(super) fn ended(&mut self, code: Code) {
        self.code = Some(code);
    }

    /// Counts the response to a stream.
    pub(super) fn stream(mut self, response: Response<Body>) -> Response<Body> {
        // An error without a message has no trailers.
        self.code = Status::from_header_map(response.headers()).map(|status| status.code());
        response.map(|body| {
            Body::new(body.map_frame(move |frame| {
                self.sent(frame.data_ref().map_or(0, Bytes::len));
                let status = frame.trailers_ref().and_then(Status::from_header_map);
                self.code = status.map(|status| status.code()).or(self.code);
                frame
            }))
        })
    }
}

impl Drop for Answering {
    fn drop(&mut self) {
        let MethodMetrics { labels, succeeded, .. } = &self.metrics.methods[self.method];
        let code = match self.code {
            Some(Code::Ok) => return succeeded.inc(),
            // etcd writes it with one l.
            None | Some(Code::Cancelled) => "Canceled".to_owned(),
            Some(code) => format!("{code:?}"),
        };
        let labels = [labels[0], labels[1], labels[2], &code];
        self.metrics.handled.with_label_values(&labels).inc();
    }
}

fn valid<T>(metric: prometheus::Result<T>) -> T {
    metric.expect("the names are valid")
}

/// Returns the response to `GET /metrics`.
pub(super) fn text(api: &Api) -> prometheus::Result<String> {
    let registry = Registry::new();
    api.server.node.register_metrics(&registry)?;
    registry.register(Box::new(api.server.node.machine().commit_seconds.clone()))?;
    let GrpcMetrics { started, handled, received_bytes, sent_bytes, .. } = &*api.grpc;
    registry.register(Box::new(started.clone()))?;
    registry.register(Box::new(handled.clone()))?;
    registry.register(Box::new(received_bytes.clone()))?;
    registry.register(Box::new(sent_bytes.clone()))?;
    let cluster_version = api.server.node.machine().cluster_version();
    let cluster_version = cluster_version.map(|it| it.to_string()).unwrap_or_default();
    let cluster_version = cluster_version.strip_suffix(".0").unwrap_or_default();
    for (name, help, label, value) in [
        ("etcd_server_version", "The compatible release", "server_version", ETCD_VERSION),
        ("etcd_cluster_version", "The cluster's version", "cluster_version", cluster_version),
        ("etcd_server_id", "The id of the member", "server_id", &api.id.to_string()),
    ] {
        let gauge = IntGauge::with_opts(Opts::new(name, help).const_label(label, value))?;
        gauge.set(1);
        registry.register(Box::new(gauge))?;
    }
    let cpu = Counter::new("process_cpu_seconds_total", "CPU time of all threads")?;
    let used = clock_gettime(ClockId::ProcessCPUTime);
    cpu.inc_by(used.tv_sec as f64 + used.tv_nsec as f64 / 1e9);
    registry.register(Box::new(cpu))?;
    let (status, store) = (api.status(), api.store());
    let WrittenKeys { put, deleted, .. } = store.written_keys();
    for (name, help, value) in [
        ("etcd_mvcc_put_total", "Puts since the start", put),
        ("etcd_mvcc_delete_total", "Deleted keys since the start", deleted),
    ] {
        let counter = IntCounter::new(name, help)?;
        counter.inc_by(value);
        registry.register(Box::new(counter))?;
    }
    let (size, in_use) = store.file_size();
    for (name, help, value) in [
        ("etcd_server_has_leader", "Whether there is a leader", status.leader.is_some().into()),
        (
            "etcd_server_is_leader",
            "Whether this member is the leader",
            (status.role == Role::Leader).into(),
        ),
        ("etcd_server_is_learner", "Whether this member has no vote", status.is_learner().into()),
        ("etcd_server_quota_backend_bytes", "The quota for the database", api.quota_bytes),
        ("etcd_mvcc_db_total_size_in_bytes", "The size of the database file", size),
        ("etcd_mvcc_db_total_size_in_use_in_bytes", "The size of the pages in use", in_use),
        (
            "etcd_debugging_mvcc_current_revision",
            "The revision of the store",
            store.revision().unsigned_abs(),
        ),
        (
            "etcd_debugging_mvcc_compact_revision",
            "The revision of the last compaction",
            store.compact_revision().max(0).unsigned_abs(),
        ),
        ("etcd_server_proposals_committed_total", "The last committed entry", status.commit),
        ("etcd_server_proposals_applied_total", "The last applied entry", status.applied),
        ("process_virtual_memory_bytes", "Address space", memory_bytes(0).unwrap_or_default()),
        ("process_resident_memory_bytes", "Memory in use", memory_bytes(1).unwrap_or_default()),
        ("process_open_fds", "Open files and sockets", open_files().unwrap_or_default()),
        ("process_max_fds", "How many may be open", files_max().unwrap_or(u64::MAX)),
    ] {
        let gauge = IntGauge::new(name, help)?;
        gauge.set(value.try_into().unwrap_or(i64::MAX));
        registry.register(Box::new(gauge))?;
    }
    TextEncoder::new().encode_to_string(&registry.gather())
}

/// Returns a size in `statm`.
fn memory_bytes(position: usize) -> Option<u64> {
    let sizes = fs::read_to_string("/proc/self/statm").ok()?;
    let pages = sizes.split(' ').nth(position)?.parse::<u64>().ok()?;
    Some(pages * rustix::param::page_size() as u64)
}

fn open_files() -> Option<u64> {
    Some(fs::read_dir("/proc/self/fd").ok()?.count() as u64)
}

pub(super) fn files_max() -> Option<u64> {
    rustix::process::getrlimit(rustix::process::Resource::Nofile).current
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_how_requests_end() {
        let metrics = Arc::<GrpcMetrics>::default();
        let begin = |name| {
            let method = metrics.methods.iter().position(|method| method.labels[1] == name);
            Answering::begin(&metrics, method.unwrap())
        };
        for code in [Some(Code::Ok), Some(Code::NotFound), None, Some(Code::Ok)] {
            let mut put = begin("Put");
            put.received(10);
            code.into_iter().for_each(|code| put.ended(code));
        }
        let handled = |name, code| {
            let method = metrics.methods.iter().find(|method| method.labels[1] == name).unwrap();
            let [service, name, kind] = method.labels;
            metrics.handled.with_label_values(&[service, name, kind, code]).get()
        };
        assert_eq!(["OK", "NotFound", "Canceled"].map(|code| handled("Put", code)), [2, 1, 1]);
        assert_eq!(metrics.received_bytes.get(), 40);

        let response = || Response::new(Body::new(http_body_util::Full::new(Bytes::from("event"))));
        drop(begin("LeaseKeepAlive").stream(response()));
        drop(begin("LeaseKeepAlive").stream(Status::unavailable("").into_http()));
        let codes = ["OK", "Unavailable", "Canceled"];
        assert_eq!(codes.map(|code| handled("LeaseKeepAlive", code)), [0, 1, 1]);
    }
}
