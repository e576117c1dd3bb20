//! The cases in which raftwire is clearly worse in a figure, and is right to be.
//!
//! Each case names its cause, and allows no more than that cause costs. `docs/ci.md` lists them.

use super::figures::Figure;
use super::{Outcome, limits, mean};
use crate::scene::{Event, Habit, Raft, Scene, WRITE_INTERVAL_MS, Who};

/// A figure that is clearly worse.
pub(super) struct Case<'a> {
    pub(super) figure: &'a Figure,
    pub(super) scene: &'a Scene,
    pub(super) ours: &'a [Outcome],
    pub(super) theirs: &'a [Outcome],
}

/// Returns what the cause costs in the figure of a case, if the exception applies.
type Cost = fn(&Case<'_>) -> Option<f64>;

const EXCEPTIONS: [(&str, Cost); 13] = [
    ("handshakes", handshakes),
    ("redials", redials),
    ("larger log", larger_log),
    ("busy link", busy_link),
    ("in order", in_order),
    ("purged log", purged_log),
    ("open connection", open_connection),
    ("quick election", quick_election),
    ("deposed leader", deposed_leader),
    ("no queue", no_queue),
    ("old queue", old_queue),
    ("second attempt", second_attempt),
    ("leader's log", leaders_log),
];

impl Case<'_> {
    /// Returns the name of an exception that explains this case alone.
    pub(super) fn exception(&self) -> Option<&'static str> {
        let (our, their) = (mean(self.ours, self.figure.of), mean(self.theirs, self.figure.of));
        let explains = |cost: f64| !self.figure.margin.is_exceeded(our - cost, their, self.scene);
        EXCEPTIONS.iter().find(|(_, cost)| cost(self).is_some_and(explains)).map(|it| it.0)
    }

    /// Returns by how much our mean exceeds that on tonic.
    fn more(&self, figure: fn(&Outcome) -> u64) -> f64 {
        mean(self.ours, figure) - mean(self.theirs, figure)
    }

    /// Returns the size of the large writes that fail on tonic, and succeed on raftwire.
    fn saved_bytes(&self) -> Option<f64> {
        let bytes = self.more(|it| it.large_bytes).min(-self.more(|it| it.failed_large_bytes));
        (bytes > 0.0).then_some(bytes)
    }

    fn transfer_ms(&self, bytes: f64) -> f64 {
        bytes * 1000.0 / self.scene.slowest_link().bytes_per_second as f64
    }
}

/// raftwire has more connections than tonic, so that a large message delays no heartbeat. With TLS, each costs a handshake.
fn handshakes(case: &Case<'_>) -> Option<f64> {
    let reunions = case.scene.restarts() * (case.scene.nodes - 1);
    (case.figure.name == "bytes" && case.scene.has_tls)
        .then(|| (reunions * limits::HANDSHAKES_PER_PEER * limits::HANDSHAKE_BYTES) as f64)
}

/// raftwire dials a peer often, so that a node that is back hears its leader before it stands for election.
/// A broken sidecar accepts each dial. With TLS, the dial then costs the first message of a handshake.
fn redials(case: &Case<'_>) -> Option<f64> {
    let ms = case.scene.events.iter().map(|event| match *event {
        Event::Sidecar { ms, .. } => ms,
        Event::SidecarDown { ms, .. } => 2 * ms,
        _ => 0,
    });
    let dials = ms.sum::<u64>() / limits::REDIAL_MS * (case.scene.nodes - 1);
    (case.figure.name == "bytes" && case.scene.has_tls)
        .then(|| (dials * limits::HELLO_BYTES) as f64)
}

/// Large writes fail on tonic, and commit on raftwire. So only our nodes have to fetch them, once each.
fn larger_log(case: &Case<'_>) -> Option<f64> {
    let bytes = case.saved_bytes()?;
    match case.figure.name {
        "bytes" => Some(bytes * (case.scene.nodes + case.scene.joins()) as f64),
        "catching up" => Some(case.transfer_ms(bytes)),
        _ => None,
    }
}

