//! Which chains of certificates `tls` trusts: by examples, and by comparison with etcd.

#[cfg(target_os = "linux")]
mod addresses;
mod case;
mod compare;
mod draft;
mod examples;
mod own_files;
mod providers;
mod quirks;
mod random;
mod serials;
mod tls_version_1;
