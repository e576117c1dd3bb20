//! A cluster in which each member is a separate process that serves clients.

use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::try_join_all;
use raftwire_etcd::messages::{HashKvRequest, HashKvResponse};
use raftwire_launcher::process::Process;
use raftwire_mvcc::messages::{RangeRequest, RangeResponse};
use tokio::time::timeout;

use super::clients::{Clients, Length, Tally};
use super::figures::Measured;
use super::go_clients::GoClients;
use super::options::{Load, Operation};
use super::security;
use crate::bench::distance::Traffic;
use crate::bench::error::{BenchError, TrialError};
use crate::bench::launch::Launched;
use crate::bench::objects::Objects;
use crate::bench::process::Contender;
use crate::bench::report::row::COMPRESSING;
use crate::grpc::{Channel, Target};
use crate::member::Member;
use crate::member::usage::{MemoryWatch, Usage};
use crate::member::wait::{agreed, leadership, patiently, while_alive};

/// Beyond the time of the run itself.
const TRIAL_TIME_MAX: Duration = Duration::from_secs(120);

/// The maximum number of attempts at one trial. A leader change causes a new attempt.
const ATTEMPTS_MAX: u32 = 3;

/// The warm-up takes a fifth of the time.
const WARM_UP_PART: u32 = 5;

/// The minimum length of the first warm-up under a new leader, if the members use relays.
///
/// raftwire needs this time to measure the round trip between the members.
const FIRST_WARM_UP_MIN: Duration = Duration::from_millis(1500);

enum AnyClients {
    Own(Box<Clients>),
    Go(GoClients),
}

impl AnyClients {
    async fn run(&mut self, length: Length) -> Result<Tally, TrialError> {
        match self {
            Self::Own(clients) => clients.run(length).await,
            Self::Go(clients) => clients.run(length),
        }
    }
}

#[derive(Debug)]
pub(super) struct Cluster {
    load: Load,
    /// The running cluster. After authentication is enabled, the `target` of each member holds the token of the user root.
    launched: Launched<Member>,
    warm_up_min: Duration,
    certificate: Option<PathBuf>,
    /// The program with etcd's Go client, if the load uses it.
    go_client: Option<Contender>,
    /// Empty unless the load is one of Kubernetes.
    objects: Rc<Objects>,
    /// The revision at which the members were compared last.
    compared: i64,
}

impl Cluster {
    /// Starts the members with their data inside `folder`.
    pub(super) fn start(
        contender: &Contender,
        folder: &Path,
        load: &Load,
        go_client: Option<&Contender>,
        seed: u64,
    ) -> Result<Self, BenchError> {
        let (name, mut certificate) = (&contender.about.contender, None);
        let found = |launched: &mut Launched<Member>| {
            let (mut scheme, mut flags, mut tls) = ("http", Vec::new(), None);
            if load.has_tls() {
                let (for_clients, file, more) = security::tls(launched.folder())?;
                (scheme, flags, tls, certificate) = ("https", more, Some(for_clients), Some(file));
            }
            launched.bypass_relays(true);
            let (relay, count) = (|own| launched.in_front_of(own), load.members.into());
            launched.members =
                Member::founders_behind(relay, count, launched.folder(), scheme, &flags)?;
            for member in &mut launched.members {
                member.target.tls.clone_from(&tls);
                let compresses = name == COMPRESSING;
                member
                    .variables
                    .extend(compresses.then_some(("RAFTWIRE_PEER_COMPRESSION", "true")));
                let is_far = load.distance.round_trip_us.is_some();
                member.variables.extend(is_far.then_some(("RAFTWIRE_EARLY_COMMIT", "auto")));
                member.start(&contender.as_member())?;
            }
            Ok(())
        };
        let load_name = format!("{} {}", load.operation.name(), load.name());
        Ok(Self {
            launched: Launched::start(name, &load_name, load.distance, Some(folder), found)?,
            load: *load,
            warm_up_min: FIRST_WARM_UP_MIN * u32::from(!load.distance.is_loopback()),
            certificate,
            go_client: go_client.filter(|_| load.is_go).cloned(),
            objects: Rc::new(Objects::new(load.objects as usize, load.values, seed)),
            // The revision of a store without changes.
            compared: 1,
        })
    }

    pub(super) fn folder(&self) -> &Path {
        self.launched.folder()
    }

    /// Stores the objects, and does a fixed number of operations.
    ///
    /// Returns the sum of the members' peak anonymous memory during these operations, in bytes.
    /// The fixed number makes the peaks of different contenders comparable. A trial has a fixed
    /// duration instead, so a faster cluster stores more versions in it.
    pub(super) async fn prepare(&mut self, length: Duration, seed: u64) -> Result<u64, BenchError> {
        // A slow contender may need several times the length of a trial for these operations.
        let expected = 4 * length;
        // With relays, the report omits this memory figure, so one operation is enough.
        let count = if self.load.distance.is_loopback() { self.load.same_work(length) } else { 1 };
        let prepare = async {
            let members = self.leader_first().await?;
            if self.load.has_users {
                security::enable(&members[0]).await?;
            }
            let step = self.load.storing_step();
            for first in 0..step {
                self.objects.write(&members[0], first..self.objects.count(), step, 1).await?;
            }
            let (members, mut clients) = self.connect(seed).await?;
            let memory = MemoryWatch::start(self.processes());
            clients.run(Length::Operations { count, expected }).await?;
            let revision = revision(&members).await?;
            let peak_bytes = memory.end()?;
            self.compare(&members, revision).await?;
            Ok(peak_bytes.iter().sum())
        };
        in_time(expected, prepare).await.map_err(|fault| self.launched.failed(fault))
    }

