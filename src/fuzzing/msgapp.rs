//! The fuzz target for the stream of etcd 2.
//!
//! The input is a [`Session`]. Properties, in both modes:
//!
//! - The frames and the end do not depend on how the stream arrives.
//! - The naive decoder returns the same frames and the same end.
//! - Memory stays below [`peak_max`](super::decode::peak_max).

use super::compare::{self, assert_same};
use super::env::Env;
use super::session::{Arrival, Check, ETCD_2_TERM, Format, Session};
use super::{codecs, decode};
use crate::GroupId;
use crate::codec::{CodecConfig, Frame, Mode, msgapp};
use crate::raftpb::Message;

pub(super) fn stream(input: &[u8], env: &Env) {
    let session = Session::read(Format::Etcd2, input);
    for mode in [Mode::Strict, Mode::AsEtcd] {
        let config = CodecConfig { mode, ..session.config.clone() };
        let decode_into = |arrival: &Arrival, take: &mut dyn FnMut(Frame<Message>)| {
            let mut decoder = msgapp::Decoder::new(config.clone(), ETCD_2_TERM);
            let (received, _) =
                codecs::feed(&session.bytes, arrival, env.now, decoder.needed(), &mut |received| {
                    while let Some(frame) = decoder.decode(received)? {
                        take(frame);
                    }
                    Ok(decoder.needed())
                });
            decoder.finish(&received)
        };
        let decode = |arrival: &Arrival| {
            let mut frames = Vec::new();
            let end = decode_into(arrival, &mut |frame| frames.push(frame));
            (frames, end)
        };
        let whole = decode(&session.whole());
        compare::with_naive(
            &session,
            &config,
            whole.0.iter().map(|frame| (GroupId(0), frame)),
            whole.1,
        );
        for arrival in &session.arrivals {
            assert_same(&decode(arrival), &whole, "the result depends on how the stream arrives");
        }
        if session.gets(Check::Memory) {
            decode::stays_small(&session, env, |arrival| {
                assert_eq!(decode_into(arrival, &mut drop), whole.1)
            });
        }
    }
}
