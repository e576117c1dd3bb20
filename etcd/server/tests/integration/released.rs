//! Opens the data directories that earlier commits wrote.

use crate::gateway::web::Web;
use raftwire::{ClusterId, MemberId};
use raftwire_consensus::{Founder, MemberChange};
use raftwire_etcd::messages::{AuthenticateRequest, AuthenticateResponse};
use raftwire_etcd::parts::Applier;
use raftwire_memberkit::client::Client;
use raftwire_memberkit::released::{contents, path, recorded_contents, unpack};
use raftwire_memberkit::{Cluster, FREE_PORTS, Process, leased_put, our_program, until, wait};
use raftwire_storage::disk::OsDisk;
use raftwire_storage::wal;
use std::path::Path;
use std::sync::Arc;

fn unpacked(sample: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    unpack(sample, dir.path());
    dir
}

/// Compares each member with the recorded contents, and then writes through each.
fn check(sample: &str, clients: &[Client]) {
    for client in clients {
        let found = until("the contents", || wait(contents(client)).ok());
        assert_eq!(found, recorded_contents(sample));
    }
    for client in clients {
        let put = || wait(client.put(leased_put("new", 18))).ok();
        assert!(until("a put", put).header.unwrap().revision > 29);
    }
}

/// Starts the members in this process, because the program cannot give its peers new addresses.
fn check_three_members(sample: &str) {
    let dir = unpacked(sample);
    let mut cluster = Cluster::local(3, |_| {}).with_handlers();
    let mut founders = cluster[1].config.members.clone();
    for ((member, founder), name) in
        cluster.members.iter_mut().zip(&mut founders).zip(["a", "b", "c"])
    {
        let (config, dir) = (&mut member.config, dir.path().join(name));
        let owner = wal::owner(&OsDisk::new(), &dir.join("member/wal")).unwrap().unwrap();
        founder.id = MemberId(owner.member);
        (config.id, config.cluster, config.dir) = (founder.id, ClusterId(owner.cluster), dir);
    }
    cluster.members.iter_mut().for_each(|member| member.config.members.clone_from(&founders));
    let cluster = cluster.start_all();
    // Members forward requests to the addresses in their databases.
    for Founder { id, urls, .. } in founders {
        let change = MemberChange::Update { id, urls };
        until("a new address", || wait(cluster[1].node().change(change.clone())).ok());
    }
    let clients = [1, 2, 3].map(|number| {
        let node = cluster[number].node();
        until("a read", || wait(node.read()).ok());
        wait(async { cluster[number].serve(cluster[number].assemble()).await })
    });
    check(sample, &clients);
    cluster.stop_all();
}

fn start_program(dir: &Path, member: &str, more: &[&str]) -> Process {
    let mut command = our_program();
    command.args(FREE_PORTS);
    Process::new(command.args(["--name=a", "--data-dir"]).arg(dir.join(member)).args(more))
}

/// Asserts that a member ends before it accepts peers. Returns the last line of its log.
fn last_words(member: &Process) -> String {
    let log = member.fails("");
    assert!(!log.contains("accepting members"), "{log}");
    log.lines().last().unwrap().to_owned()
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
fn opens_three_members_in_format_2() {
    check_three_members("5643b2e8/killed");
}

#[test]
fn opens_three_members_in_format_3() {
    check_three_members("582a4ece/killed");
}

#[test]
fn the_program_opens_a_member_that_was_killed() {
    let dir = unpacked("d55bb19/alone");
    let member = start_program(dir.path(), "a", &[]).ready();
    check("d55bb19/alone", &[until("the member serves", || member.client())]);
}

#[test]
fn opens_three_members_in_format_4_whose_databases_lack_writes() {
    let dir = unpacked("b50fa996/killed");
    let snap = dir.path().join("a/member/snap");
    let state = Applier::open(Arc::new(OsDisk::new()), &snap, Default::default()).unwrap();
    assert_eq!(state.store().revision(), 26);
    check_three_members("b50fa996/killed");
}

#[test]
fn opens_three_members_in_format_5() {
    check_three_members("6995ef01/killed");
}

#[test]
fn a_forced_start_keeps_the_write_after_the_commit_index_of_format_5() {
    for has_witness in [true, false] {
        let dir = unpacked("6995ef01/killed");
        if !has_witness {
            std::fs::remove_file(dir.path().join("a/member/wal").join(wal::WITNESS_NAME)).unwrap();
        }
        let member = start_program(dir.path(), "a", &["--force-new-cluster"]).ready();
        let client = until("the member serves", || member.client());
        let found = until("the contents", || wait(contents(&client)).ok());
        assert!(found.contains(", revision 29,"), "{found}");
    }
}

#[test]
fn the_program_opens_the_users_and_v2_keys_of_formats_2_to_4() {
    let older = ["5643b2e8/stopped", "5643b2e8/alone", "582a4ece/stopped", "582a4ece/alone"];
    for sample in older.into_iter().chain(["b50fa996/alone"]) {
        let dir = unpacked(sample);
        let member = start_program(dir.path(), "a", &["--enable-v2"]).ready();
        let client = until("the member serves", || member.client());
        let log_in = |name: &str, password: &str| {
            let request = AuthenticateRequest { name: name.into(), password: password.into() };
            let response: AuthenticateResponse =
                wait(client.call("Auth/Authenticate", request)).ok()?;
            Some(client.with("token", &response.token))
        };
        check(sample, &[until("root logs in", || log_in("root", "root-password"))]);
        let ann = until("ann logs in", || log_in("ann", "new-password"));
        assert!(log_in("ann", "ann-password").is_none());
        let may_read = |client: &Client, key| wait(client.range(key, true)).is_ok();
        let found = [may_read(&ann, "k00"), may_read(&ann, "last"), may_read(&client, "k00")];
        assert_eq!(found, [true, false, false]);

        let keys = std::fs::read_to_string(path(sample).join("v2.json")).unwrap();
        let web = Web { address: member.address(), is_http2: false };
        assert_eq!(*web.ask("GET /v2/keys/?recursive=true&sorted=true", &[], "").body(), keys);
    }
}

#[test]
fn the_witness_of_format_3_shows_that_a_log_was_cut() {
    let dir = unpacked("582a4ece/killed");
    let segment = "a/member/wal/0000000000000000-0000000000000000.wal";
    let written = std::fs::metadata(path("582a4ece/killed").join(segment)).unwrap().len();
    let file = std::fs::File::options().write(true).open(dir.path().join(segment)).unwrap();
    // Without a witness, zeros in the last sector pass for a torn write.
    file.set_len((written - 1) / 512 * 512).unwrap();
    file.set_len(wal::SEGMENT_BYTES).unwrap();
    let error = last_words(&start_program(dir.path(), "a", &[]));
    assert!(error.contains("has lost entries"), "{error}");
    std::fs::remove_file(dir.path().join("a/member/wal").join(wal::WITNESS_NAME)).unwrap();
    start_program(dir.path(), "a", &[]).wait_for_log("accepting members");
}

#[test]
fn the_program_says_how_to_migrate_format_0() {
    for sample in ["477c7e9/stopped", "477c7e9/killed"] {
        let dir = unpacked(sample);
        let error = last_words(&start_program(dir.path(), "member-2", &[]));
        assert!(error.contains("format 0") && error.contains("raftwire cluster --dir"), "{error}");
        assert!(!dir.path().join("member-2/member/snap/db").exists());
    }
}
