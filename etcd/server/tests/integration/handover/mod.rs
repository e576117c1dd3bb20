//! etcd and the member take turns on the same directories, and change the members of one cluster.
//!
//! | file | tests |
//! |---|---|
//! | `kills.rs` | kills at random moments, under load |
//! | `moments.rs` | directories that only a kill at a rare moment leaves |
//! | `members.rs` | changes of members that etcd refuses, or treats oddly |

#![cfg(unix)]
#![allow(clippy::disallowed_methods, reason = "tests use threads and sleep")]

mod kills;
mod members;
mod moments;

use raftwire_memberkit::client::Client;
use raftwire_memberkit::{Site, call, put_request};
use raftwire_mvcc::messages::PutResponse;
use std::collections::BTreeMap;

/// The names of three founders. Go escapes the last character in JSON.
const NAMES: [&str; 3] = ["a", "b", "c&"];

/// Returns the revision of each key, once the member has all acknowledged writes.
fn revisions(site: &Site) -> BTreeMap<String, i64> {
    site.pairs().into_iter().map(|(key, pair)| (key, pair.mod_revision)).collect()
}

/// Puts a key. Returns the revision if the member acknowledges it.
fn put(client: &Client, key: &str) -> Option<i64> {
    let put: PutResponse = call(client, "KV/Put", put_request(key.to_owned(), "value")).ok()?;
    Some(put.header?.revision)
}