    /// Measures one run, after a short run that is not measured.
    pub(super) async fn trial(
        &mut self,
        length: Duration,
        seed: u64,
    ) -> Result<Measured, BenchError> {
        for _ in 0..ATTEMPTS_MAX {
            let measured = in_time(length, self.try_trial(length, seed)).await;
            if let Some(measured) = measured.map_err(|fault| self.launched.failed(fault))? {
                return Ok(measured);
            }
            self.warm_up_min = FIRST_WARM_UP_MIN;
        }
        Err(self.launched.failed(format!("the leader changed in {ATTEMPTS_MAX} trials in a row")))
    }

    /// Runs one trial. Returns `None` if the members use relays and the leader has changed.
    ///
    /// The clients are then no longer at the intended leader or follower.
    async fn try_trial(
        &mut self,
        length: Duration,
        seed: u64,
    ) -> Result<Option<Measured>, TrialError> {
        let (members, mut clients) = self.connect(seed).await?;
        self.launched.bypass_relays(false);
        let warm_up = (length / WARM_UP_PART).max(std::mem::take(&mut self.warm_up_min));
        clients.run(Length::WarmUp(warm_up)).await?;

        let processes = self.processes();
        let usage = || processes.iter().copied().map(Usage::of).collect::<Result<Vec<_>, _>>();
        let revision = revision(&members).await?;
        let before = usage()?;
        let memory = MemoryWatch::start(processes.clone());
        let relayed = self.launched.relayed_bytes();
        let run = clients.run(Length::Trial(length)).await?;
        let traffic = Traffic {
            relayed_bytes: self.launched.relayed_bytes() - relayed,
            value_bytes: run.puts * u64::from(self.load.value_bytes),
        };
        self.launched.bypass_relays(true);
        // Followers may still be behind.
        let revision_after = self::revision(&members).await?;
        let after = usage()?;
        let peak_bytes = memory.end()?;
        drop(clients);
        if revision_after - revision != i64::try_from(run.puts).unwrap_or(i64::MAX) {
            let what = format!(
                "{} puts were answered, and the revision went from {revision} to {revision_after}",
                run.puts
            );
            return Err(TrialError::Wrong(what));
        }
        self.compare(&members, revision_after).await?;

        let used = before.iter().zip(&after).map(|(before, after)| after.since(before));
        let is_in_place = self.load.distance.is_loopback()
            || leadership(&self.launched.members).await?.leader == 0;
        Ok(is_in_place.then(|| Measured::new(&run, used.collect(), peak_bytes, traffic)))
    }

    /// Returns a connection to each member as the user root, and the clients of the load.
    async fn connect(&mut self, seed: u64) -> Result<(Vec<Channel>, AnyClients), TrialError> {
        let mut token = None;
        if self.load.has_users {
            let member = Channel::connect(self.targets(None).swap_remove(0)).await?;
            let root = security::log_in(&member, security::ROOT).await?;
            self.launched
                .members
                .iter_mut()
                .for_each(|member| member.target.token = Some(root.clone()));
            token = Some(security::log_in(&member, security::CLIENT).await?);
        }
        let members = self.leader_first().await?;
        let targets = self.targets(token.as_ref());
        let targets = self.load.used(&targets);
        let (load, certificate) = (&self.load, self.certificate.as_deref());
        let clients = match &self.go_client {
            Some(go) => AnyClients::Go(GoClients::connect(go, load, targets, certificate, seed)?),
            None => {
                AnyClients::Own(Clients::connect(load, targets, &self.objects, seed).await?.into())
            }
        };
        Ok((members, clients))
    }

    fn processes(&self) -> Vec<u32> {
        self.launched.members.iter().filter_map(|member| member.with_process(Process::id)).collect()
    }

    fn targets(&self, token: Option<&String>) -> Vec<Target> {
        let target = |member: &Member| Target { token: token.cloned(), ..member.target.clone() };
        self.launched.members.iter().map(target).collect()
    }

    /// Waits until all members serve clients. Moves the leader to the front.
    async fn leader_first(&mut self) -> Result<Vec<Channel>, String> {
        let serve = async || {
            let (now, channels) = agreed(&self.launched.members).await?;
            revision(&channels).await.map(|_| (now.leader, channels))
        };
        let served = patiently("the members do not serve clients", serve);
        let (leader, mut channels) = while_alive(&self.launched.members, served).await?;
        self.launched.members.rotate_left(leader);
        channels.rotate_left(leader);
        Ok(channels)
    }

    /// Compares the data of all members. Then removes old versions, so that all runs begin alike.
    async fn compare(&mut self, members: &[Channel], revision: i64) -> Result<(), TrialError> {
        if std::mem::replace(&mut self.compared, revision) == revision {
            return Ok(());
        }
        let request = HashKvRequest { revision };
        let hash =
            members.iter().map(|it| it.ask::<HashKvResponse>("Maintenance/HashKV", &request));
        let hashes = try_join_all(hash).await?;
        if hashes.iter().any(|other| other.hash != hashes[0].hash) {
            return Err(TrialError::Wrong(format!(
                "the members' data differs at revision {revision}"
            )));
        }
        // The Kubernetes load compacts the old versions itself, during its next trial.
        if self.load.operation != Operation::Kubernetes {
            members[0].compact(revision).await?;
        }
        Ok(())
    }
}

/// Fails if `work` takes much longer than `length`.
async fn in_time<T>(
    length: Duration,
    work: impl Future<Output = Result<T, TrialError>>,
) -> Result<T, TrialError> {
    let result = timeout(length + TRIAL_TIME_MAX, work).await;
    result.unwrap_or_else(|_| Err("it took too long".to_owned().into()))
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
