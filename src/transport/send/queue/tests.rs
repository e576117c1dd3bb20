//! Tests the memory of a `SendQueue`, and that a refused message leaves it unchanged.
//!
//! `tests/integration/transport/writer_*.rs` test the queue together with its writer.

use super::*;
use crate::codec::CodecConfig;
use crate::raftpb::{Entry, Message, MessageType};
use crate::transport::ConnectionError;
use crate::transport::protocol::stream_codec::StreamCodec;
use bytes::Bytes;
use std::assert_matches;

const FORMAT: BatchFormat = BatchFormat { is_chunked: true, is_vectored: true, is_packed: false };
const PLAIN: Sending = Sending::of(GroupId(0));

fn queue() -> SendQueue {
    SendQueue::new(false, QueueLimits::default())
}

fn encoder() -> Encoder {
    Encoder::stream(StreamCodec::MsgAppV2, CodecConfig::default())
}

fn append(entries: usize, entry_bytes: usize) -> Message {
    let data = Bytes::from(vec![7; entry_bytes]);
    let entry = |number: usize| Entry {
        term: 5,
        index: 11 + number as u64,
        data: Some(data.clone()),
        ..Entry::default()
    };
    Message {
        message_type: MessageType::APP,
        term: 5,
        index: 10,
        entries: (0..entries).map(entry).collect::<Vec<_>>().into(),
        ..Message::default()
    }
}

/// Takes all batches and returns them as written.
fn write_all(queue: &SendQueue, number: u64) {
    let mut written = None;
    while let Next::Write(taken) = queue.next(number, written.take(), Waker::noop()) {
        written = Some(taken);
    }
    queue.next(number, written, Waker::noop());
}

#[test]
fn frees_the_memory_of_a_huge_message() {
    let queue = queue();
    let number = queue.attach(FORMAT, encoder()).unwrap();
    for _ in 0..3 {
        for _ in 0..10 {
            queue.send(&append(4000, 900), MessageClass::Append, PLAIN).unwrap();
        }
        write_all(&queue, number);
        assert_eq!(queue.level(), QueueLevel::default());
    }
    assert!(queue.state().spare.iter().all(|batch| batch.is_small()));
}

#[test]
fn frees_unused_batches_of_an_idle_stream() {
    let queue = queue();
    let number = queue.attach(FORMAT, encoder()).unwrap();
    for _ in 0..40 {
        queue.send(&append(1, 1 << 20), MessageClass::Append, PLAIN).unwrap();
    }
    write_all(&queue, number);
    assert!(queue.state().spare.len() >= 40);
    for _ in 0..20 {
        let heartbeat = queue.heartbeat(number, None);
        queue.next(number, heartbeat, Waker::noop());
    }
    assert!(queue.state().spare.len() <= SPARE_IDLE + 1);
    queue.close(Close::AtOnce);
    assert!(queue.state().spare.len() <= SPARE_IDLE);
}

#[test]
fn a_refused_message_does_not_change_the_queue() {
    let mut queue = queue();
    queue.limits.bytes_max = 1000;
    queue.attach(FORMAT, encoder()).unwrap();
    queue.send(&append(1, 500), MessageClass::Append, PLAIN).unwrap();
    let level = queue.level();
    assert_eq!(queue.send(&append(1, 600), MessageClass::Append, PLAIN), Err(SendError::QueueFull));
    let vote = Message { message_type: MessageType::VOTE, ..Message::default() };
    let refused = queue.send(&vote, MessageClass::Election, PLAIN);
    assert_matches!(refused, Err(SendError::Encode(_)));
    assert_eq!(queue.level(), level);
}

/// Returns a queue whose next append is written directly, a handle of its socket, and the peer's end.
#[cfg(unix)]
async fn direct_queue() -> (SendQueue, u64, [tokio::net::TcpStream; 2]) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let near = tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    socket2::SockRef::from(&near).set_send_buffer_size(64 << 10).unwrap();
    let queue = queue();
    let number = queue.attach(FORMAT, encoder()).unwrap();
    queue.set_direct(number, Direct::new(&near));
    write_all(&queue, number);
    for _ in 0..4 {
        assert!(!is_written_directly(&queue, 10));
        write_all(&queue, number);
    }
    (queue, number, [near, listener.accept().await.unwrap().0])
}

#[cfg(unix)]
fn is_written_directly(queue: &SendQueue, bytes: usize) -> bool {
    queue.send(&append(1, bytes), MessageClass::Append, PLAIN).unwrap();
    queue.state().lanes.iter().all(|lane| lane.batches.is_empty())
}

#[cfg(unix)]
#[tokio::test]
async fn only_lone_appends_are_written_directly_and_never_beside_a_link_heartbeat() {
    let (queue, number, _sockets) = direct_queue().await;
    let heartbeat = queue.heartbeat(number, None);
    assert!(!is_written_directly(&queue, 10));
    let Next::Write(batch) = queue.next(number, heartbeat, Waker::noop()) else {
        panic!("no batch")
    };
    queue.next(number, Some(batch), Waker::noop());

    assert!(is_written_directly(&queue, 10) && queue.heartbeat(number, None).is_none());
    assert!(!is_written_directly(&queue, 10));
    write_all(&queue, number);
    assert_eq!(queue.level(), QueueLevel::default());
    assert!(!is_written_directly(&queue, 10));
}

#[cfg(unix)]
#[tokio::test]
async fn no_byte_can_follow_a_part_of_a_direct_write_once_the_stream_has_ended() {
    use tokio::io::AsyncWriteExt;
    for (bytes, is_whole) in [(10, true), (8 << 20, false)] {
        let (queue, _, [mut near, _far]) = direct_queue().await;
        assert!(is_written_directly(&queue, bytes));
        queue.close(Close::AtOnce);
        assert_eq!((queue.take_lost().counts.total(), queue.flush().is_none()), (1, true));
        assert_eq!(near.write_all(crate::http::LAST_CHUNK).await.is_ok(), is_whole);
    }
}

#[cfg(unix)]
#[tokio::test]
async fn a_read_timeout_does_not_end_the_body_within_a_direct_write() {
    use crate::transport::send::{Carriage, StreamWriter};
    use tokio::io::AsyncReadExt;
    let (queue, _, [near, mut far]) = direct_queue().await;
    near.writable().await.unwrap();
    let (mut near, (counters, timeouts)) = (Box::new(near) as _, Default::default());
    let receipts = Default::default();
    let mut writer = StreamWriter::attach(
        &near,
        &queue,
        encoder(),
        &counters,
        &timeouts,
        Carriage::Appends,
        false,
        &drop,
        &receipts,
    )
    .unwrap();
    while !is_written_directly(&queue, 8 << 20) {
        write_all(&queue, writer.number());
    }
    let begun = queue.state().connection.as_mut().unwrap().begun.as_mut().unwrap().written.take();
    far.read_exact(&mut vec![0; begun.unwrap().unwrap()]).await.unwrap();
    writer.run(&mut near, |_, _| ConnectionError::ReadTimeout(Duration::ZERO).into()).await;
    assert_eq!(far.read(&mut [0; 8]).await.unwrap(), 0);
}
