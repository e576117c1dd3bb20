//! A cluster whose members run our program or a release of etcd. The members have the numbers 0, 1, and so on.

use crate::support::process::wait;
use crate::support::until;
use prost::Message;
use raftwire_etcd::messages::{MoveLeaderRequest, StatusRequest, StatusResponse};
use raftwire_testkit::client::Client;
use raftwire_testkit::port::ReservedPort;
use std::ffi::OsString;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use std::{env, thread};
use tempfile::TempDir;
use tokio::time::timeout;

/// Stands for our program in a list of releases. The variable `RAFTWIRE_SERVER` selects another build of it.
pub(crate) const OURS: &str = "raftwire";

/// Where a member runs.
#[derive(Default)]
pub(crate) struct Place {
    pub(crate) peer_address: String,
    pub(crate) client_address: String,
    /// A command that runs the member's command.
    pub(crate) wrapper: Vec<OsString>,
    pub(crate) _ports: Vec<ReservedPort>,
}

impl Place {
    pub(crate) fn on_loopback() -> Self {
        let ports = vec![ReservedPort::new(), ReservedPort::new()];
        let [peer_address, client_address] = [0, 1].map(|at| ports[at].address().to_string());
        Self { peer_address, client_address, wrapper: Vec::new(), _ports: ports }
    }

    pub(crate) fn peer_url(&self) -> String {
        format!("http://{}", self.peer_address)
    }
}

pub(crate) struct Member {
    pub(crate) release: &'static str,
    pub(crate) place: Place,
    pub(crate) client: Client,
    log: PathBuf,
    process: Child,
}

impl Member {
    /// Starts a member with its files in `dir`.
    fn start(release: &'static str, place: Place, dir: &Path, flags: &[String]) -> Self {
        let mut words = place.wrapper.clone();
        if release == OURS {
            let built = || env!("CARGO_BIN_EXE_raftwire-etcd").into();
            words.push(env::var_os("RAFTWIRE_SERVER").unwrap_or_else(built));
        } else {
            let folder = env::var_os("RAFTWIRE_PEERS")
                .expect("set RAFTWIRE_PEERS to the output folder of perf/peers/go/build.sh");
            words.push(Path::new(&folder).join(format!("member-{release}")).into());
            words.push("etcd".into());
        }
        let (log, name) = (dir.join(format!("{}.log", place.peer_address)), &place.peer_address);
        let process = Command::new(&words[0])
            .args(&words[1..])
            .arg(format!("--name={name}"))
            .arg(format!("--data-dir={}", dir.join(name).display()))
            .arg(format!("--listen-peer-urls={}", place.peer_url()))
            .arg(format!("--initial-advertise-peer-urls={}", place.peer_url()))
            .arg(format!("--listen-client-urls=http://{}", place.client_address))
            .arg(format!("--advertise-client-urls=http://{}", place.client_address))
            .args(flags)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(File::create(&log).unwrap())
            .spawn()
            .unwrap();
        let client = wait(async { Client::new(&place.client_address) });
        Self { release, place, client, log, process }
    }

    /// Calls a method of `etcdserverpb` once. Returns the response, or the text of the error.
    pub(crate) fn call<A: Message + Default + 'static>(
        &self,
        method: &str,
        request: impl Message + 'static,
    ) -> Result<A, String> {
        let path = format!("/etcdserverpb.{method}").leak();
        let called =
            async { timeout(Duration::from_secs(20), self.client.call(path, request)).await };
        let answer = wait(called).map_err(|error| error.to_string())?;
        answer.map_err(|status| status.message().to_owned())
    }

    /// Calls a method until it succeeds. An election can lose the answer to a change that was made.
    #[track_caller]
    pub(crate) fn change(&self, method: &str, request: impl Message + Clone + 'static) {
        until(method, || match self.call::<()>(method, request.clone()) {
            Err(error) if !error.contains("already exists") && !error.contains("compacted") => None,
            _ => Some(()),
        });
    }

    pub(crate) fn status(&self) -> StatusResponse {
        until("a status", || self.call("Maintenance/Status", StatusRequest {}).ok())
    }

    pub(crate) fn id(&self) -> u64 {
        self.status().header.unwrap().member_id
    }

    pub(crate) fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap()).into_owned()
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        if thread::panicking() {
            let log = self.log();
            for line in log.lines().skip(log.lines().count().saturating_sub(30)) {
                eprintln!("{} at {}: {line}", self.release, self.place.peer_address);
            }
        }
    }
}

pub(crate) struct Mixed {
    // These are dropped before the directory, because they write to it.
    pub(crate) members: Vec<Member>,
    flags: Vec<String>,
    dir: TempDir,
}

impl Mixed {
    /// Founds a cluster with these flags, and waits until member 0 leads.
    pub(crate) fn start(members: Vec<(&'static str, Place)>, flags: &[&str]) -> Self {
        let (dir, mut flags) = (tempfile::tempdir().unwrap(), flags.to_vec());
        let founders = initial_cluster(members.iter().map(|(_, place)| place));
        flags.push(&founders);
        let flags: Vec<_> = flags.iter().map(ToString::to_string).collect();
        let start = |(release, place)| Member::start(release, place, dir.path(), &flags);
        let cluster = Self { members: members.into_iter().map(start).collect(), flags, dir };
        cluster.lead(0);
        cluster
    }

    /// Founds a cluster of one member of each release on loopback. It elects fast, and accepts new members at once.
    pub(crate) fn on_loopback(releases: &[&'static str]) -> Self {
        let flags = [
            "--heartbeat-interval=50",
            "--election-timeout=500",
            "--strict-reconfig-check=false",
            "--bcrypt-cost=4",
        ];
        Self::start(releases.iter().map(|&it| (it, Place::on_loopback())).collect(), &flags)
    }

    /// Starts a member that was added to the cluster.
    pub(crate) fn join(&self, release: &'static str, place: Place) -> Member {
        let places = self.members.iter().map(|member| &member.place).chain([&place]);
        // The last value of a flag counts.
        let more = [initial_cluster(places), "--initial-cluster-state=existing".into()];
        Member::start(release, place, self.dir.path(), &[&self.flags[..], &more].concat())
    }

    /// Makes a member the leader, and waits until all members know it. Returns its term.
    pub(crate) fn lead(&self, number: usize) -> u64 {
        let target_id = self.members[number].id();
        until("the leader moves", || {
            let statuses: Vec<_> = self.members.iter().map(Member::status).collect();
            if statuses.iter().all(|status| status.leader == target_id) {
                return Some(statuses[number].raft_term);
            }
            let leader = &self.members[statuses.iter().position(StatusResponse::is_leader)?];
            let _ = leader.call::<()>("Maintenance/MoveLeader", MoveLeaderRequest { target_id });
            None
        })
    }

    /// Runs `ask` while a member leads. Repeats it if a busy machine has caused an election meanwhile.
    pub(crate) fn while_leading<T>(&self, number: usize, mut ask: impl FnMut() -> T) -> T {
        until("a term without an election", || {
            let (term, answer) = (self.lead(number), ask());
            (self.lead(number) == term).then_some(answer)
        })
    }
}

fn initial_cluster<'a>(places: impl Iterator<Item = &'a Place>) -> String {
    let members: Vec<_> =
        places.map(|it| format!("{}={}", it.peer_address, it.peer_url())).collect();
    format!("--initial-cluster={}", members.join(","))
}
