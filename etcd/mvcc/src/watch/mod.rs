//! Watches: streams of the changes of keys.
//!
//! ```text
//!                       events of live watches
//! a change ──▶ Hub ─────────────────────────────▶ queue ──▶ WatchStream::next ──▶ the client
//!                                                              ▲
//! file and unsaved changes ──▶ catch-up of watches behind ─────┘
//! ```
//!
//! A *live* watch is in the hub and gets each event when it happens. A watch is *behind* if it
//! starts in the past, or if its client reads too slowly. It is not in the hub, so it costs a change
//! nothing. Its own stream reads the history until the watch is live again.

mod catch_up;
mod pace;
mod stalls;
mod stream;

pub use stream::WatchStream;
