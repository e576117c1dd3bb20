//! Runs one scene on one program. The process has its own network, mounts and process ids.

use std::cell::RefCell;
use std::convert::Infallible;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant, UNIX_EPOCH};
use std::{io, thread};

use futures_util::future::try_join_all;
use raftwire_launcher::process;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::Programs;
use super::scene::Scene;
use super::site::Site;
use crate::member::wait::make_leader;
use crate::member::{Member, Program};
use crate::runner::disk::{CURRENT, Disk, SUPERSEDED};
use crate::runner::error::RunError;
use crate::runner::event::Kind;
use crate::runner::helper::Helper;
use crate::runner::{POLL, Runner, SET_UP_TIME_MAX, client_of, revision, within};

/// How long the clients run before the events. etcd adds no member until all have been connected for 5 s.
const BEFORE: Duration = Duration::from_secs(5);
/// How long the clients run after all members serve.
const AFTER: Duration = Duration::from_secs(4);
/// A learner serves if it is at most this far behind.
const LAG_MAX: Duration = Duration::from_secs(3);
/// If a thread wakes later than this, the run measures the machine and not the program.
const LATE_MAX: Duration = Duration::from_millis(700);
const RESTART_PAUSE: Duration = Duration::from_secs(2);
const DATA_VALUE_BYTES: u64 = 256 << 10;
const BALANCER: &str = "127.0.0.1:23790";

static IS_STARVED: AtomicBool = AtomicBool::new(false);

struct Run<'a> {
    runner: Runner<'a>,
    scene: &'a Scene,
    site: &'a Site,
    programs: &'a Programs,
    logs: &'a Path,
    /// One error text for each member that has exited unexpectedly.
    exits: RefCell<Vec<String>>,
}

/// Prints a line when the cluster is ready, waits for a line, and prints the outcome as a line.
pub(super) async fn run(
    scene: &Scene,
    program: &Program,
    programs: &Programs,
    logs: &Path,
) -> Result<(), RunError> {
    if std::process::id() != 1 {
        return Err(RunError::Setup(
            "--inside is only for the search, which gives it namespaces".into(),
        ));
    }
    // Linux shares the processors between sessions. So a busy run does not starve the others.
    rustix::process::setsid().map_err(io::Error::from)?;
    thread::spawn(notice_starvation);
    let (site, members) = Site::build(scene, &programs.helper, logs).await?;
    let mut runner = Runner::new(members, program);
    let clients = Helper::start(
        process::command(&programs.helper).arg("clients"),
        &logs.join("clients.log"),
    )?;
    runner.clients = Some(clients.into());
    runner.switch = Some(site.switch.clone());
    runner.tolerates_exits = true;
    let run = Run { runner, scene, site: &site, programs, logs, exits: RefCell::default() };
    let is_replaced = scene.has(|it| matches!(it, Kind::Replace { .. }));
    let mut outcome = tokio::select! {
        outcome = run.play(if is_replaced { &programs.etcd } else { program }) => outcome?,
        Err(error) = try_join_all(run.runner.members.iter().map(|it| run.supervise(it))) => return Err(error),
    };
    outcome["exits"] = run.exits.take().into();
    outcome["is_starved"] = IS_STARVED.load(Relaxed).into();
    println!("{outcome}");
    // The kernel ends all other processes of the namespace.
    std::process::exit(0)
}

fn notice_starvation() {
    loop {
        let due = Instant::now() + POLL;
        thread::sleep(POLL);
        IS_STARVED.fetch_or(due.elapsed() > LATE_MAX, Relaxed);
    }
}

