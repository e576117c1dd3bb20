//! A cluster of three members, each a process that serves clients.

use std::collections::HashMap;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use futures_util::future::try_join_all;
use raftwire::tls::Tls;
use raftwire_etcd::messages::{
    CompactionRequest, CompactionResponse, HashKvRequest, HashKvResponse, StatusRequest,
    StatusResponse,
};
use raftwire_mvcc::messages::{RangeRequest, RangeResponse};
use tokio::time::{sleep, timeout};

use super::clients::{Clients, Fault, Run};
use super::options::Load;
use super::security;
use crate::bench::error::BenchError;
use crate::bench::process::{Consumed, Contender, anonymous_memory_bytes};
use crate::bench::scratch::Scratch;
use crate::bench::shape::USUAL_MEMBERS;
use crate::bench::turn::Turn;
use crate::grpc::{Channel, Target};
use crate::member::{Addresses, founder_flags};

const START_TIME_MAX: Duration = Duration::from_secs(40);
const START_PAUSE: Duration = Duration::from_millis(10);
/// Beyond the time of the run itself.
const TURN_TIME_MAX: Duration = Duration::from_secs(120);

/// The warm-up takes a fifth of the time.
const WARM_UP_PART: u32 = 5;

/// The revision of a store without changes.
const EMPTY: i64 = 1;

const MEMORY_PAUSE: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(super) struct Cluster {
    pub(super) name: String,
    members: Vec<Member>,
    /// TLS for the clients of a secure cluster.
    tls: Option<Tls>,
    /// The token of root, once the authentication is on.
    root: Option<String>,
    // Dropped after the processes have ended.
    scratch: Scratch,
}

#[derive(Debug)]
struct Member {
    process: Child,
    clients: SocketAddr,
}

impl Drop for Member {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Cluster {
    /// Starts the members with their data inside `folder`.
    pub(super) fn start(
        contender: &Contender,
        folder: &Path,
        is_secure: bool,
    ) -> Result<Self, BenchError> {
        let name = contender.about.contender.clone();
        let scratch = Scratch::inside(folder)?;
        let mut cluster = Self { name, members: Vec::new(), tls: None, root: None, scratch };
        let started = cluster.start_members(contender, is_secure);
        started.map_err(|reason| cluster.failed(Fault::Failed(reason), ""))?;
        Ok(cluster)
    }

    fn start_members(&mut self, contender: &Contender, is_secure: bool) -> Result<(), String> {
        let members = Addresses::find(USUAL_MEMBERS.into()).map_err(|error| error.to_string())?;
        let folder = self.scratch.path();
        let scheme = if is_secure { "https" } else { "http" };
        let mut flags = founder_flags(&members, scheme, |id| folder.join(format!("member-{id}")));
        if is_secure {
            let (tls, more) = security::tls(folder)?;
            self.tls = Some(tls);
            for flags in &mut flags {
                flags
                    .iter_mut()
                    .for_each(|flag| *flag = flag.replace("urls=http://", "urls=https://"));
                flags.extend(more.clone());
            }
        }
        for ((id, at), flags) in (1..).zip(&members).zip(flags) {
            let mut command = contender.command(Some(&self.scratch.log_of(id)))?;
            // raftwire's member stops when its input is closed.
            command.stdin(Stdio::piped()).stdout(Stdio::null());
            command.args(flags).arg("--log-level=error");
            let process = command.spawn().map_err(|error| error.to_string())?;
            self.members.push(Member { process, clients: at.clients });
        }
        Ok(())
    }

    /// Measures one run, after a short run that is not measured.
    ///
    /// Also returns how many bytes all members wrote to a disk.
    pub(super) async fn turn(
        &mut self,
        load: &Load,
        length: Duration,
        seed: u64,
    ) -> Result<(Turn, f64), BenchError> {
        let turn = timeout(length + TURN_TIME_MAX, self.try_turn(load, length, seed)).await;
        let turn = turn.unwrap_or_else(|_| Err("it took too long".to_owned().into()));
        turn.map_err(|fault| {
            self.failed(fault, &format!("{} {}", load.operation.name(), load.name()))
        })
    }

