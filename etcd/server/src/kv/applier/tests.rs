use super::*;
use crate::kv::txn::tests::{field, nested};
use crate::kv::{InternalRaftRequest, RequestHeader};
use raftwire::{ClusterId, MemberId};
use raftwire_consensus::{Founder, Member, NodeConfig};
use raftwire_mvcc::messages::{PutRequest, RequestOp};
use raftwire_storage::disk::OsDisk;

fn turns(member: &mut Member<Applier>) {
    while member.has_work() {
        member.begin_turn(&mut |_| {});
        member.apply_requests().unwrap();
        member.persist(&mut |_| {}).unwrap();
        member.end_turn().unwrap();
    }
}

fn only_member(dir: &Path) -> Member<Applier> {
    let mut config = NodeConfig::new(MemberId(1), ClusterId(1), dir);
    config.members = vec![Founder { id: MemberId(1), urls: Vec::new(), is_learner: false }];
    let disk: Arc<dyn Disk> = Arc::new(OsDisk::new());
    let open = |dir: &Path| Applier::open(disk.clone(), dir, Options::default());
    Member::open(config, open, &disk, 1).unwrap()
}

#[test]
fn a_change_of_members_that_failed_is_not_committed() {
    let dir = tempfile::tempdir().unwrap();
    let mut member = only_member(dir.path());
    // The first log entry adds a member. Applying it fails if the database file is empty.
    std::fs::write(dir.path().join("member/snap/db"), "").unwrap();
    member.begin_turn(&mut |_| {});
    let turn = member.apply_requests().and_then(|()| member.persist(&mut |_| {}));
    assert!(turn.and_then(|()| member.end_turn()).is_err());
    assert!(matches!(member.machine().store().commit(), Err(Error::Failed(_))));
}

#[test]
fn the_thread_of_the_member_never_commits() {
    let dir = tempfile::tempdir().unwrap();
    let mut member = only_member(dir.path());
    turns(&mut member);
    member.campaign();
    turns(&mut member);
    let value = Bytes::from(vec![0; UNSAVED_BYTES_MAX / 4]);
    let put = PutRequest { key: "key".into(), value, ..Default::default() };
    let header = Some(RequestHeader { id: 1 });
    let request = InternalRaftRequest { operation: Some(Operation::Put(put)), header };
    let request = Bytes::from(request.encode_to_vec());
    // The last one has to wait.
    for _ in 0..5 {
        member.propose([request.clone()]).unwrap();
        turns(&mut member);
    }
    let store = member.machine().store().clone();
    assert_eq!((store.revision(), store.saved_index().unwrap().0), (5, 0));
    while let Some(job) = member.take_job() {
        member.finish_job(job.run().unwrap()).unwrap();
    }
    assert_eq!(store.revision(), 6);
    assert!(store.unsaved().1 < UNSAVED_BYTES_MAX);
}

#[test]
fn a_transaction_with_a_failed_range_writes_in_older_clusters() {
    let dir = tempfile::tempdir().unwrap();
    let applier = Applier::open(Arc::new(OsDisk::new()), dir.path(), Options::default()).unwrap();
    let success = [
        Request::Range(RangeRequest { key: "a".into(), revision: 99, ..Default::default() }),
        Request::Put(PutRequest { key: "a".into(), ..Default::default() }),
    ];
    let success = success.map(|request| RequestOp { request: Some(request) }).to_vec();
    let txn = TxnRequest { success, ..Default::default() };
    for (version, revision) in [("3.0.0", 1), ("3.6.0", 2), ("3.7.0", 2)] {
        applier.store.set_value(CLUSTER, CLUSTER_VERSION.into(), Some(version.into()));
        assert!(matches!(applier.txn(txn.clone()), Err(Error::FutureRevision)));
        assert_eq!(applier.store.revision(), revision, "{version}");
    }
}

fn applier(dir: &Path) -> Applier {
    Applier::open(Arc::new(OsDisk::new()), dir, Options::default()).unwrap()
}

fn apply(
    applier: &Applier,
    index: u64,
    request: &[u8],
    is_awaited: bool,
) -> io::Result<Option<Answer>> {
    let request = Bytes::copy_from_slice(request);
    let committed = Committed { index, term: 1, request: Some(&request), members: None };
    applier.apply_entry(committed, LEVELS_USUAL, &|_| is_awaited)
}

#[test]
fn applies_transactions_of_any_depth_that_etcd_decodes() {
    let dir = tempfile::tempdir().unwrap();
    let applier = applier(dir.path());
    for (version, levels) in (1..).zip([60, LEVELS_USUAL, LEVELS_USUAL + 1, LEVELS_MAX]) {
        apply(&applier, version, &field(6, &nested(levels)), false).unwrap();
        assert_eq!(applier.value("deep".into()).unwrap().unwrap().version.unsigned_abs(), version);
    }
    let error = apply(&applier, 5, &field(6, &nested(LEVELS_MAX + 1)), false).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::Unsupported);
}

#[test]
fn the_database_never_passes_a_refused_entry() {
    let dir = tempfile::tempdir().unwrap();
    let applier = applier(dir.path());
    // Listing the alarms, and enabling the authentication without the user root.
    apply(&applier, 1, &field(10, b""), false).unwrap();
    apply(&applier, 2, &field(1000, b""), false).unwrap();
    applier.store.set_value("authUsers", "root".into(), Some("a user".into()));
    for refused in [field(1000, b""), field(10, b"\x08\x01\x18\x01"), field(77, b""), vec![0xff]] {
        let error = apply(&applier, 3, &refused, false).unwrap_err();
        assert!(error.to_string().starts_with("refused entry 3: "), "{error}");
        applier.commit().unwrap();
        assert_eq!(applier.durable_index().unwrap(), 2);
    }
}

#[test]
fn a_member_that_sends_no_response_reads_no_values() {
    let dir = tempfile::tempdir().unwrap();
    let applier = applier(dir.path());
    let put =
        |key: &'static str| PutRequest { key: key.into(), prev_kv: true, ..Default::default() };
    let value = Bytes::from(vec![7; 100_000]);
    for key in ["a", "c", "d", "e", "f", "g", "h", "i"] {
        applier.store.put(&PutRequest { value: value.clone(), ..put(key) }).unwrap();
    }
    applier.commit().unwrap();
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
    assert!(apply(&applier, 1, &txn(0), false).unwrap().is_none());
    assert_eq!(applier.store.revision(), 10);
    // The revision of a range still counts.
    assert!(apply(&applier, 2, &txn(99), false).unwrap().is_none());
    assert_eq!(applier.store.revision(), 10);
    assert!(apply(&applier, 3, &txn(0), true).is_err());
}
