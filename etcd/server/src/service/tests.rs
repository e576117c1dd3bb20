use super::table::{Kind, MethodId};
use super::{Dispatcher, Encoded, Input, Metadata};
use crate::auth::{Caller, Connection, Permission};
use crate::config::{Host, Values};
use crate::error::Error;
use crate::member::{Member, Server};
use crate::messages::tests::pool;
use crate::messages::{LeaderRequest, LockRequest};
use crate::peer::{LeaderClient, PeerClient};
use bytes::Bytes;
use prost::Message;
use raftwire::{ClusterId, MemberId};
use raftwire_consensus::{Founder, NodeConfig};
use raftwire_storage::disk::OsDisk;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;

fn start(dir: &Path, memory_bytes: Option<u64>) -> Dispatcher {
    let mut config = NodeConfig::new(MemberId(1), ClusterId(1), dir);
    config.members = vec![Founder { id: MemberId(1), urls: Vec::new(), is_learner: false }];
    config.request_timeout = std::time::Duration::from_secs(60);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let server = Server::start(config, listener, Arc::new(OsDisk::new())).unwrap();
    let host = Host { processors: 2, memory_bytes };
    let member = Arc::new(Member::new(server, Values::default().service, &host));
    let leader = LeaderClient::new(member.clone(), Arc::new(PeerClient::new(None)));
    Dispatcher::new(member, Arc::new(leader))
}

async fn call(
    to: &Dispatcher,
    caller: Caller,
    path: &str,
    request: &impl Message,
) -> Result<Encoded, Error> {
    let message = Bytes::from(request.encode_to_vec());
    let metadata = Metadata { received_bytes: message.len(), ..Default::default() };
    to.call(MethodId::of_path(path).unwrap(), caller, metadata, || Ok(Input::One(message))).await
}

#[test]
fn each_row_matches_the_descriptor_of_its_method() {
    let pool = pool();
    for method in MethodId::all().map(MethodId::row) {
        let service = pool.get_service_by_name(method.service).unwrap();
        let described = service.methods().find(|it| it.name() == method.name).unwrap();
        let streams = (method.kind == Kind::Bidirectional, method.kind != Kind::Unary);
        assert_eq!((described.is_client_streaming(), described.is_server_streaming()), streams);
        let [request, response] = method.assert_types;
        request(&described.input());
        response(&described.output());
    }
}

#[tokio::test]
async fn a_caller_without_the_permission_of_a_row_is_refused_before_its_request_is_read() {
    let dir = tempfile::tempdir().unwrap();
    let dispatcher = start(dir.path(), None);
    for method in MethodId::all() {
        for permission in [Permission::Anyone, Permission::User, Permission::Root] {
            let caller = Caller::member(&dispatcher.member).with(permission);
            let answer =
                dispatcher.call(method, caller, Metadata::default(), || Err(Error::NoMessage));
            let may = permission >= method.row().permission;
            let expected = if may { Error::NoMessage } else { Error::PermissionDenied };
            assert_eq!(answer.await.err(), Some(expected), "{}", method.row().name);
        }
    }
}

#[tokio::test]
async fn two_members_in_one_process_have_their_own_budgets_and_metrics() {
    const OBSERVE: &str = "/v3electionpb.Election/Observe";
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let request = LeaderRequest { name: vec![b'a'; (1 << 20) - 4].into() };
    let mut open = Vec::new();
    for (dir, (memory_bytes, room)) in dirs.iter().zip([(None, 32), (Some(256 << 20), 4)]) {
        let member = start(dir.path(), memory_bytes);
        let observe = || call(&member, Caller::member(&member.member), OBSERVE, &request);
        for _ in 0..room {
            open.push(observe().await.unwrap());
        }
        assert_eq!(observe().await.err(), Some(Error::TooManyRequests));
        let started = format!(r#"grpc_type="server_stream"}} {}"#, room + 1);
        assert!(member.scrape().unwrap().contains(&started));
    }
}

#[tokio::test]
async fn the_entries_of_a_lock_name_its_caller() {
    let dir = tempfile::tempdir().unwrap();
    let dispatcher = start(dir.path(), None);
    let caller = Connection::new(&dispatcher.member, Some("ann".into())).caller(&dispatcher.member);
    let request = LockRequest { name: "door".into(), lease: 0 };
    call(&dispatcher, caller, "/v3lockpb.Lock/Lock", &request).await.unwrap();
    dispatcher.member.server.node.stop().await;
    let log =
        std::fs::File::open(dir.path().join("member/wal/0000000000000000-0000000000000000.wal"));
    let mut begin = Vec::new();
    std::io::Read::read_to_end(&mut std::io::Read::take(log.unwrap(), 1 << 16), &mut begin)
        .unwrap();
    // Locking writes two entries: a lease grant and a put. Each header has the user and auth revision 1.
    assert_eq!(begin.windows(7).filter(|bytes| bytes == b"\x12\x03ann\x18\x01").count(), 2);
}
