//! The cases in which raftwire is clearly worse in a figure, and is right to be.
//!
//! Each case is counted in the report, and listed in `docs/library-scenes.md`.

use super::{Outcome, limits, mean};
use crate::scene::Scene;

/// A figure that is clearly worse.
pub(super) struct Case<'a> {
    pub(super) figure: &'static str,
    pub(super) scene: &'a Scene,
    pub(super) ours: &'a [Outcome],
    pub(super) theirs: &'a [Outcome],
}

impl Case<'_> {
    /// Returns the name of the exception that covers this case.
    pub(super) fn exception(&self) -> Option<&'static str> {
        match self.figure {
            "bytes" if self.is_due_to_handshakes() => Some("handshakes"),
            _ => None,
        }
    }

    /// raftwire has more connections than tonic, so that a large message delays no heartbeat. With TLS, each costs a handshake.
    fn is_due_to_handshakes(&self) -> bool {
        let reunions =
            u64::from(self.scene.has_tls) * self.scene.restarts() * (self.scene.nodes - 1);
        let bytes = reunions * limits::HANDSHAKES_PER_PEER * limits::HANDSHAKE_BYTES;
        let [our, their] = [self.ours, self.theirs].map(|runs| mean(runs, |it| it.sent_bytes));
        !limits::BYTES.is_exceeded(our, their + bytes as f64, self.scene)
    }
}
