//! Snapshots between two members of raftwire: in parts, limited, canceled, and over connections that break.

use super::snapshots::{body, database};
use super::support::*;
use raftwire::GroupId;
use raftwire::transport::{
    ConnectionError, MessageHandler, SentSnapshot, SnapshotBody, SnapshotReader,
};
use std::assert_matches;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

const TWO: MemberId = MemberId(2);

/// What a link does to the bytes from member 1, each time another `every` of them have passed.
#[derive(Clone, Copy)]
enum Fault {
    None,
    Breaks {
        every: usize,
    },
    FlipsABit {
        every: usize,
    },
    /// Ends a connection on which member 1 has sent nothing for 10 s.
    ResetsIdle,
    /// Takes 1 MiB at once, and passes it on slowly. So the sender sees no progress meanwhile.
    Slow {
        kib_per_second: u64,
    },
}

/// The way from member 1 to member 2.
struct Link {
    to: Mutex<Transport<Message>>,
    fault: Fault,
    passed: Arc<AtomicUsize>,
    /// A dead link drops all bytes from member 1.
    is_dead: Arc<AtomicBool>,
}

impl Link {
    /// Waits until a snapshot is on its way.
    async fn begun(&self) {
        wait_until("the first bytes", || self.passed.load(Relaxed) > 100_000).await;
    }
}

impl Dial for Link {
    fn dial(&self, _: &PeerUrl) -> DialFuture {
        let scale = if let Fault::Slow { .. } = self.fault { 64 } else { 1 };
        let ((near, near_end), (far_end, far)) =
            (tokio::io::duplex(scale.max(4) * (16 << 10)), tokio::io::duplex(64 << 10));
        let accepted = self.to.lock().unwrap().accept(Box::new(far), None);
        let (fault, passed, is_dead) = (self.fault, self.passed.clone(), self.is_dead.clone());
        tokio::spawn(async move {
            let (mut from_near, mut to_near) = tokio::io::split(near_end);
            let (mut from_far, mut to_far) = tokio::io::split(far_end);
            let forward = async {
                let mut piece = vec![0; scale * (16 << 10)];
                let idle = if let Fault::ResetsIdle = fault { ms(10_000) } else { Duration::MAX };
                while let Ok(Ok(len @ 1..)) = timeout(idle, from_near.read(&mut piece)).await {
                    let before = passed.fetch_add(len, Relaxed);
                    let is_due = |every| (before + len) / every > before / every;
                    match fault {
                        _ if is_dead.load(Relaxed) => continue,
                        Fault::Breaks { every } if is_due(every) => return,
                        Fault::FlipsABit { every } if is_due(every) => piece[len - 1] ^= 1,
                        _ => {}
                    }
                    for bytes in piece[..len].chunks(16 << 10) {
                        if to_far.write_all(bytes).await.is_err() {
                            return;
                        }
                        if let Fault::Slow { kib_per_second } = fault {
                            sleep(ms(bytes.len() as u64 * 1000 / (kib_per_second << 10))).await;
                        }
                    }
                }
            };
            tokio::select! {
                () = forward => {}
                _ = tokio::io::copy(&mut from_far, &mut to_near) => {}
            }
        });
        Box::pin(async { accepted.map(|()| Box::new(near) as BoxSocket).map_err(io::Error::other) })
    }
}

fn connect(fault: Fault, set: impl Fn(&mut TransportConfig)) -> (Member, Member, Arc<Link>) {
    connect_to(Member::of(default_config(2)), fault, set)
}

fn connect_to(
    two: Member,
    fault: Fault,
    set: impl Fn(&mut TransportConfig),
) -> (Member, Member, Arc<Link>) {
    let (one, link) = sender_to(&two.transport, fault, set);
    (one, two, link)
}

fn sender_to(
    two: &Transport<Message>,
    fault: Fault,
    set: impl Fn(&mut TransportConfig),
) -> (Member, Arc<Link>) {
    let (passed, is_dead) = Default::default();
    let link = Arc::new(Link { to: two.clone().into(), fault, passed, is_dead });
    let mut config = config_with(1, |config| config.redial.wait_min = ms(1));
    set(&mut config);
    let one = Member::dialing(config, link.clone());
    one.transport.add_remote(TWO, &[url("two")]).unwrap();
    (one, link)
}

fn send(member: &Member, body: SnapshotBody) -> SentSnapshot {
    member.transport.send_snapshot_in(GroupId(0), TWO, &snapshot(9, 10), body).unwrap()
}

