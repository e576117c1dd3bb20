//! Snapshots that are sent as requests, with a database.

use super::support::*;
use raftwire::transport::SnapshotBody;
use std::io::{self, Read, Seek, SeekFrom, Write};

/// The largest piece that is read and written at once.
const PIECE: usize = 256 << 10;

pub(crate) fn database(len: usize) -> Vec<u8> {
    (0..len).map(|at| (at / 11 + at) as u8).collect()
}

/// A body whose reader returns these bytes.
pub(crate) fn body(bytes: Vec<u8>) -> SnapshotBody {
    let len = bytes.len() as u64;
    SnapshotBody::new(io::Cursor::new(bytes), len)
}

/// Sends snapshots as they are sent to etcd. `snapshot_parts` has the same cases in parts.
fn as_one_request(config: &mut TransportConfig) {
    config.snapshot_limits.set_sends_parts(false);
}

/// Waits until a condition holds. Virtual time stops while a thread blocks, so this measures real time.
#[allow(clippy::disallowed_methods, reason = "a test may ask the clock")]
async fn spin_until(what: &str, mut holds: impl FnMut() -> bool) {
    let start = std::time::Instant::now();
    while !holds() {
        assert!(start.elapsed() < Duration::from_secs(30), "not in time: {what}");
        tokio::task::yield_now().await;
    }
}

/// Lets the other tasks run. `settle` would hang, because virtual time stops while a thread blocks.
async fn yield_times(count: usize) {
    for _ in 0..count {
        tokio::task::yield_now().await;
    }
}

/// Waits for the outcome of the next snapshot.
pub(crate) async fn outcome(member: &Member) -> &'static str {
    let mut outcomes = Vec::new();
    spin_until("an outcome", || {
        outcomes = member.recorder.snapshots();
        !outcomes.is_empty()
    })
    .await;
    assert_eq!(outcomes.len(), 1);
    outcomes[0]
}

/// Sends a small snapshot with this body to member 2, and waits for the outcome.
pub(crate) async fn transfer(member: &Member, body: SnapshotBody) -> &'static str {
    member.transport.send_snapshot(&snapshot(9, 10), body).unwrap();
    outcome(member).await
}

#[tokio::test(start_paused = true)]
async fn sends_the_message_and_the_whole_database() {
    let [one, two] = pair(&Network::default()).await;
    for (index, len) in (1..).zip([0, 1, PIECE - 1, PIECE, PIECE + 1, 5 * PIECE + 7]) {
        let (sent, expected) = (snapshot(index, len / 9), database(len));
        one.transport.send_snapshot(&sent, body(expected.clone())).unwrap();
        assert_eq!(outcome(&one).await, "written", "{len} bytes");
        assert!(two.recorder.databases() == [Ok(expected)], "{len} bytes");
        assert!(two.recorder.messages() == [sent], "{len} bytes");
    }
    assert_eq!(one.recorder.events("post"), [""; 0]);
    for stats in [one.peer(2).snapshots_sent, two.peer(1).snapshots_received] {
        assert_eq!((stats.in_flight, stats.succeeded, stats.failed), (0, 6, 0));
        assert_eq!(stats.bytes, 8 * PIECE as u64 + 8);
    }
}

/// How a reader ends.
type End = fn() -> io::Result<usize>;

/// A reader that returns `left` bytes.
struct Failing {
    left: usize,
    then: End,
}

impl Read for Failing {
    fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
        if self.left == 0 {
            return (self.then)();
        }
        let len = room.len().min(self.left).min(10_000);
        self.left -= len;
        Ok(len)
    }
}

