//! Compares the members: each row of their databases, and their members, voters and versions.

use super::History;
use super::member::Member;
use super::requests::ALARM;
use super::users::{PASSWORDS, ROOT};
use bytes::Bytes;
use prost::Message;
use raftwire::raftpb::SnapshotMetadata;
use raftwire_bolt::{Database, Options};
use raftwire_etcd::messages::{
    AlarmAction, AlarmRequest, AlarmType, SnapshotRequest, SnapshotResponse,
};
use raftwire_memberkit::{until, wait};
use raftwire_storage::disk::OsDisk;
use raftwire_storage::snap;
use std::collections::BTreeMap;
use std::io::Write;

/// The value for each bucket and key. What is not in the database has a bucket whose name is in brackets.
type Rows = BTreeMap<(Bytes, Bytes), Bytes>;

/// etcd's `authpb.User`.
#[derive(Message)]
struct User {
    #[prost(bytes = "bytes", tag = "1")]
    name: Bytes,
    #[prost(string, tag = "2")]
    password: String,
    #[prost(bytes = "bytes", repeated, tag = "3")]
    roles: Vec<Bytes>,
    #[prost(bytes = "bytes", optional, tag = "4")]
    options: Option<Bytes>,
}

impl History {
    /// Panics unless all members are equal.
    pub(super) fn compare(&self) {
        self.wait_for_snapshots_from(self.changed_at);
        let all =
            until("the members are at one index, and have finished their compactions", || {
                let (_, index) = self.agreement()?;
                let all = self.cluster.running().into_iter().map(|at| self.rows(at));
                let all = all.collect::<Option<Vec<_>>>()?;
                // A lease may have expired meanwhile.
                (self.agreement()?.1 == index).then_some(all)
            });
        let name =
            |at: u64| format!("{} ({})", self.cluster[at].site.name, self.cluster[at].program);
        let mut differences = Vec::new();
        for (at, rows) in (1..).zip(&all) {
            for key in all[0].keys().chain(rows.keys().filter(|key| !all[0].contains_key(key))) {
                let (first, other) = (all[0].get(key), rows.get(key));
                if first != other {
                    let (left, right) = (name(1), name(at));
                    differences.push(format!("{key:?}\n  {left}: {first:?}\n  {right}: {other:?}"));
                }
            }
        }
        let shown = differences[..differences.len().min(8)].join("\n");
        assert!(differences.is_empty(), "{} rows differ:\n{shown}", differences.len());
        let version = format!("{}.0", self.release);
        assert_eq!(all[0][&key("(version)", "")], version);
    }

    /// Waits until each running member has a raft snapshot with all entries so far.
    pub(super) fn wait_for_snapshots(&self) {
        let (_, index) = until("the members agree", || self.agreement());
        self.wait_for_snapshots_from(index);
    }

    fn wait_for_snapshots_from(&self, index: u64) {
        until("each member takes a snapshot", || {
            let has_one =
                |at: &u64| snapshot(&self.cluster[*at]).is_some_and(|it| it.index >= index);
            let running = self.cluster.running();
            if running.iter().all(has_one) {
                return Some(());
            }
            // These entries change nothing, because the alarm is never raised. No other alarm refuses them.
            let (action, alarm) = (AlarmAction::Deactivate as i32, AlarmType::NoSpace as i32);
            let filler = AlarmRequest { action, member_id: 99, alarm };
            for _ in 0..8 {
                let _: Result<(), _> = self.cluster[running[0]].ask(ROOT, ALARM, &filler);
            }
            None
        });
    }

    /// Returns all that a member has. Returns `None` while it removes compacted rows, or if it does not answer.
    fn rows(&self, at: u64) -> Option<Rows> {
        let members = self.cluster[at].members()?;
        let mut rows = self.database(at)?;
        let compaction = |name| rows.get(&key("meta", name)).cloned();
        let compacted = compaction("finishedCompactRev");
        if compaction("scheduledCompactRev") != compacted {
            return None;
        }
        // Wait until the database has its storage version. etcd writes it 4 s late if its first attempt fails.
        if self.release >= "3.6" && !rows.contains_key(&key("meta", "storageVersion")) {
            return None;
        }
        if self.release == "3.4" {
            normalize_3_4(&mut rows, compacted.as_deref().unwrap_or_default());
        }
        let voters = snapshot(&self.cluster[at])?.conf_state;
        for (name, mut ids) in [("voters", voters.voters), ("learners", voters.learners)] {
            ids.sort();
            rows.insert(key("(raft)", name), format!("{ids:?}").into());
        }
        for member in members {
            let id = format!("{:x}", member.id);
            rows.insert(key("(members)", &id), format!("{member:?}").into());
        }
        let version = self.cluster[at].site.versions()?["etcdcluster"].as_str()?.to_owned();
        rows.insert(key("(version)", ""), version.into());
        Some(rows)
    }

    fn database(&self, at: u64) -> Option<Rows> {
        let (client, mut file) =
            (self.cluster[at].client(ROOT).ok()?, tempfile::tempfile().unwrap());
        wait(async {
            let mut parts = client.open_with_one("Maintenance/Snapshot", SnapshotRequest {}).await;
            while let Some(SnapshotResponse { blob, .. }) = parts.message().await.unwrap() {
                file.write_all(&blob).unwrap();
            }
        });
        let database = Database::read_only(Box::new(file), &Options::default()).unwrap().unwrap();
        let mut rows = Rows::new();
        for name in database.buckets().unwrap() {
            rows.insert(("(buckets)".into(), name.clone()), Bytes::new());
            for row in database.bucket(&name).unwrap().unwrap().range(..) {
                let (key, value) = row.unwrap();
                rows.insert((name.clone(), key), value);
            }
        }
        Some(rows)
    }
}

fn key(bucket: &'static str, key: &str) -> (Bytes, Bytes) {
    (bucket.into(), key.to_owned().into())
}

/// Returns the newest raft snapshot of a member. It is the only place where each release shows raft's voters.
fn snapshot(member: &Member) -> Option<SnapshotMetadata> {
    let newest = member.site.snapshot_files().pop()?;
    Some(snap::read(&OsDisk::default(), &newest).ok()?.metadata)
}

/// Takes out the differences that members of etcd 3.4 have among themselves.
fn normalize_3_4(rows: &mut Rows, compacted: &[u8]) {
    rows.retain(|(bucket, key), value| match &bucket[..] {
        // The index is that of the last change of keys or users, or that of a later snapshot.
        b"meta" => key != "consistent_index",
        // A promotion or a publication does not reach this bucket. The members in memory are compared.
        b"members" => {
            value.clear();
            true
        }
        // A deletion at the compacted revision stays only from 3.4.34 on.
        b"key" => !(key.len() == 18 && compacted.get(..8) == key.get(..8)),
        // Each member hashes a password with a salt of its own.
        b"authUsers" => {
            let mut user = User::decode(&**value).unwrap();
            let is_right = |it: &&str| bcrypt::verify(it, &user.password).unwrap_or(false);
            if let Some(password) = PASSWORDS.into_iter().find(is_right) {
                user.password = format!("the hash of {password:?}");
            }
            *value = user.encode_to_vec().into();
            true
        }
        _ => true,
    });
}
