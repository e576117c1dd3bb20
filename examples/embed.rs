//! Encodes and decodes an append in memory, without a socket. Run it with `cargo run --example embed`.

use bytes::{BufMut, Bytes};
use raftwire::MemberId;
use raftwire::buf::{Pool, ReceiveBuffer, Space, WriteQueue};
use raftwire::codec::{CodecConfig, Frame, msgappv2};
use raftwire::raftpb::{Entry, Message, MessageType};
use std::error::Error;
use std::time::Instant;

fn main() -> Result<(), Box<dyn Error>> {
    #[expect(
        clippy::disallowed_methods,
        reason = "the library does not read the clock, so the embedder must"
    )]
    let now = Instant::now();
    let message = append(10);

    // In the README from here
    // The leader queues an append. One vectored write can send the whole queue.
    let mut encoder = msgappv2::Encoder::new(CodecConfig::default());
    let mut queue = WriteQueue::new();
    encoder.encode(&message, &mut queue)?; // then: socket.write_all_buf(&mut queue).await?

    // The follower decodes it. The entries are slices of the received bytes.
    let mut decoder = msgappv2::Decoder::<Message>::new(CodecConfig::default());
    let mut received = ReceiveBuffer::new(Pool::default());
    if let Space::Room(mut room) = received.space(decoder.needed(), now)? {
        room.put(&mut queue); // or: socket.read_buf(&mut room).await?
    }
    while let Some(frame) = decoder.decode(&mut received)? {
        deliver(&frame);
    }
    // To here
    Ok(())
}

fn deliver(frame: &Frame<Message>) {
    // A link heartbeat only keeps the connection alive. Do not pass it to raft.
    if !frame.is_link_heartbeat() {
        println!("{}: {:?}", frame.kind, frame.message.entries);
    }
}

/// A leader's message with the entry after `index`.
fn append(index: u64) -> Message {
    let entry =
        Entry { term: 5, index: index + 1, data: Some(Bytes::from("put")), ..Entry::default() };
    Message {
        message_type: MessageType::APP,
        from: MemberId(1),
        to: MemberId(2),
        term: 5,
        log_term: 5,
        index,
        entries: vec![entry].into(),
        ..Message::default()
    }
}
