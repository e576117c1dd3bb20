//! Tests of whole clusters.

#![cfg(unix)]

mod elections;
mod membership;
mod recovery;
mod secure;

use std::time::Duration;

/// Enough time for several elections. A tick is 30 ms, and an election begins after at most 20
/// ticks.
const ELECTIONS: Duration = Duration::from_millis(2500);
