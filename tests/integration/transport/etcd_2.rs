//! The `msgapp` stream of etcd 2, which carries the entries of one term.

use super::support::*;
use crate::support::hex;
use raftwire::raftpb::Wire;
use raftwire_testkit::process;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{ChildStdin, Stdio};

fn accept_etcd_2(config: &mut TransportConfig) {
    config.version_min = Version::new(2, 0, 0);
}

/// Returns an append of this term with one entry.
fn append_in(term: u64, index: u64) -> Message {
    let mut message = append(index, &[8]);
    (message.term, message.log_term) = (term, term);
    message.entries = message.entries.iter().map(|entry| Entry { term, ..entry.clone() }).collect();
    message
}

/// Returns the message as it arrives on the stream, which does not carry the commit index.
fn streamed(message: &Message) -> Message {
    Message { commit: 0, ..message.clone() }
}

fn answer_in(term: u64, from: u64, to: u64) -> Message {
    Message { term, ..control(MessageType::APP_RESP, from, to, 11) }
}

/// Starts members 1 and 2. Member 1 reports version 2.0, and so offers only the old stream.
async fn pair_with_etcd_2_0(network: &Network) -> [Member; 2] {
    let one = Member::with(1, network, |config| {
        accept_etcd_2(config);
        config.version = Version::new(2, 0, 13);
    });
    let members = [one, Member::with(2, network, accept_etcd_2)];
    introduce(network, &members);
    sleep(ms(200)).await;
    members
}

#[tokio::test(start_paused = true)]
async fn a_follower_falls_back_to_the_stream_of_its_leaders_term() {
    let [one, two] = pair_with_etcd_2_0(&Network::default()).await;
    for term in [3, 4] {
        // The follower does not know the term yet, so the first append is a request of its own.
        let first = append_in(term, 10);
        one.send_and_settle(std::slice::from_ref(&first)).await;
        assert_eq!(two.recorder.messages(), [first]);
        two.send_all(&[answer_in(term, 2, 1)]);
        sleep(ms(2000)).await;

        let sent = [append_in(term, 11), append_in(term, 12)];
        one.send_and_settle(&sent).await;
        assert_eq!(two.recorder.messages(), sent.each_ref().map(streamed));
    }
    // Link heartbeats keep the stream open.
    let ended = two.recorder.events("ended").len();
    assert!(ended > 0, "the first term ended");
    sleep(ms(60_000)).await;
    assert_eq!(two.recorder.events("ended").len(), ended);
}

#[tokio::test(start_paused = true)]
async fn a_new_term_ends_the_stream_and_reports_what_is_lost() {
    let [one, two] = pair_with_etcd_2_0(&Network::default()).await;
    two.send_all(&[answer_in(3, 2, 1)]);
    sleep(ms(2000)).await;

    let old = append_in(2, 10);
    one.send_and_settle(std::slice::from_ref(&old)).await;
    assert_eq!(two.recorder.messages(), [old], "an old term takes another way, with all fields");
    assert_eq!(one.recorder.events("Aborted"), [""; 0]);

    let new = append_in(4, 11);
    one.send_and_settle(&[append_in(3, 10), new.clone()]).await;
    assert_eq!(two.recorder.messages(), [new]);
    assert_eq!(one.recorder.events("Aborted"), ["msgapp to 2 ended: Aborted"]);
    assert_eq!(one.recorder.losses(), [(MessageClass::Append, 1)]);
}

#[tokio::test(start_paused = true)]
async fn the_stream_is_offered_only_by_members_that_accept_etcd_2() {
    const NEW: &str = "X-Server-Version: 3.6.0\r\nX-Min-Cluster-Version: 2.0.0\r\n";
    const BAD: &str = "400 Bad Request";
    for (version_min, from, headers, status, text) in [
        (3, "2", "X-Raft-Term: 5\r\n", "412 Precondition Failed", "incompatible version\n"),
        (3, "2", NEW, "404 Not Found", "invalid path\n"),
        (2, "x", "X-Raft-Term: 5\r\n", "404 Not Found", "invalid from\n"),
        (2, "3", "X-Raft-Term: 5\r\n", "404 Not Found", "error sender not found\n"),
        (2, "2", NEW, BAD, "invalid term field\n"),
        (2, "2", "X-Raft-Term: +5\r\n", BAD, "invalid term field\n"),
        (2, "2", "X-Raft-Term: 18446744073709551616\r\n", BAD, "invalid term field\n"),
        (2, "2", "X-Raft-Term: 18446744073709551615\r\n", "200 OK", ""),
    ] {
        let member = Member::with_peer_and(|config| {
            config.version_min = Version::new(version_min, 0, 0);
        });
        let ids = "X-Etcd-Cluster-ID: 7\r\nX-Raft-To: 1\r\n";
        let request = format!("GET /raft/stream/{from} HTTP/1.1\r\n{ids}{headers}\r\n");
        let response = member.connect().exchange(request).await;
        assert_eq!(response, (format!("HTTP/1.1 {status}"), text.to_owned()), "{headers}");
    }
}