impl Run<'_> {
    /// Notes an exit that nobody has asked for, and restarts the member as a service manager would.
    async fn supervise(&self, member: &Member) -> Result<Infallible, RunError> {
        let mut has_exited = false;
        loop {
            sleep(POLL).await;
            let Err(exit) = member.expect_alive() else { continue };
            if !std::mem::replace(&mut has_exited, true) {
                // Drop the error's quote from the log, because the whole log is kept.
                self.exits.borrow_mut().extend(exit.split(". Its log").next().map(str::to_owned));
            }
            sleep(RESTART_PAUSE).await;
            // An event may have stopped or started the member meanwhile.
            if member.expect_alive().is_err() {
                member.start_again()?;
            }
        }
    }

    async fn play(&self, founder: &Program) -> Result<Value, RunError> {
        let founders = self.founders();
        founders.iter().try_for_each(|member| member.start(founder).map(drop))?;
        if let Err(error) = within(SET_UP_TIME_MAX, async || serve(founders).await).await {
            wait_for_other_run().await?;
            return Ok(json!({"unfounded": error}));
        }
        make_leader(founders, 0).await?;
        let (clients, _balancer) = self.connect().await?;
        self.store_data().await?;
        self.site.switch.set_links(self.scene.links);
        wait_for_other_run().await?;
        IS_STARVED.store(false, Relaxed);
        self.start_load(&clients).await?;
        sleep(BEFORE).await;
        // On a busy machine the leader may have changed.
        make_leader(founders, 0).await?;
        let members = single(&clients);
        self.order(json!({"op": "abandon", "client": "all", "members": members})).await?;
        // Measure recovery from the planned end of the events. Otherwise a slow shutdown would make the recovery look shorter.
        let planned = self.scene.events.iter().map(|it| it.at + it.length).max();
        let ended = Instant::now() + planned.unwrap_or_default();
        eprintln!("the events begin {:.3?} after 1970", UNIX_EPOCH.elapsed().unwrap_or_default());
        self.runner.play(&self.scene.events).await?;
        let unserved = within(self.scene.patience(), async || self.all_serve().await).await.err();
        let recovery_ms = ended.elapsed().as_millis();
        sleep(AFTER).await;
        let calls = self.runner.order(&json!({"op": "stop"})).await?;
        Ok(json!({"calls": calls, "recovery_ms": recovery_ms, "unserved": unserved}))
    }

    fn founders(&self) -> &[Member] {
        &self.runner.members[..self.scene.members]
    }

    async fn order(&self, order: Value) -> Result<(), RunError> {
        self.runner.order(&order).await.map(drop)
    }

    /// Connects the clients. Returns their names, and the balancer.
    async fn connect(&self) -> Result<(Vec<String>, Option<Helper>), RunError> {
        let all: Vec<_> =
            self.founders().iter().map(|it| it.addresses.clients.to_string()).collect();
        // No event singles out the fifth member, so it needs no client of its own.
        let own =
            all.iter().take(4).enumerate().map(|(at, address)| (client_of(at), json!([address])));
        let mut endpoints: serde_json::Map<_, _> = own.collect();
        endpoints.insert("all".into(), json!(all));
        let balancer = self.scene.load.balancer.map(|name| {
            endpoints.insert(name.into(), json!([BALANCER]));
            let mut command = process::command(&self.programs.etcd.path);
            command.args([name, "start", "--listen-addr", BALANCER, "--endpoints", &all.join(",")]);
            Helper::start(&mut command, &self.logs.join("balancer.log"))
        });
        let (balancer, timeout_ms) = (balancer.transpose()?, self.scene.load.timeout_ms);
        self.order(json!({"op": "connect", "endpoints": endpoints, "timeout_ms": timeout_ms}))
            .await?;
        Ok((endpoints.keys().cloned().collect(), balancer))
    }

    async fn store_data(&self) -> Result<(), RunError> {
        for text in [SUPERSEDED, CURRENT] {
            let value = format!("{text}0");
            self.order(json!({"op": "put", "client": "m0", "key": "mark", "value": value})).await?;
        }
        let (bytes, count) =
            (DATA_VALUE_BYTES, self.scene.load.data_bytes.div_ceil(DATA_VALUE_BYTES));
        self.order(json!({"op": "fill", "client": "m0", "count": count, "bytes": bytes})).await?;
        for event in &self.scene.events {
            if let Kind::Job { job, .. } = event.kind {
                self.order(json!({"op": "prepare", "client": "m0", "job": format!("{job:?}")}))
                    .await?;
            }
        }
        for member in self.founders() {
            within(SET_UP_TIME_MAX, async || revision(member, false).await).await?;
            if self.scene.has(|it| matches!(it, Kind::Damage { .. })) {
                let find =
                    async || Disk::of(member).find(CURRENT).await.map_err(|it| it.to_string());
                within(SET_UP_TIME_MAX, find).await?;
            }
        }
        Ok(())
    }

    async fn start_load(&self, clients: &[String]) -> Result<(), RunError> {
        let load = &self.scene.load;
        let members = single(clients);
        for client in clients {
            self.order(json!({
                "op": "start",
                "client": client,
                "period_ms": load.period_ms,
                "lease_seconds": load.lease_seconds,
                "count": load.stream_leases,
                "require_leader": load.watches_require_leader,
            }))
            .await?;
        }
        let renewals = members.iter().map(|&client| ("renew", client));
        for (op, client) in renewals.chain([("contend", "all"), ("overwrite", "all")]) {
            self.order(json!({
                "op": op,
                "client": client,
                "members": members,
                "period_ms": load.period_ms,
                "lease_seconds": load.lease_seconds,
            }))
            .await?;
        }
        if let count @ 1.. = load.serial_leases {
            self.order(
                json!({"op": "serial", "client": "m0", "count": count, "lease_seconds": 10}),
            )
            .await?;
        }
        let bytes = load.large_value_bytes;
        if let Some(period) = (1000 * bytes).checked_div(load.large_bytes_per_s) {
            self.order(
                json!({"op": "stream", "client": "all", "period_ms": period, "bytes": bytes}),
            )
            .await?;
        }
        Ok(())
    }

    async fn all_serve(&self) -> Result<(), String> {
        let members = &self.runner.members;
        let has_learner = self.scene.has(|it| it == Kind::Join { is_learner: true });
        let (voters, learners) = members.split_at(members.len() - usize::from(has_learner));
        let newest = serve(voters).await?;
        for learner in learners {
            // A learner of etcd answers only serializable reads.
            let is_close = async || {
                let has_all = revision(learner, true).await? >= newest;
                has_all.then_some(()).ok_or_else(|| "the learner is behind".to_owned())
            };
            within(LAG_MAX, is_close).await?;
        }
        Ok(())
    }
}

/// Returns the clients that know only one member.
fn single(clients: &[String]) -> Vec<&str> {
    clients.iter().map(String::as_str).filter(|it| it.starts_with('m')).collect()
}

/// Reads at each voter in turn, and returns the last revision.
async fn serve(voters: &[Member]) -> Result<i64, String> {
    let mut newest = 0;
    for voter in voters {
        newest = revision(voter, false).await?;
    }
    Ok(newest)
}

/// Lets the runs of both programs begin together, so that they share the noise of the machine.
async fn wait_for_other_run() -> io::Result<()> {
    println!("{{}}");
    spawn_blocking(|| io::stdin().read_line(&mut String::new())).await?.map(drop)
}
