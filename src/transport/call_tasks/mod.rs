//! The tasks at both ends of a connection for calls. The frames are in `calls`.

pub(crate) mod callee;
pub(crate) mod caller;
