//! The bytes of calls, against a scripted caller or callee.

use super::calls::{Hold, body, call, echo, failure};
use super::support::*;
use raftwire::transport::internal::{Answers, OrderedCaller};

const REQUEST: &str = "GET /raftwire/calls HTTP/1.1\r\nConnection: Upgrade\r\n\
    Upgrade: raftwire-calls\r\nX-Raftwire-Call-Bytes: 16777216\r\nX-Etcd-Cluster-Id: 7\r\n\
    X-Min-Cluster-Version: 3.0.0\r\nX-Raft-To: 1\r\nX-Server-From: 2\r\n\
    X-Server-Version: 3.6.0\r\n\r\n";
const RESPONSE: &str = "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\n\
    Upgrade: raftwire-calls\r\nX-Raftwire-Call-Bytes: 16777216\r\n\r\n";

/// Call 1 asks `echo` for "hi".
const ECHO: &str = "01 0000000000000001 00000002 0000000000000000 04 6563686f 6869";
const ECHOED: &str = "02 0000000000000001 00000002 00 6869";
const HOLD: &str = "01 0000000000000001 00000000 0000000000000000 04 686f6c64";
const CANCEL: &str = "04 0000000000000001";

fn hex(text: &str) -> Vec<u8> {
    const_hex::decode(text.replace(' ', "")).unwrap()
}

async fn exchange(client: &mut Client, sent: &[u8]) -> Vec<u8> {
    client.0.write_all(sent).await.unwrap();
    client.read_for(ms(1)).await.0
}

async fn caller_of(member: &Member) -> Client {
    let mut client = member.ask(REQUEST).await;
    assert_eq!(client.head().await, RESPONSE);
    client
}

/// Returns member 1, and the other end of the connection that it will dial.
fn member_and_callee() -> (Member, Client) {
    let (near, far) = tokio::io::duplex(1 << 20);
    let member = Member::on_sockets(default_config(1), vec![Box::new(near)]);
    member.transport.add_remote(MemberId(2), &[url("two")]).unwrap();
    (member, Client(far))
}

#[tokio::test(start_paused = true)]
async fn the_caller_writes_the_documented_bytes() {
    let (one, mut callee) = member_and_callee();
    let called = call(&one, "echo", "hi".into());
    let head = callee.head().await.replace("X-Raft-To: 2", "X-Raft-To: 1");
    let head = head.replace("X-Server-From: 1", "X-Server-From: 2");
    assert!(REQUEST.lines().all(|line| head.lines().any(|sent| sent == line)), "{head}");
    assert_eq!(exchange(&mut callee, RESPONSE.as_bytes()).await, hex(ECHO));
    exchange(&mut callee, &hex(ECHOED)).await;
    assert_eq!(called.await.unwrap().unwrap(), "hi");

    let called = call(&one, "", body(16385));
    let first = hex("01 0000000000000002 00004001 0000000000000000 00");
    let frames = [&first, &body(16384)[..], &hex("03 01 45")].concat();
    assert!(exchange(&mut callee, &[]).await == frames);
    called.abort();
    assert_eq!(exchange(&mut callee, &[]).await, hex("04 0000000000000002"));
    assert_eq!(callee.read_for(ms(1700)).await, (vec![0], false));
}

