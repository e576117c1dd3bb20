//! Clients that use etcd's Go client, as Kubernetes does. They run in the program `client` of `perf/peers/go`.

use std::path::Path;
use std::time::Duration;

use serde_json::json;

use super::clients::{COMPACTION_PART, Length, Tally};
use super::options::{Load, Operation};
use crate::bench::commit::protocol::Ran;
use crate::bench::error::TrialError;
use crate::bench::objects::PREFIX;
use crate::bench::process::{Contender, Nothing, Process};
use crate::bench::schedule::latencies;
use crate::grpc::Target;

/// The limit for connecting, and for the answer after a run.
const WAIT_MAX: Duration = Duration::from_secs(120);

/// The clients of one load. Their methods block the thread.
pub(super) struct GoClients {
    process: Process,
    load: Load,
}

impl GoClients {
    /// Connects to the same members as [`Clients`](super::clients::Clients) would. With a `certificate` they use TLS.
    pub(super) fn connect(
        program: &Contender,
        load: &Load,
        members: &[Target],
        certificate: Option<&Path>,
        seed: u64,
    ) -> Result<Self, TrialError> {
        let scheme = if certificate.is_some() { "https" } else { "http" };
        let urls: Vec<String> =
            members.iter().map(|member| format!("{scheme}://{}", member.address)).collect();
        let body = json!({
            "operation": load.operation.name(),
            "members": urls,
            "connections": load.connections(),
            "certificate": certificate.map(Path::to_string_lossy),
            "clients": load.clients,
            "value_bytes": load.value_bytes,
            "keys": load.keys(),
            "prefix": PREFIX,
            "seed": seed,
        });
        let mut process = Process::start(program, None)?;
        process.ask::<Nothing>("connect", body, WAIT_MAX).map_err(fault)?;
        Ok(Self { process, load: *load })
    }

    /// Runs until the length is reached and all operations are done.
    pub(super) fn run(&mut self, length: Length) -> Result<Tally, TrialError> {
        let (time, operations, compaction) = match length {
            Length::WarmUp(time) => (time, None, None),
            Length::Trial(time) => (time, None, Some(time / COMPACTION_PART)),
            Length::Operations { count, expected } => (expected + WAIT_MAX, Some(count), None),
        };
        let body = json!({
            "duration_ms": time.as_millis().max(1),
            "operations": operations,
            "rate": self.load.rate,
            "compact_ms": compaction.map(|after| after.as_millis()),
        });
        let ran: Ran = self.process.ask("run", body, time + WAIT_MAX).map_err(fault)?;
        if operations.is_some_and(|wanted| ran.ops < wanted) {
            return Err("it took too long".to_owned().into());
        }
        let mut latencies = latencies();
        for (ns, count) in ran.histogram {
            latencies.saturating_record_n(ns, count);
        }
        let puts = if self.load.operation == Operation::List { 0 } else { ran.ops };
        Ok(Tally { seconds: ran.seconds, latencies, puts })
    }
}

/// Tells a wrong answer of the cluster from other errors of the program.
fn fault(error: String) -> TrialError {
    match error.strip_prefix("wrong answer: ") {
        Some(what) => TrialError::Wrong(what.to_owned()),
        None => TrialError::Failed(error),
    }
}
