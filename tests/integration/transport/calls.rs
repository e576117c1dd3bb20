//! Calls between two members.

use super::support::line::Line;
use super::support::*;
use super::tcp::pair_over_tcp;
use raftwire::GroupId;
use raftwire::transport::internal::{Answers, OrderedCaller};
use raftwire::transport::{CallError, CallErrorKind, ConnectionError};
use std::assert_matches;
use std::future::pending;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

type CallResult = Result<Bytes, CallError>;
/// Calls member 2 in a task, without a deadline.
pub(super) fn call(from: &Member, name: &'static str, request: Bytes) -> JoinHandle<CallResult> {
    let transport = from.transport.clone();
    tokio::spawn(async move { transport.call(MemberId(2), name, request, Duration::MAX).await })
}

pub(super) fn echo(member: &Member) {
    member.transport.answer_calls("echo", |call| async { Ok(call.request) });
}

/// Returns the reason of a failed call, and whether its handler may have run.
pub(super) async fn failure(call: JoinHandle<CallResult>) -> (String, bool) {
    let error = call.await.unwrap().unwrap_err();
    assert!(error.to_string().ends_with(&format!("to member 2 failed: {}", error.kind)), "{error}");
    (error.kind.to_string(), error.may_have_run)
}

/// Returns bytes in which pieces cannot change places unnoticed.
pub(super) fn body(len: usize) -> Bytes {
    let mut body = (0..251).collect::<Vec<u8>>().repeat(len / 251 + 1);
    body.truncate(len);
    body.into()
}

/// The handler `hold`, which answers once it is released.
pub(super) struct Hold {
    begun: AtomicUsize,
    release: Semaphore,
}

impl Hold {
    pub(super) fn on(member: &Member) -> Arc<Self> {
        let hold = Arc::new(Self { begun: AtomicUsize::new(0), release: Semaphore::new(0) });
        let shared = Arc::downgrade(&hold);
        member.transport.answer_calls("hold", move |_| {
            let hold = shared.upgrade().unwrap();
            hold.begun.fetch_add(1, SeqCst);
            async move {
                let _ = hold.release.acquire().await;
                Ok(Bytes::new())
            }
        });
        hold
    }

    /// Returns how many handlers have begun, and how many of them still run.
    pub(super) fn counts(self: &Arc<Self>) -> (usize, usize) {
        (self.begun.load(SeqCst), Arc::strong_count(self) - 1)
    }
}

#[tokio::test(start_paused = true)]
async fn answers_calls_of_all_sizes_at_once_on_one_connection() {
    let (network, [one, two]) = network_and_pair().await;
    echo(&two);
    let dials = network.dials().len();
    let edges = [16 << 10, 32 << 10, 1 << 20].into_iter().flat_map(|len| [len - 1, len, len + 1]);
    let sizes = edges.chain([16 << 20, 2 << 20]).chain(0..1000);
    let calls: Vec<_> = sizes.map(|len| (len, call(&one, "echo", body(len)))).collect();
    for (len, call) in calls {
        assert!(call.await.unwrap().unwrap() == body(len), "{len}");
    }
    assert_eq!(network.dials().len(), dials + 1);
}

