//! Keeps a panic of the state machine from ending a thread.

use crate::node_core::NodeError;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Turns a panic of the state machine into an error.
pub(super) fn catch_panic<T>(call: impl FnOnce() -> T) -> Result<T, NodeError> {
    catch_unwind(AssertUnwindSafe(call)).map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        NodeError::Panicked(text.unwrap_or("unknown panic").to_owned())
    })
}
