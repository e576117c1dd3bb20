//! What most tests need: members, clients, messages, and a decoder for what a member wrote.

pub(crate) mod line;
mod network;
mod recorder;
mod script;

pub(crate) use bytes::{Bytes, BytesMut};
pub(crate) use network::{Endpoint, Network, read_head};
pub(crate) use raftwire::codec::FrameKind;
pub(crate) use raftwire::raftpb::{Dialect, Entry, Message, MessageType};
pub(crate) use raftwire::transport::{
    BoxSocket, Dial, DialFuture, Driver, MessageClass, PeerStats, PeerUrl, QueueLevel, SendError,
    StreamKind, Transport, TransportConfig, TransportError, Version,
};
pub(crate) use raftwire::{ClusterId, MemberId};
pub(crate) use raftwire_testkit::tcp::{address_of, all_open};
pub(crate) use recorder::Recorder;
pub(crate) use script::Action::{Accept, AcceptAll, AcceptAllBut, Block, BlockOnce, Fail};
pub(crate) use script::{Call, Script, any, plain, vectored};
pub(crate) use std::io::ErrorKind;
pub(crate) use std::sync::{Arc, Mutex};
pub(crate) use std::time::Duration;
pub(crate) use tokio::io::{AsyncReadExt, AsyncWriteExt};
pub(crate) use tokio::runtime::Handle;
pub(crate) use tokio::time::{Instant, sleep, timeout};

use crate::support::connection;
use raftwire::buf::{Pool, PoolConfig};
use raftwire::codec;
use raftwire::codec::framed::{MessageStream, MsgAppV2};
use raftwire::raftpb::{Snapshot, SnapshotMetadata};
use raftwire_testkit::tcp;
use script::{Action, Step};
use std::ops::Range;
use std::task::Poll;
use tokio::io::DuplexStream;
use tokio_util::codec::Decoder;

pub(crate) const MSGAPP: &str = "msgapp";
pub(crate) const MESSAGE: &str = "message";
/// A link heartbeat on `msgapp`, in its chunk.
pub(crate) const HEARTBEAT: &[u8] = b"1\r\n\0\r\n";
pub(crate) const LAST_CHUNK: &[u8] = b"0\r\n\r\n";

/// The head of a response that opens a stream.
pub(crate) const STREAM_HEAD: &str = "HTTP/1.1 200 OK\r\nX-Etcd-Cluster-Id: 7\r\n\
     X-Server-Version: 3.6.0\r\nTransfer-Encoding: chunked\r\n\r\n";

/// A valid request for a path that the transport does not serve.
pub(crate) const UNKNOWN_REQUEST: &str = "GET /version HTTP/1.1\r\nHost: a\r\n\r\n";

pub(crate) fn url(host: &str) -> PeerUrl {
    format!("http://{host}:2380").parse().unwrap()
}

pub(crate) fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Lets every task run until it waits. Takes a millisecond of virtual time.
pub(crate) async fn settle() {
    sleep(ms(1)).await;
}

