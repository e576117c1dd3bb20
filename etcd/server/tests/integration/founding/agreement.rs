//! `check` and a start give the same answer.

use super::{command, host, port};
use raftwire_bolt::{Batch, Database, Options};
use raftwire_etcd::messages::MemberIdRequest;
use raftwire_memberkit::{Process, Site, until, voter_request};
use raftwire_testkit::process;
use std::fs::{self, Permissions};
use std::net::{Ipv6Addr, TcpListener, TcpStream};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::net::UnixListener;
use std::process::Command;

/// A host whose programs have mounts of their own, and no privileges even if the test runs as root.
struct Case {
    host: Site,
    /// Commands that change the mounts before each program runs.
    mounts: &'static str,
    /// More options of `unshare` for the user of each program.
    user: &'static str,
}

impl Case {
    fn new(mounts: &'static str, folders: &[&str]) -> Self {
        let host = host();
        folders.iter().for_each(|folder| fs::create_dir_all(host.path(folder)).unwrap());
        Self { host, mounts, user: "" }
    }

    fn set_mode(&self, path: &str, mode: u32) {
        fs::set_permissions(self.host.path(path), Permissions::from_mode(mode)).unwrap();
    }

    fn command(&self, first: &[&str], flags: &str) -> Command {
        let (inner, mut command) = (command(&self.host, first), process::command("unshare"));
        command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        // A process has no privileges in a namespace that does not map its user.
        let script = format!("{}\nexec unshare --user {} \"$@\"", self.mounts, self.user);
        command.args(["--map-root-user", "--mount", "sh", "-ec", &script, "sh"]);
        command.arg(inner.get_program()).args(inner.get_args()).args(flags.split_whitespace());
        command.current_dir(self.host.path(""));
        command
    }

    #[track_caller]
    fn check(&self, flags: &str, code: i32, text: &str) {
        let output = self.command(&["check"], flags).output().expect("the test needs unshare");
        let lines = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.code() == Some(code) && lines.contains(text), "{flags}: {output:?}");
    }

    #[track_caller]
    fn starts(&self, flags: &str) -> Process {
        self.check(flags, 0, "result: the member can start\n");
        Process::new(&mut self.command(&[], flags)).ready()
    }

    /// Asserts that a member starts, and keeps a key over a restart.
    #[track_caller]
    fn works(&self, flags: &str) {
        let member = self.starts(flags);
        self.host.put("key", "value");
        member.stop();
        let _member = self.starts(flags);
        assert!(self.host.pairs().contains_key("key"));
    }

    #[track_caller]
    fn refuses(&self, flags: &str, reason: &str) -> String {
        self.check(flags, 1, reason);
        Process::new(&mut self.command(&[], flags)).fails(reason)
    }
}

#[test]
#[ignore = "needs user namespaces"]
fn listens_on_localhost_beside_each_of_its_addresses() {
    let case = Case::new("mount --bind hosts /etc/hosts", &[]);
    fs::write(case.host.path("hosts"), "127.0.0.1 localhost\n::1 localhost\n").unwrap();
    let port = port(&case.host.client_address);
    let has_ipv6 = TcpListener::bind((Ipv6Addr::LOCALHOST, port)).is_ok();
    for ip in ["[::1]", "127.0.0.1"].into_iter().skip(usize::from(!has_ipv6)) {
        let _member = case
            .starts(&format!("--listen-client-urls=http://localhost:{port},http://{ip}:{port}"));
        assert!(!case.host.pairs().contains_key("key"));
        TcpStream::connect(format!("{ip}:{port}")).unwrap();
    }
}

#[test]
#[ignore = "needs user namespaces"]
fn the_folders_may_be_in_one_that_this_user_can_neither_write_nor_list() {
    let case = Case::new("", &["closed/wal", "closed/data"]);
    case.set_mode("closed", 0o111);
    let reason = "--wal-dir names closed/new, but this user cannot write closed";
    let log = case.refuses("--wal-dir=closed/new", reason);
    assert!(!log.contains("write the data directory"), "{log}");
    case.refuses("--data-dir=closed/new", "this user cannot write closed");
    case.works("--wal-dir=closed/wal --data-dir=closed/data");
    case.set_mode("closed", 0o700);
}

#[test]
#[ignore = "needs user namespaces"]
fn an_error_names_the_working_directory_and_the_flag() {
    let case = Case::new("", &[]);
    case.set_mode(".", 0o555);
    case.refuses(
        "--data-dir=new",
        "--data-dir is new, but this user cannot write the working directory /",
    );
    case.set_mode(".", 0o700);
}

