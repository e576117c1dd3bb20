//! The thresholds of the judge, each with its reason.

use crate::scene::Scene;

/// A figure is clearly worse than another if it exceeds `factor` times the other plus the slack.
#[derive(Clone, Copy)]
pub(super) struct Margin {
    factor: f64,
    slack: f64,
    slack_per_group: f64,
}

impl Margin {
    const fn new(slack: f64, slack_per_group: f64) -> Self {
        Self { factor: 1.5, slack, slack_per_group }
    }

    pub(super) fn is_exceeded(self, figure: f64, other: f64, scene: &Scene) -> bool {
        figure > self.factor * other + self.slack + self.slack_per_group * scene.groups as f64
    }
}

/// Two nodes that stand at the same time cause one more election on any network.
pub(super) const ELECTIONS: Margin = Margin::new(0.0, 1.0);

/// Chance decides the fate of the writes that are under way when a fault begins.
pub(super) const WRITES: Margin = Margin::new(0.0, 2.0);

/// The margin for figures that should be 0. It is exceeded if most runs have one case.
pub(super) const RARE: Margin = Margin::new(0.5, 0.0);

/// A node gets a write only every 600 to 1000 ms, and openraft pauses for 500 ms after a failed call.
pub(super) const TIME_MS: Margin = Margin::new(1000.0, 0.0);

/// A transfer that a fault interrupts may be repeated. The slack covers heartbeats in a run that lasts longer.
pub(super) const BYTES: Margin = Margin::new(1024.0 * 1024.0, 0.0);

/// tonic may waste bytes too, or stay down. So the bytes are also compared with those that each node needs once.
pub(super) const COPIES: Margin = Margin { factor: 3.0, ..BYTES };

/// What the heartbeats of a group of five may take, on top of `COPIES`. tonic takes about half of that.
pub(super) const IDLE_BYTES_PER_MS: u64 = 60;

/// The TLS handshakes between a node that restarts and one peer. raftwire has eight connections where tonic has two.
pub(super) const HANDSHAKES_PER_PEER: u64 = 8;
pub(super) const HANDSHAKE_BYTES: u64 = 4000;

/// How often a node dials a peer that ends each connection, and the size of the first message of TLS.
pub(super) const REDIAL_MS: u64 = 50;
pub(super) const HELLO_BYTES: u64 = 1600;

/// A run that has sent this much more than its nodes need stays down. Repeating large appends for a minute takes minutes of CPU.
pub(crate) const WASTED_BYTES_MAX: u64 = 1 << 30;

/// A role or a forwarded write adds a few tasks. A forgotten peer leaves a third more than a cluster of three has.
pub(super) const TASKS_FACTOR: f64 = 1.25;

/// Longer than the longest pause between dials, and than the period of probes.
pub(crate) const CALM_PERIOD_MS: u64 = 6000;

/// A cluster has two minutes to become calm.
pub(crate) const CALM_PERIODS: u32 = 20;

/// Elections are random. So a scene that looks worse runs up to this many times on each network, and the means are compared.
pub(crate) const RUNS: [u64; 3] = [5, 15, 45];
