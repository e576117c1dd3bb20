//! Divides the latency of sampled commits into phases along their critical path.
//!
//! ```text
//! leader    called    taken  encoded  written      wal_begin  fsync_begin  fsync_end    acked  returned
//!              | queue  | encode | write |                                                 |  apply  |
//! follower                               | received  decoded  wal_begin  fsync_begin  fsync_end
//!                                        | wire | decode | wal wait | wal write | fsync | ack |
//! ```
//!
//! The path leads through the follower whose answer completed the quorum. If the leader's own fsync
//! ended after that answer was written, the path leads through the fsync instead: a leader that
//! blocks in its fsync reads the answer later. Then `write` ends when the leader's WAL begins, and
//! there is no `wire`.
//!
//! All moments are nanoseconds of `CLOCK_MONOTONIC`, which all processes of a machine share. 0
//! means that a moment was not recorded.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

use crate::bench::report::row::{
    CLOSED_BY_LEADER, INVALID_SAMPLES, LATENCY, Measure, OFF_FOLLOWER, OFF_LEADER_WAL, OURS,
    PHASES, PHASES_MEAN, PHASES_P50, PHASES_P99, Part, Row,
};
use crate::bench::trial::SAMPLES_BEYOND_MIN;

/// What one member recorded: the answer to `trace`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Trace {
    pub(crate) proposals: Vec<Proposal>,
    pub(crate) appends: Vec<Append>,
}

/// The moments of an entry on the leader.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Proposal {
    pub(crate) index: u64,
    /// The proposer calls the member.
    pub(crate) called: u64,
    pub(crate) proposed: u64,
    /// The member's loop takes the proposal.
    pub(crate) taken: u64,
    /// The messages are queued on the streams.
    pub(crate) encoded: u64,
    /// The write to each peer's socket returned: member and moment.
    pub(crate) written: Vec<(u64, u64)>,
    pub(crate) wal_begin: u64,
    pub(crate) fsync_begin: u64,
    pub(crate) fsync_end: u64,
    /// The answer of each peer was read: member and moment.
    pub(crate) acked: Vec<(u64, u64)>,
    pub(crate) applied: u64,
    /// The proposer's task runs again.
    pub(crate) answered: u64,
    pub(crate) returned: u64,
}

/// The moments of an entry on a follower.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Append {
    pub(crate) index: u64,
    pub(crate) received: u64,
    pub(crate) decoded: u64,
    pub(crate) wal_begin: u64,
    pub(crate) fsync_begin: u64,
    pub(crate) fsync_end: u64,
    /// The write of the answer returned.
    pub(crate) ack_written: u64,
}

/// A divided latency.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Path {
    latency_ns: u64,
    /// In the order of [`PHASES`].
    phases_ns: [u64; PHASES.len()],
    /// The follower that the path leads through. Without one, it leads through the leader's own
    /// fsync.
    through: Option<u64>,
    /// Work that the commit did not wait for.
    off_leader_wal_ns: Option<u64>,
    off_followers_ns: Vec<u64>,
}

/// Why a sample has no valid path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Invalid {
    /// A moment was not recorded.
    Incomplete,
    /// A moment is earlier than the one before it.
    Backwards(&'static str),
}

/// More invalid samples than this part fail the run.
const INVALID_PART_MAX: f64 = 0.01;

/// What the followers recorded of one entry, by member.
type Appends<'a> = HashMap<u64, &'a Append>;

/// The paths of all sampled commits under one load.
#[derive(Debug, Default)]
pub(crate) struct Paths {
    valid: Vec<Path>,
    invalid: Vec<Invalid>,
}

impl Paths {
    /// Adds what the members recorded in a run, the leader first.
    pub(crate) fn add(&mut self, traces: &[Trace]) {
        let Some((leader, followers)) = traces.split_first() else { return };
        let mut appends: HashMap<u64, Appends<'_>> = HashMap::new();
        for (member, trace) in (2..).zip(followers) {
            for append in &trace.appends {
                appends.entry(append.index).or_default().insert(member, append);
            }
        }
        let none = Appends::default();
        for proposal in &leader.proposals {
            match path(proposal, appends.get(&proposal.index).unwrap_or(&none), traces.len()) {
                Ok(path) => self.valid.push(path),
                Err(invalid) => self.invalid.push(invalid),
            }
        }
    }

