//! The cells of the table of starts, and what must happen in each.

/// How the member came to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Alone,
    Founder,
    Joined,
    /// By a restore, as the only member.
    Restored,
    Forced,
}

/// What is left of its directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Left {
    All,
    Nothing,
    /// A copy from just after the member came to be.
    Copy,
    Log,
    Database,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flags {
    First,
    /// All members of today, and `--initial-cluster-state existing`.
    Corrected,
}

/// What the two other members do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Others {
    /// They have never been added.
    None,
    /// Both run, and the member was their leader.
    Follow,
    /// Both run, and one of them leads.
    Lead,
    /// One runs. The other one returns later.
    OneDown,
    /// Both return later.
    Down,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reaction {
    /// It has all acknowledged writes, and the cluster has those that it acknowledges.
    Serves,
    /// It answers a linearizable read with an old state, or acknowledges a write that the cluster lacks.
    ServesOld,
    Refuses,
    Waits,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Cell {
    pub(super) origin: Origin,
    pub(super) left: Left,
    pub(super) flags: Flags,
    pub(super) others: Others,
}

impl Cell {
    pub(super) fn all() -> impl Iterator<Item = Self> {
        use Origin::{Alone, Forced, Founder, Joined, Restored};
        let mut cells = Vec::new();
        for origin in [Alone, Founder, Joined, Restored, Forced] {
            for left in [Left::All, Left::Nothing, Left::Copy, Left::Log, Left::Database] {
                for flags in [Flags::First, Flags::Corrected] {
                    use Others::{Down, Follow, Lead, None, OneDown};
                    let others = [None, Follow, Lead, OneDown, Down];
                    cells.extend(others.map(|others| Self { origin, left, flags, others }));
                }
            }
        }
        cells.into_iter().filter(|cell| cell.began_alone() || cell.others != Others::None)
    }

    const fn began_alone(self) -> bool {
        matches!(self.origin, Origin::Alone | Origin::Restored | Origin::Forced)
    }

    pub(super) const fn forgets_votes(self) -> bool {
        !matches!(self.left, Left::All | Left::Log)
    }

    pub(super) fn allowed(self) -> &'static [Reaction] {
        use Reaction::{Refuses, Serves, ServesOld, Waits};
        let is_unreached = matches!(self.others, Others::None | Others::Down);
        match (self.left, self.origin) {
            (Left::All, _) => &[Serves],
            // The backup is not in the log.
            (Left::Log, Origin::Restored) | (Left::Database, _) => &[Refuses],
            (Left::Log, _) => &[Serves],
            (Left::Nothing, _) if self.flags == Flags::Corrected => &[Refuses],
            (Left::Nothing, Origin::Alone | Origin::Restored) if is_unreached => &[ServesOld],
            // Its flags name a founder that is gone.
            (Left::Nothing, Origin::Forced) if self.others == Others::None => &[Waits],
            (Left::Nothing, _) => &[Refuses],
            // Only a leader that has led before the loss knows what the member had.
            (Left::Copy, Origin::Founder | Origin::Joined) => &[Serves, Refuses],
            (Left::Copy, _) if is_unreached => &[ServesOld],
            // The member that runs could be one from before the restore.
            (Left::Copy, Origin::Restored) if self.others == Others::OneDown => &[ServesOld],
            (Left::Copy, _) => &[Refuses],
        }
    }
}
