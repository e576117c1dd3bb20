//! Compactions, defragmentation, backups, hashes and alarms.

use super::allow;
use super::keys::{any_key, put};
use crate::cluster::Client;
use crate::cluster::grpc::{Connection, watch_of_all};
use crate::judge::files;
use crate::judge::refusal::Refusal;
use crate::machine::counts::count;
use crate::machine::{ms, one_in, one_of, up_to};
use crate::promise::{Promise, ensure};
use crate::reach::Seen;
use raftwire_etcd::messages::{
    AlarmAction, AlarmRequest, AlarmResponse, AlarmType, CompactionRequest, HashKvRequest,
    HashKvResponse, SnapshotResponse, StatusResponse,
};
use raftwire_mvcc::messages::{RangeRequest, Request, WatchResponse};
use sha2::{Digest, Sha256};
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

pub(super) async fn compact(client: &mut Client) -> Result<(), Status> {
    let cluster = client.cluster;
    let mut reader = Client::at_any(cluster);
    let checked = timeout(ms(1000), check_compacted(&mut reader)).await;
    let _ = allow(checked.unwrap_or(Ok(())), |_| false);
    let revision = (cluster.ledger().history.revision() - one_of(&[0, 3, 50])).max(1);
    let is_repeated = cluster.ledger().compacting >= revision;
    allow(compact_at(client, revision, one_in(2)).await, |error| {
        Refusal::Compacted.is(error) && (is_repeated || cluster.ledger().compacting > revision)
    })
}

/// Checks that a member refuses to read and to watch the newest revision that is compacted.
async fn check_compacted(client: &mut Client) -> Result<(), Status> {
    let (key, revision) = (any_key(client.cluster), (client.cluster.ledger().compacted - 1).max(0));
    let read =
        client.send(Request::Range(RangeRequest { key, revision, ..Default::default() })).await;
    // Check the watch only after a refused read, which proves that this member has applied the compaction.
    if allow(read, |it| Refusal::Compacted.is(it)).is_err_and(|it| Refusal::Compacted.is(&it)) {
        let all = watch_of_all(revision);
        let first = client.connect().await?.watch(all).await?.next::<WatchResponse>().await?;
        ensure!(
            Compaction,
            first.is_some_and(|it| it.compact_revision > revision),
            "a watch begins at the compacted revision {revision}"
        );
        count(Seen::WatchBeforeCompaction);
    }
    Ok(())
}

pub(crate) async fn compact_at(
    client: &mut Client,
    revision: i64,
    physical: bool,
) -> Result<(), Status> {
    let cluster = client.cluster;
    let raise = |known: &mut i64| *known = revision.max(*known);
    raise(&mut cluster.ledger().compacting);
    client.command("KV/Compact", &CompactionRequest { revision, physical }).await?;
    raise(&mut cluster.ledger().compacted);
    Ok(())
}

pub(super) async fn round(client: &mut Client) -> Result<(), Status> {
    client.connection = None;
    match fastrand::u8(..8) {
        0 | 1 => defragment(client).await,
        2 | 3 => back_up(client).await,
        4 | 5 => compare_hashes(client).await,
        6 => allow(follow_status(client).await, |_| false),
        _ => raise_alarm(client).await,
    }
}

async fn defragment(client: &mut Client) -> Result<(), Status> {
    let done = client.command("Maintenance/Defragment", &()).await;
    // A long read may hold the pages.
    allow(done, |error| error.code() == Code::FailedPrecondition)
        .inspect(|()| count(Seen::Defragmentation))
}

pub(super) async fn back_up(client: &Client) -> Result<(), Status> {
    // A member ends a slow backup that makes its file grow.
    allow(check_backup(client).await, |error| error.code() == Code::ResourceExhausted)
}

async fn check_backup(client: &Client) -> Result<(), Status> {
    const METHOD: &str = "Maintenance/Snapshot";
    let mut client = Client::at_any(client.cluster);
    let known = client.revision().await?;
    let download = async |connection: &Connection| {
        let (mut parts, mut bytes) = (connection.stream(METHOD, &()).await?, Vec::new());
        // The member commits while a slow client reads.
        sleep(up_to(ms(one_of(&[0, 3000])))).await;
        while let Some(SnapshotResponse { blob, .. }) = parts.next().await? {
            bytes.extend_from_slice(&blob);
        }
        Ok(bytes)
    };
    client.patience = ms(15_000);
    let bytes = client.attempt(METHOD, download).await?;
    let (file, digest) = bytes.split_last_chunk::<32>().unwrap();
    ensure!(Database, Sha256::digest(file)[..] == digest[..], "a backup has a wrong digest");
    let last = files::compare(&files::read(file), &mut client.cluster.ledger());
    ensure!(Database, last >= known, "a backup ends at {last}, but its member had {known}");
    Ok(())
}

