//! The tree of keys behind etcd's v2 API, without network or clock.
//!
//! A [`Store`] applies a [`Request`] of the log as etcd 3.4 and 3.5 do, with the same indexes and events. It lives in
//! memory. The JSON of its [`Dump`] is the data of etcd's `.snap` files. Times are nanoseconds since 1970.
//!
//! ```
//! use raftwire_v2::{Release, Request, Store};
//!
//! let mut store = Store::default();
//! store.apply(&Request::put("/1/color", "blue"), Release::V3_5, 0);
//! let loaded = Store::load(&store.dump().to_json())?;
//! assert_eq!(loaded.value(b"/1/color"), Some(&b"blue"[..]));
//! # Ok::<(), raftwire_v2::LoadError>(())
//! ```
//!
//! `/0` has the members of the cluster, `/1` the keys of clients, and `/2` the users. No function recurses, so a deep
//! tree needs no large stack. Each module uses only those before it:
//!
//! ```text
//! path      cleans and splits paths
//! json      writes texts and times as Go does
//! error     etcd's codes and texts
//! request   the requests in the log
//! tree      the keys and directories, and when they expire
//! event     what a request has done or read
//! history   the last events
//! watch     the watchers
//! stats     counts the requests
//! dump      saves and loads the JSON
//! store     Store: all of that together
//! write     the requests that change the tree
//! ```

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod dump;
mod error;
mod event;
mod history;
mod json;
pub mod path;
mod request;
mod stats;
mod store;
#[cfg(test)]
mod tests;
mod tree;
mod watch;
mod write;

pub use dump::{Dump, LoadError};
pub use error::{Code, Error};
pub use event::Event;
pub use json::to_utf8;
pub use request::{Method, Release, Request};
pub use store::{LimitError, Store};
pub use watch::Watcher;

/// The directory of the keys of clients. Clients see their paths without it.
pub const KEYS: &str = "/1";

/// The directory of the users and roles.
pub const AUTH: &str = "/2";