#[tokio::test(start_paused = true)]
async fn the_peer_discards_an_incomplete_database() {
    let [one, two] = pair_with(&Network::default(), as_one_request).await;
    let announced = 3 * PIECE;
    let fail = || Err(io::Error::other("bad disk"));
    let cases: [(usize, End, &str); 6] = [
        (0, fail, "bad disk"),
        (announced - 1, fail, "bad disk"),
        (announced, fail, "bad disk"),
        (announced - 1, || Ok(0), "fewer bytes"),
        (announced + 1, || Ok(0), "more bytes"),
        (announced, || panic!("a reader panics"), "a reader panics"),
    ];
    for (left, then, reason) in cases {
        let reader = Failing { left, then };
        let body = SnapshotBody::new(reader, announced as u64);
        assert_eq!(transfer(&one, body).await, "lost", "{reason} after {left}");
        let errors = one.recorder.events("post to 2 failed: Snapshot");
        assert!(errors.last().unwrap().contains(reason), "{errors:?}");
        let mut databases = Vec::new();
        spin_until("the end of the reader", || {
            databases.extend(two.recorder.databases());
            !databases.is_empty()
        })
        .await;
        assert_eq!(databases, [Err(ErrorKind::UnexpectedEof)], "{reason} after {left}");
    }
    settle().await;
    assert_eq!(two.recorder.messages(), []);
}

#[tokio::test(start_paused = true)]
async fn refuses_what_cannot_be_sent() {
    let network = Network::default();
    let one = Member::start(1, &network);
    let send = |message: &Message| one.transport.send_snapshot(message, body(vec![1]));
    assert_eq!(send(&snapshot(9, 10)), Err(SendError::UnknownPeer));
    network.set(&url("two"), Endpoint::Silent);
    one.transport.add_peer(MemberId(2), &[url("two")]).unwrap();
    assert_eq!(send(&append(9, &[10])), Err(SendError::WrongMethod));
    assert_eq!(one.transport.send(&snapshot(9, 10)), Err(SendError::WrongMethod));
    for _ in 0..2 {
        send(&snapshot(9, 10)).unwrap();
    }
    assert_eq!(send(&snapshot(9, 10)), Err(SendError::QueueFull));
    one.transport.stop().await;
    assert_eq!(one.recorder.snapshots(), ["lost"; 2]);
    assert_eq!(send(&snapshot(9, 10)), Err(SendError::Stopped));
}

