//! The body is in `raftwire_etcd::fuzzing`.

#![no_main]

raftwire_fuzz::target!("member_config");
