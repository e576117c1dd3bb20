//! Client requests that the scripts share. A helper that returns no `Result` panics if its request fails.

use crate::clients::keys::{self, any_key};
use crate::cluster::{Client, Cluster, Host, peer_url};
use bytes::Bytes;
use prost::Message;
use raftwire_etcd::messages::*;
use raftwire_mvcc::messages::{DeleteRangeRequest, PutRequest, RangeRequest, Request};
use std::fmt::Debug;
use tonic::{Code, Status};

pub(super) async fn status(cluster: &'static Cluster, host: &Host) -> StatusResponse {
    Client::at(cluster, host.number).call("Maintenance/Status", &()).await.unwrap()
}

/// Puts a random key.
pub(super) async fn write(client: &mut Client) -> Result<(), Status> {
    client.send(Request::Put(keys::put(client.cluster, any_key(client.cluster)))).await.map(drop)
}

pub(super) async fn put(client: &mut Client, key: &str, lease: i64) -> Result<(), Status> {
    let put = PutRequest { lease, ..keys::put(client.cluster, key.to_owned().into()) };
    client.send(Request::Put(put)).await.map(drop)
}

pub(super) async fn delete(client: &mut Client, key: Bytes) {
    must_succeed(client, "KV/DeleteRange", DeleteRangeRequest { key, ..Default::default() }).await;
}

pub(super) async fn exists(client: &mut Client, key: &str) -> bool {
    client.read(key, "").await.unwrap().count == 1
}

/// Waits until the member has replaced a leader that it cannot reach. A read waits for that, but a write would be lost.
pub(super) async fn await_next_leader(client: &mut Client) {
    client.read("none", "").await.unwrap();
}

pub(super) async fn is_compacted(client: &mut Client, revision: i64) -> bool {
    let range = RangeRequest { key: "none".into(), revision, ..Default::default() };
    let read = client.command("KV/Range", &range).await;
    read.inspect_err(|it| assert_eq!(it.code(), Code::OutOfRange)).is_err()
}

pub(super) async fn must_succeed(client: &mut Client, method: &str, request: impl Message) {
    client.command(method, &request).await.expect(method);
}

/// Fails the run unless the call gets an error that contains `text`.
pub(super) async fn must_fail(
    client: &mut Client,
    method: &str,
    request: impl Message,
    text: &str,
) {
    assert_refused(client.command(method, &request).await.map_err(|it| (method, it)), text);
}

/// Fails the run unless `answer` is an error that contains `text`.
#[track_caller]
pub(super) fn assert_refused<T>(answer: Result<T, impl Debug>, text: &str) {
    let answer = format!("{:?}", answer.map(drop));
    assert!(answer.contains(text), "expected the error {text:?}, got {answer}");
}

pub(super) async fn grant(client: &mut Client, id: i64, ttl: i64) {
    must_succeed(client, "Lease/LeaseGrant", LeaseGrantRequest { id, ttl }).await;
}

pub(super) async fn revoke(client: &mut Client, id: i64) {
    must_succeed(client, "Lease/LeaseRevoke", LeaseRevokeRequest { id }).await;
}

/// Returns the new time to live, in seconds.
pub(super) async fn renew(client: &mut Client, id: i64) -> Result<i64, Status> {
    let renewed: LeaseKeepAliveResponse =
        client.call("Lease/LeaseKeepAlive", &LeaseKeepAliveRequest { id }).await?;
    Ok(renewed.ttl)
}

pub(super) async fn lease(client: &mut Client, id: i64) -> LeaseTimeToLiveResponse {
    client.call("Lease/LeaseTimeToLive", &LeaseTimeToLiveRequest { id, keys: true }).await.unwrap()
}

pub(super) async fn alarm(
    client: &mut Client,
    action: AlarmAction,
    about: AlarmMember,
) -> Vec<AlarmMember> {
    let request =
        AlarmRequest { action: action.into(), member_id: about.member_id, alarm: about.alarm };
    client.call::<AlarmResponse>("Maintenance/Alarm", &request).await.unwrap().alarms
}

pub(super) async fn alarms(client: &mut Client) -> Vec<AlarmMember> {
    alarm(client, AlarmAction::Get, AlarmMember::default()).await
}

/// Deletes a user, and the role that has the same name.
pub(super) async fn delete_user(root: &mut Client, name: &str) {
    must_succeed(root, "Auth/UserDelete", AuthUserDeleteRequest { name: name.into() }).await;
    must_succeed(root, "Auth/RoleDelete", AuthRoleDeleteRequest { role: name.into() }).await;
}

pub(super) async fn add_member(
    client: &mut Client,
    host: u8,
    is_learner: bool,
) -> Result<MemberIdRequest, Status> {
    let request = MemberAddRequest { peer_urls: vec![peer_url(host)], is_learner };
    let added: MemberAddResponse = client.call("Cluster/MemberAdd", &request).await?;
    Ok(MemberIdRequest { id: added.member.unwrap().id })
}
