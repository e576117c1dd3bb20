//! Opens the data directories that earlier commits wrote.

use crate::gateway::web::Web;
use crate::support::process::{Process, wait};
use crate::support::servers::listen;
use crate::support::until;
use raftwire::{ClusterId, MemberId};
use raftwire_consensus::{Founder, MemberChange, NodeConfig};
use raftwire_etcd::api::{Api, PeerHandler};
use raftwire_etcd::kv::Applier;
use raftwire_etcd::messages::{AuthenticateRequest, AuthenticateResponse};
use raftwire_etcd::{Server, lead};
use raftwire_memberkit::client::Client;
use raftwire_memberkit::released::{contents, path, recorded_contents, unpack};
use raftwire_mvcc::messages::{PutRequest, PutResponse};
use raftwire_storage::disk::OsDisk;
use raftwire_storage::wal;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;

/// Compares each member with the recorded contents, and then writes through each.
fn check(sample: &str, clients: &[Client]) {
    for client in clients {
        let found = until("the contents", || wait(contents(client)).ok());
        assert_eq!(found, recorded_contents(sample));
    }
    for client in clients {
        let put = PutRequest { key: "new".into(), lease: 18, ..Default::default() };
        let put = || wait(client.call::<_, PutResponse>("/etcdserverpb.KV/Put", put.clone())).ok();
        assert!(until("a put", put).header.unwrap().revision > 29);
    }
}

/// Starts the members in this process, because the program cannot give its peers new addresses.
fn check_three_members(sample: &str) {
    let dir = tempfile::tempdir().unwrap();
    unpack(sample, dir.path());
    let members = ["a", "b", "c"].map(|name| {
        let (dir, listener) = (dir.path().join(name), TcpListener::bind("127.0.0.1:0").unwrap());
        let owner = wal::owner(&OsDisk::new(), &dir.join("member/wal")).unwrap().unwrap();
        (NodeConfig::new(MemberId(owner.member), ClusterId(owner.cluster), dir), listener)
    });
    let founders = members.each_ref().map(|(config, listener)| {
        let url = format!("http://{}", listener.local_addr().unwrap());
        Founder { id: config.id, urls: vec![url.parse().unwrap()], is_learner: false }
    });
    let apis = members.map(|(mut config, listener)| {
        let handler = PeerHandler::default();
        config.members = founders.to_vec();
        config.http_handler = Some(Arc::new(handler.clone()));
        let api =
            Arc::new(Api::new(Server::start(config, listener, Arc::new(OsDisk::new())).unwrap()));
        handler.set(&api);
        api
    });
    // Members forward requests to the addresses in their databases.
    for Founder { id, urls, .. } in founders {
        let change = MemberChange::Update { id, urls };
        until("a new address", || wait(apis[0].server.node.change(change.clone())).ok());
    }
    let clients = apis.clone().map(|api| {
        until("a read", || wait(api.server.node.read()).ok());
        wait(async {
            tokio::spawn(lead(api.clone()));
            Client::new(&listen(api).await)
        })
    });
    check(sample, &clients);
    apis.iter().for_each(|api| wait(api.server.node.stop()));
}

fn start_program(dir: &Path, member: &str, more: &[&str]) -> Result<Process, String> {
    let mut flags = vec![
        "--name=a".to_owned(),
        format!("--data-dir={}", dir.join(member).display()),
        "--listen-peer-urls=http://127.0.0.1:0".to_owned(),
    ];
    flags.extend(more.iter().map(ToString::to_string));
    Process::start(&flags, &dir.join("log"))
}

#[test]
fn opens_three_members_that_were_stopped() {
    check_three_members("d55bb19/stopped");
}

#[test]
fn opens_three_members_that_were_killed() {
    check_three_members("d55bb19/killed");
}

