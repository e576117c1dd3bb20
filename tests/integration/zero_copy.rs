//! Tests that payloads are not copied, by comparing their addresses.

use crate::support::connection::Connection;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft_proto::eraftpb;
use raftwire::MemberId;
use raftwire::buf::{Need, Pool, PoolConfig, ReceiveBuffer, SHARE_BYTES_MIN, WriteQueue};
use raftwire::codec::framed::{MessageStream, MsgAppV2};
use raftwire::codec::{CodecConfig, Frame, FrameKind, message, msgappv2};
use raftwire::fuzzing::Stream;
use raftwire::raftpb::{Entry, Message, MessageType, RaftMessage, Snapshot, SnapshotMetadata};
use std::fmt::Debug;
use std::io::IoSlice;
use std::time::Instant;
use tokio_util::codec::{Decoder, Encoder};

fn app(index: u64, payloads: &[Bytes]) -> Message {
    let entry = |(position, data): (usize, &Bytes)| Entry {
        term: 5,
        index: index + 1 + position as u64,
        data: Some(data.clone()),
        ..Entry::default()
    };
    Message {
        message_type: MessageType::APP,
        from: MemberId(1),
        to: MemberId(2),
        term: 5,
        log_term: 5,
        index,
        commit: index,
        entries: payloads.iter().enumerate().map(entry).collect(),
        ..Message::default()
    }
}

fn payload(len: usize) -> Bytes {
    Bytes::from(vec![7; len])
}

fn received() -> ReceiveBuffer {
    ReceiveBuffer::new(Pool::new(PoolConfig::default()))
}

/// The address and the length of some bytes.
type Place = (*const u8, usize);

/// Copies all of `queue` into one block of a new buffer. Returns the place of the bytes too.
#[allow(clippy::disallowed_methods, reason = "a test may ask the clock")]
fn transfer(queue: &mut WriteQueue, needed: Need) -> (ReceiveBuffer, Place) {
    let mut received = received();
    let mut room = received.space(needed, Instant::now()).unwrap().room().unwrap();
    assert!(room.remaining_mut() >= queue.remaining());
    room.put(queue);
    let block = (received.unparsed().as_ptr(), received.unparsed().len());
    (received, block)
}

/// Returns the offset of `part` in `whole`, if it lies there.
fn offset_in(whole: Place, part: &[u8]) -> Option<usize> {
    let offset = (part.as_ptr() as usize).checked_sub(whole.0 as usize)?;
    (offset + part.len() <= whole.1).then_some(offset)
}

#[test]
fn decoded_entries_are_slices_of_the_block() {
    let sizes = [64, 1, 127, 128, 1 << 10, 20 << 10];
    let payloads: Vec<_> = sizes.into_iter().map(payload).collect();
    let mut encoder = msgappv2::Encoder::new(CodecConfig::default());
    let mut queue = WriteQueue::new();
    assert_eq!(encoder.encode(&app(10, &payloads), &mut queue).unwrap(), FrameKind::MsgApp);
    let next = app(10 + sizes.len() as u64, &payloads);
    assert_eq!(encoder.encode(&next, &mut queue).unwrap(), FrameKind::AppEntries);

    let mut decoder = msgappv2::Decoder::<Message>::new(CodecConfig::default());
    let (mut received, block) = transfer(&mut queue, decoder.needed());
    let mut last = 0;
    for _ in 0..2 {
        let frame = decoder.decode(&mut received).unwrap().unwrap();
        for (entry, len) in frame.message.entries.iter().zip(sizes) {
            let data = entry.data.as_ref().unwrap();
            let offset = offset_in(block, data).expect("the payload was copied");
            assert!(offset > last && data.len() == len);
            last = offset;
        }
    }
    assert_eq!(received.stats().copied_out_bytes, 0);
    assert_eq!(received.stats().moved_bytes, 0);
}