/// Large writes fail on tonic, because they cost the leader its term. The writes behind them in the log or the queue are lost too.
/// raftwire commits all of them in order. So the small ones wait for the link, and some of their clients give up meanwhile.
fn busy_link(case: &Case<'_>) -> Option<f64> {
    let is_forwarded = case.scene.events.iter().any(|event| {
        matches!(event, Event::LargeEntries { at, .. } | Event::Burst { at, .. } if !matches!(at, Who::Leader))
    });
    let time_ms = |bytes| case.transfer_ms(bytes) * if is_forwarded { 2.0 } else { 1.0 };
    let ms = time_ms(case.saved_bytes()?);
    let writes = ms / WRITE_INTERVAL_MS as f64 * case.scene.groups as f64;
    match (case.figure.name, case.scene.habit) {
        ("longest wait" | "slowest landing" | "late landing", _) => Some(ms),
        ("old values", _) | ("failed writes", Habit::Repeats { .. }) => Some(writes),
        // On average, a write waits for half of the load.
        ("repeats", Habit::Repeats { after_ms }) => {
            Some(writes * time_ms(mean(case.ours, |it| it.large_bytes)) / 2.0 / after_ms as f64)
        }
        _ => None,
    }
}

/// raftwire keeps a node's writes in order. So a small write waits until an earlier large write has reached the leader.
/// With openraft, tonic makes a separate call for each write, so the small write can overtake.
fn in_order(case: &Case<'_>) -> Option<f64> {
    let forwarded = case.scene.events.iter().map(|event| match *event {
        Event::LargeEntries { at: Who::Follower(_), count, bytes } => {
            f64::from(count) * bytes as f64
        }
        _ => 0.0,
    });
    (case.scene.raft != Raft::RaftRs && case.figure.name == "longest wait")
        .then(|| case.transfer_ms(forwarded.fold(0.0, f64::max)))
}

/// The application purges the log while a follower is down. openraft delays the purge until an append to that follower
/// has failed. On tonic, that call may hang in a slow name lookup until the follower is back, which then needs no snapshot.
fn purged_log(case: &Case<'_>) -> Option<f64> {
    let Scene { raft, events, state_bytes, read_ms, install_ms, .. } = case.scene;
    let purges = events.iter().any(|it| matches!(it, Event::Backlog { compacts: true, .. }));
    if *raft == Raft::RaftRs || !purges || case.scene.lookup_ms() == 0 {
        return None;
    }
    let snapshots = case.more(|it| it.snapshots).min(case.scene.groups as f64);
    let bytes = snapshots * *state_bytes as f64;
    let ms = case.transfer_ms(bytes) + snapshots.min(1.0) * (read_ms + install_ms) as f64;
    match case.figure.name {
        "bytes" => Some(bytes),
        "catching up" => Some(ms),
        _ => None,
    }
}

/// A write that has left for a leader without power fails, because it may have been applied. That is so on any network.
/// But with slow name lookups, tonic has often not connected to that leader yet. Its write is unsent, and may be repeated.
fn open_connection(case: &Case<'_>) -> Option<f64> {
    let losses = case.scene.events.iter().map(|event| match *event {
        Event::Restart { who: Who::Leader, times, loses_power: true, .. } => f64::from(times),
        _ => 0.0,
    });
    let applies = case.scene.raft != Raft::RaftRs && case.scene.lookup_ms() > 0;
    (applies && case.figure.name == "failed writes")
        .then(|| losses.sum::<f64>() * case.scene.groups as f64)
}

/// openraft 0.9 syncs each entry alone, and sends no heartbeat meanwhile. So a hanging sync causes an election on any network.
/// On raftwire another node wins it, and those writes fail. With slow name lookups, the followers on tonic cannot
/// reach each other in time. The old leader wins again, and commits them.
fn quick_election(case: &Case<'_>) -> Option<f64> {
    let Scene { raft, events, .. } = case.scene;
    let writes = events.iter().map(|event| match *event {
        Event::Burst { count, stall_ms: ms @ 1.., .. } => {
            count + u32::try_from(ms / WRITE_INTERVAL_MS).unwrap_or(0)
        }
        Event::SlowDisk { who: Who::Leader, ms, .. } => {
            u32::try_from(ms / WRITE_INTERVAL_MS).unwrap_or(0)
        }
        _ => 0,
    });
    let applies = *raft == Raft::Openraft09 && case.scene.lookup_ms() > 0;
    let elects: fn(&Outcome) -> u64 = |it| u64::from(it.elections > 0);
    let both_elect = mean(case.ours, elects) > 0.0 && case.more(elects) <= 0.0;
    (applies && both_elect && matches!(case.figure.name, "failed writes" | "failed beside"))
        .then(|| f64::from(writes.sum::<u32>()))
}

