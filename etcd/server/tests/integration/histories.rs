//! Tests beside the real etcd.