#[test]
fn a_large_payload_stays_where_framed_has_read_it() {
    fn check<C>(mut codec: C)
    where
        C: Encoder<Message, Error: Debug>,
        C: Decoder<Item = Frame<Message>, Error: Debug>,
    {
        let (mut wire, mut buffer) = (BytesMut::new(), BytesMut::with_capacity(8 << 10));
        (10..20).for_each(|at| codec.encode(app(at, &[payload(1 << 20)]), &mut wire).unwrap());
        // The bytes that follow a payload may arrive in a read of their own.
        let mut last_reads = [(buffer.as_ptr(), 0); 2];
        while !wire.is_empty() {
            // This is what a read of `Framed` does.
            buffer.reserve(1);
            let len = wire.len().min(buffer.capacity() - buffer.len()).min(64 << 10);
            buffer.put((&mut wire).take(len));
            last_reads = [last_reads[1], (buffer.as_ptr(), buffer.len())];
            while let Some(frame) = codec.decode(&mut buffer).unwrap() {
                let data = frame.message.entries[0].data.as_ref().unwrap();
                let is_in_place = last_reads.iter().any(|read| offset_in(*read, data).is_some());
                assert!(is_in_place, "the payload was copied");
                if frame.message.index == 19 {
                    return;
                }
            }
        }
        panic!("the last frame is missing");
    }
    check(MsgAppV2::new(CodecConfig::default()));
    check(MessageStream::new(CodecConfig::default()));
}

#[test]
fn decoded_contexts_and_snapshots_are_slices_of_the_block() {
    let snapshot = Snapshot {
        data: Some(payload(5000)),
        metadata: SnapshotMetadata { index: 7, term: 2, ..SnapshotMetadata::default() },
    };
    let message = Message {
        message_type: MessageType::SNAP,
        context: Some(payload(3000)),
        snapshot: Some(Box::new(snapshot)),
        ..Message::default()
    };
    let (mut encoder, mut queue) =
        (message::Encoder::new(CodecConfig::default()), WriteQueue::new());
    encoder.encode(&message, &mut queue).unwrap();
    let mut decoder = message::Decoder::<Message>::new(CodecConfig::default());
    let (mut received, block) = transfer(&mut queue, decoder.needed());
    let decoded = decoder.decode(&mut received).unwrap().unwrap().message;
    assert_eq!(decoded, message);
    assert!(offset_in(block, decoded.context.as_ref().unwrap()).is_some());
    assert!(offset_in(block, decoded.snapshot.unwrap().data.as_ref().unwrap()).is_some());
}

#[test]
fn moves_a_payload_longer_than_a_block_less_than_twice() {
    let data = payload(3 << 20);
    let mut encoder = msgappv2::Encoder::new(CodecConfig::default());
    let mut queue = WriteQueue::new();
    encoder.encode(&app(10, &[]), &mut queue).unwrap();
    encoder.encode(&app(10, std::slice::from_ref(&data)), &mut queue).unwrap();
    let mut connection = Connection::new(Stream::MsgAppV2, &CodecConfig::default());
    while queue.has_remaining() {
        connection.receive(queue.chunk()).unwrap();
        queue.advance(queue.chunk().len());
    }
    let Connection { frames, received, .. } = connection;
    assert_eq!(frames[1].message.entries[0].data.as_ref().unwrap(), &data);
    assert!(received.stats().moved_bytes < 2 * data.len() as u64, "{:?}", received.stats());
}

/// Receives `count` frames with one payload each. Returns how many bytes were moved up to each frame.
fn moved_in_series(count: u64, payload_bytes: usize) -> Vec<u64> {
    let data = [payload(payload_bytes)];
    let mut encoder = msgappv2::Encoder::new(CodecConfig::default());
    let mut queue = WriteQueue::new();
    for index in 10..10 + count {
        encoder.encode(&app(index, &data), &mut queue).unwrap();
    }
    let mut stream = queue.copy_to_bytes(queue.len());
    let mut received = received();
    let mut decoder = msgappv2::Decoder::<Message>::new(CodecConfig::default());
    let mut moved = Vec::new();
    #[allow(clippy::disallowed_methods, reason = "a test may ask the clock")]
    let now = Instant::now();
    while !stream.is_empty() {
        let mut room = received.space(decoder.needed(), now).unwrap().room().unwrap();
        room.put(stream.split_to(room.remaining_mut().min(stream.len())));
        while let Some(frame) = decoder.decode(&mut received).unwrap() {
            assert!(frame.message.entries[0].data.as_ref() == data.first());
            moved.push(received.stats().moved_bytes);
        }
    }
    moved
}

#[test]
fn moves_less_once_a_payload_takes_a_sixteenth_of_a_block() {
    // The number of moved bytes varies with the payload's size. So the test tries several sizes, and takes the worst result.
    let [below, above] = [32, 16].map(|fraction| {
        let start = PoolConfig::default().block_bytes / fraction;
        let sizes = (start..2 * start).step_by(start / 11 + 1);
        let per_mille = sizes.map(|len| 1000 * moved_in_series(200, len)[199] / (200 * len as u64));
        per_mille.max().unwrap()
    });
    assert_eq!((below, above), (43, 7), "thousandths of the payload are moved");
}

