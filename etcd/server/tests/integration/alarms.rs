//! Alarms and defragmentation. The simulator tests the quota.

mod failed_snapshots;

use crate::support::cluster::{Cluster, Options};
use crate::support::process::wait;
use crate::support::until;
use prost::Message;
use raftwire_etcd::messages::*;
use raftwire_mvcc::messages::{DeleteRangeRequest, DeleteRangeResponse, PutRequest};

/// Returns the response or the text of the error. Repeats the request while the cluster has no leader.
fn call<A: Message + Default + 'static>(
    cluster: &Cluster,
    number: u64,
    path: &'static str,
    request: &(impl Message + Clone + 'static),
) -> Result<A, String> {
    until(path, || match wait(cluster.process(number)?.client()?.call(path, request.clone())) {
        Err(status) if status.code() == tonic::Code::Unavailable => None,
        answer => Some(answer.map_err(|status| status.message().to_owned())),
    })
}

fn put(cluster: &Cluster, number: u64, bytes: usize) -> Result<(), String> {
    let put = PutRequest { key: "key".into(), value: vec![0; bytes].into(), ..Default::default() };
    call(cluster, number, "/etcdserverpb.KV/Put", &put)
}

fn delete(cluster: &Cluster) -> Result<DeleteRangeResponse, String> {
    let request = DeleteRangeRequest { key: "key".into(), ..Default::default() };
    call(cluster, 1, "/etcdserverpb.KV/DeleteRange", &request)
}

fn alarm(cluster: &Cluster, action: AlarmAction, about: AlarmMember) -> Vec<AlarmMember> {
    let request =
        AlarmRequest { action: action.into(), member_id: about.member_id, alarm: about.alarm };
    call::<AlarmResponse>(cluster, 1, "/etcdserverpb.Maintenance/Alarm", &request).unwrap().alarms
}

fn get(cluster: &Cluster, path: &str) -> String {
    cluster.process(1).unwrap().http_get(path)
}

#[test]
fn defragmenting_shrinks_the_file_of_an_idle_member() {
    let cluster = Cluster::start(Options::new().members(1));
    (0..8).for_each(|_| put(&cluster, 1, 1 << 20).unwrap());
    // This value lies at the end of the file, so it must move.
    cluster.put(1, "last", &"x".repeat(100_000));
    let size = || {
        let status = call::<StatusResponse>(
            &cluster,
            1,
            "/etcdserverpb.Maintenance/Status",
            &StatusRequest {},
        );
        status.unwrap().db_size
    };
    until("the file has the values", || (size() > 8 << 20).then_some(()));
    let revision = delete(&cluster).unwrap().header.unwrap().revision;
    call::<()>(
        &cluster,
        1,
        "/etcdserverpb.KV/Compact",
        &CompactionRequest { revision, physical: false },
    )
    .unwrap();
    call::<()>(&cluster, 1, "/etcdserverpb.Maintenance/Defragment", &DefragmentRequest {}).unwrap();
    assert!(size() < 2 << 20, "{}", size());
}

#[test]
fn corrupt_refuses_each_write_and_outranks_nospace() {
    let cluster = Cluster::start(Options::new().members(1));
    let [full, corrupt] = [AlarmType::NoSpace, AlarmType::Corrupt]
        .map(|it| AlarmMember { member_id: 7, alarm: it.into() });
    for it in [corrupt, full] {
        assert_eq!(alarm(&cluster, AlarmAction::Activate, it), [it]);
    }
    assert_eq!(put(&cluster, 1, 1).unwrap_err(), "etcdserver: corrupt cluster");
    assert_eq!(delete(&cluster).unwrap_err(), "etcdserver: corrupt cluster");
    assert!(
        get(&cluster, "/readyz").contains("[-]data_corruption failed: alarm activated: CORRUPT")
    );
    assert_eq!(alarm(&cluster, AlarmAction::Deactivate, corrupt), [corrupt]);
    assert_eq!(alarm(&cluster, AlarmAction::Deactivate, corrupt), []);
    assert_eq!(alarm(&cluster, AlarmAction::Get, AlarmMember::default()), [full]);
    delete(&cluster).unwrap();
}
