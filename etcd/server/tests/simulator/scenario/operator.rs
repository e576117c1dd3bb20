//! Waits for a healthy cluster, and changes its members. It tries each step until it has succeeded.

use crate::cluster::events::LEADER;
use crate::cluster::{Client, Cluster, Host, peer_url, retry, within};
use crate::machine::{ms, one_in};
use crate::promise::{Promise, ensure};
use crate::timeline::note;
use futures_util::future::join_all;
use raftwire_etcd::messages::{
    ClusterMember, MemberAddRequest, MemberAddResponse, MemberIdRequest, MemberListRequest,
    MembersResponse, MoveLeaderRequest,
};
use raftwire_mvcc::messages::{DeleteRangeRequest, Request};
use std::time::Duration;

/// How long after the last fault each member must write and read again.
///
/// If a host loses power just before it confirms a snapshot, only TCP's keepalive tells the leader. That takes 30 s.
const RECOVERY_TIME_MAX: Duration = ms(45_000);

pub(crate) async fn await_health(cluster: &'static Cluster) {
    let serves = async |host: &Host| {
        let what = format!("for m{} to serve", host.number);
        within(RECOVERY_TIME_MAX, &what, await_service(cluster, host)).await;
    };
    join_all(cluster.hosts().into_iter().map(serves)).await;
}

pub(crate) async fn await_service(cluster: &'static Cluster, host: &Host) {
    retry(async || {
        let mut client = Client::at(cluster, host.number);
        // This goes through the log, also during an alarm.
        let delete = DeleteRangeRequest { key: "none".into(), ..Default::default() };
        client.send(Request::DeleteRange(delete)).await.ok()?;
        client.read("none", "").await.ok()
    })
    .await;
}

/// Stops all members at once. Each host then restarts its member, unless `Host::hold` prevents that.
pub(crate) async fn stop_all(cluster: &Cluster) {
    note(0, "ADMIN", "stops all members");
    // A member with a watch may wait 7 s, if it finds that another member has ended first.
    let stopped = join_all(cluster.hosts().iter().map(|host| host.stop(ms(8000)))).await;
    ensure!(Exit, stopped.iter().all(|it| *it), "a member still runs after 8 s");
}

pub(crate) async fn list(client: &mut Client, linearizable: bool) -> Option<Vec<ClusterMember>> {
    let listed = client
        .call::<MembersResponse>("Cluster/MemberList", &MemberListRequest { linearizable })
        .await;
    Some(listed.ok()?.members)
}

fn find(members: Vec<ClusterMember>, host: u8) -> Option<ClusterMember> {
    members.into_iter().find(|member| member.peer_urls == [peer_url(host)])
}

pub(crate) async fn add(cluster: &'static Cluster) {
    // Until a second voter runs, a restarted first one could not tell whether it was added.
    let is_learner = one_in(2) || !cluster.begin.get().is_zero() && cluster.hosts().len() == 1;
    let number = cluster.next_host();
    let role = if is_learner { "learner" } else { "voter" };
    note(number, "ADMIN", format_args!("adds the member as a {role}"));
    let request = MemberAddRequest { peer_urls: vec![peer_url(number)], is_learner };
    let ClusterMember { id, .. } = retry(async || {
        let mut client = Client::new(cluster);
        match find(list(&mut client, false).await?, number) {
            None => {
                client.call::<MemberAddResponse>("Cluster/MemberAdd", &request).await.ok()?.member
            }
            added => added,
        }
    })
    .await;
    let members: Vec<_> = cluster.hosts().iter().map(|host| host.number).chain([number]).collect();
    let host = cluster.add_host(&members, "existing");
    retry(async || {
        let mut client = Client::new(cluster);
        match find(list(&mut client, true).await?, number)
            .unwrap_or_else(|| Promise::Durable.fail("an added member is not listed"))
            .is_learner
        {
            true => client.command("Cluster/MemberPromote", &MemberIdRequest { id }).await.ok(),
            false => Some(()),
        }
    })
    .await;
    await_service(cluster, host).await;
}

pub(super) async fn remove(cluster: &'static Cluster, host: &Host) {
    note(host.number, "ADMIN", "removes the member");
    host.is_leaving.set(true);
    retry(async || {
        let mut client = Client::new(cluster);
        let Some(ClusterMember { id, .. }) = find(list(&mut client, true).await?, host.number)
        else {
            return Some(());
        };
        client.command("Cluster/MemberRemove", &MemberIdRequest { id }).await.ok()
    })
    .await;
    // The member may run on for a while.
    tokio::time::sleep(ms(1500)).await;
    host.is_gone.set(true);
    host.kill();
}

/// Asks the last leader to hand over to the member on a host.
pub(crate) async fn move_leader(cluster: &'static Cluster, to: u8) -> Option<()> {
    let mut client = Client::at(cluster, LEADER.with(|it| *it));
    let target_id = find(list(&mut client, false).await?, to)?.id;
    client.command("Maintenance/MoveLeader", &MoveLeaderRequest { target_id }).await.ok()
}
