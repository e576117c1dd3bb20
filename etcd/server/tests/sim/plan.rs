//! The settings of a run. Each run has only some kinds of faults, because some faults hide others.

use fastrand::Rng;

/// A part of the proof that a proposal is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Guard {
    /// A forwarded proposal has a term.
    Term,
    /// A snapshot prevents the proof.
    Snapshots,
}

/// The settings of a run. All `u32` fields are probabilities per step, in millionths.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) founders: u64,
    /// The number of steps with faults.
    pub(crate) steps: u64,
    pub(crate) pre_vote: bool,
    pub(crate) check_quorum: bool,
    pub(crate) snapshot_entries: u64,
    pub(crate) catch_up_entries: u64,
    pub(crate) catch_up_bytes: u64,
    /// The ticks between two commits of the database. 0 is the member's default pace.
    pub(crate) commit_ticks: u32,
    pub(crate) segment_bytes: u64,
    pub(crate) kept_segments: usize,
    /// Whether disks ignore syncs.
    pub(crate) ignore_syncs: bool,
    /// The protection that this run turns off, to show that the ledger then fails.
    pub(crate) without: Option<Guard>,
    pub(crate) sync_steps_max: u64,
    pub(crate) snapshot_steps_max: u64,
    pub(crate) load: u32,
    pub(crate) reads: u32,
    /// Whether all clients use the same member for a while.
    pub(crate) prefers_member: bool,
    /// Whether some puts have a key of their own. Each check reads all keys, so a long run must do without them.
    pub(crate) has_new_keys: bool,
    pub(crate) changes: u32,
    pub(crate) elections: u32,
    pub(crate) crashes: u32,
    pub(crate) crashes_of_all: u32,
    pub(crate) stops: u32,
    pub(crate) disk_errors: u32,
    pub(crate) pauses: u32,
    pub(crate) cuts: u32,
    pub(crate) partitions: u32,
    pub(crate) delays: u32,
    /// The maximum number of steps that a member is down.
    pub(crate) down_steps_max: u64,
}

impl Plan {
    pub(crate) fn of(random: &mut Rng, ignore_syncs: bool) -> Self {
        let founders = if random.u32(..5) == 0 { 5 } else { 3 };
        let mut sometimes = |of_five: u32, chance: u32| {
            if random.u32(..5) < of_five { chance } else { 0 }
        };
        let (changes, elections) = (sometimes(3, 8_000), sometimes(3, 3_000));
        let (crashes, crashes_of_all) = (sometimes(4, 6_000), sometimes(2, 1_500));
        let (stops, disk_errors) = (sometimes(2, 2_000), sometimes(2, 3_000));
        let (pauses, cuts) = (sometimes(3, 3_000), sometimes(4, 10_000));
        let (partitions, delays) = (sometimes(3, 4_000), sometimes(3, 6_000));
        let mut one_of = |values: &[u64]| values[random.usize(..values.len())];
        Self {
            founders,
            steps: 2_000,
            pre_vote: one_of(&[0, 1, 1, 1]) == 1,
            check_quorum: one_of(&[0, 1, 1, 1]) == 1,
            snapshot_entries: one_of(&[20, 20, 60, 10_000]),
            catch_up_entries: one_of(&[1, 5, 40]),
            segment_bytes: one_of(&[4 << 10, 16 << 10, 64 << 10]),
            kept_segments: usize::try_from(one_of(&[1, 1, 5])).unwrap(),
            ignore_syncs,
            without: None,
            sync_steps_max: one_of(&[0, 1, 4]),
            snapshot_steps_max: one_of(&[0, 20, 100]),
            load: u32::try_from(one_of(&[50_000, 150_000, 400_000])).unwrap(),
            reads: u32::try_from(one_of(&[20_000, 100_000])).unwrap(),
            prefers_member: one_of(&[0, 1]) == 1,
            has_new_keys: true,
            changes,
            elections,
            crashes,
            crashes_of_all,
            stops,
            disk_errors,
            pauses,
            cuts,
            partitions,
            delays,
            down_steps_max: one_of(&[50, 200, 800]),
            catch_up_bytes: one_of(&[4 << 10, 64 << 20]),
            commit_ticks: u32::try_from(one_of(&[1, 5, 0])).unwrap(),
        }
    }
}
