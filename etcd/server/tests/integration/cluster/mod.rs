//! Tests of whole clusters.

#![cfg(unix)]

mod compression;
mod elections;
mod membership;
mod recovery;
mod secure;
