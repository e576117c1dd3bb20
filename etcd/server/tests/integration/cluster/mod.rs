//! Tests of whole clusters.

#![cfg(unix)]

mod elections;
mod membership;
mod recovery;
mod secure;
