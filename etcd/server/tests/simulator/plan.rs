//! The settings and the faults of a seed.
//!
//! A seed has only some kinds of faults and of clients, so that no kind always hides another one.

use crate::machine::drive::Area;
use crate::machine::scheduler::Interruptions;
use crate::machine::{ms, one_in, one_of, up_to};
use std::time::Duration;

/// By how much the rate of a clock may be wrong.
pub(crate) const DRIFT_MAX: f64 = 0.005;

#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) members: u8,
    /// Whether one member founds the cluster, and the others join it.
    pub(crate) is_grown: bool,
    pub(crate) flags: String,
    pub(crate) kept_files: usize,
    pub(crate) segment_bytes: u64,
    pub(crate) catch_up_bytes: u64,
    pub(crate) has_users: bool,
    pub(crate) has_v2: bool,
    pub(crate) latency: Duration,
    pub(crate) window_bytes: usize,
    pub(crate) sync_time: Duration,
    pub(crate) is_cold: bool,
    pub(crate) interruptions: Interruptions,
    pub(crate) keys: u32,
    pub(crate) value_bytes_max: usize,
    /// The longest pause between two requests of a client.
    pub(crate) pause_max: Duration,
    /// The time in which the faults begin.
    pub(crate) span: Duration,
    pub(crate) faults: Vec<Fault>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Fault {
    pub(crate) begin: Duration,
    pub(crate) span: Duration,
    pub(crate) kind: Kind,
    pub(crate) aim: Aim,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Aim {
    Leader,
    /// The next member that wins an election, right after it has won.
    Winner,
    /// The member at this position, modulo their number.
    Any(usize),
    All,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    Kill,
    Stop,
    PowerLoss,
    /// A kill, and a loss of power soon after the next start.
    KillThenPowerLoss,
    /// A kill or a loss of power, after so many operations of the disk.
    CrashAt(Area, u32),
    Pause,
    /// Single threads stand still, wherever they are.
    Stalls,
    ClockJump(i64),
    Isolate,
    /// What the member sends is lost.
    Mute,
    /// What the others send to it is lost.
    Deafen,
    /// Cuts the member off from those with a bit in the mask. With `true`, the rest is cut off from them too.
    Split(u8, bool),
    Resets,
    SlowLink,
    SlowDisk,
    HungDisk(Area),
    DiskError(Area, u32),
    FullDisk(Area),
    MoveLeader,
    AddMember,
    RemoveMember,
    /// With `true`, the member then meets only those that have missed the last writes.
    Lose(Loss, bool),
}

/// After each of these, the operator replaces the member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    SectorOfLog,
    SectorsOfDatabase,
    Directory,
    /// The directory is put back from an older copy.
    RecentWrites,
}

/// Returns each kind of fault once or more.
fn kinds() -> Vec<Kind> {
    use Kind::*;
    let area = one_of(&[Area::Log, Area::State, Area::Names]);
    let loss =
        one_of(&[Loss::SectorOfLog, Loss::SectorsOfDatabase, Loss::Directory, Loss::RecentWrites]);
    let (crash, split) =
        (CrashAt(area, fastrand::u32(..12)), Split(fastrand::u8(..), fastrand::bool()));
    let processes =
        [Kill, Stop, PowerLoss, PowerLoss, KillThenPowerLoss, crash, crash, Pause, Stalls];
    let network = [Isolate, Isolate, Mute, Deafen, split, split, Resets, SlowLink];
    let disks = [SlowDisk, HungDisk(area), DiskError(area, fastrand::u32(..12)), FullDisk(area)];
    let people =
        [MoveLeader, AddMember, RemoveMember, ClockJump(one_of(&[-86_400, -3, 3, 86_400]))];
    [&processes[..], &network, &disks, &people, &[Lose(loss, fastrand::bool())]].concat()
}

