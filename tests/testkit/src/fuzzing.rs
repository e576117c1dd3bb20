//! The fuzz targets of the write-ahead log, of snapshot files, of the database and of HTTP/2.
//!
//! The programs in `fuzz/` call these functions, and a test runs them on the committed corpus. Each
//! function takes arbitrary bytes and panics if a property does not hold.

mod database;
mod http2;
mod log;
mod snapshot;

pub use database::database_input;

use raftwire::fuzzing::Body;

/// All targets, with the names of their corpora.
pub const TARGETS: &[(&str, Body)] = &[
    ("bolt_open", database::open),
    ("wal_read", log::read),
    ("snap_read", snapshot::read),
    ("http2_connection", http2::connection),
];

/// Appends a varint.
fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push((value & 0x7f).to_le_bytes()[0] | 0x80);
        value >>= 7;
    }
    out.push(value.to_le_bytes()[0]);
}

fn put_number(out: &mut Vec<u8>, field: u64, value: u64) {
    put_varint(out, field << 3);
    put_varint(out, value);
}

fn put_bytes(out: &mut Vec<u8>, field: u64, bytes: &[u8]) {
    put_varint(out, field << 3 | 2);
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}
