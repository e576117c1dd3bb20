//! What the networks for all releases of openraft share. It depends on no release.
//!
//! Applications use `raftwire-openraft` or `raftwire-openraft-09`, which export the items below again.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod allocator;
#[doc(hidden)]
mod calls;
mod config;
mod deadline;
mod directory;
mod error;
mod fallback;
#[doc(hidden)]
mod flight;
mod format;
mod forwarder;
#[doc(hidden)]
mod groups;
#[doc(hidden)]
mod host;
mod id;
#[doc(hidden)]
mod link;
mod macros;
mod method;
#[doc(hidden)]
mod pace;
#[doc(hidden)]
mod places;
mod recent;
#[doc(hidden)]
mod release;
#[doc(hidden)]
mod replica;
mod restart;
#[doc(hidden)]
mod snapshots;
#[doc(hidden)]
mod straggler;
#[doc(hidden)]
mod switch;
#[doc(hidden)]
mod target;
mod throttle;
#[doc(hidden)]
mod wire;

pub use allocator::raise_glibc_thresholds;
pub use config::HostConfig;
pub use error::{Error, ErrorKind};
#[cfg(feature = "postcard")]
pub use format::Postcard;
#[cfg(feature = "serde")]
pub use format::Serde;
pub use format::{BoxError, Format, Prost, Raw, Strict};
pub use forwarder::Packing;
pub use id::member_of;
pub use method::Method;

/// Only the adapters use these items. They may change with any version.
#[doc(hidden)]
pub mod internal {
    pub use crate::calls::{Call, Calls, REQUESTS_MAX};
    pub use crate::flight::{Answered, Flight, Sent};
    #[cfg(feature = "__fuzzing")]
    pub use crate::format::TARGETS;
    pub use crate::format::{Coder, RoundTrip};
    pub use crate::forwarder::{Answers, Forwarder, Local, NotWritten, Written};
    pub use crate::groups::BoxFuture;
    pub use crate::host::Host;
    pub use crate::id::{NodeId, member_id};
    pub use crate::link::{Caller, Link};
    pub use crate::pace::{NOTICE_DELAY, Pace};
    pub use crate::places::Place;
    pub use crate::release::{Content, Leader, Release};
    pub use crate::replica::Route;
    pub use crate::straggler::Straggler;
    pub use crate::switch::Switch;
    pub use crate::target::{Fault, Target};
    pub use crate::wire::append::{Append, ENTRIES_MAX, Encoded, Outcome, REQUEST_BYTES, Received};
    pub use crate::wire::{ANSWER, Ballot, Codec, Meta, Nodes, Refusal, failure, not_valid};
}
