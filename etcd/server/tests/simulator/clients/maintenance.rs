//! Compactions, defragmentation, backups, hashes and alarms.

use super::keys::{any_key, put};
use crate::cluster::Client;
use crate::cluster::grpc::unavailable;
use crate::judge::files;
use crate::machine::{ms, one_in, one_of, up_to};
use crate::timeline::count;
use raftwire_etcd::messages::{
    AlarmAction, AlarmRequest, AlarmResponse, AlarmType, CompactionRequest, HashKvRequest,
    HashKvResponse, SnapshotResponse, StatusResponse,
};
use raftwire_mvcc::messages::{RangeRequest, Request, WatchCreateRequest, WatchResponse};
use sha2::{Digest, Sha256};
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

pub(super) async fn compact(client: &mut Client) -> Result<(), Status> {
    let _ = timeout(
        ms(1000),
        check_compacted(&mut Client::at(client.cluster, client.cluster.any_host().number)),
    )
    .await;
    let revision = client.cluster.ledger().history.revision() - one_of(&[0, 3, 50]);
    compact_at(client, revision.max(1), one_in(2)).await
}

/// Checks that a member refuses to read and to watch the newest revision that is compacted.
async fn check_compacted(client: &mut Client) -> Result<(), Status> {
    let (key, revision) = (any_key(client.cluster), (client.cluster.ledger().compacted - 1).max(0));
    let read =
        client.send(Request::Range(RangeRequest { key, revision, ..Default::default() })).await;
    // Check the watch only after a refused read, which proves that this member has applied the compaction.
    if read.is_err_and(|it| it.code() == Code::OutOfRange) {
        let all = WatchCreateRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            start_revision: revision,
            ..Default::default()
        };
        let first = client.connect().await?.watch(all).await?.next::<WatchResponse>().await?;
        assert!(
            first.is_some_and(|it| it.compact_revision > revision),
            "a watch begins at the compacted revision {revision}"
        );
        count("watches that began too early");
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
    count("compactions");
    Ok(())
}

pub(super) async fn round(client: &mut Client) -> Result<(), Status> {
    client.connection = None;
    match fastrand::u8(..8) {
        0 | 1 => client
            .command("Maintenance/Defragment", &())
            .await
            .inspect(|()| count("defragmentations")),
        2 | 3 => back_up(client).await,
        4 | 5 => compare_hashes(client).await,
        6 => follow_status(client).await,
        _ => raise_alarm(client).await,
    }
}

pub(super) async fn back_up(client: &mut Client) -> Result<(), Status> {
    timeout(ms(15_000), check_backup(client)).await.map_err(unavailable)?
}

async fn check_backup(client: &Client) -> Result<(), Status> {
    let mut client = Client::at(client.cluster, client.cluster.any_host().number);
    let known = client.read("none", "").await?.header.unwrap().revision;
    let (mut parts, mut bytes) =
        (client.connect().await?.stream("Maintenance/Snapshot", &()).await?, Vec::new());
    // The member commits while a slow client reads.
    sleep(up_to(ms(one_of(&[0, 3000])))).await;
    while let Some(SnapshotResponse { blob, .. }) = parts.next().await? {
        bytes.extend_from_slice(&blob);
    }
    let (file, digest) = bytes.split_last_chunk::<32>().unwrap();
    assert_eq!(Sha256::digest(file)[..], digest[..], "a backup has a wrong digest");
    let last = files::compare(&files::read(file), &mut client.cluster.ledger());
    assert!(last >= known, "a backup ends at revision {last}, but its member had {known}");
    count("backups");
    Ok(())
}

async fn compare_hashes(client: &mut Client) -> Result<(), Status> {
    let request = HashKvRequest { revision: client.cluster.ledger().history.revision() };
    let one: HashKvResponse = client.call("Maintenance/HashKV", &request).await?;
    let two: HashKvResponse =
        Client::new(client.cluster).call("Maintenance/HashKV", &request).await?;
    // If the store is empty, etcd's hash includes old versions that a running compaction has not removed yet.
    let has_keys =
        !client.cluster.ledger().history.pairs(request.revision, b"\0", b"\0").is_empty();
    if has_keys && one.compact_revision == two.compact_revision {
        assert!(one.hash == two.hash, "two hashes differ: {one:?} and {two:?}");
        count("pairs of hashes");
    }
    Ok(())
}

/// Checks that the term and the indexes of a running member never fall, and that it applies only committed entries.
async fn follow_status(client: &mut Client) -> Result<(), Status> {
    let (connection, mut old) = (client.connect().await?, [0; 3]);
    for _ in 0..10 {
        let status: StatusResponse =
            timeout(client.patience, connection.call("Maintenance/Status", &()))
                .await
                .map_err(unavailable)??;
        let new = [status.raft_term, status.raft_index, status.raft_applied_index];
        assert!(
            old.iter().zip(new).all(|(old, new)| *old <= new),
            "a status falls from {old:?} to {new:?}"
        );
        assert!(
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
    if client.command("Maintenance/Alarm", &request(AlarmAction::Activate)).await.is_ok() {
        cluster.pause(3).await;
        let written = Client::new(cluster).send(Request::Put(put(cluster, any_key(cluster)))).await;
        assert!(written.is_err(), "a put has succeeded during an alarm");
        count("alarms");
    }
    while client.command("Maintenance/Alarm", &request(AlarmAction::Deactivate)).await.is_err()
        && cluster.pause(1).await
    {}
    Ok(())
}

/// Clears all alarms. A delayed request may have raised one after its client had stopped.
pub(crate) async fn disarm(client: &mut Client) -> Result<(), Status> {
    let AlarmResponse { alarms, .. } =
        client.call("Maintenance/Alarm", &AlarmRequest::default()).await?;
    for raised in alarms {
        assert_eq!(raised.alarm(), AlarmType::NoSpace, "a member has raised an alarm");
        let request = AlarmRequest {
            action: AlarmAction::Deactivate.into(),
            member_id: raised.member_id,
            alarm: raised.alarm,
        };
        client.command("Maintenance/Alarm", &request).await?;
    }
    Ok(())
}
