//! openraft's rules for timeouts and cancellation, against a follower that the test plays.

use super::payloads::{Store, Types, blue, host};
use bytes::Bytes;
use futures_util::{FutureExt, Stream, StreamExt, stream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft::impls::leader_id_adv::LeaderId;
use openraft::network::{RPCOption, RaftNetworkV2};
use openraft::raft::{AppendEntriesRequest, AppendResult, TransferLeaderRequest, VoteRequest};
use openraft::type_config::alias::LogIdOf;
use openraft::{BasicNode, Entry, EntryPayload, Raft, RaftNetworkFactory, Snapshot, Vote};
use raftwire::MemberId;
use raftwire::raftpb::{Message, MessageType};
use raftwire::transport::{MessageHandler, SnapshotReader, Transport, TransportConfig};
use raftwire_openraft_010::{Client, ClusterId, GroupId, Host, MemoryLog};
use std::assert_matches;
use std::future::pending;
use std::io;
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

/// Node 2. It takes snapshots, and never installs them.
pub(crate) struct Follower {
    pub(crate) transport: Transport<Message>,
    pub(crate) requests: mpsc::UnboundedReceiver<Message>,
}

struct Inbox(mpsc::UnboundedSender<Message>);

impl MessageHandler<Message> for Inbox {
    fn message(&self, _: MemberId, message: Message) {
        let _ = self.0.send(message);
    }

    fn save_snapshot(&self, _: MemberId, _: &Message, _: &mut SnapshotReader) -> io::Result<()> {
        Ok(())
    }
}

impl Follower {
    /// Acknowledges `count` requests of the call of `request`, up to its last entry.
    pub(crate) fn acknowledge(&self, request: &Message, count: u64) {
        let answer = Message {
            message_type: MessageType::APP_RESP,
            log_term: request.term,
            index: request.index + 1,
            commit: count,
            entries: Vec::new().into(),
            ..request.clone()
        };
        self.transport.send_in(GroupId(0), MemberId(1), &answer).unwrap();
    }
}

pub(crate) async fn client_of(address: impl ToString) -> Client<Types, Bytes> {
    host(1).network(GroupId(0)).new_client(2, &BasicNode::new(address)).await
}

pub(crate) async fn connect() -> (Client<Types, Bytes>, Follower) {
    let mut config = TransportConfig::new(MemberId(2), ClusterId(7));
    config.has_groups = true;
    let (transport, (sender, requests)) =
        (Transport::new(config).unwrap(), mpsc::unbounded_channel());
    transport.start(Arc::new(Inbox(sender)), &Handle::current()).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    transport.serve(listener).unwrap();
    (client_of(address).await, Follower { transport, requests })
}

pub(crate) fn log_id(index: u64) -> LogIdOf<Types> {
    openraft::LogId::new(LeaderId { term: 3, node_id: 1 }, index)
}

pub(crate) fn append(index: u64) -> AppendEntriesRequest<Types> {
    let entries = vec![Entry { log_id: log_id(index), payload: EntryPayload::Blank }];
    let (vote, prev_log_id) = (Vote::new_committed(3, 1), Some(log_id(index - 1)));
    AppendEntriesRequest { vote, prev_log_id, entries, leader_commit: None }
}

/// Returns an append that fills a message.
fn large(index: u64) -> AppendEntriesRequest<Types> {
    let mut request = append(index);
    request.entries[0].payload = EntryPayload::Normal(Bytes::from(vec![7; 1 << 20]).into());
    request
}

/// Opens a stream and sends its first requests. Returns the results.
pub(crate) async fn begin(
    client: &mut Client<Types, Bytes>,
    input: impl IntoIterator<Item = AppendEntriesRequest<Types>, IntoIter: Send + 'static>,
) -> impl Stream<Item = Result<AppendResult<Types>, RPCError<Types>>> + Unpin {
    let mut results = client.stream_append(stream::iter(input), within(60_000)).await.unwrap();
    assert!(results.next().now_or_never().is_none());
    results
}

fn snapshot() -> openraft::type_config::alias::SnapshotOf<Types, Bytes> {
    let meta = openraft::SnapshotMeta { last_log_id: Some(log_id(5)), ..Default::default() };
    Snapshot { meta, snapshot: blue() }
}

pub(crate) fn within(ms: u64) -> RPCOption {
    RPCOption::new(Duration::from_millis(ms))
}

/// Polling for a second request would start openraft's backoff sleep.
#[tokio::test]
async fn after_an_error_only_one_request_is_taken_until_a_success() {
    let (mut client, mut follower) = connect().await;
    client.append_entries(append(5), within(1)).await.unwrap_err();
    follower.requests.recv().await.unwrap();

    let taken = Arc::new(AtomicUsize::new(0));
    let count = taken.clone();
    let requests = (5..9).map(append).inspect(move |_| _ = count.fetch_add(1, Relaxed));
    let mut results = begin(&mut client, requests).await;
    assert_eq!(taken.load(Relaxed), 1);
    let first = follower.requests.recv().await.unwrap();
    follower.acknowledge(&first, 1);
    assert_eq!(results.next().await, Some(Ok(Ok(Some(log_id(5))))));
    assert!(results.next().now_or_never().is_none());
    assert_eq!(taken.load(Relaxed), 4);
}

#[tokio::test]
async fn the_answer_to_a_dropped_stream_reaches_no_later_one() {
    let (mut client, mut follower) = connect().await;
    drop(begin(&mut client, [append(5)]).await);
    let old = follower.requests.recv().await.unwrap();

    let results = begin(&mut client, [append(5), append(6)]).await;
    follower.requests.recv().await.unwrap();
    let last = follower.requests.recv().await.unwrap();
    follower.acknowledge(&old, 1);
    follower.acknowledge(&last, 2);
    assert_eq!(results.collect::<Vec<_>>().await, [Ok(Ok(Some(log_id(6))))]);
}

#[tokio::test]
async fn a_lost_answer_ends_the_stream() {
    let (mut client, mut follower) = connect().await;
    let results = begin(&mut client, [append(5), append(6)]).await;
    follower.requests.recv().await.unwrap();
    let last = follower.requests.recv().await.unwrap();
    follower.acknowledge(&last, 1);
    assert_matches!(results.collect::<Vec<_>>().await[..], [Err(RPCError::Network(_))]);
}

/// Returns a client whose last request the follower has accepted.
async fn connect_and_match() -> (Client<Types, Bytes>, Follower) {
    let (mut client, mut follower) = connect().await;
    let results = begin(&mut client, [append(4)]).await;
    let request = follower.requests.recv().await.unwrap();
    follower.acknowledge(&request, 1);
    assert_eq!(results.collect::<Vec<_>>().await, [Ok(Ok(Some(log_id(4))))]);
    (client, follower)
}

#[tokio::test]
async fn a_new_follower_is_asked_before_it_gets_a_large_entry() {
    let (mut client, mut follower) = connect().await;
    let _results = begin(&mut client, [large(5)]).await;
    assert_eq!(follower.requests.recv().await.unwrap().entries.len(), 0);
}

#[tokio::test]
async fn a_new_stream_sends_one_large_request_before_an_answer() {
    let (mut client, mut follower) = connect_and_match().await;
    let taken = Arc::new(AtomicUsize::new(0));
    let counted = taken.clone();
    let input = (5..9).map(large).inspect(move |_| _ = counted.fetch_add(1, Relaxed));
    let mut results = begin(&mut client, input).await;
    assert_eq!(taken.load(Relaxed), 1);
    let first = follower.requests.recv().await.unwrap();
    follower.acknowledge(&first, 1);
    assert_eq!(results.next().await, Some(Ok(Ok(Some(log_id(5))))));
    assert!(results.next().now_or_never().is_none());
    assert_eq!(taken.load(Relaxed), 3);
}

#[tokio::test]
async fn an_error_follows_the_progress_of_a_divided_request() {
    let (mut client, mut follower) = connect_and_match().await;
    let mut request = large(5);
    request.entries.extend(append(6).entries);
    let results = client.stream_append(stream::iter([request]), within(60_000)).await.unwrap();
    let answers = async {
        // The second answer counts too many requests.
        for count in [1, 2] {
            let part = follower.requests.recv().await.unwrap();
            follower.acknowledge(&part, count);
        }
    };
    let (results, ()) = tokio::join!(results.collect::<Vec<_>>(), answers);
    assert_matches!(results[..], [Ok(Ok(Some(id))), Err(_)] if id == log_id(5), "{results:?}");
}

#[tokio::test]
async fn calls_time_out_but_an_idle_stream_does_not() {
    let (mut client, _follower) = connect().await;
    let vote = client.pre_vote(VoteRequest::new(Vote::new(4, 1), None), within(20)).await;
    assert_matches!(vote, Err(RPCError::Timeout(_)));
    let vote = client.vote(VoteRequest::new(Vote::new(4, 1), None), within(20)).await;
    assert_matches!(vote, Err(RPCError::Timeout(_)));
    let transfer = TransferLeaderRequest::new(Vote::new_committed(3, 1), 2, None);
    let transfer = client.transfer_leader(transfer, within(20)).await;
    assert_matches!(transfer, Err(RPCError::Timeout(_)));

    let input = stream::iter([append(5)]).chain(stream::pending());
    let results = client.stream_append(input, within(20)).await.unwrap();
    assert_matches!(results.collect::<Vec<_>>().await[..], [Err(RPCError::Timeout(_))]);

    let mut idle = client.stream_append(stream::pending(), within(1)).await.unwrap();
    assert!(tokio::time::timeout(Duration::from_millis(20), idle.next()).await.is_err());
}

#[tokio::test]
async fn a_snapshot_that_has_only_arrived_is_no_success() {
    let (mut client, mut follower) = connect().await;
    let vote = Vote::new_committed(3, 1);
    let arrived =
        async move { follower.requests.recv().map(|_| ReplicationClosed::new("test")).await };
    let canceled = client.full_snapshot(vote, snapshot(), arrived, within(60_000)).await;
    assert_matches!(canceled, Err(StreamingError::Closed(_)));

    let (mut client, _follower) = connect().await;
    let unanswered = client.full_snapshot(vote, snapshot(), pending(), within(200)).await;
    assert_matches!(unanswered, Err(StreamingError::Timeout(_)));
}

#[tokio::test]
async fn a_snapshot_succeeds_once_it_is_installed() {
    let (host, store) = (host(2), Store::default());
    let (mut client, vote) = (client_of(host.url()).await, Vote::new_committed(3, 1));
    let network = host.network(GroupId(0));
    let raft = Raft::new(2, Arc::default(), network.clone(), MemoryLog::new(), store.clone());
    let raft = raft.await.unwrap();
    let early = client.vote(VoteRequest::new(Vote::new(4, 1), None), within(60_000)).await;
    assert!(early.unwrap_err().to_string().contains("Network::serve"));

    network.serve(&raft);
    // A snapshot is newer than its leader, or the vote names another node than the sender.
    for vote in [Vote::new_committed(2, 1), Vote::new(3, 1), Vote::new_committed(3, 2)] {
        let refused = client.full_snapshot(vote, snapshot(), pending(), within(60_000)).await;
        assert!(refused.unwrap_err().to_string().contains("not valid"), "{vote}");
    }
    let of_receiver = AppendEntriesRequest { vote: Vote::new_committed(3, 2), ..append(5) };
    let refused = client.append_entries(of_receiver, within(60_000)).await;
    assert!(refused.unwrap_err().to_string().contains("not valid"));

    let installed = client.full_snapshot(vote, snapshot(), pending(), within(60_000)).await;
    assert_eq!(installed.unwrap().vote, vote);
    assert_eq!(store.0.lock().unwrap().pairs["color"], "blue");
    let behind = client.pre_vote(VoteRequest::new(Vote::new(4, 1), None), within(60_000)).await;
    assert!(!behind.unwrap().vote_granted);

    raft.shutdown().await.unwrap();
    let stopped = client.full_snapshot(vote, snapshot(), pending(), within(60_000)).await;
    assert_matches!(stopped, Err(StreamingError::Unreachable(_)));
}

#[tokio::test]
async fn the_error_says_why_a_node_is_unreachable() {
    // The client calls group 0 of node 2 in cluster 7.
    let url = |node, cluster| {
        Host::listen(node, ClusterId(cluster), "127.0.0.1:0").unwrap().url().to_string()
    };
    for (address, reason) in [
        (url(3, 7), "another member"),
        (url(2, 8), "another cluster"),
        (url(2, 7), "no group 0"),
        ("localhost".to_owned(), "port"),
    ] {
        let request = VoteRequest::new(Vote::new(4, 1), None);
        let error = client_of(address).await.vote(request, within(60_000)).await.unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
        assert_matches!(error, RPCError::Unreachable(_));
    }
}
