//! The checks after the last fault: the cluster serves, all leases end, and all members have the same files.

use super::operator::{await_health, list, move_leader, stop_all};
use crate::clients::keys::plain_put;
use crate::clients::leases;
use crate::clients::maintenance::{compact_at, disarm};
use crate::cluster::events::PURGED;
use crate::cluster::{Client, Cluster, DATABASE, Host, peer_url, retry, retry_within, within};
use crate::judge::files::{self, Rows};
use crate::judge::history::brief;
use crate::machine::ms;
use crate::promise::{Promise, ensure};
use crate::timeline::note;
use raftwire_etcd::messages::LeaseLeasesResponse;
use raftwire_mvcc::messages::Request;
use raftwire_testkit::FaultDisk;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use tokio::task::JoinSet;
use tokio::time::sleep;

pub(super) async fn run(cluster: &'static Cluster, clients: JoinSet<()>) {
    note(0, "END", "the faults have ended");
    await_health(cluster).await;
    cluster.is_ending.set(true);
    within(ms(120_000), "for the clients to end", clients.join_all()).await;
    for host in cluster.hosts() {
        // Each member leads once. That reveals a wrong list of members, or stale state from an earlier term.
        let lead = async || move_leader(cluster, host.number).await;
        retry_within(ms(20_000), "to move the leader", lead).await;
        await_health(cluster).await;
        let renew = async || leases::try_out(&mut Client::new(cluster)).await;
        retry_within(ms(20_000), "to renew a lease", renew).await;
    }
    let no_leases = retry(async || {
        let listed: LeaseLeasesResponse =
            Client::new(cluster).call("Lease/LeaseLeases", &()).await.ok()?;
        listed.leases.is_empty().then_some(())
    });
    Promise::LeaseEnds.within(ms(20_000), "for all leases to expire", no_leases).await;
    for host in cluster.hosts() {
        retry_within(ms(60_000), "to read all keys", async || check_member(cluster, host).await)
            .await;
        retry_within(ms(120_000), "to compact", async || compact_all(cluster, host).await).await;
    }
    cluster.ledger().close();
    let pairs = cluster.ledger().history.pairs(i64::MAX, b"\0", b"\0");
    let left = brief(pairs.iter().filter(|pair| pair.lease != 0));
    ensure!(LeaseEnds, left.is_empty(), "all leases have ended, but their keys {left:?} remain");

    await_health(cluster).await;
    // A slow member may not have stored the last committed entry yet. This wait lets it do so.
    sleep(ms(100)).await;
    let survivor = cluster.any_host();
    let crashed = survivor.drive.disk().crashed_copy();
    let (mut held, rows) = stop_and_compare(cluster).await;
    let last = files::compare(&rows, &mut cluster.ledger());
    let (seen, versions, keys) = (cluster.ledger().seen, files::changes(&rows).len(), pairs.len());
    ensure!(
        Durable,
        last == seen,
        "the databases end at revision {last}, but a client has seen {seen}"
    );
    ensure!(
        Database,
        versions == keys,
        "a full compaction leaves {versions} versions of {keys} keys"
    );
    held.remove(&survivor.number);
    start_alone(cluster, survivor, crashed).await;
}

/// Stops all members, and checks that their databases are equal. Returns guards that prevent a restart, and the rows.
pub(crate) async fn stop_and_compare(
    cluster: &'static Cluster,
) -> (BTreeMap<u8, impl Sized>, Rows) {
    // Each member must finish its compaction within this time.
    sleep(ms(3000)).await;
    let hosts = cluster.hosts();
    let held = hosts.iter().map(|host| (host.number, host.hold())).collect();
    hosts.iter().for_each(|host| host.must_end_well.set(true));
    stop_all(cluster).await;
    let first = check_files(cluster, hosts[0]);
    for host in &hosts[1..] {
        let rows = check_files(cluster, host);
        for id in rows.keys().chain(first.keys()) {
            let (one, two) = (rows.get(id), first.get(id));
            ensure!(
                SameData,
                one == two,
                "for {id:?}, m{} has {one:?} and m{} has {two:?}",
                host.number,
                hosts[0].number
            );
        }
    }
    (held, first)
}

