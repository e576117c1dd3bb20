//! The thresholds of the judge, each with its reason.

/// A figure is clearly worse than another if it exceeds `factor` times the other plus `slack`.
#[derive(Clone, Copy)]
pub(super) struct Margin {
    pub(super) factor: f64,
    pub(super) slack: u64,
}

/// Two nodes that stand at the same time cause one more election on any network. The slack is for each group.
pub(super) const ELECTIONS: Margin = Margin { factor: 1.5, slack: 1 };

/// The writes that are under way when a leader falls fail by chance. The slack is for each group.
pub(super) const FAILED_WRITES: Margin = Margin { factor: 1.5, slack: 2 };

/// A node gets a write only every 600 to 1000 ms, and openraft pauses for 500 ms after a failed call.
pub(super) const TIME_MS: Margin = Margin { factor: 1.5, slack: 1000 };

/// A transfer that a fault interrupts may be repeated. The slack covers heartbeats in a run that lasts longer.
pub(super) const BYTES: Margin = Margin { factor: 1.5, slack: 1 << 20 };

/// tonic may waste bytes too, or stay down. So the bytes are also compared with those that each node needs once.
pub(super) const COPIES: Margin = Margin { factor: 3.0, slack: 1 << 20 };

/// What the heartbeats of a group of five may take, on top of `COPIES`. tonic takes about half of that.
pub(super) const IDLE_BYTES_PER_MS: u64 = 60;

/// The TLS handshakes between a node that restarts and one peer. raftwire has eight connections where tonic has two.
pub(super) const HANDSHAKES_PER_PEER: u64 = 8;
pub(super) const HANDSHAKE_BYTES: u64 = 4000;

/// A role or a forwarded write adds a few tasks. A forgotten peer leaves a third more than a cluster of three has.
pub(super) const TASKS_FACTOR: f64 = 1.25;

/// Longer than the longest pause between dials, and than the period of probes.
pub(crate) const CALM_PERIOD_MS: u64 = 6000;

/// A cluster has two minutes to become calm.
pub(crate) const CALM_PERIODS: u32 = 20;

/// Elections are random. So a scene that looks worse runs up to this many times on each network, and the means are compared.
pub(crate) const RUNS: [u64; 3] = [5, 15, 45];
