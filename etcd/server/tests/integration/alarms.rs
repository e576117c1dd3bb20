//! Alarms and defragmentation. The simulator tests the quota.

mod failed_snapshots;

use raftwire_etcd::messages::*;
use raftwire_memberkit::{Site, http_get, put_request, until_true};
use raftwire_mvcc::messages::{DeleteRangeRequest, DeleteRangeResponse};
use tonic::Status;

fn put(site: &Site, bytes: usize) -> Result<(), Status> {
    site.answer("KV/Put", &put_request("key", vec![0; bytes]))
}

fn delete(site: &Site) -> Result<DeleteRangeResponse, Status> {
    site.answer("KV/DeleteRange", &DeleteRangeRequest { key: "key".into(), ..Default::default() })
}

fn alarm(site: &Site, action: AlarmAction, about: AlarmMember) -> Vec<AlarmMember> {
    let request =
        AlarmRequest { action: action.into(), member_id: about.member_id, alarm: about.alarm };
    site.answer::<AlarmResponse>("Maintenance/Alarm", &request).unwrap().alarms
}

#[test]
fn defragmenting_shrinks_the_file_of_an_idle_member() {
    let site = Site::alone(&[]);
    (0..8).for_each(|_| put(&site, 1 << 20).unwrap());
    // This value lies at the end of the file, so it must move.
    site.put("last", "x".repeat(100_000));
    let size = || site.status().db_size;
    until_true("the file has the values", || size() > 8 << 20);
    let revision = delete(&site).unwrap().header.unwrap().revision;
    site.answer::<()>("KV/Compact", &CompactionRequest { revision, physical: false }).unwrap();
    site.answer::<()>("Maintenance/Defragment", &DefragmentRequest {}).unwrap();
    assert!(size() < 2 << 20, "{}", size());
}

#[test]
fn corrupt_refuses_each_write_and_outranks_nospace() {
    let site = Site::alone(&[]);
    let [full, corrupt] = [AlarmType::NoSpace, AlarmType::Corrupt]
        .map(|it| AlarmMember { member_id: 7, alarm: it.into() });
    for it in [corrupt, full] {
        assert_eq!(alarm(&site, AlarmAction::Activate, it), [it]);
    }
    assert_eq!(put(&site, 1).unwrap_err().message(), "etcdserver: corrupt cluster");
    assert_eq!(delete(&site).unwrap_err().message(), "etcdserver: corrupt cluster");
    let (_, checks) = http_get(&site.client_address, "/readyz");
    assert!(checks.contains("[-]data_corruption failed: alarm activated: CORRUPT"));
    assert_eq!(alarm(&site, AlarmAction::Deactivate, corrupt), [corrupt]);
    assert_eq!(alarm(&site, AlarmAction::Deactivate, corrupt), []);
    assert_eq!(alarm(&site, AlarmAction::Get, AlarmMember::default()), [full]);
    delete(&site).unwrap();
}
