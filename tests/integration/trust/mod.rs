//! Which chains of certificates `tls` trusts: by examples, and by comparison with etcd.

mod case;
mod compare;
mod draft;
mod examples;
mod providers;
mod quirks;
mod random;
