//! What a search must reach, and which plans are likely to get there.

use crate::machine::counts::{Counted, Hit, counted};
use crate::plan::{Aim, Kind, Loss, Plan};
use crate::promise::Promise;
use raftwire_consensus::EarlyCommit;

counted! {
    /// The cases that a search must reach, beside each kind of client, fault and promise.
    enum Seen {
        Write,
        Read,
        UnansweredWrite,
        UnansweredDeletion,
        DeletionInLog,
        CompactedRead,
        FutureRead,
        WatchEvent,
        WatchProgress,
        WatchFragment,
        CompactedWatch,
        WatchBeforeCompaction,
        Renewal,
        RenewalWithoutQuorum,
        EndOfLeaseWithKeys,
        Unlock,
        Resignation,
        Defragmentation,
        PairOfHashes,
        AllowedRequest,
        RefusedRequest,
        /// A member has refused a user whose right, password or account was taken away.
        RefusalAfterRevocation,
        AuditOfFiles,
        /// An answer to an append was compared with the disk. Votes alone would reach `Promise::OnDisk`.
        AppendOnDisk,
        ReceiptOnDisk,
        /// A leader has vouched for entries, so that a follower can commit them early.
        Vouching,
        Election,
        WaitForRoom,
        /// A member has missed changes of roles, has installed a snapshot, and was then checked.
        RightsAfterSnapshot,
        LateAnswerToLeader,
        LateAnswerToFollower,
    }
}

/// The name of a count that must not stay 0, and a filter for plans that are likely to raise it.
pub(crate) type Goal = (&'static str, Box<dyn Fn(&Plan) -> bool + Sync>);

pub(crate) fn goals() -> Vec<Goal> {
    fn of<K: Counted + Sync + 'static>(suits: fn(K, &Plan) -> bool) -> Vec<Goal> {
        let goal = |kind: K| (kind.name(), Box::new(move |it: &Plan| suits(kind, it)) as _);
        K::all().into_iter().map(goal).collect()
    }
    let work = |work, plan: &Plan| plan.clients_of(work) > 0;
    let mut goals: Vec<_> = [of(work), of(fault), of(loss), of(hit), of(seen), of(promise)]
        .into_iter()
        .flatten()
        .collect();
    // No run counts these. They break if a run panics, or if the search misses a goal.
    let uncounted = [Promise::NoPanic, Promise::Expected, Promise::Reach].map(Promise::name);
    goals.retain(|goal| !uncounted.contains(&goal.0));
    goals
}

fn fault(kind: Kind, plan: &Plan) -> bool {
    // A plan has few changes of members.
    let is_change = matches!(kind, Kind::AddMember | Kind::RemoveMember | Kind::Lose(..));
    let count = plan.faults.iter().filter(|it| it.kind.name() == kind.name()).count();
    plan.members >= 3
        && count >= if is_change { 1 } else { 3 }
        && (kind != Kind::Lag || plan.saves_snapshots_often())
        && (kind != Kind::LongWrite || plan.is_calm)
}

fn loss(loss: Loss, plan: &Plan) -> bool {
    plan.faults.iter().any(|it| matches!(it.kind, Kind::Lose(lost, _) if lost == loss))
        && (loss != Loss::SectorOfSnapshot || plan.saves_snapshots_often())
}

fn hit(hit: Hit, plan: &Plan) -> bool {
    let area = Default::default();
    let kind = match hit {
        Hit::HungDisk => Kind::HungDisk(area),
        Hit::DiskError => Kind::DiskError(area, 0),
        Hit::BrokenDisk => Kind::BrokenDisk(area),
        Hit::FullDisk => Kind::FullDisk(area),
        Hit::CutLink => Kind::Isolate,
        Hit::SlowLink => Kind::SlowLink,
        Hit::Reset => Kind::Resets,
        Hit::Firewall => Kind::Reject,
        Hit::RestartingProxy => Kind::ProxyRestart,
    };
    fault(kind, plan)
}

fn seen(seen: Seen, plan: &Plan) -> bool {
    use Seen::*;
    let mix = plan.clients;
    let answers_late = |is_aim: fn(Aim) -> bool| {
        plan.members >= 3
            && plan.faults.iter().any(|it| it.kind == Kind::LateAnswers && is_aim(it.aim))
    };
    match seen {
        Write | Read | DeletionInLog | FutureRead | AuditOfFiles | Election => true,
        UnansweredWrite | UnansweredDeletion => fault(Kind::CrashAt(Default::default(), 0), plan),
        CompactedRead | WatchBeforeCompaction => mix.compactions > 0,
        WatchEvent | WatchProgress => mix.watches > 0,
        WatchFragment => mix.floods > 0,
        CompactedWatch => mix.watches > 1 && mix.compactions > 0,
        Renewal | EndOfLeaseWithKeys => mix.leases > 1,
        RenewalWithoutQuorum => plan.etcd_host.is_some(),
        Unlock | Resignation => mix.locks > 0,
        Defragmentation | PairOfHashes => mix.maintenance > 1,
        AppendOnDisk => plan.members > 1 && plan.has_small_values(),
        ReceiptOnDisk | Vouching => {
            let is_early = plan.early_commit == EarlyCommit::Always && plan.etcd_host.is_none();
            is_early && plan.members > 1 && plan.has_small_values()
        }
        AllowedRequest | RefusedRequest | RefusalAfterRevocation => plan.has_users,
        WaitForRoom => hit(Hit::FullDisk, plan),
        RightsAfterSnapshot => fault(Kind::Lag, plan) && plan.has_users,
        LateAnswerToLeader => answers_late(|aim| matches!(aim, Aim::Leader)),
        LateAnswerToFollower => answers_late(|aim| matches!(aim, Aim::Follower)),
    }
}

fn promise(promise: Promise, plan: &Plan) -> bool {
    match promise {
        Promise::FreshRead => fault(Kind::LateAnswers, plan),
        Promise::Compaction => seen(Seen::CompactedRead, plan),
        Promise::Lock => seen(Seen::Unlock, plan),
        Promise::Rights => plan.has_users,
        Promise::Alarm | Promise::Status => plan.clients.maintenance > 1,
        Promise::FewFiles => plan.saves_snapshots_often(),
        Promise::OneLeader | Promise::OnDisk => plan.members > 1,
        Promise::SnapshotPauses => fault(Kind::Lag, plan),
        Promise::Healthy => loss(Loss::SectorsOfDatabase, plan),
        Promise::Calm => plan.is_calm,
        _ => true,
    }
}
