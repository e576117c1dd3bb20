//! A run: the cluster is founded, clients use it during the faults, and in the end it must be whole.
//!
//! ```text
//! operator   waits for a healthy cluster, and changes its members
//! losses     damages or replaces the files of one member
//! outages    takes a host, a link or a disk away for a while
//! sequences  faults of several steps
//! faults     begins each fault at its time
//! audits     checks beside the faults
//! bounds     limits of memory, threads, connections and dials
//! ending     the checks after the last fault
//! ```

mod audits;
mod bounds;
pub(crate) mod ending;
mod faults;
mod losses;
pub(crate) mod operator;
pub(crate) mod outages;
mod sequences;

use crate::clients::{self, recorder, users};
use crate::cluster::{Cluster, within};
use crate::machine::{ms, network, scheduler};
use crate::plan::{Aim, Fault, Kind, Mix, Plan};
use crate::runner::Case;
use crate::timeline::{Logs, note};
use tokio::task::{LocalSet, spawn_local};

pub(crate) fn run(case: Case) {
    run_plan(Plan::of(case.seed), case.skipped, |_| {});
}

/// Runs only the faults of the first seconds, which is fast enough for a debug build.
pub(crate) fn run_briefly(case: Case) {
    let mut plan = Plan { span: ms(8000), ..Plan::of(case.seed) };
    plan.faults.retain(|fault| fault.begin < plan.span);
    run_plan(plan, case.skipped, |_| {});
}

/// Runs a cluster that must fail, because its disks ignore syncs. Only the second of its three faults shows that.
pub(crate) fn run_with_lying_disks(case: Case) {
    let fault = |(begin, kind)| Fault { begin: ms(begin), span: ms(100), kind, aim: Aim::All };
    let faults =
        [(500, Kind::Resets), (1000, Kind::PowerLoss), (1500, Kind::Pause)].map(fault).to_vec();
    let clients = Mix { keys: 4, ..Mix::default() };
    let plan = Plan { span: ms(2000), clients, faults, ..Plan::quiet(1) };
    run_plan(plan, case.skipped, |cluster| cluster.hosts()[0].drive.disk().ignore_syncs());
}

fn run_plan(mut plan: Plan, skipped: u64, prepare: fn(&Cluster)) {
    let faults = std::mem::take(&mut plan.faults);
    with_judges(plan, async |cluster| {
        prepare(cluster);
        faults::run(cluster, faults, skipped).await;
    });
}

/// Starts a new cluster, and runs `work` while the plan's clients send requests. Checks all responses and files.
pub(crate) fn with_judges(plan: Plan, work: impl AsyncFnOnce(&'static Cluster)) {
    with_cluster(plan, async |cluster| {
        spawn_local(recorder::run(cluster));
        spawn_local(audits::read_files(cluster));
        if cluster.plan.is_calm {
            spawn_local(audits::allow_compactions(cluster));
            spawn_local(audits::forbid_elections(cluster));
        }
        let clients = clients::start(cluster);
        work(cluster).await;
        ending::run(cluster, clients).await;
    });
}

/// Starts a new cluster, and runs `work`. Does not record the writes, and so does not compare responses with the model.
pub(crate) fn with_cluster(plan: Plan, work: impl AsyncFnOnce(&'static Cluster)) {
    note(0, "PLAN", format_args!("{plan:?}"));
    tracing::subscriber::set_global_default(Logs).unwrap();
    network::start(plan.latency, plan.window_bytes);
    network::with(|it| it.has_proxies = plan.has_proxies);
    let cluster = Cluster::new(plan);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    LocalSet::new().block_on(&runtime, async {
        spawn_local(bounds::watch(cluster));
        found(cluster).await;
        work(cluster).await;
    });
}

async fn found(cluster: &'static Cluster) {
    let founders: Vec<_> =
        (1..=if cluster.plan.is_grown { 1 } else { cluster.plan.members }).collect();
    for _ in &founders {
        cluster.add_host(&founders, "new");
    }
    operator::await_health(cluster).await;
    while cluster.next_host() <= cluster.plan.members {
        within(ms(60_000), "to add a member", operator::add(cluster)).await;
    }
    if cluster.plan.has_users {
        users::enable(cluster).await;
    }
    cluster.begin.set(scheduler::now());
}
