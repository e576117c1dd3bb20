//! Errors, events, statistics and the log.

pub(crate) mod call_error;
pub(crate) mod compression_error;
pub(crate) mod drops;
pub(crate) mod error;
pub(crate) mod event;
pub(crate) mod histogram;
#[cfg(feature = "serde")]
pub(crate) mod json_stats;
#[cfg(feature = "tracing")]
pub(crate) mod log;
pub(crate) mod measurements;
pub(crate) mod message_class;
pub(crate) mod names;
pub(crate) mod snapshot_counters;
pub(crate) mod stats;
pub(crate) mod status;

/// Returns a text that tells the causes of failures apart. It has no digits, because times and sizes vary within one cause.
pub(crate) fn cause_of(error: impl ToString) -> String {
    error.to_string().replace(|char: char| char.is_ascii_digit(), "")
}
