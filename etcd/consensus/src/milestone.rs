//! The rare steps of a member that the simulator's checks and faults wait for.

/// A step that a member reports to [`StartOptions::observe`](crate::StartOptions::observe).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Milestone {
    /// The member has won an election.
    Elected,
    /// The leader has vouched for entries, so that a follower can commit them early.
    Vouches,
    /// The member has saved a snapshot, and has removed old files.
    SavedSnapshot,
    /// The leader begins to send a snapshot.
    SendsSnapshot {
        /// How many snapshots the follower was sent without catching up, including this one.
        attempts: u32,
    },
    /// The member has installed the snapshot of a leader.
    InstalledSnapshot,
    /// The current thread begins a job that may take long, such as a large request.
    BeginsJob,
}
