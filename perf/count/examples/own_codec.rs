//! Puts a codec with its own message type and wire format into the table. Replace it with yours.
//!
//! `cargo run --release -p raftwire-count --example own_codec`

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raftwire_count::{AppEntries, Counting, Table};
use tokio_util::codec::{Decoder, Encoder, LengthDelimitedCodec};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

struct Append {
    index: u64,
    entries: Vec<Bytes>,
}

/// Writes the length of the frame, the index, and each entry after its length.
#[derive(Default)]
struct MyCodec(LengthDelimitedCodec);

impl Encoder<Append> for MyCodec {
    type Error = io::Error;

    fn encode(&mut self, append: Append, out: &mut BytesMut) -> io::Result<()> {
        let length = |bytes| u32::try_from(bytes).map_err(io::Error::other);
        out.put_u32(length(append.entries.iter().fold(8, |sum, entry| sum + 4 + entry.len()))?);
        out.put_u64(append.index);
        for entry in &append.entries {
            out.put_u32(length(entry.len())?);
            out.put_slice(entry);
        }
        Ok(())
    }
}

impl Decoder for MyCodec {
    type Item = Append;
    type Error = io::Error;

    fn decode(&mut self, bytes: &mut BytesMut) -> io::Result<Option<Append>> {
        let Some(mut frame) = self.0.decode(bytes)?.map(BytesMut::freeze) else { return Ok(None) };
        let mut append = Append { index: frame.try_get_u64()?, entries: Vec::new() };
        while frame.has_remaining() {
            let length = frame.try_get_u32()? as usize;
            if length > frame.len() {
                return Err(io::Error::other("an entry is longer than its frame"));
            }
            append.entries.push(frame.split_to(length));
        }
        Ok(Some(append))
    }
}

fn main() -> io::Result<()> {
    let ends = || (MyCodec::default(), MyCodec::default());
    let message = |it: &AppEntries| Append { index: it.index, entries: it.payloads.clone() };
    Table::new()
        .codec("mine", ends, message, |append| append.entries.iter().map(|it| &it[..]).collect())
        .print()
}