    async fn try_turn(
        &mut self,
        load: &Load,
        length: Duration,
        seed: u64,
    ) -> Result<(Turn, f64), Fault> {
        let mut members = self.leader_first().await?;
        let mut token = None;
        if load.is_secure {
            if self.root.is_none() {
                security::enable(&members[0]).await?;
            }
            self.root = Some(security::log_in(&members[0], security::ROOT).await?);
            token = Some(security::log_in(&members[0], security::CLIENT).await?);
            members = self.leader_first().await?;
        }
        let mut clients = Clients::connect(load, &self.targets(token.as_ref()), seed).await?;
        clients.run(length / WARM_UP_PART).await?;

        let processes: Vec<u32> = self.members.iter().map(|member| member.process.id()).collect();
        let revision = revision(&members).await?;
        let before = usage(&processes)?;
        let (measuring, peak_bytes) = watch_memory(processes.clone());
        let run = clients.run(length).await?;
        let seconds = run.pace.began.elapsed().as_secs_f64();
        // Followers may still be behind.
        let revision_after = self::revision(&members).await?;
        let after = usage(&processes)?;
        drop(measuring);
        let peak_bytes = peak_bytes.join().map_err(|_| "the thread panicked".to_owned())?;
        drop(clients);
        if revision_after - revision != i64::try_from(run.puts.get()).unwrap_or(i64::MAX) {
            let what = format!(
                "{} puts were answered, and the revision went from {revision} to {revision_after}",
                run.puts.get()
            );
            return Err(Fault::Wrong(what));
        }
        compare(&members, revision_after).await?;

        let used: Vec<_> =
            before.iter().zip(&after).map(|(before, after)| after.since(before)).collect();
        Ok(summarize(&run, seconds, &used, peak_bytes))
    }

    fn targets(&self, token: Option<&String>) -> Vec<Target> {
        let target = |member: &Member| Target {
            address: member.clients,
            tls: self.tls.clone(),
            token: token.cloned(),
        };
        self.members.iter().map(target).collect()
    }

    /// Waits until all members serve clients. Moves the leader to the front.
    async fn leader_first(&mut self) -> Result<Vec<Channel>, String> {
        let began = Instant::now();
        loop {
            match self.try_leader_first().await {
                Err(_) if began.elapsed() < START_TIME_MAX => sleep(START_PAUSE).await,
                result => return result,
            }
        }
    }

    async fn try_leader_first(&mut self) -> Result<Vec<Channel>, String> {
        let channels = self.targets(self.root.as_ref()).into_iter().map(Channel::connect);
        let mut channels = try_join_all(channels).await?;
        revision(&channels).await?;
        let status = channels
            .iter()
            .map(|channel| channel.ask::<StatusResponse>("Maintenance/Status", &StatusRequest {}));
        let leader = try_join_all(status)
            .await?
            .iter()
            .position(StatusResponse::is_leader)
            .ok_or("there is no leader")?;
        self.members.rotate_left(leader);
        channels.rotate_left(leader);
        Ok(channels)
    }

