//! The settings of a connection.

use crate::Budget;
use std::time::Duration;

/// What a client may take of a server, and for how long.
#[derive(Clone, Debug)]
pub struct Limits {
    /// How many requests may be open on a connection. The default is 10 000.
    pub streams_max: u32,
    /// By how much `streams_max` may grow on a connection with many [`Subscription`]s. The default is 0.
    pub subscriptions_max: u32,
    /// How long a client may be silent before it gets a PING. The default is 2 hours.
    ///
    /// Zero turns pings off.
    pub ping_interval: Duration,
    /// How long a client may stay silent after a PING. The default is 20 s.
    ///
    /// Then the connection ends. Zero turns pings off.
    pub ping_timeout: Duration,
    /// How long a client may take for 16 KiB of a message. The default is 30 s.
    ///
    /// Then the request is reset. This applies to each message that the client has begun to send, and to the response
    /// to a call. A client may delay the responses on a stream, and those of a [`Subscription`], for any time while
    /// there is memory for them.
    pub stall_timeout: Duration,
    /// The memory for requests and responses. Clones of the limits share it.
    pub budget: Budget,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            streams_max: 10_000,
            subscriptions_max: 0,
            ping_interval: Duration::from_secs(2 * 3600),
            ping_timeout: Duration::from_secs(20),
            stall_timeout: Duration::from_secs(30),
            budget: Budget::default(),
        }
    }
}

/// Marks a response to a call that the client may read as slowly as it likes.
///
/// Add it to the extensions of a response that holds nothing that other clients need.
#[derive(Clone, Copy, Debug)]
pub struct Subscription;

/// Marks a response to any other request that the client must keep reading, like the response to a call.
///
/// Add it to the extensions of a response that holds something that other clients need.
#[derive(Clone, Copy, Debug)]
pub struct Download;

/// What a stalled client may keep from others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    /// The place of its connection.
    Connections,
    /// The memory for requests that the handler collects itself. The connection knows about its own [`Budget`].
    Requests,
    /// What the handler holds for a call until the connection takes its answer.
    Calls,
    /// What the handler holds for a response until the client has read it.
    Responses,
}
