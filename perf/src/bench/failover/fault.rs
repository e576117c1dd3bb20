//! The list of events: what happens to the leader. Each fault affects only its process, and ends with this command.

use std::fmt;

use crate::runner::event::{Files, Kind};

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum LeaderFault {
    /// SIGKILL
    Kill,
    /// SIGTERM
    Stop,
    /// SIGSTOP, as if its host were gone
    Pause,
    /// No sync returns. Needs strace, and the permission to trace
    HungLog,
    /// Each sync takes 300 ms. Needs strace, and the permission to trace
    SlowDisk,
}

impl fmt::Display for LeaderFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Kill => "killed",
            Self::Stop => "stopped",
            Self::Pause => "paused",
            Self::HungLog => "log hangs",
            Self::SlowDisk => "slow disk",
        })
    }
}

impl LeaderFault {
    pub(super) const fn needs_strace(self) -> bool {
        matches!(self, Self::HungLog | Self::SlowDisk)
    }

    pub(super) const fn event(self) -> Kind {
        match self {
            Self::Kill => Kind::End { is_killed: true },
            Self::Stop => Kind::End { is_killed: false },
            Self::Pause => Kind::Pause,
            Self::HungLog => Kind::Stall(Files::All),
            Self::SlowDisk => Kind::Slow { files: Files::All, sync_ms: 300, every: 1 },
        }
    }
}