    fn failed(&self, fault: Fault, load: &str) -> BenchError {
        match fault {
            Fault::Wrong(what) => BenchError::wrong(&self.name, load, what),
            Fault::Failed(reason) => BenchError::Process {
                name: format!("{}, {load}", self.name),
                reason: self.scratch.explain(reason),
            },
        }
    }
}

/// Returns the revision that all members have once they have applied everything that was answered.
async fn revision(members: &[Channel]) -> Result<i64, String> {
    let request = RangeRequest { key: "x".into(), ..RangeRequest::default() };
    let read = members.iter().map(|member| member.ask::<RangeResponse>("KV/Range", &request));
    let revisions = try_join_all(read).await?;
    let mut revisions: Vec<_> =
        revisions.iter().map(|it| it.header.map_or(0, |header| header.revision)).collect();
    revisions.dedup();
    let [revision] = revisions[..] else {
        return Err(format!("the members differ: {revisions:?}"));
    };
    Ok(revision)
}

/// Compares the data of all members. Then removes old versions, so that all runs begin alike.
async fn compare(members: &[Channel], revision: i64) -> Result<(), Fault> {
    let request = HashKvRequest { revision };
    let hash = members.iter().map(|it| it.ask::<HashKvResponse>("Maintenance/HashKV", &request));
    let hashes = try_join_all(hash).await?;
    if hashes.iter().any(|other| other.hash != hashes[0].hash) {
        return Err(Fault::Wrong(format!("the members' data differs at revision {revision}")));
    }
    if revision > EMPTY {
        let request = CompactionRequest { revision, physical: true };
        members[0].ask::<CompactionResponse>("KV/Compact", &request).await?;
    }
    Ok(())
}

fn summarize(run: &Run, seconds: f64, used: &[Used], peak_bytes: Vec<u64>) -> (Turn, f64) {
    let latencies = run.latencies.borrow();
    let operations = latencies.len();
    let consumed = |used: &[Used]| Consumed {
        cpu_us: used.iter().map(|used| used.cpu_us).sum::<f64>() / operations as f64,
        // etcd does not count its allocations.
        allocations: f64::NAN,
        allocated_bytes: f64::NAN,
    };
    let quantiles = [0.5, 0.99, 0.999, 1.0].map(|part| latencies.value_at_quantile(part));
    let turn = Turn {
        operations,
        seconds,
        latencies_us: quantiles.map(|ns| ns as f64 / 1e3).into(),
        leader: consumed(&used[..1]),
        followers: consumed(&used[1..]),
        peak_bytes,
        fsyncs: None,
    };
    let written: u64 = used.iter().map(|used| used.written_bytes).sum();
    (turn, written as f64 / operations as f64)
}

/// What a process has used since it began.
struct Usage {
    /// The processor time of each thread.
    cpu_ns: HashMap<OsString, u64>,
    written_bytes: u64,
}

/// What a process has used in a run.
struct Used {
    cpu_us: f64,
    written_bytes: u64,
}

fn usage(processes: &[u32]) -> Result<Vec<Usage>, String> {
    let usages: io::Result<Vec<_>> = processes.iter().copied().map(Usage::of).collect();
    usages.map_err(|error| format!("/proc: {error}"))
}

impl Usage {
    fn of(process: u32) -> io::Result<Self> {
        let threads = fs::read_dir(format!("/proc/{process}/task"))?.filter_map(|thread| {
            // The thread may have ended.
            let thread = thread.ok()?;
            let times = fs::read_to_string(thread.path().join("schedstat")).ok()?;
            Some((thread.file_name(), times.split(' ').next()?.parse().ok()?))
        });
        let io = fs::read_to_string(format!("/proc/{process}/io"))?;
        let written = io.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok());
        Ok(Self { cpu_ns: threads.collect(), written_bytes: written.unwrap_or(0) })
    }

    fn since(&self, before: &Self) -> Used {
        let used = self.cpu_ns.iter().map(|(id, ns)| {
            // A new thread may have the id of an old one.
            ns.saturating_sub(before.cpu_ns.get(id).copied().unwrap_or(0))
        });
        // Some kernels do not count the time of threads.
        let is_counted = !self.cpu_ns.is_empty();
        Used {
            cpu_us: if is_counted { used.sum::<u64>() as f64 / 1e3 } else { f64::NAN },
            written_bytes: self.written_bytes - before.written_bytes,
        }
    }
}

/// Finds the peak of each process' anonymous memory until the sender is dropped.
///
/// The kernel only records a peak that includes mapped files.
fn watch_memory(processes: Vec<u32>) -> (mpsc::Sender<()>, thread::JoinHandle<Vec<u64>>) {
    let (sender, receiver) = mpsc::channel::<()>();
    let watch = move || {
        let mut peaks = vec![0; processes.len()];
        loop {
            for (peak, process) in peaks.iter_mut().zip(&processes) {
                *peak = anonymous_memory_bytes(*process).max(*peak);
            }
            if receiver.recv_timeout(MEMORY_PAUSE) != Err(RecvTimeoutError::Timeout) {
                return peaks;
            }
        }
    };
    (sender, thread::spawn(watch))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_the_time_of_new_threads_but_not_of_ended_ones() {
        let usage = |threads: &[(&str, u64)], written_bytes| Usage {
            cpu_ns: threads.iter().map(|(id, ns)| (OsString::from(id), *ns)).collect(),
            written_bytes,
        };
        let before = usage(&[("1", 2000), ("2", 9000)], 10);
        let used = usage(&[("1", 5000), ("3", 4000)], 15).since(&before);
        assert_eq!((used.cpu_us, used.written_bytes), (7.0, 5));
    }
}
