//! etcd's key-value store: revisions, transactions, watches, leases and compaction.
//!
//! It has the semantics of etcd 3.7, and its database is that of an etcd member. It knows no log, no
//! network and no clock. The caller applies the entries of the log, and passes the time.
//!
//! ```
//! use raftwire_bolt::Database;
//! use raftwire_mvcc::messages::{PutRequest, RangeRequest, WatchCreateRequest};
//! use raftwire_mvcc::{KeyValue, Options, Store};
//!
//! # let dir = tempfile::tempdir()?;
//! # let path = dir.path().join("db");
//! let store = Store::open(Database::open(&path, &Default::default())?, Options::default())?;
//! let watches = store.watch_stream();
//! watches.create(&WatchCreateRequest { key: "fruit".into(), ..Default::default() });
//!
//! let entry = store.begin_entry(1, 1);
//! store.put(&PutRequest { key: "fruit".into(), value: "apple".into(), ..Default::default() })?;
//! drop(entry);
//! store.commit()?;
//!
//! let found = store.range(&RangeRequest { key: "fruit".into(), ..Default::default() })?;
//! let pair: KeyValue = prost::Message::decode(found.kvs[0].clone())?;
//! assert_eq!((pair.value, pair.mod_revision), ("apple".into(), 2));
//! assert!(watches.next()?.is_some_and(|response| response.created));
//! assert!(watches.next()?.is_some_and(|response| response.events[0].kv == found.kvs[0]));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # From a request to the file
//!
//! ```text
//!                    ┌──▶ index: key ──▶ revisions
//! put, txn, .. ──────┼──▶ unsaved: revision ──▶ pair ──▶ commit ──▶ file: revision ──▶ pair
//!                    └──▶ watches
//! ```
//!
//! A request changes the state in memory, and its changes are visible at once. [`Store::commit`] writes
//! them to the file on another thread. The log makes them durable until then. Each commit contains the
//! index of the last applied entry, so that a restarted member knows where to go on.
//!
//! A stored pair is the protobuf message that clients get. It is encoded once, when it is put. Responses
//! and events refer to its bytes.
//!
//! # What never blocks writes for long
//!
//! | work | how |
//! |---|---|
//! | reading many keys | in steps of 1000 keys, at one revision. [`RangeReader`] returns them in parts |
//! | listing leases or their keys, starting their times | in steps of 1000 |
//! | compaction, revoking a large lease | takes effect at once. [`Store::clean_up`] does the rest in steps |
//! | watches of slow clients | read the history themselves |
//! | commits | only take the changes from the store |
//!
//! # What never waits for the disk
//!
//! A thread that serves many clients calls [`Store::range_if_cached`], [`Store::read_txn_if_cached`]
//! and [`WatchStream::poll_cached`]. They return `None` instead of waiting. The calls that create or
//! cancel watches, look at leases or check the quota do not read the file.
//!
//! No reader locks the store while it reads the file. A transaction that writes does, if it also
//! needs stored pairs: for a single key, a previous pair, or a value or lease to keep. It reads a range
//! under the lock only if it changes keys of that range both before and after it, or if it has
//! more than 1024 requests.

// The layers, from the top. No module imports one of a higher layer.
//
// 1. Further methods of `Store`: clean_up, commit, damage, hashing, lease_requests, lease_times, quota,
//    range_reader, read_txn, watch.
// 2. The locks: store.
// 3. Work on the state: load, read, settle, txn, txn_reads, write.
// 4. What the main lock protects: state.
// 5. The parts of the state and of the store: compaction, deletions, hash, hub, index, lease, loans,
//    unsaved.
// 6. Plain data and helpers: check, counts, error, key_range, lock, messages, raft_thread, revision, row, schema, split_list.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod check;
mod clean_up;
mod commit;
mod compaction;
mod counts;
mod damage;
mod deletions;
mod encoded_range;
mod error;
#[cfg(test)]
mod fixtures;
mod hash;
mod hash_steps;
mod hashing;
mod hub;
mod index;
mod key_range;
mod lease;
mod lease_requests;
mod lease_times;
mod load;
mod loans;
mod lock;
pub mod messages;
mod pair_buffer;
mod quota;
#[cfg(test)]
#[cfg(shuttle)]
#[path = "../../races/mvcc.rs"]
mod races;
mod raft_thread;
mod range_reader;
mod range_set;
mod read;
mod read_txn;
mod revision;
mod row;
mod saved_versions;
mod schema;
mod settle;
mod split_list;
mod state;
mod store;
mod survivors;
mod txn;
mod txn_reads;
mod unsaved;
mod watch;
mod write;

pub use check::TXN_OPS_MAX;
pub use commit::{Entry, Frozen};
pub use counts::{Count, Counts};
pub use encoded_range::EncodedRange;
pub use error::Error;
pub use hashing::HashKv;
pub use lease_requests::LeaseStatus;
pub use loans::Borrower;
pub use messages::KeyValue;
pub use quota::LEASE_BYTES;
pub use raft_thread::{is_raft_thread, mark_raft_thread};
pub use range_reader::{Hold, RangeReader};
pub use state::WrittenKeys;
pub use store::{Options, Store};
pub use txn::is_read_only;
pub use watch::WatchStream;
