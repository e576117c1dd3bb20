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
mod compare;
#[cfg(feature = "compression")]
mod compression;
mod decode;
mod encode;
mod env;
#[cfg(feature = "framed")]
mod framed;
mod full;
mod groups;
#[cfg(feature = "http")]
pub mod http;
mod in_place;
mod input;
#[cfg(feature = "etcd-2")]
mod msgapp;
pub mod naive;
mod other_type;
#[cfg(feature = "framed")]
mod own_codec;
mod protobuf;
mod raftpb;
mod round_trip;
mod session;
#[cfg(feature = "net")]
mod transport;

pub use carried::carried;
pub use choices::Choices;
pub use codecs::{Decoder, Encoder, Outcome, Stream, decode_as_etcd, decode_pieces};
pub use decode::stream_header_bytes;
pub use env::Env;
pub use session::Session;

use std::fs;
use std::path::Path;

/// The body of a fuzz target.
pub type Body = fn(&[u8], &Env);

/// The targets of the features that are on, by the name of their corpus.
pub const TARGETS: &[(&str, Body)] = &[
    ("msgappv2_decode", |input, env| decode::stream(Stream::MsgAppV2, input, env)),
    ("message_decode", |input, env| decode::stream(Stream::Message, input, env)),
    ("groups_decode", groups::stream),
    #[cfg(feature = "etcd-2")]
    ("msgapp_decode", msgapp::stream),
    #[cfg(feature = "framed")]
    ("framed", framed::adapters),
    #[cfg(feature = "framed")]
    ("own_codec", own_codec::stream),
    ("msgappv2_encode", |input, env| encode::stream(Stream::MsgAppV2, input, env)),
    ("message_encode", |input, env| encode::stream(Stream::Message, input, env)),
    ("round_trip", round_trip::round_trip),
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
    ("packs", compression::sections),
    #[cfg(feature = "secret")]
    ("secret_proof", crate::transport::protocol::secret::fuzzing::secret_proof),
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

#[cfg(test)]
mod tests {
    use super::{Choices, Env, Session, TARGETS};
    use std::time::Instant;

    /// Runs the recipes of the first `count` seeds through `target`.
    #[allow(clippy::disallowed_methods, reason = "an origin is needed, and no more")]
    fn run(target: &str, count: u64) {
        let env = Env::uncounted(Instant::now());
        let (_, body) = TARGETS.iter().find(|(name, _)| *name == target).unwrap();
        for seed in 0..count {
            let recipe = Choices::recipe(seed);
            let passed = std::panic::catch_unwind(|| body(&recipe, &env));
            assert!(
                passed.is_ok(),
                "{target}, seed {seed}: {:?}",
                Session::of_target(target, &recipe)
            );
        }
    }

    #[test]
    fn msgappv2_decodes_seeded_sessions() {
        run("msgappv2_decode", 10_000);
    }

    #[test]
    fn the_other_streams_decode_seeded_sessions() {
        for target in ["message_decode", "groups_decode", "msgapp_decode", "framed"] {
            run(target, 1500);
        }
        run("stream_receive", 200);
    }

    #[test]
    fn both_streams_encode_seeded_sessions() {
        for target in ["msgappv2_encode", "message_encode"] {
            run(target, 2000);
        }
    }

    #[test]
    fn what_goes_in_comes_out_in_seeded_sessions() {
        run("round_trip", 20_000);
    }

    #[test]
    fn raftpb_decodes_seeded_messages() {
        for target in ["raftpb_message", "raftpb_entry", "raftpb_others"] {
            run(target, 1000);
        }
    }

    #[test]
    fn prints_a_session_as_frames() {
        let [one, six] = [1, 6].map(u64::to_be_bytes);
        let input = [&[0; 6][..], &[0, 1], &one, &six, b"\x18\x01\x22\x02hi", &six, &[7]].concat();
        let text = format!("{:?}", Session::of_target("msgappv2_decode", &input).unwrap());
        let frames = "frame 0 at byte 0: linkHeartbeat
frame 1 at byte 1: AppEntries
  MsgApp from 0 to 0, term 0, log term 0, index 0, commit 6, entries 1
  EntryNormal: term 0, index 1, 2 bytes of data
  31 bytes: 01000000000000000100000000000000061801220268690000000000000006
end at byte 32: Malformed
  1 bytes: 07
";
        assert!(text.ends_with(frames), "{text}");
    }
}