/// A peer that accepts the snapshot must answer in time, and one that accepts nothing must fail earlier.
#[tokio::test(start_paused = true)]
async fn a_silent_peer_is_given_up() {
    let (_network, one) = dialing_with(Endpoint::Silent, as_one_request);
    for (len, seconds, reason) in [(10, 120..=121, "ReadTimeout"), (1 << 20, 5..=7, "WriteTimeout")]
    {
        let start = Instant::now();
        one.transport.send_snapshot(&snapshot(9, 10), body(database(len))).unwrap();
        while one.recorder.snapshots().is_empty() {
            sleep(ms(100)).await;
        }
        assert!(seconds.contains(&start.elapsed().as_secs()), "{:?}", start.elapsed());
        assert_eq!(one.recorder.events(reason).len(), 1, "{:?}", one.recorder.events("post"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_ends_when_its_peer_is_removed_or_a_member_stops() {
    for ending in ["remove", "stop the sender", "stop the receiver"] {
        let [one, two] = pair_with(&Network::default(), as_one_request).await;
        // The reader blocks until the test ends.
        let (release, released) = std::sync::mpsc::channel::<()>();
        let reader = Read::chain(io::Cursor::new(database(PIECE)), ReadUntil(released));
        let body = SnapshotBody::new(reader, 2 * PIECE as u64);
        one.transport.send_snapshot(&snapshot(9, 10), body).unwrap();
        spin_until("the request", || two.peer(1).snapshots_received.in_flight == 1).await;
        yield_times(1000).await;
        match ending {
            "remove" => one.transport.remove_peer(MemberId(2)),
            "stop the sender" => one.transport.stop().await,
            _ => two.transport.stop().await,
        }
        assert_eq!(outcome(&one).await, "lost", "{ending}");
        drop(release);
        spin_until("the end of the reader", || !two.recorder.databases().is_empty()).await;
        assert_eq!(two.recorder.messages(), []);
    }
}

/// Blocks until the sender is dropped, and then fails.
struct ReadUntil(std::sync::mpsc::Receiver<()>);

impl Read for ReadUntil {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        let _ = self.0.recv();
        Err(ErrorKind::Other.into())
    }
}

/// The responses of an etcd 3.4.23.
const TRANSCRIPTS: &str = include_str!("../../../testdata/vectors/http-transcripts.txt");

/// Returns a captured response without its date.
pub(crate) fn captured(name: &str) -> String {
    let start = format!("=== {name}\n");
    let (_, case) = TRANSCRIPTS.split_once(&start).unwrap();
    let (reply, _) = case.split_once("<<(").unwrap();
    without_date(&reply.replace("\\r\\n\n", "\r\n"))
}

pub(crate) fn without_date(reply: &str) -> String {
    let is_kept = |line: &&str| !line.starts_with("Date: ");
    reply.split_inclusive('\n').filter(is_kept).collect()
}

/// Starts member 1 in the cluster of the transcripts.
fn receiver(set: impl FnOnce(&mut TransportConfig)) -> Member {
    Member::with_peer_and(|config| {
        config.cluster = ClusterId(0xcdf8_1819_4e3a_8c32);
        set(config);
    })
}

/// A request from member 2. The body is one chunk.
fn request(body: &[u8]) -> Vec<u8> {
    let head = b"POST /raft/snapshot HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\
        X-Etcd-Cluster-Id: cdf818194e3a8c32\r\nX-Min-Cluster-Version: 3.0.0\r\nX-Server-From: 2\r\n\
        X-Server-Version: 3.4.23\r\n\r\n";
    let body = if body.is_empty() { Vec::new() } else { chunk(body) };
    [head, &body[..], LAST_CHUNK].concat()
}

fn small_request() -> Vec<u8> {
    request(&frame(&to_one(snapshot(9, 10))))
}

/// Sends [`small_request`] without its last chunk.
async fn begin_snapshot(member: &Member, from: Option<&str>) -> Client {
    let mut client = member.connect_from(from);
    client.send(small_request().strip_suffix(LAST_CHUNK).unwrap()).await;
    yield_times(100).await;
    client
}

fn to_one(message: Message) -> Message {
    Message { from: MemberId(2), to: MemberId(1), ..message }
}

#[tokio::test(start_paused = true)]
async fn answers_as_etcd_does() {
    let member = receiver(|config| config.snapshot_limits.message_bytes_max = 1 << 20);
    let ok = [&frame(&to_one(snapshot(9, 10)))[..], &database(100)].concat();
    let mut client = member.connect();
    for (name, body) in [
        ("snapshot ok", &ok[..]),
        ("snapshot again same index", &ok),
        ("snapshot wrong type", &frame(&to_one(append(9, &[10])))),
        ("snapshot empty", &[]),
        ("snapshot truncated msg", &ok[..20]),
        ("snapshot garbage msg", b"\0\0\0\0\0\0\0\x04\xff\xff\xff\xff"),
        ("snapshot too long", b"\0\0\0\0\0\x10\0\x01"),
    ] {
        let expected = captured(name);
        client.send(request(body)).await;
        assert_eq!(without_date(&client.reply().await), expected, "{name}");
    }
    assert!(member.recorder.databases() == vec![Ok(database(100)); 2]);
    assert_eq!(member.recorder.messages().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn refuses_snapshots_that_raft_cannot_process() {
    let member = receiver(|_| {});
    member.transport.remove_peer(MemberId(0xdead));
    let removed = Message { from: MemberId(0xdead), ..to_one(snapshot(9, 10)) };
    let elsewhere = Message { to: MemberId(5), ..to_one(snapshot(9, 10)) };
    let without = to_one(message(MessageType::SNAP, 2, 1));
    for (message, status, text) in [
        (removed, 500, "process raft message (cannot process message from removed member)"),
        (elsewhere, 500, "process raft message (cannot process message to mismatch member)"),
        (without, 400, "decode raft message (the message has no snapshot)"),
    ] {
        let (line, body) = member.connect().exchange(request(&frame(&message))).await;
        assert!(line.starts_with(&format!("HTTP/1.1 {status} ")), "{line}");
        assert_eq!(body, format!("failed to {text}\n"));
    }
    assert_eq!(member.recorder.databases(), []);
    assert_eq!(member.recorder.messages(), []);
}

/// The peer refuses a snapshot before it has received all of it. The sender still learns the reason.
#[tokio::test(start_paused = true)]
async fn an_early_refusal_ends_the_request() {
    let two = Member::with(2, &Network::default(), |config| config.cluster = ClusterId(8));
    let (_network, one) = dialing(Endpoint::Member(two.transport.clone()));
    assert_eq!(transfer(&one, body(database(20 * PIECE))).await, "lost");
    assert_eq!(one.recorder.events("post to 2"), ["post to 2 failed: ClusterMismatch"]);
}

#[tokio::test(start_paused = true)]
async fn refuses_a_database_above_the_limit_and_tells_the_sender() {
    let limit = |config: &mut TransportConfig| {
        config.snapshot_limits.database_bytes_max = PIECE as u64;
    };
    let [one, two] = pair_with(&Network::default(), limit).await;
    assert_eq!(transfer(&one, body(database(PIECE))).await, "written");
    assert!(two.recorder.databases() == [Ok(database(PIECE))]);
    for len in [PIECE + 1, 20 * PIECE] {
        assert_eq!(transfer(&one, body(database(len))).await, "lost", "{len} bytes");
        assert_eq!(two.recorder.databases(), [Err(ErrorKind::FileTooLarge)]);
    }
    let text = format!(
        "failed to save KV snapshot (the database is larger than this member allows): \
         the limit is {PIECE} bytes (SnapshotLimits::database_bytes_max)"
    );
    let expected = format!("post to 2 failed: Status(500, {text:?})");
    assert_eq!(one.recorder.events("post to 2"), [&expected[..]; 2]);
}

#[tokio::test(start_paused = true)]
async fn receives_a_limited_number_at_once() {
    let member = receiver(|config| config.snapshot_limits.receiving_max = 1);
    let mut first = begin_snapshot(&member, None).await;
    let mut second = member.ask(small_request()).await;
    assert_eq!(second.response().await.1, "too many snapshots\n");
    assert_eq!(first.exchange(LAST_CHUNK).await.0, "HTTP/1.1 204 No Content");
    assert_eq!(member.connect().exchange(small_request()).await.0, "HTTP/1.1 204 No Content");
}

#[tokio::test(start_paused = true)]
async fn newer_connections_do_not_end_a_snapshot() {
    let member = receiver(|config| config.connections_max = 2);
    let mut sender = begin_snapshot(&member, None).await;
    let newer: Vec<_> = (0..10).map(|_| member.connect()).collect();
    spin_until("evictions", || member.recorder.events("too many connections").len() == 8).await;
    assert_eq!(sender.exchange(LAST_CHUNK).await.0, "HTTP/1.1 204 No Content");
    // Afterwards the connection is the oldest one without a stream.
    drop(newer);
    settle().await;
    let _newer = [member.connect(), member.connect()];
    let start = Instant::now();
    assert!(sender.closed().await - start <= ms(1));
}

/// A client that sends a byte a second must not keep others from sending their snapshots.
#[tokio::test(start_paused = true)]
async fn a_slow_client_loses_the_place_of_its_snapshot() {
    let member = receiver(|config| config.snapshot_limits.receiving_max = 1);
    let request = request(&frame(&to_one(snapshot(9, 1000))));
    let mut slow = member.ask(&request[..request.len() - 500]).await;
    for byte in &request[request.len() - 500..][..6] {
        assert_eq!(member.recorder.events("refused"), [""; 0]);
        sleep(ms(1000)).await;
        let _ = slow.0.write_all(&[*byte]).await;
    }
    assert!(slow.response().await.1.contains("less than 64 KiB received in 5s"));
    assert_eq!(member.connect().exchange(&request).await.0, "HTTP/1.1 204 No Content");
}

#[tokio::test(start_paused = true)]
async fn strangers_do_not_take_the_places_of_peers() {
    let member = receiver(|config| config.snapshot_limits.receiving_max = 1);
    member.transport.add_peer(MemberId(3), &[url("10.0.0.3")]).unwrap();
    let _stranger = begin_snapshot(&member, Some("10.1.0.1")).await;
    let mut peer = member.ask_from("10.0.0.3", small_request()).await;
    assert_eq!(peer.response().await.0, "HTTP/1.1 204 No Content");
}

#[tokio::test(start_paused = true)]
async fn a_removed_peer_loses_the_place_of_its_snapshot() {
    let member = receiver(|config| config.snapshot_limits.receiving_max = 1);
    member.add_undialed_peer(3);
    let mut removed = begin_snapshot(&member, None).await;
    member.transport.remove_peer(MemberId(2));
    removed.closed().await;
    let text = String::from_utf8_lossy(&small_request()).into_owned();
    let mut next = member.ask(text.replace("X-Server-From: 2", "X-Server-From: 3")).await;
    // The message names the removed member.
    assert!(next.response().await.1.contains("removed member"));
}

/// Over TCP, the kernel sends the file.
#[tokio::test]
async fn sends_a_file_over_tcp() {
    let one = Member::of(config_with(1, as_one_request));
    let (two, url) = Member::listening(default_config(2));
    one.transport.add_peer(MemberId(2), &[url]).unwrap();
    for len in [0, 1, 9 << 20] {
        let expected = database(len);
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(b"skipped").unwrap();
        file.write_all(&expected).unwrap();
        for (changed_len, is_whole) in [(0, true), (1, false), (-1, false)] {
            if len == 0 && changed_len < 0 {
                continue;
            }
            file.set_len(len as u64 + 7).unwrap();
            file.seek(SeekFrom::Start(7)).unwrap();
            let body = SnapshotBody::file(file.try_clone().unwrap()).unwrap();
            if changed_len != 0 {
                file.set_len((len as i64 + 7 + changed_len) as u64).unwrap();
            }
            one.transport.send_snapshot(&snapshot(9, 10), body).unwrap();
            let outcomes = gather("outcomes", 1, || one.recorder.snapshots()).await;
            let databases = gather("databases", 1, || two.recorder.databases()).await;
            let case = format!("{len} bytes, then {changed_len} more");
            assert_eq!(outcomes, [if is_whole { "written" } else { "lost" }], "{case}");
            // The end of the connection may reach the receiver as a reset.
            match &databases[..] {
                [Ok(received)] => assert!(is_whole && *received == expected, "{case}"),
                [Err(_)] => assert!(!is_whole, "{case}"),
                _ => panic!("{case}: {} databases", databases.len()),
            }
        }
    }
}

/// A new member may need a snapshot before it is a peer.
#[tokio::test(start_paused = true)]
async fn a_remote_receives_snapshots() {
    let two = Member::start(2, &Network::default());
    let (one, _network) = with_remote(Endpoint::Member(two.transport.clone()), default_config(1));
    assert_eq!(transfer(&one, body(database(100))).await, "written");
    assert!(two.recorder.databases() == [Ok(database(100))]);
}

/// The peer does not know this member, so it refuses the streams.
#[tokio::test(start_paused = true)]
async fn an_accepted_snapshot_makes_the_peer_active() {
    let two = Member::start(2, &Network::default());
    let (_network, one) = dialing(Endpoint::Member(two.transport.clone()));
    sleep(ms(2000)).await;
    assert_eq!(one.peer(2).disconnections, 0);
    assert_eq!(transfer(&one, body(database(100))).await, "written");
    // The next refusal makes it inactive again.
    sleep(ms(2000)).await;
    assert_eq!(one.peer(2).disconnections, 1);
}
