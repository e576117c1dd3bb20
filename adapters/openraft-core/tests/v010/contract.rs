//! The rules for a network that openraft 0.10 has added.

use super::payloads::{Store, Types, host, start};
use super::scripted::{append, begin, client_of, connect, log_id, within};
use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};
use openraft::errors::RPCError;
use openraft::network::RaftNetworkV2;
use openraft::raft::{AppendEntriesRequest, AppendError, ConflictHint, VoteRequest};
use openraft::{Entry, EntryPayload, Raft, Vote};
use raftwire_openraft_010::{Client, GroupId};
use std::assert_matches;

/// Starts node 2, whose lease outlasts the test.
async fn follower() -> (Client<Types, Bytes>, Raft<Types, Store>) {
    let host = host(2);
    let raft = start(2, host.network(GroupId(0)), Store::default()).await;
    (client_of(host.url()).await, raft)
}

/// Returns the entries 0 to 3. Each fills a message.
fn large_append() -> AppendEntriesRequest<Types> {
    let payload = EntryPayload::Normal(Bytes::from(vec![7; 1 << 20]).into());
    let entries = (0..4).map(|index| Entry { log_id: log_id(index), payload: payload.clone() });
    AppendEntriesRequest { prev_log_id: None, entries: entries.collect(), ..notice(1) }
}

/// Returns a request without entries, which commits the log up to `index`.
fn notice(index: u64) -> AppendEntriesRequest<Types> {
    AppendEntriesRequest {
        entries: Vec::new(),
        leader_commit: Some(log_id(index)),
        ..append(index + 1)
    }
}

#[tokio::test]
async fn a_conflict_has_the_hint_of_the_follower() {
    let (mut client, _raft) = follower().await;
    let conflict = |samples| {
        Ok(Err(AppendError::Conflict { log_id: log_id(8), hint: Some(ConflictHint::new(samples)) }))
    };
    assert_eq!(client.append_entries(append(9), within(60_000)).await, conflict(Vec::new()));
    // The parts of a divided request have one result, and keep its commit index.
    assert_eq!(
        client.append_entries(large_append(), within(60_000)).await,
        Ok(Ok(Some(log_id(3))))
    );
    let input = stream::iter([append(9), append(10)]).chain(stream::pending());
    let results = client.stream_append(input, within(60_000)).await.unwrap();
    assert_eq!(results.collect::<Vec<_>>().await, [conflict(vec![log_id(1), log_id(3)])]);
}

#[tokio::test]
async fn merged_and_divided_requests_keep_their_order_and_the_last_commit() {
    let (mut client, raft) = follower().await;
    let later = (4..40).flat_map(|index| [append(index), notice(index)]);
    let input = stream::iter([large_append()].into_iter().chain(later));
    let results = client.stream_append(input, within(60_000)).await.unwrap();
    let acked: Vec<_> = results.map(|it| it.unwrap().unwrap().unwrap().index).collect().await;
    assert!(acked.is_sorted() && acked.ends_with(&[39]), "{acked:?}");
    let wait = raft.wait(Some(within(60_000).hard_ttl()));
    wait.applied_index(Some(39), "the last notice").await.unwrap();
}

#[tokio::test]
async fn only_a_transfer_of_the_current_leader_ends_its_lease() {
    let (mut client, raft) = follower().await;
    let leader = Vote::new_committed(3, 3);
    let heartbeat =
        AppendEntriesRequest { vote: leader, prev_log_id: None, leader_commit: None, ..notice(0) };
    raft.append_entries(heartbeat).await.unwrap().unwrap();
    for from in [None, Some(Vote::new_committed(2, 3)), Some(leader)] {
        let request = VoteRequest {
            vote: Vote::new(4, 1),
            last_log_id: None,
            leadership_transfer_from: from,
        };
        let response = client.vote(request, within(60_000)).await.unwrap();
        assert_eq!(response.vote_granted, from == Some(leader), "{from:?}");
    }
}

#[tokio::test]
async fn a_stopped_stream_ends_although_the_follower_is_silent() {
    let (mut client, _follower) = connect().await;
    let results = client.stream_append(stream::iter([append(5), notice(5)]), within(20)).await;
    assert_matches!(results.unwrap().collect::<Vec<_>>().await[..], [Err(RPCError::Timeout(_))]);
    let idle = client.stream_append(stream::empty(), within(60_000)).await.unwrap();
    assert_eq!(idle.count().now_or_never(), Some(0));
}

/// `old_answers_confirm_no_read_of_a_deposed_leader` shows that this is safe.
#[tokio::test]
async fn a_result_does_not_wait_for_the_answer_to_a_later_notice() {
    let (mut client, mut follower) = connect().await;
    let mut results = begin(&mut client, [append(5), notice(5)]).await;
    let first = follower.requests.recv().await.unwrap();
    follower.acknowledge(&first, 1);
    assert_eq!(results.next().await, Some(Ok(Ok(Some(log_id(5))))));
}
