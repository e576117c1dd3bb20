//! The JSON gateway, and who may use it.

#![cfg(unix)]

mod access;
mod forms;
mod streams;
pub(crate) mod web;
