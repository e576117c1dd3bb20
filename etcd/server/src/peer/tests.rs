use super::protocol::{PROMOTABLE, VERSION};
use super::{LeaderClient, LogAtStart, PeerClient, PeerHandler, learn_patch};
use crate::auth::Connection;
use crate::config::{Resources, Values};
use crate::error::Error;
use crate::member::tests::listen;
use crate::member::{Member, propose, start_node};
use crate::messages::{
    AuthEnableRequest, AuthUserAddRequest, AuthUserGrantRoleRequest, UserAddOptions,
};
use crate::state::tags;
use crate::state::{ClusterVersionSetRequest, Operation, Patch, Proposal};
use raftwire::transport::{HttpHandler, HttpRequest, HttpResponse, ResponseFuture};
use raftwire::{ClusterId, MemberId};
use raftwire_consensus::{Founder, NodeConfig, Role};
use raftwire_storage::disk::OsDisk;
use raftwire_testkit::until;
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::timeout;

const DEADLINE: Duration = Duration::from_secs(60);

/// A peer port that can answer as etcd does.
#[derive(Default)]
struct Port {
    handler: PeerHandler,
    etcd: Mutex<Option<&'static str>>,
}

impl HttpHandler for Port {
    fn answer(&self, request: HttpRequest) -> ResponseFuture {
        let response = match (*self.etcd.lock().unwrap(), &request.head.target) {
            (Some(release), path) if path.starts_with(VERSION) => {
                HttpResponse::new(200, format!(r#"{{"etcdserver":"{release}"}}"#))
            }
            (Some(_), path) if path.starts_with(PROMOTABLE) => {
                HttpResponse::error(404, "404 page not found")
            }
            _ => return self.handler.answer(request),
        };
        Box::pin(async { response })
    }
}

/// A leader, a follower and a learner. Nobody starts an election by itself.
struct Cluster {
    members: Vec<Arc<Member>>,
    ports: [Arc<Port>; 3],
    _dir: TempDir,
}

impl Cluster {
    async fn start() -> Self {
        let (dir, ports) = (tempfile::tempdir().unwrap(), <[Arc<Port>; 3]>::default());
        let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let founder = |(id, listener): (u64, &TcpListener)| {
            let urls = vec![format!("http://{}", listener.local_addr().unwrap()).parse().unwrap()];
            Founder { id: MemberId(id), urls, is_learner: id == 3 }
        };
        let founders: Vec<_> = (1..).zip(&listeners).map(founder).collect();
        let mut members = Vec::new();
        for ((id, listener), port) in (1_u64..).zip(listeners).zip(&ports) {
            let mut config =
                NodeConfig::new(MemberId(id), ClusterId(1), dir.path().join(id.to_string()));
            (config.tick, config.election_ticks) = (Duration::from_millis(20), 1_000_000);
            (config.members, config.request_timeout) = (founders.clone(), DEADLINE);
            config.http_handler = Some(port.clone());
            config.wal.segment_bytes = 1 << 20;
            let node = start_node(config, listener, Arc::new(OsDisk::new())).unwrap();
            let member =
                Arc::new(Member::new(node, Values::default().service, &Resources::detect()));
            port.handler.attach(&member, LogAtStart::default());
            members.push(member);
        }
        let node = &members[0].node;
        let is_ready = |it: &Arc<Member>| it.node.open_streams() == 8 && it.status().applied > 0;
        until(|| members.iter().all(is_ready).then_some(())).await;
        node.campaign();
        let can_promote =
            || node.status().role == Role::Leader && node.status().ready_learners == [3];
        until(|| can_promote().then_some(())).await;
        Self { members, ports, _dir: dir }
    }

    async fn propose(&self, request: impl Into<Proposal>) {
        propose(&self.members[0], None, request).await.unwrap();
        for member in &self.members {
            member.read().await.unwrap();
        }
    }

    async fn stop(self) {
        for member in &self.members {
            member.node.stop().await;
        }
    }
}

#[tokio::test]
async fn the_user_of_a_certificate_promotes_a_learner_at_a_follower() {
    let cluster = Cluster::start().await;
    for name in ["root", "ann"].map(str::to_owned) {
        let options = Some(UserAddOptions { no_password: true });
        let user = AuthUserAddRequest { name, options, ..Default::default() };
        cluster.propose(Proposal::control(tags::ADD_USER, &user)).await;
    }
    let role = AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() };
    cluster.propose(Proposal::control(tags::GRANT_ROLE, &role)).await;
    cluster.propose(Proposal::control(tags::ENABLE, &AuthEnableRequest {})).await;
    let follower = cluster.members[1].clone();
    let leader = Arc::new(LeaderClient::new(follower.clone(), Arc::new(PeerClient::of(&follower))));
    let promote = async |user: &str, id| {
        let caller = Connection::new(&follower, Some(user.to_owned())).caller(None);
        leader.promote(MemberId(id), &caller).await
    };
    assert_eq!(promote("ann", 3).await, Err(Error::PermissionDenied));
    assert_eq!(promote("root", 2).await, Err(Error::NotLearner));
    assert_eq!(promote("root", 9).await, Err(Error::MemberNotFound));

    *cluster.ports[0].etcd.lock().unwrap() = Some("3.7.4");
    let named = Error::PromoteAtLeader { leader: "member 1".into() };
    assert_eq!(promote("root", 3).await, Err(named));

    *cluster.ports[0].etcd.lock().unwrap() = None;
    assert_eq!(promote("root", 3).await, Ok(()));
    assert!(follower.cluster().members().iter().all(|member| !member.is_learner));
    cluster.stop().await;
}

#[tokio::test]
async fn a_member_follows_the_patch_release_of_etcd_and_remembers_it() {
    let cluster = Cluster::start().await;
    let version = ClusterVersionSetRequest { version: "3.4.0".into() };
    cluster.propose(Operation::ClusterVersion(version)).await;
    let ([_, second, third], expected) = (&cluster.members[..], Patch::parse("3.4.45")) else {
        unreachable!()
    };
    let learn = async |member: &Member| {
        // The time for an answer may be too short on a busy machine.
        while member.state().patch().is_none() {
            learn_patch(member.node.config(), member.state(), &PeerClient::of(member)).await;
        }
    };
    *cluster.ports[0].etcd.lock().unwrap() = Some("3.4.45");
    timeout(DEADLINE, learn(second)).await.unwrap();
    assert_eq!(second.state().patch(), expected);

    // No member of etcd is left.
    *cluster.ports[0].etcd.lock().unwrap() = None;
    timeout(DEADLINE, learn(third)).await.unwrap();
    assert_eq!(third.state().patch(), expected);

    let config = second.node.config().clone();
    let Cluster { members, _dir, .. } = cluster;
    for member in members {
        member.node.stop().await;
    }
    let restarted = listen(config);
    assert_eq!(restarted.machine().state.patch(), expected);
    restarted.stop().await;
}
