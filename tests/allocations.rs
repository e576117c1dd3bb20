//! What the codec and the transport allocate. One test, because the allocator counts for the whole process.

#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "a test")]

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raftwire::buf::{Need, Pool, PoolConfig, ReceiveBuffer, WriteQueue};
use raftwire::codec::{
    Append, BoxError, Codec, CodecConfig, EntryView, OwnMessage, framed::MsgAppV2, msgappv2,
};
use raftwire::raftpb::{Entry, Message, MessageType};
use raftwire::transport::{
    GroupRouter, MessageHandler, Secret, SharedListener, Transport, TransportConfig,
};
use raftwire::{ClusterId, GroupId, MemberId};
use raftwire_testkit::{CountingAllocator, tcp};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio_util::codec::{Decoder, Encoder};

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator::new();

const GROUPS: u64 = 10_000;

fn append(index: u64, count: u64) -> Message {
    let data = Some(Bytes::from_static(&[7; 16]));
    let entry = |index| Entry { term: 3, index, data: data.clone(), ..Entry::default() };
    let entries = (index + 1..=index + count).map(entry).collect();
    let (message_type, from, to) = (MessageType::APP, MemberId(1), MemberId(2));
    Message { message_type, from, to, term: 3, log_term: 3, index, entries, ..Message::default() }
}

/// Returns the allocations for four appends of `count` entries that arrive in reads of `read_bytes`, in steady state.
fn codec_allocations(count: u64, read_bytes: usize) -> u64 {
    let (mut encoder, mut queue) =
        (msgappv2::Encoder::new(CodecConfig::default()), WriteQueue::new());
    let mut decoder = msgappv2::Decoder::<Message>::new(CodecConfig::new(MemberId(2), MemberId(1)));
    let mut received = ReceiveBuffer::new(Pool::new(PoolConfig::default()));
    let rounds = (100_000 / count).max(12);
    let messages: Vec<_> = (0..rounds).map(|round| append(round * count, count)).collect();
    let mut before = 0;
    for (round, message) in (0..).zip(&messages) {
        if round == rounds - 4 {
            before = ALLOCATOR.allocations();
        }
        encoder.encode(message, &mut queue).unwrap();
        while decoder.decode(&mut received).unwrap().is_none() {
            let space = received.space(decoder.needed(), Instant::now()).unwrap();
            let mut room = space.room().unwrap();
            let len = room.remaining_mut().min(read_bytes);
            room.put((&mut queue).take(len));
        }
    }
    ALLOCATOR.allocations() - before
}

/// Returns the frames of `count` appends, each with `entries` payloads of `bytes`.
fn frames(count: u64, entries: u64, bytes: usize) -> Vec<BytesMut> {
    let (mut codec, data) = (MsgAppV2::new(CodecConfig::default()), Bytes::from(vec![7; bytes]));
    let frame = |round| {
        let (mut message, mut frame) = (append(round * entries, entries), BytesMut::new());
        message.entries.iter_mut().for_each(|entry| entry.data = Some(data.clone()));
        codec.encode(message, &mut frame).unwrap();
        frame
    };
    (0..count).map(frame).collect()
}

/// How a loop around `Decoder::decode` fills its buffer.
#[derive(Clone, Copy, Debug)]
enum Reads {
    /// As `Framed` does: up to the capacity.
    IntoRoom,
    /// As tokio's tutorial does: it appends pieces of this size.
    Appended(usize),
    /// It reserves this many bytes before each read.
    Reserved(usize),
    /// It appends a frame, and calls `decode` once.
    WholeFrames,
}

/// Returns the fewest allocations of a loop in one pass over `frames`. It moves the entries out of each message.
fn loop_allocations(frames: &[BytesMut], reads: Reads, pool: Pool) -> u64 {
    let mut codec = MsgAppV2::<Message>::with_pool(CodecConfig::default(), pool);
    let (mut buffer, stream) = (BytesMut::with_capacity(4096), frames.concat());
    let mut pass = || {
        let (mut rest, mut decoded, before) = (&stream[..], 0, ALLOCATOR.allocations());
        while !rest.is_empty() {
            let len = match reads {
                Reads::IntoRoom => buffer.capacity() - buffer.len(),
                Reads::Appended(len) => len,
                Reads::Reserved(len) => {
                    buffer.reserve(len);
                    len / 3
                }
                Reads::WholeFrames => frames[decoded].len(),
            };
            buffer.extend_from_slice(rest.split_off(..len.min(rest.len())).unwrap());
            while let Some(frame) = codec.decode(&mut buffer).unwrap() {
                for entry in frame.message.entries {
                    assert_eq!(entry.data.unwrap().last(), Some(&7));
                }
                decoded += 1;
                if matches!(reads, Reads::WholeFrames) {
                    break;
                }
            }
        }
        assert_eq!(decoded, frames.len());
        ALLOCATOR.allocations() - before
    };
    (0..4).map(|_| pass()).min().unwrap()
}

