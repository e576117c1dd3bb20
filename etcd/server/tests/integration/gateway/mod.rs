//! The JSON gateway, and who may use it.

#![cfg(unix)]

mod access;
mod chunks;
pub(crate) mod errors;
mod forms;
pub(crate) mod raw;
mod streams;
pub(crate) mod web;
