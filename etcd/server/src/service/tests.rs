use super::table::{Kind, Method, MethodId};
use super::{Dispatcher, Encoded, Input, Metadata, PREFIX_BYTES};
use crate::auth::{Caller, Connection, Permission, login};
use crate::config::{Resources, Values};
use crate::error::Error;
use crate::member::Member;
use crate::member::tests::{listen, only_voter};
use crate::messages::tests::pool;
use crate::messages::{
    AuthEnableRequest, AuthUserAddRequest, AuthUserGrantRoleRequest, LeaderRequest,
    LeaseGrantRequest, LockRequest,
};
use crate::peer::{LeaderClient, PeerClient};
use crate::state::Operation;
use bytes::Bytes;
use futures_util::StreamExt;
use prost::Message;
use raftwire_mvcc::messages::{PutRequest, WatchResponse};
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

fn start(dir: &Path, memory_bytes: Option<u64>) -> Dispatcher {
    let mut config = only_voter(dir);
    config.request_timeout = Duration::from_secs(60);
    let resources = Resources { processors: 2, memory_bytes };
    let mut service = Values::default().service;
    service.auth.bcrypt_cost = 4;
    let member = Arc::new(Member::new(listen(config), service, &resources));
    let leader = LeaderClient::new(member.clone(), Arc::new(PeerClient::of(&member)));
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

/// Sends a request to the service `Auth`, while the authentication is off.
async fn change(to: &Dispatcher, name: &str, request: &impl Message) {
    let path = format!("/etcdserverpb.Auth/{name}");
    call(to, Caller::member(&to.member), &path, request).await.unwrap();
}

/// Returns the error of a method, even if it comes as the first response. Each request is about the key, user
/// or role `secret`, and about lease 7.
async fn error_of(to: &Dispatcher, method: MethodId, caller: Caller) -> Option<String> {
    let (row, name) = (method.row(), &b"\x0a\x06secret"[..]);
    let in_field =
        |tag: u8, inner: &[u8]| [&[tag << 3 | 2, inner.len().try_into().unwrap()], inner].concat();
    let request = match row.name {
        "Txn" => in_field(2, &in_field(1, name)),
        "Watch" if row.kind == Kind::Bidirectional => in_field(1, name),
        "Proclaim" | "Resign" => in_field(1, &in_field(2, b"secret")),
        "LeaseRevoke" | "LeaseKeepAlive" => vec![8, 7],
        "LeaseTimeToLive" => vec![8, 7, 16, 1],
        "LeaseGrant" | "MemberList" | "Check" | "Watch" => Vec::new(),
        // Raises NOSPACE.
        "Alarm" => vec![8, 1, 24, 1],
        _ => name.into(),
    };
    let input = Input::One(request.into());
    let first = match to.call(method, caller, Metadata::default(), || Ok(input)).await {
        Ok(Encoded::Stream(mut parts)) => parts.next().await.unwrap(),
        answer => answer.map(|_| Bytes::new()),
    };
    match first {
        Ok(message) if row.service == "etcdserverpb.Watch" => {
            let reason = WatchResponse::decode(&message[PREFIX_BYTES..]).unwrap().cancel_reason;
            reason.split_once("desc = ").map(|(_, text)| text.to_owned())
        }
        first => first.err().map(|error| error.to_string()),
    }
}

#[tokio::test]
async fn each_method_refuses_a_caller_without_a_token_with_an_expired_one_or_without_rights() {
    let dir = tempfile::tempdir().unwrap();
    let dispatcher = start(dir.path(), None);
    let (to, member) = (&dispatcher, &dispatcher.member);
    for name in ["root", "ann"] {
        let (name, password) = (name.to_owned(), "pw".to_owned());
        change(to, "UserAdd", &AuthUserAddRequest { name, password, ..Default::default() }).await;
    }
    let role = AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() };
    change(to, "UserGrantRole", &role).await;
    let grant = LeaseGrantRequest { id: 7, ttl: 600 };
    crate::parts::propose(&member.node, Operation::LeaseGrant(grant)).await.unwrap();
    let put = PutRequest { key: "secret".into(), lease: 7, ..Default::default() };
    crate::parts::propose(&member.node, Operation::Put(put)).await.unwrap();
    change(to, "AuthEnable", &AuthEnableRequest {}).await;
    let term = member.status().term;
    member.store().start_leases(term, || Duration::ZERO, Duration::ZERO);

    let log_in = |name: &str| login::log_in(member, name.to_owned(), "pw".to_owned());
    let (connection, root) = (Connection::new(member, None), log_in("root").await.unwrap());
    // These are open to anyone, as in etcd. Logging in fails only because of its name.
    let open = ["Check", "Authenticate"];
    let for_users = ["LeaseGrant", "MemberList", "Status", "AuthStatus"];
    let ann = log_in("ann").await.unwrap();
    for (token, ttl, error, allowed) in [
        (None, 300, Error::UserEmpty, &["AuthStatus"][..]),
        (Some(ann), 300, Error::PermissionDenied, &for_users),
        (Some(root), 0, Error::InvalidToken, &[]),
    ] {
        member.state().tokens().ttl = Duration::from_secs(ttl);
        for method in MethodId::all() {
            let Method { service, name, permission, .. } = *method.row();
            let caller = connection.caller(token.as_ref().map(String::as_bytes));
            let is_open = open.contains(&name) || service == "grpc.health.v1.Health";
            assert!(!is_open || permission == Permission::Anyone);
            let expected = match name {
                "Authenticate" => Some(Error::AuthFailed.to_string()),
                _ if is_open || allowed.contains(&name) => None,
                _ => Some(error.to_string()),
            };
            assert_eq!(error_of(to, method, caller).await, expected, "{service} {name}");
        }
    }
    assert_eq!((member.store().revision(), member.cluster().alarms.is_empty()), (2, true));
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
    let caller = Connection::new(&dispatcher.member, Some("ann".into())).caller(None);
    let request = LockRequest { name: "door".into(), lease: 0 };
    call(&dispatcher, caller, "/v3lockpb.Lock/Lock", &request).await.unwrap();
    dispatcher.member.node.stop().await;
    let log = File::open(dir.path().join("member/wal/0000000000000000-0000000000000000.wal"));
    let mut begin = Vec::new();
    log.unwrap().take(1 << 16).read_to_end(&mut begin).unwrap();
    // Locking writes two entries: a lease grant and a put. Each header has the user and auth revision 1.
    assert_eq!(begin.windows(7).filter(|bytes| bytes == b"\x12\x03ann\x18\x01").count(), 2);
}
