//! Writes and reads on a follower.

use super::batches::stand_in;
use super::cluster::{Node, address, bind, group, host, put, settings, until};
use super::simulated::{MS, cluster};
use crate::adapter::{BoxError, Error, ErrorKind, Format, GroupId, Serde};
use crate::store::Command;
use crate::{Network, log};
use bytes::{Bytes, BytesMut};
use futures_util::future::join_all;
use raftwire_openraft_core::RoundTrip;
use raftwire_testkit::links::Links;
use std::time::Duration;
use tokio::time::{sleep, timeout};

#[tokio::test]
async fn any_node_writes_and_reads() {
    let nodes = group(&[0, 1, 2].map(host), 0, 0).await;
    let mut old = None;
    for round in 0..9 {
        let value = round.to_string().repeat(65 << 10);
        let written = nodes[round % 3].forwarder.write(put("key", &value)).await.unwrap();
        assert!(written.data == old.replace(value));
        assert!(nodes[round / 3].get("key").await == old);
    }
    assert!(nodes[1].forwarder.write(Command::Delete("key".into())).await.unwrap().data == old);
    assert_eq!((nodes[2].get("key").await, nodes[2].forwarder.leader().await.unwrap()), (None, 0));
}

#[tokio::test]
async fn a_follower_that_lags_reads_nothing_stale() {
    let nodes = group(&[0, 1, 2].map(host), 0, 0).await;
    let closed = nodes[2].store.1.write().await;
    nodes[0].put("color", "blue").await;
    let hasty = nodes[2].forwarder.clone().with_timeout(Duration::from_millis(100));
    let error = hasty.ensure_linearizable().await.unwrap_err().to_string();
    assert!(error.contains("within 100ms") && error.contains("node 0"), "{error}");
    drop(closed);
    assert_eq!(nodes[2].get("color").await.unwrap(), "blue");
}

#[tokio::test]
async fn a_write_and_a_read_wait_for_the_next_leader() {
    let nodes = group(&[0, 1, 2].map(host), 0, 0).await;
    nodes[0].stop().await;
    let write = nodes[2].forwarder.write(put("color", "blue"));
    let (written, read, ()) = tokio::join!(write, nodes[2].get("known"), nodes[1].lead());
    assert_eq!((written.unwrap().data, read.unwrap().as_str()), (None, "to all"));
}

#[tokio::test]
async fn a_write_whose_answer_is_lost_is_not_sent_again() {
    let nodes = group(&[0, 1, 2].map(host), 0, 0).await;
    let index = nodes[0].put("color", "red").await;
    // The leader commits the command, and fails before it applies it.
    let _closed = nodes[0].store.1.write().await;
    let failure = async {
        nodes[1].applied(index + 1).await;
        nodes[0].host.stop().await;
        nodes[1].lead().await;
    };
    let (written, ()) = tokio::join!(nodes[2].forwarder.write(put("color", "blue")), failure);
    let error = written.unwrap_err();
    assert!(error.may_have_run() && error.to_string().starts_with("node 0: "), "{error}");
    // The first entry of the new leader lies between.
    assert_eq!(nodes[1].put("shape", "round").await, index + 3);
    assert_eq!(nodes[2].get("color").await.unwrap(), "blue");
}

#[tokio::test]
async fn a_command_above_the_limit_enters_no_log() {
    let hosts = [0, 1].map(|id| bind(settings(id).transport(|it| it.call_bytes_max = 5000)));
    let nodes = group(&hosts, 0, 0).await;
    for node in &nodes {
        let error = node.forwarder.write(put("key", &"v".repeat(5000))).await.unwrap_err();
        let text = error.to_string();
        assert!(text.starts_with("node 0: ") && text.contains("limit is 5000"), "{text}");
        assert_eq!(error.kind(), ErrorKind::Invalid);
        assert!(!error.may_have_run() && node.get("key").await.is_none());
    }
}

#[tokio::test]
async fn the_error_says_why_no_leader_takes_a_write() {
    let host = host(0);
    let node = Node::start(0, &host, 0, log()).await;
    let error = node.failed_write(10).await;
    assert!(!error.may_have_run() && error.to_string().contains("knows no leader"), "{error}");
    assert_eq!(error.kind(), ErrorKind::Timeout);

    node.found([(0, address(&host))]).await;
    // The new network has no forwarder.
    let _network: Network = host.network_with(GroupId(0), Serde);
    until(async || {
        let error = node.failed_write(10).await;
        let is_explained = error.to_string().contains("node 0: group 0 has not called");
        (is_explained && !error.may_have_run()).ok_or(error)
    })
    .await;
}

