//! Finds out who calls a method, and what that caller may do.
//!
//! ```text
//! jwt      signs and verifies JSON Web Tokens
//! caller   Connection and Caller: a token or a certificate becomes a user
//! login    hashes and checks passwords, and hands out tokens
//! ```
//!
//! A write is checked when its entry is applied. Everything else is checked here.

mod caller;
mod jwt;
pub(crate) mod login;

pub(crate) use caller::{Allowed, Caller, Connection, Permission};
