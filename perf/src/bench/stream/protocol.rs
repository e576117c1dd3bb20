//! The requests to one end of a connection, and its answers. `perf/peers/go/README.md` describes
//! them.

use serde::{Deserialize, Serialize};

use crate::bench::process::Consumed;

/// The leader sends MsgApps, and the follower answers them.
pub(crate) const LEADER: u64 = 1;
pub(crate) const FOLLOWER: u64 = 2;

/// The `start` request. The process starts listening and answers with its `Url`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Start<'a> {
    pub(crate) id: u64,
    pub(crate) peer: u64,
    pub(crate) cluster: &'a str,
    /// The folder for received databases.
    pub(crate) snapshots: &'a str,
    /// `None` for a connection without TLS.
    #[serde(borrow)]
    pub(crate) tls: Option<Certificates<'a>>,
}

/// The certificates of an end.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Certificates<'a> {
    /// The folder for a certificate that the end generates, as etcd does for `--peer-auto-tls`.
    pub(crate) auto: &'a str,
}

/// `connect`: connects with the other end.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Connect {
    pub(crate) url: String,
    /// True if there are no streams, so that each message is a request of its own. Requests may
    /// overtake each other.
    pub(crate) by_requests: bool,
}

/// `answer`: the follower sends one MsgAppResp for so many MsgApps.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct AnswerEvery {
    pub(crate) every: u64,
}

/// `snapshot`: sends a file as the database of a snapshot, and waits until the peer has saved it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct SendSnapshot<'a> {
    pub(crate) path: &'a str,
    pub(crate) index: u64,
}

/// `run`: the leader sends messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Run {
    pub(crate) entries: usize,
    pub(crate) bytes: usize,
    /// How many messages are in flight.
    pub(crate) window: u64,
    pub(crate) answers: Answers,
    /// How many messages are sent. If it is 0, `duration_ms` ends the run.
    pub(crate) messages: u64,
    pub(crate) duration_ms: u64,
    /// Always 0. The warm-up is a run of its own, so that none of it is counted.
    pub(crate) warmup_ms: u64,
    pub(crate) seed: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Answers {
    /// One answer for each message.
    Every,
    /// One answer for a quarter of the window.
    Sparse,
    /// One message in flight.
    RoundTrip,
}

impl Run {
    /// Returns how many messages one answer covers.
    pub(crate) fn messages_per_answer(&self) -> u64 {
        match self.answers {
            Answers::Every | Answers::RoundTrip => 1,
            Answers::Sparse => (self.window / 4).max(1),
        }
    }
}

/// The answer to `run`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Ran {
    pub(crate) messages: u64,
    pub(crate) seconds: f64,
    pub(crate) rtt_us: Option<RoundTrips>,
    /// What the leader consumed during the run.
    pub(crate) usage: Consumed,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct RoundTrips {
    pub(crate) p50: f64,
    pub(crate) p99: f64,
    pub(crate) p999: f64,
}

/// The answer to `usage`: totals since the process began.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Usage {
    #[serde(flatten)]
    pub(crate) consumed: Consumed,
    pub(crate) received: u64,
    /// Messages that the transport dropped.
    pub(crate) dropped: u64,
    pub(crate) received_payload_bytes: u64,
}