/// Yields until all tasks that are ready now have run once.
pub(crate) async fn yield_once() {
    let mut has_yielded = false;
    std::future::poll_fn(|cx| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// The default settings of a member of cluster 7.
pub(crate) fn default_config(id: u64) -> TransportConfig {
    raftwire_testkit::deadline();
    let mut config = TransportConfig::new(MemberId(id), ClusterId(7));
    // Most tests pass sockets in memory to `accept`.
    config.trusts_network = true;
    config
}

pub(crate) fn config_with(id: u64, set: impl FnOnce(&mut TransportConfig)) -> TransportConfig {
    let mut config = default_config(id);
    set(&mut config);
    config
}

/// Gives a member an address, and a dialect that only raftwire speaks.
pub(crate) fn own_dialect(config: &mut TransportConfig, host: &str) {
    (config.has_groups, config.is_duplex, config.urls) = (true, true, vec![url(host)]);
}

/// Returns a body that gives one MiB after each `pause`.
pub(crate) fn slow_body(mebibytes: usize, pause: Duration) -> raftwire::transport::SnapshotBody {
    let (reader, mut writer) = tokio::io::duplex(64 << 10);
    tokio::spawn(async move {
        for _ in 0..mebibytes {
            sleep(pause).await;
            let _ = writer.write_all(&vec![7; 1 << 20]).await;
        }
    });
    raftwire::transport::SnapshotBody::from_async(reader, None)
}

pub(crate) fn pool(budget_bytes: usize) -> Pool {
    let mut config = PoolConfig::default();
    config.budget_bytes = budget_bytes;
    Pool::new(config)
}

/// A running transport and the recorder that handles its messages and events.
pub(crate) struct Member {
    pub(crate) transport: Transport<Message>,
    pub(crate) recorder: Arc<Recorder>,
}

impl Member {
    /// Starts member `id`, which dials through `network`.
    pub(crate) fn start(id: u64, network: &Network) -> Self {
        Self::with(id, network, |_| {})
    }

    pub(crate) fn with(id: u64, network: &Network, set: impl FnOnce(&mut TransportConfig)) -> Self {
        Self::dialing(config_with(id, set), Arc::new(network.clone()))
    }

    /// Starts a member whose dialer returns each of `sockets` once, in reverse order.
    pub(crate) fn on_sockets(config: TransportConfig, sockets: Vec<BoxSocket>) -> Self {
        Self::dialing(config, Arc::new(Sockets(Mutex::new(sockets))))
    }

    pub(crate) fn dialing(mut config: TransportConfig, dial: Arc<dyn Dial>) -> Self {
        config.dial = Some(dial);
        Self::of(config)
    }

    /// Starts a member that listens on a free port of TCP. Returns its URL too.
    pub(crate) fn listening(config: TransportConfig) -> (Self, PeerUrl) {
        let recorder = Arc::new(Recorder::default());
        let (transport, url) = tcp::start(config, recorder.clone(), &Handle::current());
        (Self { transport, recorder }, url)
    }

    /// Starts member 1 with peer 2, which it does not dial.
    pub(crate) fn with_peer() -> Self {
        Self::with_peer_and(|_| {})
    }

    pub(crate) fn with_peer_and(set: impl FnOnce(&mut TransportConfig)) -> Self {
        let member = Self::of(config_with(1, set));
        member.add_undialed_peer(2);
        member
    }

    pub(crate) fn of(config: TransportConfig) -> Self {
        let recorder = Arc::new(Recorder::default());
        let transport = Transport::new(config).unwrap();
        transport.start(recorder.clone(), &Handle::current()).unwrap();
        Self { transport, recorder }
    }

    /// Adds a peer without an address: only the peer can dial.
    pub(crate) fn add_undialed_peer(&self, peer: u64) {
        self.transport.add_peer(MemberId(peer), &[]).unwrap();
    }

    pub(crate) fn peer(&self, peer: u64) -> PeerStats {
        self.transport.peer(MemberId(peer)).unwrap()
    }

    /// The send queue to member 2.
    pub(crate) fn queue(&self, kind: &str) -> QueueLevel {
        self.peer(2).streams.into_iter().find(|stream| stream.kind.name() == kind).unwrap().queue
    }

    /// Sends messages, none of which may be refused.
    pub(crate) fn send_all(&self, messages: &[Message]) {
        assert_eq!(self.send_errors(messages), []);
    }

    /// Sends messages, and lets all tasks run until they wait.
    pub(crate) async fn send_and_settle(&self, messages: &[Message]) {
        self.send_all(messages);
        settle().await;
    }

    /// Sends an append of 4000 bytes for each index. 17 of them are more than a socket's buffer holds.
    pub(crate) fn send_appends(&self, indexes: Range<u64>) {
        indexes.for_each(|index| self.transport.send(&append(index, &[4000])).unwrap());
    }

    /// Waits until at least `count` messages have arrived, and takes them.
    pub(crate) async fn receive(&self, count: usize) -> Vec<Message> {
        gather("messages", count, || self.recorder.messages()).await
    }

    /// Sends messages, and returns the errors.
    pub(crate) fn send_errors(&self, messages: &[Message]) -> Vec<SendError> {
        messages.iter().filter_map(|message| self.transport.send(message).err()).collect()
    }

    /// Stops the member, and asserts that this takes at most `limit`.
    pub(crate) async fn stop_within(&self, limit: Duration) {
        let start = Instant::now();
        self.transport.stop().await;
        assert!(start.elapsed() <= limit, "stopped after {:?}, not {limit:?}", start.elapsed());
    }

    /// Opens a connection to the member from an unknown address.
    pub(crate) fn connect(&self) -> Client {
        self.connect_from(None)
    }

    pub(crate) fn connect_from(&self, from: Option<&str>) -> Client {
        let (socket, far) = tokio::io::duplex(64 << 10);
        let from = from.map(|from| format!("{from}:40000").parse().unwrap());
        self.transport.accept(Box::new(far), from).unwrap();
        Client(socket)
    }

    /// Opens a connection to the member from an unknown address, and sends `request`.
    pub(crate) async fn ask(&self, request: impl AsRef<[u8]>) -> Client {
        let mut client = self.connect();
        client.send(request).await;
        client
    }

    pub(crate) async fn ask_from(&self, from: &str, request: impl AsRef<[u8]>) -> Client {
        let mut client = self.connect_from(Some(from));
        client.send(request).await;
        client
    }

    /// Opens a stream from the member to member 2.
    pub(crate) async fn open(&self, kind: &str) -> Client {
        let mut client = self.ask(stream_request(kind, 2, 1)).await;
        let head = client.head().await;
        assert!(head.starts_with("HTTP/1.1 200 OK\r\n"), "{head}");
        settle().await;
        client
    }

    /// Opens a stream from the member to member 2 on a scripted socket.
    pub(crate) async fn attach(&self, kind: &str, script: Script) -> Script {
        let before = self.recorder.events("opened").len();
        self.transport.accept(script.socket(), None).unwrap();
        settle().await;
        assert_eq!(self.recorder.events("opened")[before..], [format!("{kind} to 2 opened")]);
        assert!(script.head().starts_with("HTTP/1.1 200 OK\r\n"), "{}", script.head());
        script
    }
}

/// Starts members 1 and 2, and waits until all four streams are open.
pub(crate) async fn pair(network: &Network) -> [Member; 2] {
    pair_with(network, |_| {}).await
}

pub(crate) async fn network_and_pair() -> (Network, [Member; 2]) {
    let network = Network::default();
    (network.clone(), pair(&network).await)
}

pub(crate) async fn pair_with(
    network: &Network,
    set: impl Fn(&mut TransportConfig),
) -> [Member; 2] {
    let members = [1, 2].map(|id| Member::with(id, network, &set));
    introduce(network, &members);
    sleep(ms(200)).await;
    assert_open(&members[0], &members[1]);
    members
}

/// Gives members 1 and 2 the addresses `one` and `two`, and makes each a peer of the other.
pub(crate) fn introduce(network: &Network, [one, two]: &[Member; 2]) {
    network.set(&url("one"), Endpoint::Member(one.transport.clone()));
    network.set(&url("two"), Endpoint::Member(two.transport.clone()));
    one.transport.add_peer(MemberId(2), &[url("two")]).unwrap();
    two.transport.add_peer(MemberId(1), &[url("one")]).unwrap();
}

/// Asserts that all four streams between members 1 and 2 are open.
#[track_caller]
pub(crate) fn assert_open(one: &Member, two: &Member) {
    let events = (one.recorder.events(""), two.recorder.events(""));
    assert!(all_open(&one.peer(2)) && all_open(&two.peer(1)), "{events:#?}");
}

/// Starts member 1 with peer 2, whose address `two` leads to `endpoint`.
pub(crate) fn dialing(endpoint: Endpoint) -> (Network, Member) {
    dialing_with(endpoint, |_| {})
}

pub(crate) fn dialing_with(
    endpoint: Endpoint,
    set: impl FnOnce(&mut TransportConfig),
) -> (Network, Member) {
    let network = Network::default();
    network.set(&url("two"), endpoint);
    let member = Member::with(1, &network, set);
    member.transport.add_peer(MemberId(2), &[url("two")]).unwrap();
    (network, member)
}

/// Starts member 1 with remote 2, whose address `two` leads to `endpoint`.
pub(crate) fn with_remote(endpoint: Endpoint, config: TransportConfig) -> (Member, Network) {
    let network = Network::default();
    network.set(&url("two"), endpoint);
    let member = Member::dialing(config, Arc::new(network.clone()));
    member.transport.add_remote(MemberId(2), &[url("two")]).unwrap();
    (member, network)
}

/// An endpoint that sends this response, and keeps the connection open.
pub(crate) fn responds(response: impl AsRef<[u8]>) -> Endpoint {
    Endpoint::Responds(response.as_ref().to_vec(), None)
}

/// A response with a `Content-Length`. Each of the `headers` ends with a line break.
pub(crate) fn response(status: &str, headers: &str, body: &str) -> String {
    format!("HTTP/1.1 {status}\r\n{headers}Content-Length: {}\r\n\r\n{body}", body.len())
}

/// Waits until a condition holds. The limit only ends a test that would hang.
pub(crate) async fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let waiting = async {
        while !holds() {
            sleep(ms(1)).await;
        }
    };
    assert!(timeout(Duration::from_secs(60), waiting).await.is_ok(), "not in time: {what}");
}

/// Calls `take` until it has returned at least `count` items in all.
pub(crate) async fn gather<T>(
    what: &str,
    count: usize,
    mut take: impl FnMut() -> Vec<T>,
) -> Vec<T> {
    let mut items = Vec::new();
    wait_until(&format!("{count} {what}"), || {
        items.extend(take());
        items.len() >= count
    })
    .await;
    items
}

/// The client's end of a connection to a member.
pub(crate) struct Client(pub(crate) DuplexStream);

impl Client {
    pub(crate) async fn send(&mut self, request: impl AsRef<[u8]>) {
        self.0.write_all(request.as_ref()).await.unwrap();
    }

    /// Sends `request`. Returns the first line and the body of the response.
    pub(crate) async fn exchange(&mut self, request: impl AsRef<[u8]>) -> (String, String) {
        self.send(request).await;
        self.response().await
    }

    pub(crate) async fn head(&mut self) -> String {
        read_head(&mut self.0).await
    }

    /// Reads a whole response. Returns its first line and its body.
    pub(crate) async fn response(&mut self) -> (String, String) {
        let reply = self.reply().await;
        let (head, body) = reply.split_once("\r\n\r\n").unwrap();
        (head.lines().next().unwrap_or_default().to_owned(), body.to_owned())
    }

    /// Reads a whole response.
    pub(crate) async fn reply(&mut self) -> String {
        let head = self.head().await;
        let length = head.lines().find_map(|line| line.strip_prefix("Content-Length: "));
        let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
        self.0.read_exact(&mut body).await.unwrap();
        head + std::str::from_utf8(&body).unwrap()
    }

    /// Reads for `time`. Returns the bytes, and whether the connection was closed.
    pub(crate) async fn read_for(&mut self, time: Duration) -> (Vec<u8>, bool) {
        let mut read = Vec::new();
        let result =
            timeout(time, async { while self.0.read_buf(&mut read).await.unwrap_or(0) > 0 {} });
        let is_closed = result.await.is_ok();
        (read, is_closed)
    }

    /// Waits until the connection is closed, and returns the time.
    pub(crate) async fn closed(&mut self) -> Instant {
        while self.0.read_u8().await.is_ok() {}
        Instant::now()
    }
}

/// A scripted socket whose client requests a stream from member 1 to member 2.
pub(crate) fn script(kind: &str, steps: impl IntoIterator<Item = Step>) -> Script {
    Script::of(&stream_request(kind, 2, 1), steps)
}

/// Starts member 1 with a stream to member 2 on a socket that expects exactly these writes.
pub(crate) async fn writer(kind: &str, steps: impl IntoIterator<Item = Step>) -> (Member, Script) {
    let member = Member::with_peer();
    let script = member.attach(kind, script(kind, steps)).await;
    (member, script)
}

/// Like [`writer`], but the socket responds to all further writes with `then`.
pub(crate) async fn writer_then(
    kind: &str,
    steps: impl IntoIterator<Item = Step>,
    then: Action,
) -> (Member, Script) {
    let member = Member::with_peer();
    let script = member.attach(kind, script(kind, steps).then_always(then)).await;
    (member, script)
}

/// The head with which member 2 posts a message to member 1. `framing` is the header that tells where the body ends.
pub(crate) fn post_head(framing: &str) -> String {
    let head = stream_request(MSGAPP, 2, 1);
    let head = head.replace("GET /raft/stream/msgapp/2", "POST /raft");
    head.replace("Host", &format!("{framing}\r\nHost"))
}

/// The request of member `from` of cluster 7 for a stream of member `to`.
pub(crate) fn stream_request(kind: &str, from: u64, to: u64) -> String {
    format!(
        "GET /raft/stream/{kind}/{from:x} HTTP/1.1\r\n\
         Host: member\r\n\
         X-Etcd-Cluster-Id: 7\r\n\
         X-Min-Cluster-Version: 3.0.0\r\n\
         X-Raft-To: {to:x}\r\n\
         X-Server-From: {from:x}\r\n\
         X-Server-Version: 3.6.0\r\n\r\n"
    )
}

/// The request of member `from` for the `msgapp` stream of member 1, which announces these addresses.
pub(crate) fn announcing(from: u64, urls: &str) -> String {
    let request = stream_request(MSGAPP, from, 1);
    request.replace("X-Raft-To", &format!("X-PeerURLs: {urls}\r\nX-Raft-To"))
}

/// An empty message of term 3.
pub(crate) fn message(message_type: MessageType, from: u64, to: u64) -> Message {
    Message { message_type, from: MemberId(from), to: MemberId(to), term: 3, ..Message::default() }
}

/// A small message. `index` tells it from others.
pub(crate) fn control(message_type: MessageType, from: u64, to: u64, index: u64) -> Message {
    Message { index, ..message(message_type, from, to) }
}

/// A heartbeat from member 1 to 2.
pub(crate) fn heartbeat(index: u64) -> Message {
    control(MessageType::HEARTBEAT, 1, 2, index)
}

/// A `MsgApp` from member 1 to 2 after entry `index`, with entries of these lengths.
pub(crate) fn append(index: u64, lens: &[usize]) -> Message {
    let entries = (index + 1..).zip(lens).map(|(index, &len)| Entry {
        term: 3,
        index,
        data: Some(Bytes::from(vec![index as u8; len])),
        ..Entry::default()
    });
    Message {
        log_term: 3,
        index,
        commit: index,
        entries: entries.collect(),
        ..message(MessageType::APP, 1, 2)
    }
}

/// Consecutive appends of one entry each, of these lengths.
pub(crate) fn appends(lens: &[usize]) -> Vec<Message> {
    (10..).zip(lens).map(|(index, &len)| append(index, &[len])).collect()
}

pub(crate) fn proposal(len: usize) -> Message {
    let entry = Entry { data: Some(Bytes::from(vec![b'p'; len])), ..Entry::default() };
    Message { entries: vec![entry].into(), ..message(MessageType::PROP, 1, 2) }
}

pub(crate) fn snapshot(index: u64, len: usize) -> Message {
    let snapshot = Snapshot {
        data: Some((0..len).map(|at| (at / 7) as u8).collect()),
        metadata: SnapshotMetadata { index, term: 3, ..SnapshotMetadata::default() },
    };
    Message { snapshot: Some(Box::new(snapshot)), ..message(MessageType::SNAP, 1, 2) }
}

pub(crate) fn of_type(messages: &[Message], wanted: MessageType) -> Vec<&Message> {
    messages.iter().filter(|message| message.message_type == wanted).collect()
}

/// Splits an HTTP body into the payloads of its chunks.
pub(crate) fn split_chunks(written: &[u8]) -> Vec<Bytes> {
    let mut rest = Bytes::copy_from_slice(written);
    let mut chunks = Vec::new();
    while !rest.is_empty() {
        let line = rest.windows(2).position(|bytes| bytes == b"\r\n").unwrap();
        let size = String::from_utf8(rest.split_to(line).to_vec()).unwrap();
        let len = usize::from_str_radix(&size, 16).unwrap();
        assert_eq!(size, format!("{len:x}"), "Go writes lower-case digits without leading zeros");
        assert_ne!(len, 0, "the body ends");
        rest = rest.split_off(2);
        chunks.push(rest.split_to(len));
        assert_eq!(rest.split_to(2), b"\r\n"[..]);
    }
    chunks
}

fn codec_config() -> codec::CodecConfig {
    let mut config = codec::CodecConfig::new(MemberId(2), MemberId(1));
    config.dialect = Dialect::V3_6;
    config
}

/// Returns `message` as a frame of the `message` stream.
pub(crate) fn frame(message: &Message) -> Vec<u8> {
    connection::encoded(message, codec_config())
}

/// Returns `payload` as one chunk of an HTTP body.
pub(crate) fn chunk(payload: &[u8]) -> Vec<u8> {
    [format!("{:x}\r\n", payload.len()).as_bytes(), payload, b"\r\n"].concat()
}

/// Decodes the chunks of a stream. No frame may lie across two chunks.
pub(crate) fn decode_chunks(kind: &str, chunks: &[Bytes]) -> Vec<Vec<(FrameKind, Message)>> {
    let mut msgapp = MsgAppV2::<Message>::new(codec_config());
    let mut stream = MessageStream::<Message>::new(codec_config());
    let mut frames = Vec::new();
    for chunk in chunks {
        let mut bytes = BytesMut::from(&chunk[..]);
        let mut held = Vec::new();
        loop {
            let frame = match kind {
                MSGAPP => msgapp.decode(&mut bytes).unwrap(),
                _ => stream.decode(&mut bytes).unwrap(),
            };
            let Some(frame) = frame else { break };
            held.push((frame.kind, frame.message));
        }
        assert!(bytes.is_empty(), "a frame lies across two chunks");
        frames.push(held);
    }
    frames
}

/// Decodes the body of a stream into the frames of each chunk.
pub(crate) fn decode_frames(kind: &str, written: &[u8]) -> Vec<Vec<(FrameKind, Message)>> {
    decode_chunks(kind, &split_chunks(written))
}

/// Decodes the body of a stream into the messages of each chunk. The writer makes one chunk per batch.
pub(crate) fn decode_batches(kind: &str, written: &[u8]) -> Vec<Vec<Message>> {
    let messages = |frames: Vec<(FrameKind, Message)>| {
        frames.into_iter().map(|(_, message)| message).collect()
    };
    decode_frames(kind, written).into_iter().map(messages).collect()
}

/// Dials these sockets, each once, the last first.
struct Sockets(Mutex<Vec<BoxSocket>>);

impl Dial for Sockets {
    fn dial(&self, _: &PeerUrl) -> DialFuture {
        let socket = self.0.lock().unwrap().pop();
        Box::pin(async { socket.ok_or_else(|| ErrorKind::ConnectionRefused.into()) })
    }
}