impl Plan {
    pub(crate) fn of(seed: u64) -> Self {
        fastrand::seed(seed);
        let (has_users, kept_files) = (one_in(4), one_of(&[1, 2, 5]));
        let has_v2 = !has_users && one_in(5);
        // A run with short pauses is short, so that all runs take about the same real time.
        let (pause_max, span) =
            one_of(&[(ms(30), ms(10_000)), (ms(150), ms(30_000)), (ms(500), ms(60_000))]);
        Self {
            members: one_of(&[1, 2, 3, 3, 3, 3, 3, 3, 3, 3, 3, 4, 5, 5, 6, 7]),
            is_grown: one_in(5),
            flags: flags(has_v2, kept_files),
            kept_files,
            segment_bytes: one_of(&[16 << 10, 64 << 10, 1 << 20]),
            catch_up_bytes: one_of(&[64 << 10, 64 << 20, 64 << 20]),
            has_users,
            has_v2,
            latency: Duration::from_micros(one_of(&[50, 300, 2000, 10_000])),
            window_bytes: one_of(&[16 << 10, 256 << 10]),
            sync_time: Duration::from_micros(one_of(&[100, 1000, 8000])),
            is_cold: one_in(2),
            interruptions: Interruptions {
                steps_max: one_of(&[0, 200, 2000]),
                time_max: ms(one_of(&[1, 5])),
            },
            keys: one_of(&[4, 20, 200]),
            value_bytes_max: one_of(&[16, 1000, 10_000, 100_000]),
            pause_max,
            span,
            faults: faults(span),
        }
    }
}

fn flags(has_v2: bool, kept_files: usize) -> String {
    // Calls are timed by a clock that bypasses the C library, so no warning may depend on it.
    let always = format!(
        "--enable-v2={has_v2} --max-wals={kept_files} --max-snapshots={kept_files} --bcrypt-cost=4 \
        --warning-unary-request-duration=24h --warning-apply-duration=24h"
    );
    let choices: [&[&str]; 9] = [
        &["", "--snapshot-count=10", "--snapshot-count=50", "--snapshot-count=300"],
        &[
            "",
            "--snapshot-catchup-entries=5",
            "--snapshot-catchup-entries=5",
            "--snapshot-catchup-entries=100",
        ],
        &["", "", "--backend-batch-interval=100ms", "--backend-batch-limit=10"],
        &["", "--compaction-batch-limit=3"],
        &["", "", "", "--pre-vote=false"],
        &["", "--watch-progress-notify-interval=200ms"],
        &["", "--auth-token-ttl=3"],
        &["", "", "--feature-gates=InitialCorruptCheck=true,LeaseCheckpoint=true"],
        &[
            "",
            "",
            "--corrupt-check-time=2s --feature-gates=CompactHashCheck=true --compact-hash-check-time=2s",
        ],
    ];
    format!("{} {always}", choices.map(one_of).join(" "))
}

fn faults(span: Duration) -> Vec<Fault> {
    let chosen: Vec<_> =
        (0..one_of(&[2, 4, 8, 30])).map(|_| fastrand::usize(..kinds().len())).collect();
    let (mut faults, mut begin, mut changes) = (Vec::new(), Duration::ZERO, 0..3);
    for _ in 0..fastrand::usize(4..24) {
        // Faults often come together.
        begin = if one_in(3) { begin + up_to(ms(1500)) } else { up_to(span) };
        let any = Aim::Any(fastrand::usize(..420));
        let aim =
            one_of(&[Aim::Leader, Aim::Leader, Aim::Leader, Aim::Winner, any, any, any, Aim::All]);
        let (kind, span) =
            (kinds()[one_of(&chosen)], ms(fastrand::u64(..one_of(&[300, 3000, 3000, 10_000]))));
        // Changes of members take long.
        if !matches!(kind, Kind::AddMember | Kind::RemoveMember | Kind::Lose(..))
            || changes.next().is_some()
        {
            faults.push(Fault { begin, span, kind, aim });
        }
    }
    faults.sort_by_key(|fault| fault.begin);
    faults
}