/// Starts one member with `--force-new-cluster`, from the disk that a loss of power has left. It must have all writes.
pub(crate) async fn start_alone(cluster: &'static Cluster, host: &Host, disk: FaultDisk) {
    note(host.number, "ADMIN", "forces a new cluster");
    host.drive.0.with(|it| it.disk = disk);
    host.add_flag("--force-new-cluster");
    let read_all = async || Client::at(cluster, host.number).read("\0", "\0").await.ok();
    retry_within(ms(20_000), "to start alone", read_all).await;
}

async fn check_member(cluster: &'static Cluster, host: &Host) -> Option<()> {
    let mut client = Client::at(cluster, host.number);
    client.read("\0", "\0").await.ok()?;
    let listed =
        list(&mut client, true).await?.into_iter().map(|it| (it.name, it.peer_urls, it.is_learner));
    let expected = cluster
        .hosts()
        .into_iter()
        .map(|it| (format!("m{}", it.number), vec![peer_url(it.number)], false));
    let (listed, expected) = (BTreeSet::from_iter(listed), BTreeSet::from_iter(expected));
    ensure!(SameData, listed == expected, "m{} lists {listed:?}, not {expected:?}", host.number);
    Some(())
}

/// Makes a revision, and waits until the member has removed all older versions.
async fn compact_all(cluster: &'static Cluster, host: &Host) -> Option<()> {
    let mut client = Client { patience: ms(8000), ..Client::at(cluster, host.number) };
    disarm(&mut client).await.ok()?;
    let put = plain_put("last", cluster.unique().to_string());
    client.send(Request::Put(put)).await.ok()?;
    let last = cluster.ledger().seen;
    let recorded = retry(async || (cluster.ledger().history.revision() >= last).then_some(()));
    Promise::WatchInTime.within(ms(100_000), "for the watch of all keys", recorded).await;
    compact_at(&mut client, last, true).await.ok()
}

/// Checks the directory of a stopped member. Returns the rows that all members must share.
fn check_files(cluster: &Cluster, host: &Host) -> Rows {
    let (paths, kept) = (host.drive.disk().files(), cluster.plan.kept_files);
    // As in etcd, the copies of torn segments stay until an operator removes them.
    let names: Vec<_> = paths
        .iter()
        .filter_map(|path| path.file_name()?.to_str())
        .filter(|it| !it.ends_with(".broken"))
        .collect();
    let indexes =
        |end| names.iter().filter_map(move |name| Some(name.strip_suffix(end)?.split_once('-')?.1));
    // Like etcd, the member deletes log files in order, and stops at the first file that starts at or after the snapshot.
    // Later files can start at lower indexes, if a new leader has overwritten entries. They are allowed to stay.
    let unneeded_segments =
        indexes(".wal").take_while(|first| Some(*first) < indexes(".snap").min()).count();
    let is_bounded = indexes(".snap").count() <= 2 * kept + 1
        && unneeded_segments <= kept + 1
        && names.len() - indexes(".snap").count() - indexes(".wal").count() <= 5;
    if PURGED.with(|hosts| hosts.contains(&host.number)) {
        ensure!(FewFiles, is_bounded, "m{} keeps {names:?}", host.number);
    }

    // After a clean stop, all data must survive a loss of power.
    host.lose_power();
    host.check_log();
    let disk = host.drive.disk();
    let mut rows = files::read(&disk.contents(Path::new(DATABASE)).unwrap());
    // A member may have seen an election while the others stopped.
    rows.retain(|(bucket, key), _| bucket != "meta" || key != "consistent_index" && key != "term");
    rows
}