#[test]
fn moves_little_of_a_series_of_payloads_longer_than_a_block() {
    let moved = moved_in_series(20, 1 << 20);
    // The first payloads make the pool allocate a block of their size.
    assert!(moved[19] - moved[9] < 10 * (8 << 10), "{moved:?}");
}

#[test]
fn small_contexts_are_slices_of_the_block() {
    let message = Message {
        message_type: MessageType::HEARTBEAT,
        to: MemberId(2),
        from: MemberId(1),
        context: Some(payload(8)),
        ..Message::default()
    };
    let (mut encoder, mut queue) =
        (message::Encoder::new(CodecConfig::default()), WriteQueue::new());
    const MESSAGES: usize = 1000;
    for _ in 0..MESSAGES {
        encoder.encode(&message, &mut queue).unwrap();
    }
    let mut decoder = message::Decoder::<Message>::new(CodecConfig::default());
    let (mut received, block) = transfer(&mut queue, decoder.needed());
    let mut kept = Vec::new();
    while let Some(frame) = decoder.decode(&mut received).unwrap() {
        kept.push(frame.message.context.unwrap());
    }
    assert_eq!(kept.len(), MESSAGES);
    assert!(kept.iter().all(|it| offset_in(block, it).is_some() && it == &payload(8)));
}

#[test]
fn writes_large_payloads_without_a_copy() {
    let small = payload(SHARE_BYTES_MIN - 1);
    let large = payload(SHARE_BYTES_MIN);
    let mut encoder = msgappv2::Encoder::new(CodecConfig::default());
    let mut queue = WriteQueue::new();
    encoder.encode(&app(10, &[]), &mut queue).unwrap();
    encoder.encode(&app(10, &[small.clone(), large.clone(), small.clone()]), &mut queue).unwrap();
    let slices = slices_of(&queue);
    assert_eq!((slices.len(), queue.slices()), (3, 3), "heads and small payloads are one slice");
    assert_eq!(slices[1], (large.as_ptr(), large.len()));
    let copied = queue.copied_bytes();
    assert!(copied >= 2 * small.len() as u64 && copied < 2 * small.len() as u64 + 100);
}

/// Returns the address and length of each slice of a queue.
fn slices_of(queue: &WriteQueue) -> Vec<Place> {
    let mut slices = [IoSlice::new(&[]); 64];
    let count = queue.chunks_vectored(&mut slices);
    slices[..count].iter().map(|slice| (slice.as_ptr(), slice.len())).collect()
}

#[test]
fn raft_rs_messages_share_their_payloads_both_ways() {
    let data = payload(SHARE_BYTES_MIN);
    let entry =
        |index| eraftpb::Entry { term: 5, index, data: data.clone(), ..eraftpb::Entry::default() };
    let message = |index, count: u64| eraftpb::Message {
        msg_type: eraftpb::MessageType::MsgAppend,
        term: 5,
        log_term: 5,
        index,
        entries: (1..=count).map(|position| entry(index + position)).collect::<Vec<_>>().into(),
        ..eraftpb::Message::default()
    };
    let (mut encoder, mut queue) =
        (msgappv2::Encoder::new(CodecConfig::default()), WriteQueue::new());
    encoder.encode(&message(10, 0), &mut queue).unwrap();
    let kind = encoder.encode(&message(10, 2), &mut queue).unwrap();
    assert_eq!(kind, FrameKind::AppEntries);
    let slices = slices_of(&queue);
    assert_eq!(slices.iter().filter(|(start, _)| *start == data.as_ptr()).count(), 2);

    let mut decoder = msgappv2::Decoder::<eraftpb::Message>::new(CodecConfig::default());
    let (mut received, block) = transfer(&mut queue, decoder.needed());
    assert_eq!(decoder.decode(&mut received).unwrap().unwrap().message, message(10, 0));
    let decoded = decoder.decode(&mut received).unwrap().unwrap().message;
    assert_eq!(decoded, message(10, 2));
    assert!(decoded.entries.iter().all(|entry| offset_in(block, &entry.data).is_some()));
    <eraftpb::Message as RaftMessage>::vec_pool().put(decoded.entries.into_vec());
    assert_eq!(<eraftpb::Message as RaftMessage>::vec_pool().ready(), 1);
}
