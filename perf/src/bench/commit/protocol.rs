//! The requests to a member of a cluster, and its answers. `perf/peers/go/README.md` describes
//! them.

use serde::{Deserialize, Serialize};

use crate::bench::process::Consumed;

/// The `start` request. The process starts listening and answers with its `Url`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Start {
    pub(crate) id: u64,
    pub(crate) cluster: String,
    pub(crate) dir: String,
    pub(crate) snapshot_entries: u64,
    pub(crate) catch_up_entries: u64,
}

/// `connect`: founds the cluster with these members.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Connect {
    pub(crate) members: Vec<Founder>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Founder {
    pub(crate) id: u64,
    pub(crate) url: String,
}

/// The answer to `campaign`, which comes once the member leads.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Elected {
    pub(crate) term: u64,
}

/// `run`: proposers in the leader put values.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Run {
    pub(crate) proposers: u32,
    pub(crate) value_bytes: usize,
    pub(crate) keys: u32,
    pub(crate) duration_ms: u64,
    /// Operations per second. With 0, each proposer starts the next operation when the last one is
    /// done.
    pub(crate) rate: u64,
    pub(crate) seed: u64,
    /// The value of the last `sample`. etcd's programs expect 0.
    pub(crate) sample_every: u64,
}

/// The answer to `run`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Ran {
    pub(crate) ops: u64,
    pub(crate) seconds: f64,
    /// Latencies in ascending order, and how often each was measured.
    pub(crate) histogram: Vec<(u64, u64)>,
    pub(crate) max_ns: u64,
    /// What the leader consumed during the run.
    pub(crate) usage: Consumed,
}

/// The answer to `usage`: totals since the process began.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Usage {
    #[serde(flatten)]
    pub(crate) consumed: Consumed,
    pub(crate) fsyncs: u64,
    pub(crate) applied: u64,
}

/// The answer to `check`. The hash is FNV-1a over all keys and values in the order of the keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checked {
    pub(crate) applied: u64,
    pub(crate) keys: u64,
    pub(crate) hash: String,
}

/// `sample`: records entries whose index is a multiple of `every`, or none with 0. Only raftwire
/// does.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Sample {
    pub(crate) every: u64,
}
