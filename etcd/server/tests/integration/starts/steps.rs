//! What operators and clients do with members.

use raftwire::MemberId;
use raftwire::raftpb::{ConfState, HardState, Snapshot, SnapshotMetadata};
use raftwire_bolt::{Batch, Database};
use raftwire_memberkit::{
    Program, Site, call_within, initial_cluster, put_request, until, until_true, voter_request,
    wait,
};
use raftwire_storage::disk::OsDisk;
use raftwire_storage::snap;
use raftwire_storage::wal::{self, SnapshotRecord, Wal, WalOptions};
use serde_json::json;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long one attempt of a client may take.
const ATTEMPT: Duration = Duration::from_secs(1);

pub(super) fn site(name: &str) -> Site {
    let mut site = Site::new(name);
    // Otherwise each addition of a member waits for 5 s.
    site.flags.push("--strict-reconfig-check=false".into());
    site
}

/// Gives the sites the flags with which they found a cluster.
pub(super) fn found(sites: &mut [&mut Site]) {
    let founders = initial_cluster(sites.iter().map(|site| &**site));
    sites.iter_mut().for_each(|site| site.flags.push(founders.clone()));
}

/// Starts raftwire as the only founder, and puts the key `early`.
pub(super) fn start_alone(mut site: Site) -> Site {
    found(&mut [&mut site]);
    site.start(Program::Raftwire);
    put(&site, "early");
    site
}

/// Adds `new` to the running `members`, and waits until it serves.
pub(super) fn join(new: &mut Site, program: Program, members: &[&Site]) {
    let add = voter_request(new.peer_url());
    let lists_it =
        |site: &&Site| site.members(false).iter().any(|it| it.peer_urls == add.peer_urls);
    until_true("the member is added", || {
        // The list shows whether that has worked.
        let _ = members[0].call::<()>("Cluster/MemberAdd", add.clone());
        members.iter().all(lists_it)
    });
    new.prepare_join(members.iter().copied());
    new.start(program);
    has(new, "any");
}

/// Returns whether the member acknowledges a put at the first attempt.
pub(super) fn try_put(site: &Site, key: &'static str) -> bool {
    call_within::<()>(ATTEMPT, &site.client(), "KV/Put", put_request(key, "")).is_ok()
}

#[track_caller]
pub(super) fn put(site: &Site, key: &'static str) {
    until_true(&format!("{} acknowledges a put", site.name), || try_put(site, key));
}

/// Returns whether a linearizable read finds the key, if the member answers at the first attempt.
pub(super) fn try_has(site: &Site, key: &'static str) -> Option<bool> {
    let client = site.client();
    Some(wait(async { timeout(ATTEMPT, client.range(key, false)).await }).ok()?.ok()?.count == 1)
}

#[track_caller]
pub(super) fn has(site: &Site, key: &'static str) -> bool {
    until(&format!("{} answers a read", site.name), || try_has(site, key))
}

/// Starts raftwire, which must exit with an error. Returns the end of its log.
#[track_caller]
pub(super) fn refusal(site: &Site) -> String {
    site.start(Program::Raftwire);
    ending(site)
}

/// Waits until the member ends with an error, and returns its last words.
#[track_caller]
pub(super) fn ending(site: &Site) -> String {
    site.fails("");
    last_words(site)
}

pub(super) fn last_words(site: &Site) -> String {
    site.log().rsplit_once("the member ends").map(|(_, words)| words.to_owned()).unwrap_or_default()
}

/// Writes to `to` what `etcdutl snapshot restore` writes for the name and the address of `site`.
///
/// The member must have founded its cluster alone, must have stopped, and its database is the backup.
pub(super) fn restore(site: &Site, to: &Path) {
    let (disk, old, new) =
        (Arc::new(OsDisk::new()), site.data_dir().join("member"), to.join("member"));
    fs::create_dir_all(new.join("snap")).unwrap();
    fs::copy(old.join("snap/db"), new.join("snap/db")).unwrap();
    let mut batch = Batch::new();
    for key in ["consistent_index", "term"] {
        batch.put("meta", key, 1_u64.to_be_bytes().to_vec());
    }
    Database::open(&new.join("snap/db"), &Default::default()).unwrap().commit(batch).unwrap();

    let log = wal::dry_run(&*disk, &old.join("wal"), &SnapshotRecord::default()).unwrap();
    let id = MemberId(log.metadata.member);
    let value = json!({ "peerURLs": [site.peer_url()] }).to_string();
    let mut path = format!("/0/members/{id}/raftAttributes");
    let mut node = json!({ "Path": path, "Value": value });
    while let Some((parent, name)) = path.rsplit_once('/') {
        let shown = if parent.is_empty() { "/" } else { parent };
        node = json!({ "Path": shown, "Children": { name: node } });
        path = parent.to_owned();
    }
    let conf_state = ConfState { voters: vec![id], ..ConfState::default() };
    let metadata = SnapshotMetadata { conf_state: conf_state.clone(), index: 1, term: 1 };
    let data = Some(json!({ "Root": node }).to_string().into());
    snap::save(&*disk, &new.join("snap"), &Snapshot { data, metadata }).unwrap();

    let (state, options) = (HardState { term: 1, vote: id, commit: 1 }, WalOptions::default());
    let wal = Wal::create(disk, &new.join("wal"), log.metadata, options, &log.entries[..1], state);
    let mut wal = wal.unwrap();
    wal.append_snapshot(&SnapshotRecord { index: 1, term: 1, conf_state: Some(conf_state) });
    wal.close().unwrap();
}

/// Puts the directory `from` in the place of the member's own.
pub(super) fn replace_dir(site: &Site, from: &Path) {
    fs::remove_dir_all(site.data_dir()).unwrap();
    fs::rename(from, site.data_dir()).unwrap();
}