/// A leader of openraft loses its term while a sync hangs. It then sends its new entries to each follower, which refuses them.
/// On tonic a small write often overtakes a large one. The leader then steps down before it sends the large one.
fn deposed_leader(case: &Case<'_>) -> Option<f64> {
    let has_stall =
        case.scene.events.iter().any(|it| matches!(it, Event::Burst { stall_ms: 1.., .. }));
    let both_elect = case.ours.iter().chain(case.theirs).all(|it| it.elections > 0);
    let applies = case.scene.raft != Raft::RaftRs && has_stall && both_elect;
    let lost = mean(case.ours, |it| it.failed_large_bytes);
    (applies && case.figure.name == "bytes").then(|| lost * (case.scene.nodes - 1) as f64)
}

/// With slow name lookups, tonic keeps proposals in its queue until it has connected, and then delivers them late.
/// raftwire keeps none for a leader that is down. So if leaders restart one after the other, each attempt of a client may be lost.
fn no_queue(case: &Case<'_>) -> Option<f64> {
    let restarts = case.scene.events.iter().map(|event| match *event {
        Event::Restart { who: Who::Leader, times: times @ 2.., .. } => f64::from(times),
        _ => 0.0,
    });
    let applies = case.scene.raft == Raft::RaftRs && case.scene.lookup_ms() > 0;
    (applies && case.figure.name == "failed writes" && case.more(|it| it.seen.late_ms) < 0.0)
        .then(|| restarts.sum::<f64>() * case.scene.groups as f64)
}

/// During a switch, a node sends its proposals to an old leader through tonic, whose queue keeps them during a slow lookup.
/// On tonic alone the election takes longer, so the node knows no leader yet, and queues nothing.
fn old_queue(case: &Case<'_>) -> Option<f64> {
    let Scene { raft, old_nodes, nodes, groups, habit, .. } = case.scene;
    let (Habit::Repeats { after_ms } | Habit::MovesOn { after_ms }) = habit else { return None };
    let is_quicker = case.more(|it| it.seen.longest_wait_ms) < 0.0;
    if *raft != Raft::RaftRs || old_nodes.is_empty() || !is_quicker {
        return None;
    }
    let ms = case.scene.lookup_ms().saturating_sub(*after_ms);
    match case.figure.name {
        "late landing" => Some(ms as f64),
        "old values" => Some((ms * groups) as f64 / (WRITE_INTERVAL_MS * nodes) as f64),
        _ => None,
    }
}

/// On tonic, the queued writes of a deposed openraft 0.9 leader fail. raftwire refuses those writes, so they are sent again.
/// During a switch, the new leader may be an old node. The writes then take the old network, which keeps no order.
fn second_attempt(case: &Case<'_>) -> Option<f64> {
    let applies = case.scene.raft == Raft::Openraft09 && !case.scene.old_nodes.is_empty();
    (applies && case.figure.name == "overtaken").then(|| -case.more(|it| it.seen.failed_writes))
}

/// A leader of raft-rs appends its own client's write at once. If it loses its term before the commit, the write lands after
/// the next election. No network has held it. That is more frequent on raftwire, where a returning node may reach a follower first.
fn leaders_log(case: &Case<'_>) -> Option<f64> {
    let has_cut = case.scene.events.iter().any(|it| matches!(it, Event::Cut { .. }));
    (case.scene.raft == Raft::RaftRs && has_cut && case.figure.name == "late landing")
        .then(|| mean(case.ours, |it| it.seen.late_ms - it.seen.late_forwarded_ms))
}
