//! Wakes the reader once for the rest of a frame or of an HTTP chunk, and not for each packet.
//!
//! etcd writes a message of 64 KiB in pieces of 4 KiB. Waking the reader for each piece costs more than the bytes.
//! The length of a frame is only known at its end, so the reader predicts it, and a timer limits the damage of a wrong
//! prediction. raftwire writes a whole batch as one chunk, whose length is known from its start.
//!
//! `decoder.rs` tells how many bytes are missing, and `net/socket.rs` has the socket option.

use crate::transport::BoxSocket;
use crate::transport::net::socket::set_read_threshold;
use std::pin::Pin;
use std::task::Context;
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep};

/// A missing part below this wakes the reader as it arrives.
const BYTES_MIN: usize = 4 << 10;

/// How many bytes may wait for the reader: a full batch.
///
/// With 256 KiB, a receiver of entries of 64 KiB takes two fifths more CPU time (`raftwire bench stream`).
const BYTES_MAX: usize = 1 << 20;

/// How long received bytes may wait for the others.
const WAIT_MAX: Duration = Duration::from_millis(1);

/// How many bytes must have arrived before the socket wakes the reader.
#[derive(Debug)]
pub(super) struct ReadThreshold {
    bytes: usize,
    /// Ends the wait, which began after the last read.
    expiry: Pin<Box<Sleep>>,
    is_waiting: bool,
}

impl ReadThreshold {
    pub(super) fn new() -> Self {
        Self { bytes: 1, expiry: Box::pin(sleep(Duration::ZERO)), is_waiting: false }
    }

    /// Records that bytes were read.
    pub(super) fn received(&mut self) {
        self.is_waiting = false;
    }

    /// Lets the task sleep until `missing` bytes have arrived, or for [`WAIT_MAX`].
    ///
    /// Call this each time the socket has no bytes to read.
    pub(super) fn wait_for(&mut self, missing: usize, socket: &BoxSocket, cx: &mut Context<'_>) {
        if (**socket).as_tcp().is_none() {
            return;
        }
        let mut bytes = if missing < BYTES_MIN { 1 } else { missing.min(BYTES_MAX) };
        if bytes > 1 {
            if !std::mem::replace(&mut self.is_waiting, true) {
                self.expiry.as_mut().reset(Instant::now() + WAIT_MAX);
            }
            if self.expiry.as_mut().poll(cx).is_ready() {
                bytes = 1;
            }
        }
        if bytes != self.bytes {
            set_read_threshold(socket, bytes);
            self.bytes = bytes;
        }
    }
}
