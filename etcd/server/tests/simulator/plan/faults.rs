//! The kinds of faults, and when they begin.

use crate::machine::counts::{Counted, counted};
use crate::machine::drive::Area;
use crate::machine::{ms, one_in, one_of, up_to};
use std::time::Duration;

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
    Follower,
    /// The member at this position, modulo their number.
    Any(usize),
    All,
}

counted! {
    enum Kind {
        Kill,
        Stop,
        PowerLoss,
        /// A kill, and a loss of power soon after the next start.
        KillThenPowerLoss,
        /// A kill or a loss of power, after the given number of disk operations.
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
        /// Disconnects the member from the hosts in the bit mask. With `true`, all other hosts lose those links too.
        Split(u8, bool),
        Resets,
        /// The proxy in front of the peer port resets all connections.
        ProxyRestart,
        /// A firewall resets and refuses all connections to and from the other members. Clients still reach the member.
        Reject,
        SlowLink,
        SlowDisk,
        HungDisk(Area),
        DiskError(Area, u32),
        FullDisk(Area),
        BrokenDisk(Area),
        /// A write that takes seconds, and holds the store meanwhile.
        LongWrite,
        /// Isolates a leader while it appends many entries. Reconnects it while the new leader's log is still shorter.
        Depose,
        /// A member falls behind, has trouble with its snapshot, and then leads.
        Lag,
        /// The answers to a member's read arrive late, after a second read whose messages are lost.
        LateAnswers,
        MoveLeader,
        AddMember,
        RemoveMember,
        /// Damages or replaces files. With `true`, the other members that have the latest writes are down at first.
        Lose(Loss, bool),
    }
}

counted! {
    /// After each of these, the operator replaces the member.
    #[derive(Default)]
    enum Loss {
        #[default]
        SectorOfLog,
        SectorsOfDatabase,
        /// If the member has no snapshot yet, a sector of its database is damaged.
        SectorOfSnapshot,
        /// The database, or one segment or snapshot, is removed or cut short.
        File,
        Directory,
        /// The directory is put back from an older copy.
        RecentWrites,
    }
}

/// Returns each kind of fault once or more.
fn kinds() -> Vec<Kind> {
    use Kind::*;
    let area = one_of(&[Area::Log, Area::State, Area::Names]);
    let loss = one_of(&Loss::all());
    let (crash, split) =
        (CrashAt(area, fastrand::u32(..12)), Split(fastrand::u8(..), fastrand::bool()));
    let processes =
        [Kill, Stop, PowerLoss, PowerLoss, KillThenPowerLoss, crash, crash, Pause, Stalls];
    let network =
        [Isolate, Isolate, Mute, Deafen, split, split, SlowLink, Depose, Lag, LateAnswers];
    let resets = [Resets, ProxyRestart, Reject];
    let disks = [
        SlowDisk,
        LongWrite,
        HungDisk(area),
        DiskError(area, fastrand::u32(..12)),
        FullDisk(area),
        BrokenDisk(area),
    ];
    let people =
        [MoveLeader, AddMember, RemoveMember, ClockJump(one_of(&[-86_400, -3, 3, 86_400]))];
    [&processes[..], &network, &resets, &disks, &people, &[Lose(loss, fastrand::bool())]].concat()
}

/// Returns faults of some random kinds.
pub(super) fn of_any_kinds(span: Duration) -> Vec<Fault> {
    let chosen: Vec<_> =
        (0..one_of(&[2, 4, 8, 30])).map(|_| fastrand::usize(..kinds().len())).collect();
    spread(fastrand::usize(4..24), span, || {
        use Aim::*;
        let aim = one_of(&[Leader, Leader, Leader, Winner, any(), any(), any(), All]);
        (kinds()[one_of(&chosen)], aim, one_of(&[300, 3000, 3000, 10_000]))
    })
}

pub(super) fn any() -> Aim {
    Aim::Any(fastrand::usize(..420))
}

/// Spreads up to 64 faults over a time. `draw` returns a kind, an aim, and the most milliseconds that the fault lasts.
pub(super) fn spread(
    count: usize,
    span: Duration,
    draw: impl Fn() -> (Kind, Aim, u64),
) -> Vec<Fault> {
    let (mut faults, mut begin, mut changes) = (Vec::new(), Duration::ZERO, 0..3);
    for _ in 0..count {
        // Faults often come together.
        begin = if one_in(3) { begin + up_to(ms(1500)) } else { up_to(span) };
        let (kind, aim, ms_max) = draw();
        // Changes of members take long.
        if !matches!(kind, Kind::AddMember | Kind::RemoveMember | Kind::Lose(..))
            || changes.next().is_some()
        {
            faults.push(Fault { begin, span: ms(fastrand::u64(..ms_max)), kind, aim });
        }
    }
    faults.sort_by_key(|fault| fault.begin);
    faults
}
