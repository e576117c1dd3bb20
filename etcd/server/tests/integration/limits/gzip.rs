//! Clients that compress their messages.

use super::frames::{Connection, PUT, RANGE, WATCH, prefixed};
use flate2::Compression;
use flate2::bufread::GzEncoder;
use prost::Message;
use raftwire_etcd::messages::RangeStreamResponse;
use raftwire_memberkit::{Site, decode_pair, put_request, range_request, watch_request};
use raftwire_mvcc::messages::{PutResponse, WatchResponse};
use std::io::Read;

const GZIP: &[(&str, &str)] = &[("grpc-encoding", "gzip")];
const RANGE_STREAM: &str = "/etcdserverpb.KV/RangeStream";

fn pack(bytes: &[u8]) -> Vec<u8> {
    let mut packed = Vec::new();
    GzEncoder::new(bytes, Compression::default()).read_to_end(&mut packed).unwrap();
    packed
}

fn packed(message: &impl Message) -> Vec<u8> {
    prefixed(1, &pack(&message.encode_to_vec()))
}

#[test]
fn calls_and_streams_may_be_compressed() {
    let site = Site::alone(&[]);
    let mut connection = Connection::new(&site.client_address, 65_535);
    let put = put_request("a", vec![7; 5000]);
    connection.call(PUT, GZIP, &packed(&put)).message::<PutResponse>();

    let range = packed(&range_request("a", ""));
    let found: RangeStreamResponse = connection.call(RANGE_STREAM, GZIP, &range).message();
    assert_eq!(decode_pair(&found.response.unwrap().kvs[0]).value, put.value);

    // Each message has its own flag.
    let create = watch_request("a", 0);
    let watch = connection.open(WATCH, GZIP);
    for message in [packed(&create), prefixed(0, &create.encode_to_vec()), packed(&create)] {
        message.chunks(3).for_each(|part| connection.send(watch, part));
        assert!(connection.answer(watch).message::<WatchResponse>().created);
    }
}

#[test]
fn bombs_and_other_encodings_are_refused() {
    let site = Site::alone(&[]);
    let mut connection = Connection::new(&site.client_address, 65_535);
    let bomb = prefixed(1, &pack(&vec![0; 1 << 20]).repeat(100));
    let empty = pack(&[]);
    for path in [RANGE, RANGE_STREAM, WATCH] {
        for (encoding, body, code, text) in [
            ("gzip", &bomb, 8, "after decompression larger than max 2097152"),
            ("gzip", &prefixed(1, b"not packed"), 13, "failed to decompress"),
            ("gzip", &prefixed(2, &empty), 13, "unexpected payload format 2"),
            ("identity", &prefixed(1, &empty), 13, "identity or empty encoding"),
            ("snappy", &prefixed(0, &[]), 12, "Decompressor is not installed"),
        ] {
            let answer = connection.call(path, &[("grpc-encoding", encoding)], body);
            assert!(answer.is_status(code, text), "{path}: {answer:?}");
        }
    }
    assert!(site.anonymous_bytes() < 64 << 20);
}
