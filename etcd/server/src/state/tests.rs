use super::entry::LEVELS_MAX;
use super::txn::tests::{field, nested};
use super::txn::{LEVELS_USUAL, guard_revisions};
use super::{ClusterVersion, Outcome, State};
use bytes::Bytes;
use prost::Message;
use raftwire::MemberId;
use raftwire_consensus::{Committed, MemberInfo, Members};
use raftwire_mvcc::Options;
use raftwire_mvcc::messages::{PutRequest, RangeRequest, Request, RequestOp, TxnRequest};
use raftwire_storage::disk::OsDisk;
use std::assert_matches;
use std::io;
use std::path::Path;
use std::time::Duration;

fn try_open(dir: &Path) -> io::Result<State> {
    State::open(&OsDisk::new(), &dir.join("db"), Options::default())
}

pub(super) fn open(dir: &Path) -> State {
    try_open(dir).unwrap()
}

/// Returns an empty state, and its directory.
pub(super) fn fresh() -> (tempfile::TempDir, State) {
    let dir = tempfile::tempdir().unwrap();
    let state = open(dir.path());
    (dir, state)
}

pub(super) fn apply(
    state: &State,
    index: u64,
    request: &[u8],
    is_awaited: bool,
) -> io::Result<Option<(u64, Outcome)>> {
    let request = Bytes::copy_from_slice(request);
    let committed = Committed { index, term: 1, request: Some(&request), members: None };
    state.apply(committed, &|| Duration::ZERO, &|_| is_awaited)
}

fn set_members(state: &State, index: u64, ids: &[u64], removed: &[u64]) {
    let info = |id: &u64| {
        let urls = vec![format!("http://host:{id}").parse().unwrap()];
        (MemberId(*id), MemberInfo { urls, is_learner: *id == 16, is_leaving: false })
    };
    let members = Members::new(ids.iter().map(info), removed.iter().copied().map(MemberId));
    let committed = Committed { index, term: 1, request: None, members: Some(&members) };
    state.apply(committed, &|| Duration::ZERO, &|_| false).unwrap();
}

pub(super) fn version(text: &str) -> Vec<u8> {
    field(1300, &field(1, text.as_bytes()))
}

fn publish(id: u8, name: &str) -> Vec<u8> {
    field(1301, &[vec![8, id], field(2, &field(1, name.as_bytes()))].concat())
}

#[test]
fn the_storage_version_changes_only_with_a_migration() {
    for (from, to) in [(5, 6), (5, 7), (6, 7), (7, 6), (6, 5)] {
        let (_dir, state) = fresh();
        let [from, to] = [from, to].map(ClusterVersion::of_minor);
        for (index, release) in [(1, from), (2, to)] {
            apply(&state, index, &version(&release.to_string()), false).unwrap();
            assert_eq!(state.cluster().storage_version(), Some(from), "{from} to {to}");
        }
        state.migrate(Some(to));
        assert_eq!(state.cluster().storage_version(), Some(to), "{from} to {to}");
    }
}