#[test]
#[ignore = "needs user namespaces"]
fn a_capability_counts_like_a_permission() {
    let case = Case { user: "--map-user=1 --map-group=1 --keep-caps", ..Case::new("", &["data"]) };
    case.set_mode("data", 0o500);
    case.works("");
    case.set_mode("data", 0o700);
}

#[test]
#[ignore = "needs user namespaces"]
fn the_folders_may_be_mount_points_or_links() {
    let mounts = "mount --bind wal wal; mount --bind data data";
    Case::new(mounts, &["wal/lost+found", "data/lost+found"]).works("--wal-dir=wal");

    let mounts = "mount --bind snap data/member/snap";
    let case = Case::new(mounts, &["snap/lost+found", "data/member/snap", "wal"]);
    symlink(case.host.path("wal"), case.host.path("data/member/wal")).unwrap();
    case.works("");
}

#[test]
#[ignore = "needs user namespaces"]
fn both_refuse_the_same_addresses() {
    let case = Case::new("", &["closed"]);
    let port = port(&case.host.client_address);
    for (host, reason) in [("0.0.0.0", "is part of"), ("localhost", "both have the address")] {
        case.refuses(&format!("--listen-metrics-urls=http://{host}:{port}"), reason);
    }
    case.set_mode("closed", 0o500);
    case.refuses("--listen-metrics-urls=unix://closed/socket", "Permission denied");
    let _socket = UnixListener::bind(case.host.path("socket")).unwrap();
    case.refuses("--listen-metrics-urls=unix://socket", "Address already in use");
    let _port = TcpListener::bind(&case.host.client_address).unwrap();
    case.refuses("", "Address already in use");
}

#[test]
#[ignore = "needs user namespaces"]
fn both_refuse_the_same_settings_of_a_new_member() {
    for (flags, reason) in [
        ("--auto-tls --trusted-ca-file=lost.crt", "lost.crt"),
        (
            "--discovery-token=t --discovery-endpoints=unixs://registry --discovery-cacert=lost.crt",
            "lost.crt",
        ),
        ("--initial-cluster-state=existing", "it has only this one"),
        ("--wal-dir=data", "would have the database too"),
        ("--name=a --advertise-client-urls=http://a:1 --max-request-bytes=15", "is too small"),
    ] {
        Case::new("", &[]).refuses(flags, reason);
    }
    Case::new("mount -t tmpfs -o size=1m small wal", &["wal"])
        .refuses("--wal-dir=wal", "The disk is full");
    let case = Case::new("", &["data/fixtures"]);
    case.set_mode("data/fixtures", 0o500);
    case.refuses("--auto-tls", "Permission denied");
}

#[test]
#[ignore = "needs user namespaces"]
fn both_refuse_the_same_files() {
    let case = Case::new("", &[]);
    case.starts("").stop();
    for (path, mode) in [
        ("data/member/snap", 0o500),
        ("data/member/wal", 0o500),
        ("data/member/snap/db", 0o400),
        ("data/member/wal/0000000000000000-0000000000000000.wal", 0o400),
    ] {
        case.set_mode(path, mode);
        case.refuses("", "Permission denied");
        case.set_mode(path, 0o700);
    }
    // A start removes each name that begins like an unfinished snapshot.
    fs::create_dir(case.host.path("data/member/snap/tmp")).unwrap();
    case.refuses("", "Is a directory");
    fs::remove_dir(case.host.path("data/member/snap/tmp")).unwrap();

    // The pages and their checksums are intact. Only building the index finds this.
    let (path, mut batch) = (case.host.path("data/member/snap/db"), Batch::new());
    batch.put("key", "no revision", "no pair");
    Database::open(&path, &Options::default()).unwrap().commit(batch).unwrap();
    case.refuses("", "restore a backup");
}

#[test]
#[ignore = "needs user namespaces"]
fn a_member_that_knows_of_its_removal_does_not_pass() {
    let (a, b) = (Case::new("", &[]), Case::new("", &[]));
    // The first member stays the leader, so it applies its own removal.
    let flags = "--strict-reconfig-check=false --election-timeout=30000";
    let first = a.starts(&format!("{flags} --name=a"));
    let id = a.host.members(true)[0].id;
    a.host.call::<()>("Cluster/MemberAdd", voter_request(b.host.peer_url())).unwrap();
    let cluster = format!("--initial-cluster=a={},b={}", a.host.peer_url(), b.host.peer_url());
    let _second = b.starts(&format!("{flags} --name=b --initial-cluster-state=existing {cluster}"));
    // The member may end before it answers.
    let _ = a.host.call::<()>("Cluster/MemberRemove", MemberIdRequest { id });
    until("the removed member ends", || first.status());
    a.check("--name=a", 1, "removed");
}