fn check_loops() {
    use Reads::{Appended, IntoRoom, Reserved, WholeFrames};
    let shapes =
        [(3000, 1, 200), (100, 8, 1 << 10), (100, 1, 20_000), (50, 1, 64 << 10), (12, 1, 1 << 20)];
    let mut failures = Vec::new();
    for (count, entries, bytes) in shapes {
        let frames = frames(count, entries, bytes);
        let appended = [1500, 16 << 10, 64 << 10, 300_000].map(Appended);
        for reads in [IntoRoom, Reserved(100_000), WholeFrames].into_iter().chain(appended) {
            // Only a few streams of a pool keep a block between frames.
            for others in [0, 100] {
                let pool = Pool::new(PoolConfig::default());
                let mut others =
                    Vec::from_iter((0..others).map(|_| ReceiveBuffer::new(pool.clone())));
                others.iter_mut().for_each(|it| _ = it.read_from(&mut &[][..], Need::Bytes(1)));
                let allocations = loop_allocations(&frames, reads, pool);
                if allocations > 0 {
                    failures.push((allocations, entries, bytes, reads, others.len()));
                }
            }
        }
    }
    assert!(failures.is_empty(), "{failures:?}");
}

/// Sends and receives appends with `Codec`, as threads do and as `Framed` does.
fn check_own_codec() {
    for count in [1, 64, 5000, 25_000] {
        let (mut codec, mut framed) = (Codec::<Message>::new(), Codec::<Message>::new());
        let (message, mut socket, mut buffer) = (append(9, count), Vec::new(), BytesMut::new());
        let mut pass = || {
            let before = ALLOCATOR.allocations();
            for _ in 0..50_000 / count {
                socket.clear();
                codec.write(&mut socket, &message).unwrap();
                assert_eq!(codec.read(&mut &socket[..]).unwrap().as_ref(), Some(&message));
                framed.encode(&message, &mut buffer).unwrap();
                assert_eq!(framed.decode(&mut buffer).unwrap().as_ref(), Some(&message));
            }
            ALLOCATOR.allocations() - before
        };
        assert_eq!((0..4).map(|_| pass()).min(), Some(0), "{count} entries");
    }
}

/// Two members with groups. The second one counts what it receives.
struct Pair {
    sender: Transport<Message>,
    _receiver: Transport<Message>,
    _shared_ports: Vec<SharedListener>,
    router: Arc<GroupRouter<Message>>,
    counter: Arc<dyn MessageHandler<Message>>,
    received: Arc<AtomicU64>,
}

impl Pair {
    async fn start(compresses: bool) -> Self {
        Self::start_with(|config| config.compresses = compresses, false).await
    }

    async fn start_with(set: impl Fn(&mut TransportConfig), shares_ports: bool) -> Self {
        let router = Arc::new(GroupRouter::new());
        let [(sender, mut one), (receiver, mut two)] = [1, 2].map(|id| {
            let mut config = TransportConfig::new(MemberId(id), ClusterId(7));
            // A probe allocates.
            (config.has_groups, config.timeouts.probe) = (true, Duration::ZERO);
            config.trusts_network = shares_ports;
            set(&mut config);
            tcp::start(config, router.clone(), &Handle::current())
        });
        let mut _shared_ports = Vec::new();
        if shares_ports {
            for (transport, url) in [(&sender, &mut one), (&receiver, &mut two)] {
                let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
                *url = format!("http://{}", listener.local_addr().unwrap()).parse().unwrap();
                _shared_ports.push(transport.share(listener).unwrap());
            }
        }
        sender.add_peer(MemberId(2), &[two]).unwrap();
        receiver.add_peer(MemberId(1), &[one]).unwrap();
        while !tcp::all_open(&sender.peer(MemberId(2)).unwrap()) {
            tokio::task::yield_now().await;
        }
        let received = Arc::new(AtomicU64::new(0));
        let counted = received.clone();
        let counter = Arc::new(move |_, _| _ = counted.fetch_add(1, Relaxed));
        Self { sender, _receiver: receiver, _shared_ports, router, counter, received }
    }

    /// Sends a message in each of the first `groups`, and waits for all of them.
    async fn round(&self, groups: u64, message: &Message) {
        self.received.store(0, Relaxed);
        for group in (0..groups).map(GroupId) {
            self.sender.send_in(group, MemberId(2), message).unwrap();
        }
        while self.received.load(Relaxed) < groups {
            tokio::task::yield_now().await;
        }
    }

