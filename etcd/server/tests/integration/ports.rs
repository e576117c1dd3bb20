//! The kinds of addresses that a member listens on.
