//! prost over `LengthDelimitedCodec`.

use bytes::{BufMut, BytesMut};
use prost::Message as _;
use raftwire::raftpb::plain::Message;
use std::io;
use tokio_util::codec::{Decoder, Encoder, LengthDelimitedCodec};

/// Without `IS_TUNED`, it encodes each message into a vector, which `LengthDelimitedCodec` then copies. That is the usual code.
/// With `IS_TUNED`, it writes the length and the message straight into the write buffer.
///
/// Both decode payloads as slices of the read buffer.
#[derive(Default)]
pub(crate) struct Prost<const IS_TUNED: bool>(LengthDelimitedCodec);

impl<const IS_TUNED: bool> Encoder<&Message> for Prost<IS_TUNED> {
    type Error = io::Error;

    fn encode(&mut self, message: &Message, out: &mut BytesMut) -> io::Result<()> {
        if !IS_TUNED {
            return self.0.encode(bytes::Bytes::from(message.encode_to_vec()), out);
        }
        let length = message.encoded_len();
        out.reserve(size_of::<u32>() + length);
        out.put_u32(u32::try_from(length).map_err(io::Error::other)?);
        message.encode_raw(out);
        Ok(())
    }
}

impl<const IS_TUNED: bool> Decoder for Prost<IS_TUNED> {
    type Item = Message;
    type Error = io::Error;

    fn decode(&mut self, input: &mut BytesMut) -> io::Result<Option<Message>> {
        Ok(self.0.decode(input)?.map(|frame| Message::decode(frame.freeze())).transpose()?)
    }
}