#[test]
fn the_cluster_is_the_same_in_memory_after_a_restart_and_after_a_snapshot() {
    let [dir, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let state = open(dir.path());
    set_members(&state, 1, &[2, 3, 16], &[]);
    for (index, request) in (2..).zip([version("3.6.0"), publish(2, "two"), publish(3, "three")]) {
        apply(&state, index, &request, false).unwrap();
    }
    set_members(&state, 5, &[2, 16], &[3]);
    apply(&state, 6, &publish(3, "late"), false).unwrap();
    let cluster = state.cluster();
    assert_eq!(cluster.version, ClusterVersion::parse("3.6.0"));
    assert_eq!(
        super::go_json(&cluster.members_json()),
        r#"[{"id":2,"peerURLs":["http://host:2"],"name":"two"},{"id":16,"peerURLs":["http://host:16"],"isLearner":true}]"#
    );
    state.store.commit().unwrap();
    drop(state);

    let (restarted, follower) = (open(dir.path()), open(other.path()));
    assert_eq!(restarted.cluster(), cluster);
    assert_eq!(restarted.store.value("meta", &"storageVersion".into()).unwrap().unwrap(), "3.6.0");
    set_members(&follower, 1, &[2, 3], &[]);
    drop(follower.replace(restarted.store).unwrap());
    assert_eq!(follower.cluster(), cluster);
}

#[test]
fn a_damaged_row_of_the_cluster_is_refused() {
    for (bucket, key) in [
        ("members", "1f"),
        ("auth", "authRevision"),
        ("authUsers", "a"),
        ("authRoles", "a"),
        ("alarm", "{"),
    ] {
        let (dir, state) = fresh();
        state.store.set_value(bucket, key.into(), Some("{".into()));
        state.store.commit().unwrap();
        drop(state);
        let error = try_open(dir.path()).err().unwrap();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{error}");
    }
}

#[test]
fn a_transaction_with_a_failed_range_writes_in_older_clusters() {
    let (_dir, state) = fresh();
    let success = [
        Request::Range(RangeRequest { key: "a".into(), revision: 99, ..Default::default() }),
        Request::Put(PutRequest { key: "a".into(), ..Default::default() }),
    ];
    let success = success.map(|request| RequestOp { request: Some(request) }).to_vec();
    let mut txn = TxnRequest { success, ..Default::default() };
    for (index, text, revision) in [(1, "3.0.0", 1), (3, "3.6.0", 2), (5, "3.7.0", 2)] {
        apply(&state, index, &version(text), false).unwrap();
        let answer = apply(&state, index + 1, &field(6, &txn.encode_to_vec()), true).unwrap();
        assert_matches!(answer, Some((_, Err(crate::error::Error::FutureRevision))));
        assert_eq!(state.store.revision(), revision, "{text}");
    }

    // The member proposes the transaction in a form that fails on all members.
    guard_revisions(&mut txn);
    apply(&state, 7, &version("3.6.0"), false).unwrap();
    apply(&state, 8, &field(6, &txn.encode_to_vec()), false).unwrap();
    assert_eq!(state.store.revision(), 2);
}

/// Returns an entry that raises (1) or disarms (2) an alarm with the type NOSPACE (1) or CORRUPT (2).
fn alarm(action: u8, member: u8, kind: u8) -> Vec<u8> {
    field(10, &[1 << 3, action, 2 << 3, member, 3 << 3, kind])
}

#[test]
fn before_3_6_only_the_last_change_of_the_alarms_counts() {
    let (put, delete) = (field(4, &field(1, b"a")), field(5, &field(1, b"a")));
    for text in ["3.5.0", "3.6.0"] {
        let (_dir, state) = fresh();
        apply(&state, 1, &version(text), false).unwrap();
        // Each change, and how many of the put and the deletion then succeed in etcd 3.5 and in etcd 3.6.
        let changes = [
            (alarm(1, 7, 2), [0, 0]),
            (alarm(1, 7, 1), [1, 0]),
            (alarm(1, 8, 2), [1, 0]),
            (alarm(2, 8, 2), [1, 0]),
            (alarm(2, 7, 2), [2, 1]),
            (alarm(2, 7, 1), [2, 2]),
        ];
        for (index, (change, expected)) in (2..).step_by(3).zip(changes) {
            apply(&state, index, &change, false).unwrap();
            let answers =
                (index + 1..).zip([&put, &delete]).map(|(at, it)| apply(&state, at, it, true));
            let successes = answers.filter(|it| matches!(it, Ok(Some((_, Ok(_)))))).count();
            assert_eq!(successes, expected[usize::from(text == "3.6.0")], "{text}, {index}");
        }
    }
}

#[test]
fn etcd_3_4_overlooks_a_nested_put_and_stores_an_alarm_without_a_type() {
    for (text, revision, alarms) in [("3.4.0", 2, 2), ("3.5.0", 1, 1)] {
        let (_dir, state) = fresh();
        let [outer, inner] = [1, 2].map(|levels| field(6, &nested(levels)));
        for (index, entry) in
            (1..).zip([version(text), alarm(1, 7, 1), alarm(1, 7, 0), outer, inner])
        {
            apply(&state, index, &entry, false).unwrap();
        }
        assert_eq!(state.store.revision(), revision, "{text}");
        assert_eq!(state.cluster().alarms.list().count(), alarms, "{text}");
    }
}

#[test]
fn before_3_6_a_checkpoint_is_stored_only_on_request() {
    for (text, is_requested, is_stored) in
        [("3.5.0", false, false), ("3.5.0", true, true), ("3.6.0", false, true)]
    {
        let (dir, mut state) = fresh();
        state.stores_checkpoints = is_requested;
        let (grant, checkpoint) =
            (field(8, b"\x08\x64\x10\x07"), field(11, &field(1, b"\x08\x07\x10\x09")));
        for (index, entry) in (1..).zip([version(text), grant, checkpoint]) {
            apply(&state, index, &entry, false).unwrap();
        }
        assert_eq!(state.store.checkpointed_leases(&[7]), [7]);
        state.store.commit().unwrap();
        drop(state);
        let stored = open(dir.path()).store.checkpointed_leases(&[7]);
        assert_eq!(stored.len(), usize::from(is_stored), "{text}");
    }
}

#[test]
fn applies_transactions_of_any_depth_that_etcd_decodes() {
    let (_dir, state) = fresh();
    for (version, levels) in (1..).zip([60, LEVELS_USUAL, LEVELS_USUAL + 1, LEVELS_MAX]) {
        apply(&state, version, &field(6, &nested(levels)), false).unwrap();
        assert_eq!(state.store.revision().unsigned_abs(), 1 + version);
    }
    let error = apply(&state, 5, &field(6, &nested(LEVELS_MAX + 1)), false).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::Unsupported);
}

