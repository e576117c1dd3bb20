//! The samples in `testdata/released`, which earlier commits wrote.

use crate::client::Client;
use crate::requests::{decode_pair, range_request};
use raftwire_etcd::messages::{
    HashKvResponse, LeaseLeasesRequest, LeaseLeasesResponse, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
};
use raftwire_mvcc::KeyValue;
use raftwire_mvcc::messages::RangeRequest;
use raftwire_storage::wal::SEGMENT_BYTES;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use tonic::Status;

/// Returns the path of a sample, such as `d55bb19/killed`.
#[must_use]
pub fn path(sample: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../testdata/released").join(sample)
}

/// Copies a sample into a directory. Restores the zeros at the end of its logs.
pub fn unpack(sample: &str, to: &Path) {
    copy(&path(sample), to);
}

fn copy(from: &Path, to: &Path) {
    if from.is_dir() {
        fs::create_dir_all(to).unwrap();
        for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
            copy(&entry.path(), &to.join(entry.file_name()));
        }
        return;
    }
    fs::write(to, fs::read(from).unwrap()).unwrap();
    if to.extension().is_some_and(|extension| extension == "wal") {
        File::options().write(true).open(to).unwrap().set_len(SEGMENT_BYTES).unwrap();
        // Each member has this directory, but git stores no empty one.
        fs::create_dir_all(to.parent().unwrap().with_file_name("snap")).unwrap();
    }
}

/// Returns what a client of the commit that wrote a sample saw in it.
#[must_use]
pub fn recorded_contents(sample: &str) -> String {
    fs::read_to_string(path(sample).join("contents.txt")).unwrap()
}

/// Returns all keys, revisions, leases and members, in the form of [`recorded_contents`].
///
/// # Errors
///
/// A request fails, for example during an election.
pub async fn contents(client: &Client) -> Result<String, Status> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let range = |revision| client.read(RangeRequest { revision, ..range_request("\0", "\0") });
    let all = range(0).await?;
    let (cluster, revision) = all.header.map(|it| (it.cluster_id, it.revision)).unwrap();
    let HashKvResponse { hash, compact_revision, .. } = client.hash(0).await?;
    let mut lines = vec![format!(
        "cluster {cluster:x}, revision {revision}, compacted at {compact_revision}, hash {hash}"
    )];
    let members = client.members(false).await?.members;
    lines.extend(members.iter().map(|member| format!("member {:x}: {}", member.id, member.name)));
    let LeaseLeasesResponse { leases, .. } =
        client.call("Lease/LeaseLeases", LeaseLeasesRequest {}).await?;
    for id in leases.iter().map(|lease| lease.id) {
        let request = LeaseTimeToLiveRequest { id, keys: true };
        let LeaseTimeToLiveResponse { granted_ttl, keys, .. } =
            client.call("Lease/LeaseTimeToLive", request).await?;
        let keys: Vec<_> = keys.iter().map(|key| text(key)).collect();
        lines.push(format!("lease {id}: {granted_ttl} s, keys [{}]", keys.join(" ")));
    }
    for old in compact_revision.max(1)..revision {
        lines.push(format!("revision {old}: {} keys", range(old).await?.count));
    }
    for pair in all.kvs {
        let KeyValue { key, value, create_revision, mod_revision, version, lease } =
            decode_pair(&pair);
        let (key, value) = (text(&key), text(&value));
        lines.push(format!(
            "{key} = {value}: created {create_revision}, changed {mod_revision}, version {version}, \
            lease {lease}"
        ));
    }
    Ok(lines.join("\n") + "\n")
}