    /// Sends all messages 10 times, and returns the lowest allocation count. The first runs still grow the buffers.
    async fn steady_allocations(&self, groups: u64, messages: &[Message]) -> u64 {
        let mut allocations = u64::MAX;
        for _ in 0..10 {
            let before = ALLOCATOR.allocations();
            for message in messages {
                self.round(groups, message).await;
            }
            allocations = allocations.min(ALLOCATOR.allocations() - before);
        }
        allocations
    }
}

async fn check_groups() {
    let pair = Pair::start(false).await;
    let heartbeat = Message { message_type: MessageType::HEARTBEAT, ..append(9, 0) };
    pair.router.insert(GroupId(0), pair.counter.clone());
    pair.round(1, &heartbeat).await;
    let with_one = ALLOCATOR.live_bytes();
    (1..GROUPS).for_each(|group| _ = pair.router.insert(GroupId(group), pair.counter.clone()));
    for _ in 0..3 {
        pair.round(GROUPS, &heartbeat).await;
    }
    let bytes = (ALLOCATOR.live_bytes() - with_one) as u64 / GROUPS;
    println!("a group that sends only heartbeats takes {bytes} bytes at both ends together");
    assert!(bytes <= 256, "{bytes} bytes for each idle group");

    assert_eq!(pair.steady_allocations(GROUPS, &[append(9, 1), heartbeat]).await, 0);
}

/// An append whose commands the transport has to copy.
struct Commands(Vec<Vec<u8>>);

impl OwnMessage for Commands {
    fn encode(&self, _: &mut Vec<u8>) -> Result<(), BoxError> {
        Err("an append has its own frame".into())
    }

    fn decode(_: Bytes) -> Result<Self, BoxError> {
        Err("an append has its own frame".into())
    }

    fn as_append(&self) -> Option<(Append<'_>, impl Iterator<Item = EntryView<'_>>)> {
        Some((Append::default(), self.0.iter().map(|data| EntryView::new(3, 0, data))))
    }
}

async fn check_own_messages() {
    let pair = Pair::start(false).await;
    pair.router.insert(GroupId(0), pair.counter.clone());
    for (count, bytes) in [(1, 100), (64, 1 << 10), (1, 64 << 10), (16, 64 << 10)] {
        let (message, mut allocations) = (Commands(vec![vec![7; bytes]; count]), u64::MAX);
        for _ in 0..10 {
            let before = ALLOCATOR.allocations();
            for _ in 0..10 {
                pair.sender.send_own(MemberId(2), &message).unwrap();
                while pair.received.swap(0, Relaxed) == 0 {
                    tokio::task::yield_now().await;
                }
            }
            allocations = allocations.min(ALLOCATOR.allocations() - before);
        }
        assert_eq!(allocations, 0, "{count} commands of {bytes} bytes");
    }
}

async fn check_compression() {
    let pair = Pair::start(true).await;
    (0..20).for_each(|group| _ = pair.router.insert(GroupId(group), pair.counter.clone()));
    assert_eq!(pair.steady_allocations(20, &[append(9, 1), append(9, 500)]).await, 0);
    let written = pair.sender.peer(MemberId(2)).unwrap().streams[0].written_bytes;
    assert!(written < 10 * 20 * 500 * 16 / 4, "{written} bytes are not compressed");

    let mut data = vec![0; 400_000];
    fastrand::Rng::with_seed(1).fill(&mut data);
    let entry = Entry { term: 3, index: 10, data: Some(data.into()), ..Entry::default() };
    let random = Message { entries: vec![entry].into(), ..append(9, 0) };
    assert_eq!(pair.steady_allocations(2, &[random]).await, 0);
}

async fn check_shared_port_with_secret() {
    let pair = Pair::start_with(|config| config.secret = Some(Secret::new("a")), true).await;
    pair.router.insert(GroupId(0), pair.counter.clone());
    assert_eq!(pair.steady_allocations(1, &[append(9, 1), append(9, 500)]).await, 0);
}

#[tokio::test]
async fn steady_state_allocates_nothing_for_any_size_and_any_number_of_groups() {
    for count in [1, 64, 512, 5000, 50_000] {
        for read_bytes in [4 << 10, usize::MAX] {
            assert_eq!(codec_allocations(count, read_bytes), 0, "{count}, {read_bytes} bytes");
        }
    }
    check_loops();
    check_own_codec();
    tokio::time::timeout(Duration::from_secs(120), check_groups()).await.unwrap();
    tokio::time::timeout(Duration::from_secs(120), check_own_messages()).await.unwrap();
    tokio::time::timeout(Duration::from_secs(120), check_compression()).await.unwrap();
    tokio::time::timeout(Duration::from_secs(120), check_shared_port_with_secret()).await.unwrap();
}