#[test]
fn the_program_opens_a_member_that_was_killed() {
    let dir = tempfile::tempdir().unwrap();
    unpack("d55bb19/alone", dir.path());
    let member = start_program(dir.path(), "a", &[]).unwrap();
    check("d55bb19/alone", &[until("the member serves", || member.client())]);
}

#[test]
fn opens_three_members_in_format_2() {
    check_three_members("5643b2e8/killed");
}

#[test]
fn opens_three_members_in_format_3() {
    check_three_members("582a4ece/killed");
}

#[test]
fn opens_three_members_in_format_4_whose_databases_lack_writes() {
    let dir = tempfile::tempdir().unwrap();
    unpack("b50fa996/killed", dir.path());
    let snap = dir.path().join("a/member/snap");
    let state = Applier::open(Arc::new(OsDisk::new()), &snap, Default::default()).unwrap();
    assert_eq!(state.store().revision(), 26);
    check_three_members("b50fa996/killed");
}

#[test]
fn the_program_opens_the_users_and_v2_keys_of_formats_2_to_4() {
    let older = ["5643b2e8/stopped", "5643b2e8/alone", "582a4ece/stopped", "582a4ece/alone"];
    for sample in older.into_iter().chain(["b50fa996/alone"]) {
        let dir = tempfile::tempdir().unwrap();
        unpack(sample, dir.path());
        let member = start_program(dir.path(), "a", &["--enable-v2"]).unwrap();
        let client = until("the member serves", || member.client());
        let log_in = |name: &str, password: &str| {
            let request = AuthenticateRequest { name: name.into(), password: password.into() };
            let response: AuthenticateResponse =
                wait(client.call("/etcdserverpb.Auth/Authenticate", request)).ok()?;
            let mut client = client.clone();
            client.metadata.insert("token", response.token.parse().unwrap());
            Some(client)
        };
        check(sample, &[until("root logs in", || log_in("root", "root-password"))]);
        let ann = until("ann logs in", || log_in("ann", "new-password"));
        assert!(log_in("ann", "ann-password").is_none());
        let may_read = |client: &Client, key| wait(client.range(key, true)).is_ok();
        let found = [may_read(&ann, "k00"), may_read(&ann, "last"), may_read(&client, "k00")];
        assert_eq!(found, [true, false, false]);

        let keys = std::fs::read_to_string(path(sample).join("v2.json")).unwrap();
        let web = Web { address: member.client_address().unwrap(), is_http2: false };
        assert_eq!(*web.ask("GET /v2/keys/?recursive=true&sorted=true", &[], "").body(), keys);
    }
}

#[test]
fn the_witness_of_format_3_shows_that_a_log_was_cut() {
    let dir = tempfile::tempdir().unwrap();
    unpack("582a4ece/killed", dir.path());
    let segment = "a/member/wal/0000000000000000-0000000000000000.wal";
    let written = std::fs::metadata(path("582a4ece/killed").join(segment)).unwrap().len();
    let file = std::fs::File::options().write(true).open(dir.path().join(segment)).unwrap();
    // Without a witness, zeros in the last sector pass for a torn write.
    file.set_len((written - 1) / 512 * 512).unwrap();
    file.set_len(wal::SEGMENT_BYTES).unwrap();
    let error = start_program(dir.path(), "a", &[]).err().unwrap();
    assert!(error.contains("has lost entries"), "{error}");
    std::fs::remove_file(dir.path().join("a/member/wal").join(wal::WITNESS_NAME)).unwrap();
    start_program(dir.path(), "a", &[]).unwrap();
}

#[test]
fn the_program_says_how_to_migrate_format_0() {
    for sample in ["477c7e9/stopped", "477c7e9/killed"] {
        let dir = tempfile::tempdir().unwrap();
        unpack(sample, dir.path());
        let error = start_program(dir.path(), "member-2", &[]).err().unwrap();
        assert!(error.contains("format 0") && error.contains("raftwire cluster --dir"), "{error}");
        assert!(!dir.path().join("member-2/member/snap/db").exists());
    }
}