fn endless() -> SnapshotBody {
    SnapshotBody::until_end(io::repeat(7))
}

fn slow(config: &mut TransportConfig) {
    config.snapshot_limits.bytes_per_second = Some(1 << 20);
}

fn slow_with(sends_parts: bool) -> impl Fn(&mut TransportConfig) {
    move |config| {
        slow(config);
        config.snapshot_limits.set_sends_parts(sends_parts);
    }
}

#[tokio::test]
async fn parts_shrink_if_both_members_compress_and_survive_faults() {
    let random = super::compression::noise(1 << 20);
    // Each byte of the first 4 MiB has two random bits.
    let letters = super::compression::noise(4 << 20).into_iter().map(|byte| byte & 3);
    let expected: Vec<u8> = letters.chain(random).collect();
    let (breaks, flips) = (Fault::Breaks { every: 900_000 }, Fault::FlipsABit { every: 900_000 });
    for (compresses, fault, passed) in [
        ([true, true], Fault::None, 2 << 20..3 << 20),
        ([true, false], Fault::None, 5 << 20..6 << 20),
        ([false, true], Fault::None, 5 << 20..6 << 20),
        ([true, true], breaks, 2 << 20..usize::MAX),
        ([true, true], flips, 2 << 20..usize::MAX),
    ] {
        let two = Member::of(config_with(2, |it| it.compresses = compresses[1]));
        let (one, two, link) = connect_to(two, fault, |it| it.compresses = compresses[0]);
        send(&one, body(expected.clone())).outcome().await.unwrap();
        assert!(two.recorder.databases() == [Ok(expected.clone())]);
        assert!(passed.contains(&link.passed.load(Relaxed)), "{compresses:?}: {:?}", link.passed);
    }
}

#[tokio::test]
async fn continues_where_a_broken_connection_left_it() {
    let (one, two, link) = connect(Fault::Breaks { every: 3 << 20 }, |_| {});
    let expected = database(16 << 20);
    send(&one, body(expected.clone())).outcome().await.unwrap();
    assert!(two.recorder.databases() == [Ok(expected)]);
    assert_eq!((one.recorder.snapshots(), two.recorder.messages().len()), (vec!["written"], 1));
    let passed = link.passed.load(Relaxed);
    assert!(passed < 24 << 20, "{passed} bytes were sent");
}

#[tokio::test]
async fn repeats_a_damaged_part() {
    let (one, two, _) = connect(Fault::FlipsABit { every: 1_500_000 }, |_| {});
    let expected = database(2 << 20);
    send(&one, body(expected.clone())).outcome().await.unwrap();
    assert!(two.recorder.databases() == [Ok(expected)]);
    assert_eq!(two.recorder.events("422")[0], "refused Some(422): wrong checksum\n");
}

#[tokio::test]
async fn gives_up_if_no_part_gets_through() {
    let (one, two, _) = connect(Fault::Breaks { every: 100_000 }, |it| it.timeouts.resume = ms(50));
    send(&one, body(database(1 << 20))).outcome().await.unwrap_err();
    assert_eq!((one.recorder.snapshots(), two.recorder.messages()), (vec!["lost"], vec![]));
}

#[tokio::test]
async fn a_receiver_that_has_restarted_ends_the_snapshot() {
    let (one, two, link) = connect(Fault::None, slow);
    let sent = send(&one, endless());
    link.begun().await;
    let restarted = Member::of(default_config(2));
    *link.to.lock().unwrap() = restarted.transport.clone();
    two.transport.stop().await;
    let error = sent.outcome().await.unwrap_err();
    assert_matches!(*error, ConnectionError::Status(404 | 500, _));
    wait_until("the receiver", || two.recorder.databases().first().is_some_and(Result::is_err))
        .await;
}

#[tokio::test]
async fn cancels_one_snapshot_and_not_the_other() {
    for sends_parts in [true, false] {
        let (one, two, link) = connect(Fault::None, slow_with(sends_parts));
        let canceled = send(&one, endless());
        link.begun().await;
        let other = send(&one, body(database(100_000)));
        canceled.cancel();
        assert_matches!(*canceled.outcome().await.unwrap_err(), ConnectionError::Canceled);
        other.outcome().await.unwrap();
        assert_eq!(one.recorder.snapshots(), ["lost", "written"]);
        let mut databases = gather("databases", 2, || two.recorder.databases()).await;
        assert_eq!(databases.len(), 2);
        databases.retain(Result::is_ok);
        assert!(databases == [Ok(database(100_000))] && two.recorder.messages().len() == 1);
    }
}