/// Member 1: one end of the rafthttp of a real etcd 2.
struct Etcd {
    _process: process::Killed,
    input: ChildStdin,
    received: Arc<Mutex<Vec<Message>>>,
    url: PeerUrl,
}

impl Etcd {
    fn start(version: &str) -> Self {
        let peers =
            std::env::var("RAFTWIRE_PEERS").expect("the output of perf/peers/etcd-2/build.sh");
        let mut command = process::command(Path::new(&peers).join(format!("etcd-{version}")));
        let mut process =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("etcd starts");
        let mut lines = BufReader::new(process.stdout.take().unwrap())
            .lines()
            .map(|line| serde_json::from_str::<Value>(&line.unwrap()).unwrap());
        let url = lines.next().unwrap()["url"].as_str().unwrap().parse().unwrap();
        let received = Arc::<Mutex<Vec<Message>>>::default();
        let inbox = received.clone();
        #[allow(clippy::disallowed_methods, reason = "a test may start a thread")]
        std::thread::spawn(move || {
            for line in lines {
                let bytes = Bytes::from(hex(line["received"].as_str().unwrap()));
                inbox.lock().unwrap().push(Message::decode(&bytes).unwrap());
            }
        });
        let input = process.stdin.take().unwrap();
        Self { _process: process::Killed(process), input, received, url }
    }

    fn tell(&mut self, command: &Value) {
        writeln!(self.input, "{command}").unwrap();
    }

    fn send(&mut self, message: &Message) {
        self.tell(&json!({ "send": const_hex::encode(message.encode(Dialect::V3_4)) }));
    }

    /// Waits until etcd has received these messages.
    async fn receives(&self, expected: &[Message]) {
        let received = || std::mem::take(&mut *self.received.lock().unwrap());
        receives("etcd", received, expected).await;
    }
}

/// Removes the snapshot, which etcd 2 writes with empty data in each message.
fn without_snapshot(message: Message) -> Message {
    Message { snapshot: None, ..message }
}

async fn receives(who: &str, take: impl FnMut() -> Vec<Message>, expected: &[Message]) {
    let received = gather(&format!("messages at {who}"), expected.len(), take).await;
    let received: Vec<_> = received.into_iter().map(without_snapshot).collect();
    assert!(received == expected, "{who} received {received:?}");
}

async fn opens(member: &Member, event: &str, times: usize) {
    let what = format!("{times} x {event}");
    wait_until(&what, || member.recorder.events(event).len() >= times).await;
}

fn to_etcd(message: Message) -> Message {
    Message { from: MemberId(2), to: MemberId(1), ..message }
}

/// Each side is the leader for two terms. etcd 2.2 has the stream of etcd 3, which has no terms.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the programs of perf/peers/etcd-2"]
async fn exchanges_messages_with_real_etcd_2() {
    for version in ["2.0", "2.2"] {
        let is_old = version == "2.0";
        let carried = |message: &Message| if is_old { streamed(message) } else { message.clone() };
        let mut etcd = Etcd::start(version);
        let (ours, url) = Member::listening(config_with(2, accept_etcd_2));
        ours.transport.add_peer(MemberId(1), &[etcd.url.clone()]).unwrap();
        etcd.tell(&json!({ "peer": url.to_string() }));
        if !is_old {
            opens(&ours, "opened", 4).await;
        }
        for (round, term) in [5, 7].into_iter().enumerate() {
            // etcd is the leader.
            let first = append_in(term, 10);
            etcd.send(&first);
            receives("our member", || ours.recorder.messages(), &[first]).await;
            ours.send_all(&[answer_in(term, 2, 1)]);
            etcd.receives(&[answer_in(term, 2, 1)]).await;
            // The open stream may belong to an earlier term. etcd 2.0 then sends appends by POST, and drops most of a burst.
            let probe = append_in(term, 10);
            for attempt in 0.. {
                assert!(attempt < 3000, "etcd does not use the stream");
                etcd.send(&probe);
                let received = gather("probe", 1, || ours.recorder.messages()).await;
                if received[0].commit == carried(&probe).commit {
                    break;
                }
                sleep(ms(10)).await;
            }
            let sent: Vec<_> = (11..500).map(|index| append_in(term, index)).collect();
            sent.iter().for_each(|message| etcd.send(message));
            let expected: Vec<_> = sent.iter().map(carried).collect();
            receives("our member", || ours.recorder.messages(), &expected).await;

            // Our member is the leader.
            let first = to_etcd(append_in(term + 1, 10));
            ours.send_all(std::slice::from_ref(&first));
            etcd.receives(&[first]).await;
            let answer = answer_in(term + 1, 1, 2);
            etcd.send(&answer);
            if is_old {
                // With a new stream, etcd 2.0 keeps the answer back until there are more of them.
                opens(&ours, "msgapp to 1 opened", round + 1).await;
            } else {
                receives("our member", || ours.recorder.messages(), &[answer]).await;
            }
            let sent: Vec<_> = (11..500).map(|index| to_etcd(append_in(term + 1, index))).collect();
            ours.send_all(&sent);
            etcd.receives(&sent.iter().map(carried).collect::<Vec<_>>()).await;
        }
        assert_eq!(ours.recorder.losses(), []);
        ours.transport.stop().await;
    }
}