    /// Returns an error if too many samples are invalid.
    pub(crate) fn check(&self) -> Result<(), String> {
        let (valid, invalid) = (self.valid.len(), self.invalid.len());
        // A single one among few samples is tolerated.
        let most = ((valid + invalid) as f64 * INVALID_PART_MAX).max(1.0);
        if valid > 0 && invalid as f64 <= most {
            return Ok(());
        }
        Err(format!(
            "{valid} sampled commits are valid and {invalid} are not: {:?}",
            self.invalid.first()
        ))
    }

    /// Returns rows with the mean and the percentiles of each phase.
    pub(crate) fn rows(&self, input: &str, medium: &str) -> Vec<Row> {
        let paths = || self.valid.iter();
        let mut columns: Vec<(&Measure, Vec<u64>)> = vec![
            (&LATENCY, paths().map(|path| path.latency_ns).collect()),
            (&OFF_LEADER_WAL, paths().filter_map(|path| path.off_leader_wal_ns).collect()),
            (&OFF_FOLLOWER, paths().flat_map(|path| path.off_followers_ns.clone()).collect()),
        ];
        for (at, phase) in PHASES.iter().enumerate() {
            columns.push((phase, paths().map(|path| path.phases_ns[at]).collect()));
        }
        let samples = self.valid.len() + self.invalid.len();
        let mut rows = [PHASES_MEAN, PHASES_P50, PHASES_P99]
            .map(|operation| Row::new(Part::Commit, operation, input, medium, OURS));
        for (measure, mut ns) in columns {
            ns.sort_unstable();
            let mean = ns.iter().sum::<u64>() as f64 / ns.len() as f64;
            rows[0].set(measure, [mean / 1e3]);
            for (row, beyond) in rows[1..].iter_mut().zip([0.5, 0.01]) {
                let beyond = ns.len() as f64 * beyond;
                if beyond >= SAMPLES_BEYOND_MIN {
                    #[allow(clippy::cast_possible_truncation, reason = "less than the length")]
                    let at = ns.len() - beyond as usize;
                    row.set(measure, ns.get(at).map(|ns| *ns as f64 / 1e3));
                }
            }
        }
        let closed = paths().filter(|path| path.through.is_none()).count();
        rows[0].set(&CLOSED_BY_LEADER, [closed as f64 / self.valid.len() as f64]);
        rows[0].set(&INVALID_SAMPLES, [self.invalid.len() as f64 / samples as f64]);
        for row in &mut rows {
            row.samples = samples as u64;
        }
        rows.into_iter().filter(|row| !row.metrics.is_empty()).collect()
    }
}

/// Divides the latency of one commit.
fn path(proposal: &Proposal, appends: &Appends<'_>, members: usize) -> Result<Path, Invalid> {
    let (through, moments) = critical_path(proposal, appends, members)?;
    if moments.contains(&0) {
        return Err(Invalid::Incomplete);
    }
    let mut phases_ns = [0; PHASES.len()];
    for ((phase, ns), pair) in PHASES.iter().zip(&mut phases_ns).zip(moments.windows(2)) {
        *ns = between(pair[0], pair[1], phase.name)?;
    }
    // The first and the last phase contain a moment of the member itself.
    between(proposal.called, proposal.proposed, "queue")?;
    between(proposal.proposed, proposal.taken, "queue")?;
    between(proposal.applied, proposal.answered, "apply")?;
    between(proposal.answered, proposal.returned, "apply")?;
    let latency_ns = proposal.returned - proposal.called;

    let mut path = Path { latency_ns, phases_ns, through, ..Path::default() };
    const OFF: &str = "work off the path";
    if through.is_some() && proposal.fsync_end != 0 {
        path.off_leader_wal_ns = Some(between(proposal.wal_begin, proposal.fsync_end, OFF)?);
    }
    for (member, append) in appends.iter().filter(|(_, append)| append.ack_written != 0) {
        if through != Some(*member) {
            path.off_followers_ns.push(between(append.received, append.ack_written, OFF)?);
        }
    }
    Ok(path)
}

/// The start of the first phase, and the end of each phase.
type Moments = [u64; PHASES.len() + 1];