#[tokio::test(start_paused = true)]
async fn the_handler_learns_the_caller_and_the_group() {
    for has_groups in [false, true] {
        let network = Network::default();
        let [one, two] = pair_with(&network, |config| config.has_groups = has_groups).await;
        let joiner = Member::with(3, &network, |config| config.has_groups = has_groups);
        joiner.transport.add_remote(MemberId(2), &[url("two")]).unwrap();
        two.transport.answer_calls("who", |call| async move {
            Ok(format!("{} {}", call.from, call.group).into())
        });
        for (caller, expected) in [(&one, "1 9"), (&two, "2 9"), (&joiner, "3 9")] {
            let call = caller.transport.call_in(GroupId(9), MemberId(2), "who", body(0), ms(9));
            assert_eq!(call.await.unwrap(), expected);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn errors_tell_the_reason_and_whether_the_handler_ran() {
    let network = Network::default();
    let [one, two] =
        pair_with(&network, |it| it.call_bytes_max = 300 - 100 * it.id.0 as usize).await;
    echo(&two);
    two.transport.answer_calls("fail", |_| async { Err("not the leader".into()) });
    two.transport.answer_calls("ramble", |_| async { Err("\u{20ac}".repeat(9000).into()) });
    two.transport.answer_calls("panic", |_| async { panic!("a test") });
    two.transport.answer_calls("grow", |_| async { Ok(body(101)) });
    let too_large = |what, bytes, max| {
        let advice = "raise TransportConfig::call_bytes_max on both members";
        format!("the {what} has {bytes} bytes, and the limit is {max}: {advice}")
    };
    for caller in [&one, &two] {
        for (name, len, reason, may_have_run) in [
            ("fail", 0, "not the leader".to_owned(), true),
            ("ramble", 0, "\u{20ac}".repeat(1365), true),
            ("panic", 0, "the handler panicked".to_owned(), true),
            ("other", 0, "the peer has no handler with this name".to_owned(), false),
            ("n".repeat(256).leak(), 0, "the name has more than 255 bytes".to_owned(), false),
            ("echo", 101, too_large("request", 101, 100), false),
            ("grow", 0, too_large("answer", 101, 100), true),
        ] {
            assert_eq!(failure(call(caller, name, body(len))).await, (reason, may_have_run));
        }
        assert_eq!(call(caller, "echo", body(100)).await.unwrap().unwrap(), body(100));
    }
    let own_limit = failure(call(&one, "echo", body(201))).await;
    assert_eq!(own_limit, (too_large("request", 201, 200), false));
}

#[tokio::test(start_paused = true)]
async fn a_timeout_or_a_dropped_call_drops_the_handler() {
    let [one, two] = pair(&Network::default()).await;
    let hold = Hold::on(&two);
    let dropped = call(&one, "hold", body(1));
    let error = one.transport.call(MemberId(2), "hold", body(1), ms(30)).await.unwrap_err();
    assert!(matches!(error.kind, CallErrorKind::Timeout(_)) && error.may_have_run);
    assert_eq!(error.to_string(), "call \"hold\" to member 2 failed: no answer within 30ms");
    settle().await;
    assert_eq!(hold.counts(), (2, 1));
    dropped.abort();
    settle().await;
    assert_eq!(hold.counts(), (2, 0));
}

#[tokio::test(start_paused = true)]
async fn a_call_that_ends_within_a_body_frees_its_room_and_its_lane() {
    let (_line, [one, two]) = Line::between_members(Some(12_500_000), |_| {});
    let (hold, large) = (Hold::on(&two), body(16 << 20));
    let answer = large.clone();
    two.transport.answer_calls("get", move |_| std::future::ready(Ok(answer.clone())));
    echo(&two);
    // More calls than the windows and the backlog have room for.
    for (name, request, may_have_run) in [("hold", large, false), ("get", body(0), true)] {
        for _ in 0..6 {
            let call = || one.transport.call(MemberId(2), name, request.clone(), ms(50));
            let (begun, queued) = tokio::join!(call(), call());
            assert_eq!([begun, queued].map(|it| it.unwrap_err().may_have_run), [may_have_run; 2]);
        }
    }
    let start = Instant::now();
    assert!(call(&one, "echo", body(2 << 20)).await.unwrap().unwrap() == body(2 << 20));
    assert!(start.elapsed() < ms(1000), "{:?}", start.elapsed());
    assert_eq!(hold.counts(), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_large_call_on_a_slow_link_delays_no_message_and_no_smaller_call() {
    // The large call takes longer than all timeouts, in each direction.
    let (_line, [one, two]) = Line::between_members(Some(2_000_000), |_| {});
    echo(&two);
    sleep(ms(500)).await;
    let large = call(&one, "echo", body(16 << 20));
    let arrived = Arc::new(Semaphore::new(0));
    let shared = arrived.clone();
    two.recorder.on_message(move |_| shared.add_permits(1));
    let mut rounds = 0;
    while !large.is_finished() {
        one.send_all(&[heartbeat(rounds), append(rounds, &[100])]);
        timeout(ms(30), arrived.acquire_many(2)).await.unwrap().unwrap().forget();
        // The socket holds 128 KiB, which take 66 ms.
        one.transport.call(MemberId(2), "echo", body(100), ms(150)).await.unwrap();
        one.transport.call(MemberId(2), "echo", body(100_000), ms(500)).await.unwrap();
        rounds += 1;
    }
    assert!(rounds > 30 && large.await.unwrap().unwrap() == body(16 << 20), "{rounds}");
}

#[tokio::test(start_paused = true)]
async fn no_body_waits_for_a_much_longer_one() {
    for (long, short) in [(1 << 20, 20_000), (16 << 20, 1_100_000)] {
        let (_line, [one, two]) = Line::between_members(Some(1 << 20), |_| {});
        two.transport.answer_calls("get", |call| async move { Ok(body(call.group.0 as usize)) });
        for is_request in [false, true] {
            let call = |len: usize| {
                let (answer, request) = if is_request { (0, len) } else { (len as u64, 0) };
                one.transport.call_in(
                    GroupId(answer),
                    MemberId(2),
                    "get",
                    body(request),
                    ms(60_000),
                )
            };
            let start = Instant::now();
            let short_call = async {
                sleep(ms(10)).await;
                call(short).await.map(|_| start.elapsed())
            };
            let (long, time) = tokio::join!(call(long), short_call);
            // The two bodies share the line, and the socket holds 128 KiB.
            assert!(long.is_ok() && time.unwrap() < ms(500 + short as u64 / 500), "{short}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn ordered_calls_keep_their_order_and_a_withdrawn_one_never_arrives() {
    let (_line, [one, two]) = Line::between_members(Some(12_500_000), |_| {});
    two.transport.answer_ordered_calls("length", |calls| {
        let mut answers = Answers::default();
        for call in calls {
            let length = call.request.len().to_string();
            answers.add(call, |out| out.extend(length.bytes()));
        }
        answers.send();
    });
    let (sender, mut answers) = tokio::sync::mpsc::unbounded_channel();
    let mut caller = OrderedCaller::new("length", move |results| {
        results.for_each(|(token, answer)| sender.send((token, answer.unwrap())).unwrap());
    });
    let to = (MemberId(2), GroupId(0));
    let sizes = [3 << 20, 2 << 20, 1].into_iter().chain(9000..9600).chain([20_000, 2, 17_000]);
    let mut calls = Vec::from_iter(sizes.map(|len: u64| {
        let id = one.transport.begin_ordered_call(
            &mut caller,
            to,
            &body(len as usize),
            len,
            Instant::now(),
        );
        (len, id.unwrap())
    }));
    sleep(ms(50)).await;
    // The first of these has begun to leave.
    for (len, id) in [calls.remove(0), calls.remove(5)] {
        assert!(one.transport.withdraw_call(&caller, to, (id, len), false));
    }
    for (len, _) in calls {
        assert_eq!(answers.recv().await.unwrap(), (len, len.to_string().into()));
    }
}

#[tokio::test(start_paused = true)]
async fn slow_handlers_hold_back_only_calls_of_their_size() {
    for (len, room, other_len) in
        [(16 << 20, 4, 1 << 20), (1 << 20, 31, 0), (16 << 10, 963, 20_000)]
    {
        let [one, two] = pair(&Network::default()).await;
        let (hold, request) = (Hold::on(&two), body(len));
        echo(&two);
        let calls: Vec<_> = (0..room + 2).map(|_| call(&one, "hold", request.clone())).collect();
        sleep(Duration::from_secs(20)).await;
        assert_eq!(hold.counts(), (room, room));
        let waiting = one.transport.call(MemberId(2), "hold", request, ms(10)).await;
        assert!(!waiting.unwrap_err().may_have_run);
        one.transport.call(MemberId(2), "echo", body(other_len), ms(10)).await.unwrap();
        hold.release.close();
        for call in calls {
            call.await.unwrap().unwrap();
        }
        assert_eq!(hold.counts(), (room + 2, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_waits_while_its_answers_are_not_written() {
    let (_line, [one, two]) = Line::between_members(Some(12_500_000), |_| {});
    let (made, answer) = (Arc::new(AtomicUsize::new(0)), body(16 << 20));
    let counter = made.clone();
    two.transport.answer_calls("get", move |_| {
        let (made, answer) = (counter.clone(), answer.clone());
        async move {
            sleep(ms(20)).await;
            made.fetch_add(1, SeqCst);
            Ok(answer)
        }
    });
    echo(&two);
    let calls = [(); 6].map(|()| call(&one, "get", body(0)));
    sleep(ms(500)).await;
    assert_eq!(made.load(SeqCst), 4);
    one.transport.call(MemberId(2), "echo", body(1), ms(100)).await.unwrap();
    for call in calls {
        assert_eq!(call.await.unwrap().unwrap().len(), 16 << 20);
    }
}

#[tokio::test(start_paused = true)]
async fn callers_that_are_not_peers_share_their_room() {
    let network = Network::default();
    let [one, two] = pair_with(&network, |config| config.call_bytes_max = 2 << 20).await;
    let hold = Hold::on(&two);
    let joiners = [3, 4].map(|id| Member::start(id, &network));
    joiners.iter().for_each(|it| it.transport.add_remote(MemberId(2), &[url("two")]).unwrap());
    let _held = [&joiners[0]; 4].map(|joiner| call(joiner, "hold", body(2 << 20)));
    settle().await;
    let busy = failure(call(&joiners[1], "hold", body(2 << 20))).await;
    assert_eq!(busy, ("the peer has no memory for the request: try again".to_owned(), false));
    let _of_peer = call(&one, "hold", body(2 << 20));
    settle().await;
    assert_eq!(hold.counts(), (5, 5));
}

#[tokio::test(start_paused = true)]
async fn each_end_of_a_connection_fails_its_calls_and_drops_their_handlers() {
    type End = fn(&Network, [&Transport<Message>; 2]);
    fn stop(transport: &Transport<Message>) {
        let transport = transport.clone();
        tokio::spawn(async move { transport.stop().await });
    }
    let (closed, stopped) = ("closed by the peer", "the transport is not running");
    let (cut, unknown) = ("the peer is cut off by cut_peer", "the member is not a peer");
    let cut_there = "the peer answered with status 503: the caller is cut off by cut_peer";
    let removed = "this member was removed from the cluster";
    let ends: [(End, _, _, _); 8] = [
        (|network, _| network.cut(), 0, "socket failed: connection reset", None),
        (|network, _| network.blackhole(), 5000, "nothing received for 5s", None),
        (|_, [one, _]| one.cut_peer(MemberId(2)), 0, cut, Some(cut)),
        (|_, [_, two]| two.cut_peer(MemberId(1)), 250, closed, Some(cut_there)),
        (|_, [one, _]| one.remove_peer(MemberId(2)), 0, unknown, Some(unknown)),
        (|_, [_, two]| two.remove_peer(MemberId(1)), 250, closed, Some(removed)),
        (|_, [one, _]| stop(one), 0, stopped, Some(stopped)),
        (|_, [_, two]| stop(two), 0, closed, Some("cannot connect: connection refused")),
    ];
    for (end, within_ms, reason, next_reason) in ends {
        let (network, [one, two]) = network_and_pair().await;
        let hold = Hold::on(&two);
        echo(&two);
        let held = call(&one, "hold", body(1));
        settle().await;
        end(&network, [&one.transport, &two.transport]);
        let failed = timeout(ms(within_ms + 1), failure(held)).await;
        assert_eq!(failed, Ok((reason.to_owned(), true)));
        let next = call(&one, "echo", body(1));
        match next_reason {
            Some(reason) => assert_eq!(failure(next).await, (reason.to_owned(), false)),
            None => assert_eq!(next.await.unwrap().unwrap(), body(1)),
        }
        sleep(ms(250)).await;
        assert_eq!(hold.counts(), (1, 0), "{reason}");
    }
}

#[tokio::test(start_paused = true)]
async fn stop_drops_the_handlers() {
    let (member, held) = (Member::with_peer(), Arc::new(()));
    let set = |held: Arc<()>| {
        member.transport.answer_calls("any", move |_| {
            let _held = &held;
            pending()
        });
    };
    set(held.clone());
    member.transport.stop().await;
    set(held.clone());
    assert_eq!(Arc::strong_count(&held), 1);
}

#[tokio::test(start_paused = true)]
async fn a_call_that_has_not_left_follows_the_peer_to_its_new_address() {
    for old in [Endpoint::NeverConnects, Endpoint::Silent] {
        let network = Network::default();
        let [one, two] = [1, 2].map(|id| Member::start(id, &network));
        let hold = Hold::on(&two);
        network.set(&url("old"), old);
        network.set(&url("two"), Endpoint::Member(two.transport.clone()));
        one.transport.add_peer(MemberId(2), &[url("old")]).unwrap();
        let held = call(&one, "hold", body(1));
        settle().await;
        // The first of these addresses refuses the connection.
        one.transport.update_peer(MemberId(2), &[url("dead"), url("two")]).unwrap();
        settle().await;
        assert_eq!(hold.counts(), (1, 1));
        one.transport.update_peer(MemberId(2), &[url("two")]).unwrap();
        settle().await;
        assert!(!held.is_finished());
        one.transport.set_peer(MemberId(2), &[url("next")]).unwrap();
        assert_eq!(failure(held).await, (ConnectionError::Moved.to_string(), true));
    }
}

#[tokio::test(start_paused = true)]
async fn an_open_call_outlives_another_name_for_its_peer_but_no_move() {
    let moves: [fn(&Transport<Message>); 2] = [
        |one| one.set_peer(MemberId(2), &[url("next")]).unwrap(),
        |one| one.update_peer(MemberId(2), &[]).unwrap(),
    ];
    for move_away in moves {
        let network = Network::default();
        let [one, two] = [1, 2].map(|id| Member::start(id, &network));
        let hold = Hold::on(&two);
        for name in ["two", "alias"] {
            network.set(&url(name), Endpoint::Member(two.transport.clone()));
        }
        one.transport.add_peer(MemberId(2), &[url("two")]).unwrap();
        let held = call(&one, "hold", body(1));
        settle().await;
        one.transport.update_peer(MemberId(2), &[url("alias")]).unwrap();
        settle().await;
        assert_eq!((held.is_finished(), hold.counts()), (false, (1, 1)));
        move_away(&one.transport);
        assert_eq!(failure(held).await, (ConnectionError::Moved.to_string(), true));
    }
}

#[tokio::test(start_paused = true)]
async fn explains_why_a_peer_takes_no_calls() {
    let network = Network::default();
    let other = |id, set: fn(&mut TransportConfig)| {
        Endpoint::Member(Member::with(id, &network, set).transport)
    };
    for (endpoint, reason) in [
        (
            responds("HTTP/1.1 404 Not Found\r\nContent-Length: 19\r\n\r\n404 page not found\n"),
            "the peer knows no calls: it is etcd",
        ),
        (responds(response("502 Bad Gateway", "", "")), "the peer answered with status 502"),
        (Endpoint::NeverConnects, "no response within 2s"),
        (other(3, |_| {}), "another member listens at this address"),
        (other(2, |it| it.cluster = ClusterId(8)), "the peer belongs to another cluster"),
        (
            other(2, |it| it.has_groups = true),
            "the peer uses another dialect, or differs in has_groups",
        ),
    ] {
        let (one, _network) = with_remote(endpoint, default_config(1));
        assert_eq!(failure(call(&one, "echo", body(1))).await, (reason.to_owned(), false));
    }
}

#[tokio::test(start_paused = true)]
async fn callers_that_retry_dial_a_dead_peer_ten_times_a_second() {
    let (one, network) = with_remote(Endpoint::Refuses, default_config(1));
    let start = Instant::now();
    for _ in 0..11 {
        tokio::join!(failure(call(&one, "echo", body(1))), failure(call(&one, "echo", body(1))));
    }
    assert_eq!((network.dials().len(), start.elapsed()), (11, ms(1000)));
}

#[tokio::test(start_paused = true)]
async fn strangers_do_not_evict_the_calls_of_a_peer() {
    let [one, two] = pair_with(&Network::default(), |config| config.connections_max = 4).await;
    let hold = Hold::on(&two);
    let _held = call(&one, "hold", body(1));
    settle().await;
    let _strangers = [(); 9].map(|()| two.connect());
    settle().await;
    assert_eq!(hold.counts(), (1, 1));
}

/// Calls end at any point of their way, while other threads write and read their frames.
#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_handler_runs_at_most_once_and_never_after_an_error_that_denies_it() {
    const CALLS: usize = 1600;
    let (members, _) = pair_over_tcp(|config| {
        config.timeouts.read = Duration::from_secs(600);
        config.timeouts.write = Duration::from_secs(600);
        config.timeouts.head = Duration::from_secs(600);
    })
    .await;
    let runs = Arc::new([const { AtomicUsize::new(0) }; CALLS]);
    let counters = runs.clone();
    members[1].transport.answer_calls("count", move |call| {
        counters[call.group.0 as usize].fetch_add(1, SeqCst);
        async { Ok(call.request) }
    });
    let callers = (0..16).map(|first| {
        let (transport, bytes) = (members[0].transport.clone(), body(1_100_000));
        tokio::spawn(async move {
            let (mut random, mut allowed) = (fastrand::Rng::with_seed(first as u64), Vec::new());
            for number in (first..CALLS).step_by(16) {
                let len =
                    [bytes.len(), 100_000, 20_000].get(random.usize(..30)).map_or(99, |len| *len);
                let request = bytes.slice(..len);
                let within = [ms(0), ms(1), ms(5), Duration::MAX][random.usize(..4)];
                let group = GroupId(number as u64);
                let call = transport.call_in(group, MemberId(2), "count", request.clone(), within);
                allowed.push(match call.await {
                    Ok(answer) => {
                        assert!(answer == request);
                        (number, 1..=1)
                    }
                    Err(error) => {
                        assert_matches!(error.kind, CallErrorKind::Timeout(_), "{error}");
                        (number, 0..=usize::from(error.may_have_run))
                    }
                });
            }
            allowed
        })
    });
    let mut allowed = Vec::new();
    for caller in callers.collect::<Vec<_>>() {
        allowed.extend(caller.await.unwrap());
    }
    for (number, allowed) in allowed {
        assert!(allowed.contains(&runs[number].load(SeqCst)), "{number}");
    }
}
