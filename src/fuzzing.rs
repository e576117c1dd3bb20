//! The bodies of the fuzz targets.
//!
//! They are library code, so that a fuzz target is one line, and a test can run the committed
//! corpus through the same code. Each body panics if one of the properties in its documentation
//! does not hold. `docs/ci.md` has the commands. The private feature `__fuzzing` enables this
//! module, which is not part of the public interface.

#[cfg(feature = "net")]
mod calls;
mod carried;
mod choices;
mod codecs;
mod decode;
mod encode;
mod env;
#[cfg(feature = "framed")]
mod framed;
mod groups;
#[cfg(feature = "http")]
pub mod http;
mod input;
pub mod naive;
#[cfg(feature = "compression")]
mod packs;
mod raftpb;
#[cfg(feature = "net")]
mod transport;

pub use carried::carried;
pub use choices::Choices;
pub use codecs::{Decoder, Encoder, Outcome, Stream, decode_as_etcd, decode_pieces};
pub use decode::stream_header_bytes;
pub use env::Env;

use std::fs;
use std::path::Path;

/// The body of a fuzz target.
pub type Body = fn(&[u8], &Env);

/// The targets of the features that are on, by the name of their corpus.
pub const TARGETS: &[(&str, Body)] = &[
    ("msgappv2_decode", |input, env| decode::stream(Stream::MsgAppV2, input, env)),
    ("message_decode", |input, env| decode::stream(Stream::Message, input, env)),
    ("groups_decode", groups::stream),
    #[cfg(feature = "framed")]
    ("framed", framed::adapters),
    ("msgappv2_encode", |input, env| encode::stream(Stream::MsgAppV2, input, env)),
    ("message_encode", |input, env| encode::stream(Stream::Message, input, env)),
    ("raftpb_message", raftpb::message),
    ("raftpb_entry", raftpb::entry),
    ("raftpb_others", raftpb::others),
    #[cfg(feature = "http")]
    ("http_request", http::request),
    #[cfg(feature = "http")]
    ("http_response", http::response),
    #[cfg(feature = "http")]
    ("http_body", http::body),
    #[cfg(feature = "net")]
    ("server_connection", transport::server_connection),
    #[cfg(feature = "net")]
    ("client_connection", transport::client_connection),
    #[cfg(feature = "net")]
    ("stream_receive", transport::stream_receive),
    #[cfg(feature = "net")]
    ("snapshot_parts", transport::snapshot_parts),
    #[cfg(feature = "net")]
    ("call_frames", calls::frames),
    #[cfg(feature = "compression")]
    ("packs", packs::packs),
    #[cfg(feature = "tls-no-provider")]
    ("certificates", crate::tls::fuzzing::certificates),
];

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