/// Returns the follower that the path leads through, and the moments on the path.
fn critical_path(
    proposal: &Proposal,
    appends: &Appends<'_>,
    members: usize,
) -> Result<(Option<u64>, Moments), Invalid> {
    let Proposal { called, taken, encoded, wal_begin, fsync_begin, fsync_end, returned, .. } =
        *proposal;
    if proposal.applied == 0 {
        return Err(Invalid::Incomplete);
    }
    let mut acked = proposal.acked.clone();
    acked.sort_by_key(|(_, moment)| *moment);
    // With the leader's own vote, the quorum needs one follower less.
    let has_voted = fsync_end != 0 && fsync_end <= proposal.applied;
    let quorum = members / 2 + 1;
    let last = acked.get(quorum - 1 - usize::from(has_voted));
    let (member, acked) = *last.ok_or(Invalid::Incomplete)?;
    let append = appends.get(&member).ok_or(Invalid::Incomplete)?;
    if append.ack_written == 0 {
        return Err(Invalid::Incomplete);
    }
    if has_voted && append.ack_written <= fsync_end {
        // With several threads, the answer may have been read during the fsync.
        let acked = acked.max(fsync_end);
        let moments = [
            called,
            taken,
            encoded,
            wal_begin,
            wal_begin,
            wal_begin,
            wal_begin,
            fsync_begin,
            fsync_end,
            acked,
            returned,
        ];
        return Ok((None, moments));
    }
    let written = proposal.written.iter().find(|(of, _)| *of == member);
    let (_, written) = *written.ok_or(Invalid::Incomplete)?;
    let moments = [
        called,
        taken,
        encoded,
        // The follower may read the bytes before the leader's write returns.
        written.min(append.received),
        append.received,
        append.decoded,
        append.wal_begin,
        append.fsync_begin,
        append.fsync_end,
        acked,
        returned,
    ];
    Ok((Some(member), moments))
}

