//! Answers pings, and lets Go's probes of the bandwidth wait on a connection with little traffic.
//!
//! Go's gRPC client sends a probe whenever it gets data and no probe is open. So each small response would cost
//! both sides another wake-up. The client only uses the answer to enlarge its window, and only if it has
//! received two thirds of that window meanwhile. The answer therefore waits until almost that amount is sent, or
//! until the next tick of the clock.
//!
//! Source: grpc-go `internal/transport/bdp_estimator.go`.

use crate::frame::{self, Prefix};
use bytes::BytesMut;

/// The payload of a probe.
pub(super) const PROBE: [u8; 8] = [2, 4, 16, 16, 9, 14, 7, 7];

/// A probe is answered after this much data. It is a little less than two thirds of Go's smallest window.
pub(super) const PROBED_BYTES: usize = 40 << 10;

#[derive(Debug, Default)]
pub(super) struct Pings {
    is_holding: bool,
    /// The data that was sent since the last answer to a probe.
    sent_bytes: usize,
}

impl Pings {
    /// Answers a ping. If `may_wait` is true, the answer to a probe of the bandwidth may be delayed.
    pub(super) fn receive(&mut self, payload: &[u8], may_wait: bool, output: &mut BytesMut) {
        self.release(output);
        if payload != PROBE {
            return answer(payload, output);
        }
        self.is_holding = true;
        if !may_wait || self.sent_bytes >= PROBED_BYTES {
            self.release(output);
        }
    }

    /// Counts the data of a frame that was added to `output`.
    pub(super) fn count(&mut self, bytes: usize, output: &mut BytesMut) {
        self.sent_bytes = self.sent_bytes.saturating_add(bytes);
        if self.sent_bytes >= PROBED_BYTES {
            self.release(output);
        }
    }

    pub(super) const fn is_holding(&self) -> bool {
        self.is_holding
    }

    /// Answers the probe that waits, if there is one.
    pub(super) fn release(&mut self, output: &mut BytesMut) {
        if std::mem::take(&mut self.is_holding) {
            self.sent_bytes = 0;
            answer(&PROBE, output);
        }
    }
}

fn answer(payload: &[u8], output: &mut BytesMut) {
    Prefix { len: payload.len(), kind: frame::PING, flags: frame::ACK, stream: 0 }.write(output);
    output.extend_from_slice(payload);
}
