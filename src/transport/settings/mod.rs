//! The settings, and their checks.

mod access;
pub(crate) mod cleartext;
pub(crate) mod config;
pub(crate) mod http_handler;
mod own_identity;
