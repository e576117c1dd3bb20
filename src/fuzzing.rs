//! The bodies of the fuzz targets.
//!
//! They are library code, so that a fuzz target is one line, and a test can run the committed
//! corpus through the same code. Each body panics if one of the properties in its documentation
//! does not hold. `docs/ci.md` has the commands. The private feature `__fuzzing` enables this
//! module, which is not part of the public interface.

mod calls;
mod carried;
mod codecs;
mod decode;
mod encode;
mod env;
mod framed;
mod groups;
pub mod http;
mod input;
pub mod naive;
mod raftpb;
mod transport;

pub use carried::carried;
pub use codecs::{Decoder, Encoder, Outcome, Stream, decode_as_etcd, decode_pieces};
pub use decode::stream_header_bytes;
pub use env::Env;

use std::fs;
use std::path::Path;

/// The body of a fuzz target.
pub type Body = fn(&[u8], &Env);

/// All targets, by the name of their corpus.
pub const TARGETS: &[(&str, Body)] = &[
    ("msgappv2_decode", msgappv2_decode),
    ("message_decode", message_decode),
    ("groups_decode", groups::stream),
    ("framed", framed::adapters),
    ("msgappv2_encode", encode::msgappv2),
    ("message_encode", encode::message),
    ("raftpb_message", raftpb::message),
    ("raftpb_entry", raftpb::entry),
    ("raftpb_others", raftpb::others),
    ("http_request", http::request),
    ("http_response", http::response),
    ("http_body", http::body),
    ("server_connection", transport::server_connection),
    ("client_connection", transport::client_connection),
    ("stream_receive", transport::stream_receive),
    ("snapshot_parts", transport::snapshot_parts),
    ("call_frames", calls::frames),
];

fn msgappv2_decode(input: &[u8], env: &Env) {
    decode::stream(Stream::MsgAppV2, input, env);
}

fn message_decode(input: &[u8], env: &Env) {
    decode::stream(Stream::Message, input, env);
}

/// Runs committed inputs through `targets`. The folder `corpus` has a folder for each target.
///
/// # Panics
///
/// If an input fails, or a target has no input.
pub fn check_corpus(targets: &[(&str, Body)], corpus: &Path, env: &Env) {
    for (target, body) in targets {
        let files = fs::read_dir(corpus.join(target)).expect(target);
        let mut count = 0;
        for file in files {
            let path = file.expect(target).path();
            let input = fs::read(&path).expect(target);
            let passed = std::panic::catch_unwind(|| body(&input, env));
            assert!(passed.is_ok(), "fuzz/reproduce.sh {target} {}", path.display());
            count += 1;
        }
        assert!(count > 0, "{target} has a corpus");
    }
}