async fn compare_hashes(client: &mut Client) -> Result<(), Status> {
    let request = HashKvRequest { revision: client.cluster.ledger().history.revision() };
    let cluster = client.cluster;
    let hash = async |client: &mut Client| {
        let hashed = client.call::<HashKvResponse>("Maintenance/HashKV", &request).await;
        allow(hashed, |error| match Refusal::of(error) {
            Some(Refusal::Compacted) => cluster.ledger().compacting >= request.revision,
            // A member answers this call also while it is behind.
            refusal => refusal == Some(Refusal::FutureRevision),
        })
    };
    let (one, two) = (hash(client).await?, hash(&mut Client::new(cluster)).await?);
    // If the store is empty, etcd's hash includes old versions that a running compaction has not removed yet.
    let has_keys =
        !client.cluster.ledger().history.pairs(request.revision, b"\0", b"\0").is_empty();
    if has_keys && one.compact_revision == two.compact_revision {
        ensure!(SameData, one.hash == two.hash, "two hashes differ: {one:?} and {two:?}");
        count(Seen::PairOfHashes);
    }
    Ok(())
}

/// Checks that the term and the indexes of a running member never fall, and that it applies only committed entries.
async fn follow_status(client: &mut Client) -> Result<(), Status> {
    // An error ends the round, so all calls use one connection.
    let (host, mut old) = (Some(client.connect().await?.host), [0; 3]);
    let mut client = Client { host, ..client.clone() };
    for _ in 0..10 {
        let status: StatusResponse = client.call("Maintenance/Status", &()).await?;
        let new = [status.raft_term, status.raft_index, status.raft_applied_index];
        ensure!(
            Status,
            old.iter().zip(new).all(|(old, new)| *old <= new),
            "the term, the index and the applied index fall from {old:?} to {new:?}"
        );
        ensure!(
            Status,
            status.raft_applied_index <= status.raft_index,
            "a member has applied too much: {status:?}"
        );
        old = new;
        client.cluster.pause(1).await;
    }
    Ok(())
}

/// Raises an alarm with a new member id each time. So a delayed request from an earlier round cannot clear it.
async fn raise_alarm(client: &mut Client) -> Result<(), Status> {
    let (cluster, member_id) = (client.cluster, client.cluster.unique().unsigned_abs());
    let request = |action: AlarmAction| AlarmRequest {
        action: action.into(),
        member_id,
        alarm: AlarmType::NoSpace.into(),
    };
    let mut set = async |action| {
        allow(client.command("Maintenance/Alarm", &request(action)).await, |_| false)
    };
    let raised = set(AlarmAction::Activate).await;
    if raised.is_ok() {
        cluster.pause(3).await;
        let written = Client::new(cluster).send(Request::Put(put(cluster, any_key(cluster)))).await;
        match allow(written, |it| Refusal::NoSpace.is(it) || Refusal::TooLarge.is(it)) {
            Err(error) if !Refusal::NoSpace.is(&error) => {}
            answer => ensure!(Alarm, answer.is_err(), "a put gets {answer:?}"),
        }
    }
    while set(AlarmAction::Deactivate).await.is_err() && cluster.pause(1).await {}
    raised
}

/// Clears all alarms. A delayed request may have raised one after its client had stopped.
pub(crate) async fn disarm(client: &mut Client) -> Result<(), Status> {
    let AlarmResponse { alarms, .. } =
        client.call("Maintenance/Alarm", &AlarmRequest::default()).await?;
    for raised in alarms {
        if raised.alarm() != AlarmType::NoSpace {
            Promise::Healthy.fail(&format!("a member has raised {raised:?}"));
        }
        let request = AlarmRequest {
            action: AlarmAction::Deactivate.into(),
            member_id: raised.member_id,
            alarm: raised.alarm,
        };
        client.command("Maintenance/Alarm", &request).await?;
    }
    Ok(())
}