#[tokio::test]
async fn the_error_of_a_write_says_why_the_election_fails() {
    let host = host(0);
    let node = Node::start(0, &host, 0, log()).await;
    let members = [(0, address(&host)), (1, openraft::BasicNode::new("localhost"))];
    node.raft.initialize(std::collections::BTreeMap::from(members)).await.unwrap();
    until(async || {
        let error = node.failed_write(10).await.to_string();
        (error.contains("from node 1: ") && error.contains("port")).ok_or(error)
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_write_on_a_leader_without_a_quorum_times_out_and_may_have_run() {
    let links = Links::new(1000, MS);
    let nodes = cluster(&links, 2, Serde).await;
    links.hold(2, 1);
    let error = nodes[0].failed_write(10).await;
    let is_explained = error.to_string().starts_with("node 1: no answer within 10ms");
    assert!(is_explained && error.may_have_run(), "{error}");
    assert_eq!(error.kind(), ErrorKind::Timeout);
}

#[tokio::test(start_paused = true)]
async fn a_replaced_forwarder_answers_its_writes_unless_the_host_stops() {
    for stops in [false, true] {
        let links = Links::new(1000, MS);
        let mut nodes = cluster(&links, 2, Serde).await;
        let (mut leader, follower) = (nodes.remove(0), nodes.remove(0));
        follower.put("color", "red").await;
        // The leader has the next write in its log, but cannot commit it.
        links.hold(1, 2);
        let replace = async {
            sleep(20 * MS).await;
            leader.forwarder = leader.network.forwarder(&leader.raft, Serde);
            sleep(20 * MS).await;
            if !stops {
                links.release(1, 2);
                return Some(leader);
            }
            leader.host.abort();
            let state = std::sync::Arc::downgrade(&leader.store.0);
            drop(leader);
            until(async || state.upgrade().map_or(Ok(()), |_| Err("the raft lives"))).await;
            None
        };
        let (written, _) = tokio::join!(follower.forwarder.write(put("color", "blue")), replace);
        assert_eq!(written.is_err(), stops, "{written:?}");
    }
}

/// Begins a write of each size, with this pause between them. Returns their indexes.
async fn in_a_row(node: &Node, sizes: &[usize], pause: Duration) -> Vec<Result<u64, Error>> {
    join_all((0..).zip(sizes).map(async |(number, size)| {
        if !pause.is_zero() {
            sleep(pause * number).await;
        }
        let written = node.forwarder.write(put(&number.to_string(), &"v".repeat(*size))).await;
        written.map(|it| it.log_id.index)
    }))
    .await
}

#[tokio::test(start_paused = true)]
async fn writes_keep_their_order_whatever_their_sizes() {
    let nodes = cluster(&Links::with_rate(1 << 20, MS), 3, Serde).await;
    let sizes = [[2 << 20, 8, 100_000, 20_000].as_slice(), &[9000; 10], &[20_000, 8]].concat();
    for node in &nodes[..2] {
        let written = in_a_row(node, &sizes, Duration::ZERO).await;
        let indexes = Vec::from_iter(written.into_iter().map(Result::unwrap));
        assert!(indexes.is_sorted(), "{indexes:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn writes_keep_their_order_while_the_leader_refuses_them() {
    // The first round has 10 writes. So the leader begins to take writes between two rounds.
    for refusals in 10..16 {
        let links = Links::new(1000, 5 * MS);
        let nodes = cluster(&links, 3, Serde).await;
        stand_in(&links, &nodes[0], refusals);
        let later = async {
            sleep(70 * MS).await;
            let _ = timeout(9 * MS, nodes[1].forwarder.write(put("dropped", "1"))).await;
            in_a_row(&nodes[1], &[8; 50], 3 * MS).await
        };
        let (first, later) = tokio::join!(in_a_row(&nodes[1], &[8; 10], Duration::ZERO), later);
        let indexes = Vec::from_iter(first.into_iter().chain(later).map(Result::unwrap));
        assert!(indexes.is_sorted(), "{indexes:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_write_fails_if_a_later_one_was_taken() {
    let links = Links::new(1000, MS);
    let nodes = cluster(&links, 3, Serde).await;
    stand_in(&links, &nodes[0], 1);
    let mut written = in_a_row(&nodes[1], &[8; 2], Duration::ZERO).await;
    let error = written.remove(0).unwrap_err();
    assert!(!error.may_have_run() && error.to_string().contains("overtaken"), "{error}");
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert!(written[0].is_ok() && nodes[0].pairs().keys().eq(["1"]));
}

#[tokio::test(start_paused = true)]
async fn writes_keep_their_order_while_the_leader_changes() {
    for at in [0, 1, 2] {
        let links = Links::new(1000, 5 * MS);
        let nodes = cluster(&links, 3, Serde).await;
        let change = async {
            sleep(50 * MS).await;
            [2, 3].into_iter().for_each(|follower| links.hold(1, follower));
            sleep(1200 * MS).await;
            [2, 3].into_iter().for_each(|follower| links.release(1, follower));
        };
        let (written, ()) = tokio::join!(in_a_row(&nodes[at], &[8; 700], 3 * MS), change);
        assert!(written.last().unwrap().is_ok() && nodes[1].term().await > 1);
        nodes[1].forwarder.ensure_linearizable().await.unwrap();
        let pairs = nodes[1].pairs();
        for (number, error) in
            (0..).zip(&written).filter_map(|(n, it)| Some((n, it.as_ref().err()?)))
        {
            // Only the writes that the old leader has got may fail. It leads in vain for 1.3 s at most.
            assert!(error.may_have_run() || !pairs.contains_key(&format!("{number}")), "{error}");
            assert!(number < 500, "write {number}: {error}");
        }
        let indexes = Vec::from_iter(written.into_iter().flatten());
        assert!(indexes.is_sorted(), "at {at}: {indexes:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_is_not_sent_after_its_caller_has_gone() {
    let links = Links::new(1000, MS);
    let nodes = cluster(&links, 3, Serde).await;
    // All writes wait for the connection.
    links.hold(2, 1);
    let forwarder = &nodes[1].forwarder;
    let hasty = forwarder.clone().with_timeout(20 * MS);
    let mend = async {
        sleep(50 * MS).await;
        links.release(2, 1);
    };
    let (_, _, dropped, late, _, ()) = tokio::join!(biased;
        nodes[1].put("a", "1"),
        nodes[1].put("b", "1"),
        timeout(20 * MS, forwarder.write(put("dropped", "1"))),
        hasty.write(put("late", "1")),
        nodes[1].put("c", "1"),
        mend
    );
    assert!(dropped.is_err() && !late.unwrap_err().may_have_run());
    assert_eq!(Vec::from_iter(nodes[0].pairs().into_keys()), ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn a_response_that_would_arrive_changed_fails_only_its_own_write() {
    #[derive(serde::Serialize, serde::Deserialize)]
    #[serde(untagged)]
    enum Verdict {
        Stored(String),
        Denied(String),
    }

    /// Sends a response as a `Verdict`, with the check of `Serde`.
    struct Judging;

    fn verdict(response: Option<&String>) -> Verdict {
        response.map_or_else(|| Verdict::Stored(String::new()), |it| Verdict::Denied(it.clone()))
    }

    type Response = Option<String>;
    type Check = fn(&Response, &mut BytesMut) -> Result<RoundTrip<Response>, BoxError>;

    impl Format<Response> for Judging {
        const CHECK: Option<Check> = Some(|response, out| {
            <Serde as Format<Verdict>>::CHECK.unwrap()(&verdict(response.as_ref()), out)?;
            <Serde as Format<Response>>::CHECK.unwrap()(response, &mut BytesMut::new())
        });

        fn encode(response: &Response) -> Result<Bytes, BoxError> {
            Serde::encode(&verdict(response.as_ref()))
        }

        fn decode(bytes: Bytes) -> Result<Response, BoxError> {
            Ok(if let Verdict::Denied(text) = Serde::decode(bytes)? { Some(text) } else { None })
        }
    }

    /// Has no decoder for "unreadable", and no encoder for "unwritable".
    struct Picky;

    impl Format<Option<String>> for Picky {
        fn encode(response: &Option<String>) -> Result<Bytes, BoxError> {
            assert!(response.as_deref() != Some("unwritable"), "planted");
            Ok(response.clone().unwrap_or_default().into())
        }

        fn decode(bytes: Bytes) -> Result<Option<String>, BoxError> {
            Ok((bytes != "unreadable").then_some(None).ok_or("planted")?)
        }
    }

    let nodes = cluster(&Links::new(1000, MS), 2, Serde).await;
    let keys = ["a", "unreadable", "b", "unwritable", "c"];
    join_all(keys.map(|key| nodes[0].put(key, key))).await;
    let forwarders = Vec::from_iter(nodes.iter().map(|it| it.network.forwarder(&it.raft, Picky)));
    let written = join_all(keys.map(|key| forwarders[1].write(put(key, "")))).await;
    let errors = written.iter().map(|it| it.as_ref().err().map(Error::may_have_run));
    assert!(errors.eq([None, Some(true), None, Some(true), None]));

    let forwarders = Vec::from_iter(nodes.iter().map(|it| it.network.forwarder(&it.raft, Judging)));
    assert_eq!(forwarders[1].write(put("new", "secret")).await.unwrap().data, None);
    let error = forwarders[1].write(put("new", "")).await.unwrap_err();
    assert!(error.may_have_run() && !error.to_string().contains("secret"), "{error}");

    const JUDGE: crate::adapter::Method<Verdict, Verdict> =
        crate::adapter::Method::new("judge", Serde);
    nodes[0].host.answer(JUDGE, async |_| Ok(Verdict::Denied("secret".into())));
    for (request, may_have_run) in
        [(Verdict::Stored("secret".into()), true), (Verdict::Denied("secret".into()), false)]
    {
        let error = nodes[1].host.call(&1_u64, JUDGE, &request, 1000 * MS).await.err().unwrap();
        assert!(error.may_have_run() == may_have_run && !error.to_string().contains("secret"));
    }
}
