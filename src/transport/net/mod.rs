//! Sockets, timers, proxies, and HTTP on one connection.

#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod body;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod client;
pub(crate) mod first;
pub(crate) mod names;
pub(crate) mod progress;
pub(crate) mod progress_reports;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod proxy;
#[cfg_attr(
    not(any(target_os = "linux", target_os = "android")),
    expect(unused_variables, reason = "only Linux has some options")
)]
pub(crate) mod socket;
pub(crate) mod timer;