#[tokio::test]
async fn all_snapshots_share_the_rate_and_need_no_length() {
    for sends_parts in [true, false] {
        let (one, two, _) = connect(Fault::None, slow_with(sends_parts));
        let start = Instant::now();
        let unknown = |len| SnapshotBody::until_end(io::Cursor::new(database(len)));
        for sent in [send(&one, unknown(300_000)), send(&one, unknown(300_000))] {
            sent.outcome().await.unwrap();
        }
        // The first piece of 32 KiB leaves at once.
        assert!(start.elapsed() >= ms(530), "{:?}", start.elapsed());
        send(&one, unknown(0)).outcome().await.unwrap();
        assert!(two.recorder.databases() == [300_000, 300_000, 0].map(|len| Ok(database(len))));
    }
}

#[tokio::test]
async fn a_body_that_fails_is_never_taken_for_whole() {
    let (one, two, _) = connect(Fault::None, |_| {});
    let short = SnapshotBody::new(io::Cursor::new(database(1 << 20)), (1 << 20) + 1);
    let error = send(&one, short).outcome().await.unwrap_err();
    assert!(error.to_string().contains("fewer bytes"), "{error}");
    wait_until("the receiver", || two.recorder.databases() == [Err(ErrorKind::UnexpectedEof)])
        .await;
    assert_eq!(two.recorder.messages(), []);
}

#[tokio::test(start_paused = true)]
async fn without_threads_the_handler_gets_only_whole_databases_that_fit_in_memory() {
    /// Panics if another thread reads it.
    struct Bound(std::thread::ThreadId, io::Cursor<Vec<u8>>);

    impl io::Read for Bound {
        fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
            assert_eq!(std::thread::current().id(), self.0);
            io::Read::read(&mut self.1, room)
        }
    }

    const LIMIT: usize = 1 << 20;
    let bound = |len| Bound(std::thread::current().id(), io::Cursor::new(database(len)));
    for sends_parts in [true, false] {
        let set = |config: &mut TransportConfig| {
            let limits = &mut config.snapshot_limits;
            limits.uses_threads = false;
            limits.set_sends_parts(sends_parts);
            limits.message_bytes_max = LIMIT as u64;
        };
        let (one, two, _) = connect_to(Member::of(config_with(2, set)), Fault::None, set);
        let error =
            send(&one, SnapshotBody::until_end(bound(LIMIT + 1))).outcome().await.unwrap_err();
        assert!(error.to_string().contains("raise message_bytes_max"), "{error}");
        send(&one, SnapshotBody::new(bound(LIMIT / 2), LIMIT as u64)).outcome().await.unwrap_err();
        let mut panics = bound(1);
        panics.0 = std::thread::scope(|scope| scope.spawn(|| {}).thread().id());
        let error = send(&one, SnapshotBody::until_end(panics)).outcome().await.unwrap_err();
        assert!(error.to_string().contains("the reader panicked"), "{error}");
        for len in [0, LIMIT] {
            send(&one, SnapshotBody::until_end(bound(len))).outcome().await.unwrap();
        }
        assert!(two.recorder.databases() == [0, LIMIT].map(|len| Ok(database(len))));
        assert_eq!(two.recorder.messages().len(), 2);
    }
}

#[tokio::test]
async fn sends_a_file_from_its_position() {
    let ((one, two, _), expected) = (connect(Fault::None, |_| {}), database(1 << 20));
    let mut file = tempfile::tempfile().unwrap();
    io::Write::write_all(&mut file, &expected).unwrap();
    io::Seek::seek(&mut file, io::SeekFrom::Start(7)).unwrap();
    send(&one, SnapshotBody::file(file).unwrap()).outcome().await.unwrap();
    assert!(two.recorder.databases() == [Ok(expected[7..].to_vec())]);
}

#[tokio::test]
async fn the_peer_discards_a_file_that_has_changed() {
    for sends_parts in [true, false] {
        let (one, two, _) =
            connect(Fault::None, |it| it.snapshot_limits.set_sends_parts(sends_parts));
        let mut file = tempfile::tempfile().unwrap();
        file.set_len(1 << 20).unwrap();
        file.set_modified(std::time::UNIX_EPOCH).unwrap();
        let body = SnapshotBody::file(file.try_clone().unwrap()).unwrap();
        io::Write::write_all(&mut file, b"new").unwrap();
        io::Seek::rewind(&mut file).unwrap();
        let error = send(&one, body).outcome().await.unwrap_err();
        assert!(error.to_string().contains("the file has changed"), "{error}");
        assert!(two.recorder.databases().iter().all(Result::is_err));
        assert_eq!(two.recorder.messages(), []);
    }
}