#[test]
fn the_database_never_passes_a_refused_entry() {
    let (_dir, state) = fresh();
    // Listing the alarms, and enabling the authentication without the user root.
    apply(&state, 1, &field(10, b""), false).unwrap();
    apply(&state, 2, &field(1000, b""), false).unwrap();
    for refused in [version("3.8.0"), field(77, b""), vec![0xff]] {
        let error = apply(&state, 3, &refused, false).unwrap_err();
        assert!(error.to_string().starts_with("refused entry 3: "), "{error}");
        state.store.commit().unwrap();
        assert_eq!(state.store.saved_index().unwrap().0, 2);
    }
}

#[test]
fn a_member_that_sends_no_response_reads_no_values() {
    let (dir, state) = fresh();
    let put =
        |key: &'static str| PutRequest { key: key.into(), prev_kv: true, ..Default::default() };
    let value = Bytes::from(vec![7; 100_000]);
    for key in ["a", "c", "d", "e", "f", "g", "h", "i"] {
        state.store.put(&PutRequest { value: value.clone(), ..put(key) }).unwrap();
    }
    state.store.commit().unwrap();
    // Every read of a value fails from now on.
    std::fs::write(dir.path().join("db"), "").unwrap();

    let ops =
        |all: Vec<Request>| all.into_iter().map(|it| RequestOp { request: Some(it) }).collect();
    let txn = |revision| {
        let (key, range_end) = ("a".into(), "z".into());
        let range = Request::Range(RangeRequest { key, range_end, revision, ..Default::default() });
        let inner = TxnRequest { success: ops(vec![range.clone()]), ..Default::default() };
        let success = ops(vec![range, Request::Txn(inner), Request::Put(put("b"))]);
        field(6, &TxnRequest { success, ..Default::default() }.encode_to_vec())
    };
    assert!(apply(&state, 1, &txn(0), false).unwrap().is_none());
    assert_eq!(state.store.revision(), 10);
    // The revision of a range still counts.
    assert!(apply(&state, 2, &txn(99), false).unwrap().is_none());
    assert_eq!(state.store.revision(), 10);
    assert!(apply(&state, 3, &txn(0), true).is_err());
}
