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

/// Returns a key that distinguishes the causes of failures. It has no numbers, because times, sizes and ids vary within one cause.
pub(crate) fn cause_of(error: impl ToString) -> String {
    let text = error.to_string();
    let words = text.split(|it: char| !it.is_alphanumeric());
    // Member ids are in hex.
    let words = words.filter(|word| !word.chars().all(|it| it.is_ascii_hexdigit()));
    words.flat_map(str::chars).filter(|it| !it.is_ascii_digit()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_ignores_times_and_ids() {
        let cause = cause_of("member 8e9e05c5: silent for 25ms");
        assert_eq!(cause, cause_of("member fa2: silent for 1000ms"));
        assert_ne!(cause, cause_of("member 8e9e05c5: cut for 25ms"));
    }
}