fn between(from: u64, to: u64, place: &'static str) -> Result<u64, Invalid> {
    to.checked_sub(from).ok_or(Invalid::Backwards(place))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A commit whose phases last 1, 2, 3 ... through member 2. Member 3 is later.
    fn commit() -> (Proposal, [Append; 2]) {
        let proposal = Proposal {
            index: 7,
            called: 1000,
            proposed: 1000,
            taken: 1001,
            encoded: 1003,
            written: vec![(2, 1006), (3, 1007)],
            wal_begin: 1008,
            fsync_begin: 1010,
            fsync_end: 1040,
            acked: vec![(3, 1050), (2, 1045)],
            applied: 1050,
            answered: 1054,
            returned: 1055,
        };
        let second = Append {
            index: 7,
            received: 1010,
            decoded: 1015,
            wal_begin: 1021,
            fsync_begin: 1028,
            fsync_end: 1036,
            ack_written: 1041,
        };
        let third = Append { received: 1012, ack_written: 1048, ..second };
        (proposal, [second, third])
    }

    fn divide(proposal: &Proposal, appends: &[Append]) -> Result<Path, Invalid> {
        path(proposal, &(2..).zip(appends).collect(), 3)
    }

    #[test]
    fn leads_through_the_follower_that_completed_the_quorum() {
        let (proposal, appends) = commit();
        let expected = Path {
            latency_ns: 55,
            phases_ns: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10],
            through: Some(2),
            off_leader_wal_ns: Some(32),
            off_followers_ns: vec![36],
        };
        assert_eq!(divide(&proposal, &appends), Ok(expected));
    }

    #[test]
    fn leads_through_the_fsync_of_the_leader_if_it_ended_later() {
        let (mut proposal, appends) = commit();
        proposal.fsync_end = 1042;
        let path = divide(&proposal, &appends).unwrap();
        assert_eq!((path.through, path.off_leader_wal_ns), (None, None));
        assert_eq!(path.phases_ns, [1, 2, 5, 0, 0, 0, 2, 32, 3, 10]);
        assert_eq!(path.off_followers_ns.len(), 2);
        proposal.fsync_end = 1048;
        let read_during_the_fsync = divide(&proposal, &appends).unwrap();
        assert_eq!(read_during_the_fsync.phases_ns[7..], [38, 0, 7]);
    }

    #[test]
    fn leads_through_followers_if_the_leader_applied_before_its_fsync_ended() {
        let (mut proposal, appends) = commit();
        proposal.fsync_end = 1052;
        let path = divide(&proposal, &appends).unwrap();
        assert_eq!((path.through, &path.phases_ns[8..]), (Some(3), &[14, 5][..]));
        proposal.fsync_end = 0;
        let without_fsync = divide(&proposal, &appends).unwrap();
        assert_eq!((without_fsync.through, without_fsync.off_leader_wal_ns), (Some(3), None));
    }

    #[test]
    fn a_quorum_of_five_needs_two_followers() {
        let (mut proposal, appends) = commit();
        proposal.acked = vec![(2, 1041), (3, 1049), (4, 1050), (5, 1051)];
        let appends: Appends<'_> = (2..).zip(&appends).collect();
        assert_eq!(path(&proposal, &appends, 5).unwrap().through, Some(3));
    }

    #[test]
    fn a_missing_moment_is_incomplete() {
        let (proposal, appends) = commit();
        assert_eq!(divide(&proposal, &[]), Err(Invalid::Incomplete));
        for wrong in [
            Proposal { acked: Vec::new(), ..proposal.clone() },
            Proposal { written: vec![(3, 1007)], ..proposal.clone() },
            Proposal { applied: 0, ..proposal.clone() },
        ] {
            assert_eq!(divide(&wrong, &appends), Err(Invalid::Incomplete), "{wrong:?}");
        }
        let unseen = [Append { fsync_begin: 0, ..appends[0] }, appends[1]];
        assert_eq!(divide(&proposal, &unseen), Err(Invalid::Incomplete));
    }

    #[test]
    fn moments_must_not_run_backwards() {
        let (proposal, [second, third]) = commit();
        for (wrong, second, phase) in [
            (proposal.clone(), Append { received: 1002, ..second }, "write"),
            (Proposal { taken: 1004, ..proposal.clone() }, second, "encode"),
            (Proposal { called: 1001, ..proposal.clone() }, second, "queue"),
            (Proposal { answered: 1049, ..proposal.clone() }, second, "apply"),
        ] {
            assert_eq!(divide(&wrong, &[second, third]), Err(Invalid::Backwards(phase)));
        }
        let answered_before_received = Append { ack_written: 1000, ..second };
        let divided = divide(&proposal, &[second, answered_before_received]);
        assert_eq!(divided, Err(Invalid::Backwards("work off the path")));
    }

    #[test]
    fn bytes_read_before_the_write_returns_took_no_time_on_the_wire() {
        let (proposal, [second, third]) = commit();
        let early = Append { received: 1005, ..second };
        let path = divide(&proposal, &[early, third]).unwrap();
        assert_eq!(path.phases_ns[..5], [1, 2, 2, 0, 10]);
        assert_eq!(path.phases_ns.iter().sum::<u64>(), 55);
    }

    /// Returns the traces of three members for `count` commits.
    ///
    /// `wrong` is the number of commits with a missing timestamp.
    fn traces(count: u64, wrong: u64) -> [Trace; 3] {
        let (proposal, appends) = commit();
        let mut traces = [Trace::default(), Trace::default(), Trace::default()];
        for index in 0..count {
            let taken = if index < wrong { 0 } else { proposal.taken };
            traces[0].proposals.push(Proposal { index, taken, ..proposal.clone() });
            for (trace, append) in traces[1..].iter_mut().zip(&appends) {
                trace.appends.push(Append { index, ..*append });
            }
        }
        traces
    }

    #[test]
    fn sums_phases_up() {
        let mut paths = Paths::default();
        paths.add(&traces(300, 0));
        paths.add(&traces(300, 0));
        assert_eq!(paths.check(), Ok(()));
        let rows = paths.rows("1 proposer", "disk");
        // 6 samples are beyond p99, so there is no such row.
        assert_eq!((rows.len(), rows[0].samples), (2, 600));
        assert_eq!(rows[0].value(&PHASES[9]), Some(0.01));
        assert_eq!(rows[1].value(&LATENCY), Some(0.055));
        assert_eq!(rows[0].value(&CLOSED_BY_LEADER), Some(0.0));
    }

    #[test]
    fn more_than_one_percent_invalid_samples_fail() {
        let mut paths = Paths::default();
        assert!(paths.check().is_err(), "nothing was recorded");
        paths.add(&traces(1000, 10));
        assert_eq!(paths.check(), Ok(()));
        paths.add(&traces(100, 2));
        assert!(
            paths.check().unwrap_err().contains("1088 sampled commits are valid and 12 are not")
        );
    }
}