#[tokio::test(start_paused = true)]
async fn the_callee_writes_the_documented_bytes_however_the_request_is_cut() {
    let member = Member::with_peer();
    let (hold, mut caller) = (Hold::on(&member), caller_of(&member).await);
    assert_eq!(exchange(&mut caller, &hex(ECHO)).await, hex("02 0000000000000001 00000000 03"));
    echo(&member);
    let request = hex(ECHO);
    for (first, second) in (0..request.len()).map(|at| request.split_at(at)) {
        assert_eq!(exchange(&mut caller, first).await, b"");
        assert_eq!(exchange(&mut caller, second).await, hex(ECHOED));
    }
    // The answer and the cancellation may cross.
    assert_eq!(exchange(&mut caller, &hex(CANCEL)).await, b"");
    assert_eq!(exchange(&mut caller, &hex(HOLD)).await, b"");
    assert_eq!(exchange(&mut caller, &hex(CANCEL)).await, hex(CANCEL));
    assert_eq!(hold.counts(), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn answers_that_are_ready_together_take_one_write() {
    let member = Member::with_peer();
    echo(&member);
    let script = Script::of(REQUEST, []).then_always(AcceptAll);
    member.transport.accept(script.socket(), None).unwrap();
    settle().await;
    for count in [1, 50] {
        let before = (script.calls().len(), script.written().len());
        for id in 0..count {
            script.receive(&[&hex(ECHO)[..8], &[id], &hex(ECHO)[9..]].concat());
        }
        settle().await;
        let writes = script.calls().len() - before.0;
        assert_eq!((writes, script.written().len() - before.1), (1, 16 * usize::from(count)));
    }
}

fn begin_hi(transport: &Transport, caller: &mut OrderedCaller, token: u64) -> u64 {
    let to = (MemberId(2), raftwire::GroupId(0));
    transport.begin_ordered_call(caller, to, &"hi".into(), token, Instant::now()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn ordered_calls_that_begin_together_take_one_write() {
    let script = Script::of(RESPONSE, []).then_always(AcceptAll);
    let one = Member::on_sockets(default_config(1), vec![script.socket()]);
    one.transport.add_remote(MemberId(2), &[url("two")]).unwrap();
    let mut caller = OrderedCaller::new("echo", |results| results.for_each(drop));
    let mut begin = |token| begin_hi(&one.transport, &mut caller, token);
    begin(0);
    settle().await;
    drop((script.calls(), script.written()));
    for token in 1..=1000 {
        begin(token);
    }
    settle().await;
    assert_eq!((script.calls().len(), script.written().len()), (1, 1000 * hex(ECHO).len()));
}

#[tokio::test(start_paused = true)]
async fn callers_go_on_before_all_answers_are_taken_and_a_failed_write_loses_no_answer() {
    let (one, mut callee) = member_and_callee();
    let (answered, answered_at_first) = (Arc::new(Mutex::new(0)), Arc::new(Mutex::new(None)));
    let count = answered.clone();
    let mut caller = OrderedCaller::new("echo", move |results| {
        *count.lock().unwrap() += results.filter(|(_, result)| result.is_ok()).count();
    });
    let mut begin = |token| begin_hi(&one.transport, &mut caller, token);
    let first = call(&one, "echo", "hi".into());
    callee.head().await;
    exchange(&mut callee, RESPONSE.as_bytes()).await;
    let ids = Vec::from_iter((0..200).map(&mut begin));
    exchange(&mut callee, &[]).await;

    let (transport, seen, count) =
        (one.transport.clone(), answered_at_first.clone(), answered.clone());
    tokio::spawn(async move {
        first.await.unwrap().unwrap();
        *seen.lock().unwrap() = Some(*count.lock().unwrap());
        // The callee has gone, so this call cannot be written.
        begin_hi(&transport, &mut caller, 200);
    });
    let answer = |id: u64| [&hex(ECHOED)[..1], &id.to_be_bytes(), &hex(ECHOED)[9..]].concat();
    let answers = Vec::from_iter([1].into_iter().chain(ids).flat_map(answer));
    callee.0.write_all(&answers).await.unwrap();
    drop(callee);
    settle().await;
    assert!(answered_at_first.lock().unwrap().is_some_and(|count| count < 192));
    assert_eq!(*answered.lock().unwrap(), 200);
}

#[tokio::test(start_paused = true)]
async fn an_ordered_call_on_an_older_connection_is_refused() {
    let member = Member::with_peer();
    member.transport.answer_ordered_calls("echo", |calls| {
        calls.for_each(|call| call.answer(Ok(call.request.clone())));
    });
    let (mut older, mut newer) = (caller_of(&member).await, caller_of(&member).await);
    assert_eq!(exchange(&mut older, &hex(ECHO)).await, hex(ECHOED));
    assert_eq!(exchange(&mut newer, &hex(ECHO)).await, hex(ECHOED));
    assert_eq!(exchange(&mut older, &hex(ECHO)).await, hex("02 0000000000000001 00000000 04"));
}

#[tokio::test(start_paused = true)]
async fn each_handler_gets_its_consecutive_ordered_calls_together() {
    let (member, (sender, batches)) = (Member::with_peer(), std::sync::mpsc::channel());
    for name in ["echo", "ecHo"] {
        let sender = sender.clone();
        member.transport.answer_ordered_calls(name, move |calls| {
            let open = Vec::from_iter(calls.map(|call| call.is_open()));
            sender.send((name, open)).unwrap();
        });
    }
    let request = |id: u64| ECHO.replace("0000000000000001", &format!("{id:016x}"));
    let (cancel, other) =
        ("04 0000000000000002".into(), request(3).replace("6563686f", "6563486f"));
    let frames = [request(1), request(2), cancel, other, request(4)].join(" ");
    exchange(&mut caller_of(&member).await, &hex(&frames)).await;
    let expected = [("echo", vec![true, false]), ("ecHo", vec![true]), ("echo", vec![true])];
    assert_eq!(Vec::from_iter(batches.try_iter()), expected);
}

#[tokio::test(start_paused = true)]
async fn collected_answers_leave_once_each_and_none_follows_a_cancellation() {
    let member = Member::with_peer();
    member.transport.answer_ordered_calls("echo", |calls| {
        let mut answers = Answers::default();
        for call in calls.flat_map(|call| [call.clone(), call]) {
            let request = call.request.clone();
            answers.add(call, |out| out.extend(request));
        }
        answers.send();
    });
    let with_id =
        |frame: &str, id: u64| hex(&frame.replace("0000000000000001", &format!("{id:016x}")));
    // Not all of these answers can bypass the outbox.
    let ids = 1..=4000;
    let cancel = with_id("04 0000000000000001", 1);
    let mut requests = Vec::from_iter(ids.clone().map(|id| with_id(ECHO, id)));
    requests.insert(2, cancel.clone());
    let mut received = exchange(&mut caller_of(&member).await, &requests.concat()).await;
    let at = received.windows(cancel.len()).position(|it| it == cancel).unwrap();
    received.drain(at..at + cancel.len());
    let mut answers = Vec::from_iter(received.chunks(hex(ECHOED).len()));
    answers.sort_unstable();
    assert!(answers.into_iter().eq(ids.skip(1).map(|id| with_id(ECHOED, id))));
}

#[tokio::test(start_paused = true)]
async fn a_second_ordered_call_with_an_open_id_ends_the_connection() {
    let (member, (sender, calls)) = (Member::with_peer(), std::sync::mpsc::channel());
    member
        .transport
        .answer_ordered_calls("echo", move |all| all.for_each(|it| sender.send(it).unwrap()));
    let mut caller = caller_of(&member).await;
    exchange(&mut caller, &hex(ECHO)).await;
    let first = calls.try_recv().unwrap();
    assert!(first.is_open());
    exchange(&mut caller, &hex(ECHO)).await;
    assert!(!first.is_open() && calls.try_recv().is_err());
}

/// Release 0.1.6 knows no spare lanes, and ignores the offer.
#[tokio::test(start_paused = true)]
async fn a_spare_lane_is_used_only_after_the_offer() {
    const OFFER: &str = "04 0000000000000000";
    for is_offered in [false, true] {
        let member = Member::with_peer();
        member.transport.answer_ordered_calls("echo", |calls| {
            for call in calls {
                call.answer(Ok(vec![0xaa; usize::from(call.request[1]) << 10].into()));
            }
        });
        let mut caller = caller_of(&member).await;
        if is_offered {
            assert_eq!(exchange(&mut caller, &hex(OFFER)).await, hex(OFFER));
        }
        let second = ECHO.replace("0000000000000001", "0000000000000002").replace("6869", "6814");
        let answers = exchange(&mut caller, &hex(&format!("{ECHO} {second}"))).await;
        let spare = hex("06 02 00000000000000");
        assert!(answers.len() > 125 << 10);
        assert_eq!(answers.windows(spare.len()).any(|it| it == spare), is_offered);
    }

    let (one, mut callee) = member_and_callee();
    let _calls = [20 << 10, 100 << 10].map(|len| call(&one, "", vec![0xaa; len].into()));
    callee.head().await;
    let requests = exchange(&mut callee, RESPONSE.as_bytes()).await;
    assert!(requests.len() > 120 << 10 && !requests.contains(&6));
}

#[tokio::test(start_paused = true)]
async fn the_callee_refuses_an_invalid_head() {
    let member = Member::with_peer();
    for (valid, invalid, status) in [
        ("GET", "PUT", "405"),
        ("From: 2", "From: 0", "400"),
        ("From: 2", "From: 1", "400"),
        ("From: 2", "From: x", "400"),
        ("Upgrade: raftwire-calls", "Upgrade: websocket", "400"),
        ("16777216", "-1", "400"),
        ("To: 1", "To: 3", "412"),
    ] {
        let (line, _) = member.connect().exchange(REQUEST.replace(valid, invalid)).await;
        assert!(line.contains(status), "{invalid}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_without_handlers_opens_no_connection_for_calls() {
    let [one, two] = pair(&Network::default()).await;
    let mut client = one.ask(REQUEST).await;
    let head = client.head().await;
    assert!(head.starts_with("HTTP/1.1 404"), "{head}");
    let refused = failure(call(&one, "echo", body(1))).await;
    assert_eq!(refused, ("the peer has no handler with this name".to_owned(), false));
    echo(&two);
    assert_eq!(call(&one, "echo", body(1)).await.unwrap().unwrap(), body(1));
}

#[tokio::test(start_paused = true)]
async fn the_callee_closes_the_connection_after_an_invalid_frame() {
    let begun = format!("01 0000000000000001 00004001 0000000000000000 00 {}", "00".repeat(16384));
    for (frames, reason) in [
        ("05", "a frame has an unknown type"),
        ("06 03", "no body begins in a spare lane"),
        ("03 01", "a piece belongs to no call"),
        ("03 ff", "a piece belongs to no call"),
        ("01 0000000000000001 01000001", "a body is longer than the agreed limit"),
        ("01 0000000000000001 00000000 0000000000000000 01 ff", "a name is not UTF-8"),
        (&begun.repeat(2), "a body begins before the last one in its lane has ended"),
        (&HOLD.repeat(2), "two calls have the same id"),
        (ECHOED, "the caller sent an answer"),
    ] {
        let member = Member::with_peer();
        let (hold, mut caller) = (Hold::on(&member), caller_of(&member).await);
        caller.0.write_all(&hex(frames)).await.unwrap();
        assert_eq!(caller.read_for(ms(1)).await, (vec![], true), "{reason}");
        assert_eq!(member.recorder.events(reason).len(), 1, "{reason}");
        settle().await;
        assert_eq!(hold.counts().1, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn the_callee_leaves_a_caller_that_reads_nothing() {
    let member = Member::with_peer();
    let (_hold, mut caller) = (Hold::on(&member), caller_of(&member).await);
    assert!(caller.0.write_all(&hex(ECHO).repeat(60_000)).await.is_err());
    assert_eq!(member.recorder.events("the caller does not read its answers").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_invalid_frame_of_the_callee_fails_the_call() {
    for (frames, reason) in [
        ("02 0000000000000002 00000000 00", "an answer belongs to no call"),
        (CANCEL, "an answer belongs to no call"),
        ("02 0000000000000001 00000000 05", "an answer has an unknown status"),
        ("02 0000000000000001 ffffffff", "a body is longer than the agreed limit"),
        (ECHO, "the callee sent a request"),
    ] {
        let (one, mut callee) = member_and_callee();
        let called = call(&one, "echo", "hi".into());
        exchange(&mut callee, RESPONSE.as_bytes()).await;
        exchange(&mut callee, &hex(frames)).await;
        assert_eq!(failure(called).await, (format!("invalid frame of a call: {reason}"), true));
    }
}