#[tokio::test]
async fn a_snapshot_ends_when_its_peer_is_removed_or_a_member_stops() {
    for ending in ["remove", "stop the sender", "stop the receiver"] {
        let (one, two, link) = connect(Fault::None, |config| {
            slow(config);
            config.timeouts.resume = ms(100);
        });
        let sent = send(&one, endless());
        link.begun().await;
        match ending {
            "remove" => one.transport.remove_peer(TWO),
            "stop the sender" => one.transport.stop().await,
            _ => two.transport.stop().await,
        }
        assert!(sent.outcome().await.is_err(), "{ending}");
        assert_eq!(one.recorder.snapshots(), ["lost"], "{ending}");
        two.transport.stop().await;
        wait_until("the receiver", || matches!(two.recorder.databases()[..], [Err(_)])).await;
        assert_eq!(two.recorder.messages(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_peer_is_given_up_before_the_body_is_read() {
    let start = Instant::now();
    let (_network, one) = dialing(Endpoint::Silent);
    assert!(send(&one, endless()).outcome().await.is_err());
    assert_eq!(start.elapsed().as_secs(), 5);
}

#[tokio::test]
async fn the_sender_learns_why_the_receiver_refuses() {
    let small = config_with(2, |config| config.snapshot_limits.database_bytes_max = 1 << 20);
    let (one, _two, _) = connect_to(Member::of(small), Fault::None, |_| {});
    let error = send(&one, endless()).outcome().await.unwrap_err();
    assert!(error.to_string().contains("larger than this member allows"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_does_not_know_parts_gets_one_request() {
    let (one, network) =
        with_remote(responds(response("404 Not Found", "", "")), default_config(1));
    send(&one, SnapshotBody::empty()).outcome().await.unwrap_err();
    let lines: Vec<_> = network.requests().into_iter().map(|(_, line)| line).collect();
    assert_eq!(lines, ["POST /raftwire/snapshot/open HTTP/1.1", "POST /raft/snapshot HTTP/1.1"]);
}

fn without_threads(config: &mut TransportConfig) {
    config.snapshot_limits.uses_threads = false;
}

/// Returns a body whose reader waits for so many seconds before each MiB.
fn pausing(pauses: &'static [u64]) -> SnapshotBody {
    let (reader, mut writer) = tokio::io::duplex(64 << 10);
    tokio::spawn(async move {
        for (seconds, bytes) in pauses.iter().zip(database(pauses.len() << 20).chunks(1 << 20)) {
            sleep(Duration::from_secs(*seconds)).await;
            let _ = writer.write_all(bytes).await;
        }
    });
    SnapshotBody::from_async(reader, None)
}

#[tokio::test(start_paused = true)]
async fn a_reader_may_pause_for_minutes() {
    for (sends_parts, pauses) in [(true, &[7, 0]), (true, &[200, 300]), (false, &[200, 0])] {
        let two = Member::of(config_with(2, without_threads));
        let (one, two, link) = connect_to(two, Fault::ResetsIdle, |config| {
            config.snapshot_limits.set_sends_parts(sends_parts);
        });
        send(&one, pausing(pauses)).outcome().await.unwrap();
        assert!(two.recorder.databases() == [Ok(database(2 << 20))], "{pauses:?}");
        assert!(link.passed.load(Relaxed) < 9 << 18, "{:?}", link.passed);
    }
}

#[tokio::test(start_paused = true)]
async fn both_sides_notice_a_dead_link_while_the_reader_pauses() {
    let two = Member::of(config_with(2, without_threads));
    two.transport.add_peer(MemberId(1), &[]).unwrap();
    let (one, two, link) = connect_to(two, Fault::None, |_| {});
    let (sent, start) = (send(&one, pausing(&[0, 1000])), Instant::now());
    sleep(ms(60_000)).await;
    assert_eq!(two.peer(1).snapshots_received.in_flight, 1);
    link.is_dead.store(true, Relaxed);
    sent.outcome().await.unwrap_err();
    assert!(start.elapsed() < ms(110_000), "{:?}", start.elapsed());
    tokio::time::sleep_until(start + ms(100_000)).await;
    assert_eq!(two.peer(1).snapshots_received.in_flight, 0);
}

/// Starts member 2, which saves each snapshot with `save`.
fn saving(
    set: fn(&mut TransportConfig),
    save: impl Fn(&mut SnapshotReader) -> io::Result<()> + Send + Sync + 'static,
) -> Transport<Message> {
    struct Saver<F>(F);

    impl<F> MessageHandler<Message> for Saver<F>
    where
        F: Fn(&mut SnapshotReader) -> io::Result<()> + Send + Sync + 'static,
    {
        fn message(&self, _: MemberId, _: Message) {}

        fn save_snapshot(
            &self,
            _: MemberId,
            _: &Message,
            it: &mut SnapshotReader,
        ) -> io::Result<()> {
            self.0(it)
        }
    }

    let two = Transport::new(config_with(2, set)).unwrap();
    two.start(Arc::new(Saver(save)), &Handle::current()).unwrap();
    two
}

#[tokio::test(start_paused = true)]
async fn a_handler_may_take_no_bytes_for_minutes() {
    let lock = Arc::new(tokio::sync::Mutex::new(()));
    let busy = lock.clone().lock_owned().await;
    let two = saving(
        |_| {},
        move |reader| {
            drop(lock.blocking_lock());
            let mut bytes = Vec::new();
            io::Read::read_to_end(reader, &mut bytes)?;
            assert!(bytes == database(12 << 20));
            Ok(())
        },
    );
    let (one, link) = sender_to(&two, Fault::ResetsIdle, without_threads);
    let sent = send(&one, body(database(12 << 20)));
    // The paused clock does not move by itself while the handler's thread blocks.
    for _ in 0..2000 {
        for _ in 0..10 {
            tokio::task::yield_now().await;
        }
        tokio::time::advance(ms(100)).await;
    }
    assert!(link.passed.load(Relaxed) < 11 << 20, "{:?}", link.passed);
    drop(busy);
    sent.outcome().await.unwrap();
    assert!(link.passed.load(Relaxed) < 13 << 20, "{:?}", link.passed);
}

#[tokio::test(start_paused = true)]
async fn an_installation_may_take_minutes_while_the_peer_lives() {
    for (seconds, dies) in [(45, false), (600, false), (600, true)] {
        let two = saving(without_threads, move |reader| {
            reader.wait_for(tokio::spawn(async move {
                sleep(Duration::from_secs(seconds)).await;
                Ok(())
            }));
            Ok(())
        });
        let (one, link) = sender_to(&two, Fault::ResetsIdle, without_threads);
        let (sent, start) = (send(&one, body(database(1 << 20))), Instant::now());
        sleep(ms(30_000)).await;
        link.is_dead.store(dies, Relaxed);
        assert_eq!(sent.outcome().await.is_err(), dies, "{seconds} s");
        let expected = if dies { 30..=80 } else { seconds..=seconds };
        assert!(expected.contains(&start.elapsed().as_secs()), "{:?}", start.elapsed());
    }
}

/// `raftwire-etcd` runs without the setting `waits`, so snapshots must work without it.
#[tokio::test(start_paused = true)]
async fn a_member_that_cannot_wait_still_sends_and_receives() {
    for waits in [[false, true], [true, false]] {
        let set = |id: usize| {
            move |config: &mut TransportConfig| {
                without_threads(config);
                config.snapshot_limits.waits = waits[id];
            }
        };
        let two = Member::of(config_with(2, set(1)));
        let (one, two, _) = connect_to(two, Fault::ResetsIdle, set(0));
        let slowly_built = SnapshotBody::later(async {
            sleep(ms(100_000)).await;
            Ok(pausing(&[7, 20]))
        });
        send(&one, slowly_built).outcome().await.unwrap();
        assert!(two.recorder.databases() == [Ok(database(2 << 20))], "{waits:?}");
        // A reader that hangs must not keep its place for ever.
        let start = Instant::now();
        send(&one, pausing(&[0, 1000])).outcome().await.unwrap_err();
        assert!(start.elapsed() < ms(60_000), "{waits:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_link_with_large_buffers_carries_each_part_once() {
    for kib_per_second in [128, 20] {
        let two = Member::of(config_with(2, without_threads));
        let (one, _two, link) = connect_to(two, Fault::Slow { kib_per_second }, without_threads);
        send(&one, body(database(4 << 20))).outcome().await.unwrap();
        assert!(link.passed.load(Relaxed) < 17 << 18, "{:?}", link.passed);
    }
}
