//! The options of `bench commit`: loads, and folders for the members' data.

use crate::bench::distance::Distance;
use crate::bench::scratch::Folders;
use crate::bench::shape::{USUAL_MEMBERS, USUAL_VALUE_BYTES, load_name, members};

#[derive(Debug, Default, clap::Args)]
#[command(next_help_heading = "Options of commit")]
pub(crate) struct Options {
    /// The number of members, a process each [default: 3]
    #[arg(long, value_name = "3|5|7", value_parser = members)]
    members: Option<u32>,

    /// The length of the values [default: 256, and one row with 64 KiB; with --full another one
    /// with 1 MiB]. Values above 1 KiB are measured only on the disk
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u32).range(0..=1 << 20))]
    value_bytes: Option<u32>,

    /// How many proposers put values at once, a row each [default: 1,16,64,256; with --rate 256]
    #[arg(
        long,
        value_name = "N,...",
        value_delimiter = ',',
        value_parser = clap::value_parser!(u32).range(1..=4096)
    )]
    pub(super) proposers: Vec<u32>,

    /// Start so many operations per second, and count latency from when each was due [default: each
    /// proposer starts the next operation when the last one is done]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    rate: Option<u64>,

    #[command(flatten)]
    pub(super) distance: Distance,

    #[command(flatten)]
    pub(super) folders: Folders,
}

const PROPOSERS: [u32; 4] = [1, 16, 64, 256];
/// With a rate, a proposer must be free whenever an operation is due.
const PROPOSERS_AT_RATE: [u32; 1] = [256];
/// Proposers and value bytes of the rows with large values. The last one needs `--full`.
const LARGE: [(u32, u32); 2] = [(16, 64 << 10), (4, 1 << 20)];
/// The largest value that is measured on a tmpfs.
///
/// This benchmark never compacts, so the members keep every value. Values of 64 KiB fill a tmpfs at 0.5 GB a second.
const TMPFS_VALUE_BYTES_MAX: u32 = 1 << 10;

/// What the proposers do, the same for every contender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Load {
    pub(crate) members: u32,
    pub(crate) value_bytes: u32,
    pub(crate) proposers: u32,
    pub(crate) rate: Option<u64>,
}

impl Load {
    pub(crate) fn name(&self) -> String {
        let Self { members, value_bytes, proposers, rate } = *self;
        load_name(members.into(), value_bytes.into(), proposers.into(), "proposer", rate)
    }

    /// Returns true if the load is also measured on a tmpfs.
    ///
    /// A quick run uses the tmpfs only for the load with one proposer.
    pub(super) fn runs_on_tmpfs(&self, is_quick: bool) -> bool {
        self.value_bytes <= TMPFS_VALUE_BYTES_MAX && (!is_quick || self.proposers == 1)
    }
}

impl Options {
    pub(super) fn member_count(&self) -> u32 {
        self.members.unwrap_or(USUAL_MEMBERS)
    }

    /// Returns a note for the report if `--value-bytes` is too large for a tmpfs.
    pub(super) fn why_not_on_tmpfs(&self) -> Option<String> {
        (self.value_bytes? > TMPFS_VALUE_BYTES_MAX).then(|| {
            format!(
                "members on a tmpfs not measured: values above {TMPFS_VALUE_BYTES_MAX} bytes would fill the memory"
            )
        })
    }

    pub(crate) fn loads(&self, is_full: bool) -> Vec<Load> {
        let proposers: &[u32] = match (&self.proposers[..], self.rate) {
            ([], None) => &PROPOSERS,
            ([], Some(_)) => &PROPOSERS_AT_RATE,
            (given, _) => given,
        };
        let value_bytes = self.value_bytes.unwrap_or(USUAL_VALUE_BYTES);
        let mut loads: Vec<_> = proposers.iter().map(|count| (*count, value_bytes)).collect();
        if proposers == PROPOSERS && self.value_bytes.is_none() {
            loads.extend(&LARGE[..if is_full { 2 } else { 1 }]);
        }
        let (members, rate) = (self.member_count(), self.rate);
        let load = |(proposers, value_bytes)| Load { members, value_bytes, proposers, rate };
        loads.into_iter().map(load).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn measures_the_grid_unless_told_otherwise() {
        let names = |options: &Options, is_full| {
            options.loads(is_full).iter().map(Load::name).collect::<Vec<_>>().join("; ")
        };
        let grid = "1 proposer; 16 proposers; 64 proposers; 256 proposers; 16 proposers of 64KiB";
        let options = Options::default();
        assert_eq!(names(&options, false), grid);
        assert_eq!(names(&options, true), format!("{grid}; 4 proposers of 1MiB"));
        let options = Options { rate: Some(1000), ..Options::default() };
        assert_eq!(names(&options, true), "256 proposers, 1000/s");
        let options = Options { members: Some(5), proposers: vec![2], ..Options::default() };
        assert_eq!(names(&options, true), "2 proposers, 5 members");
    }

    #[test]
    fn keeps_large_values_off_the_tmpfs() {
        let names = |options: &Options, is_quick: bool| {
            let loads = options.loads(!is_quick).into_iter();
            loads
                .filter(|load| load.runs_on_tmpfs(is_quick))
                .map(|it| it.name())
                .collect::<Vec<_>>()
        };
        let grid = ["1 proposer", "16 proposers", "64 proposers", "256 proposers"];
        assert_eq!(names(&Options::default(), false), grid);
        assert_eq!(names(&Options::default(), true), grid[..1]);
        assert_eq!(Options::default().why_not_on_tmpfs(), None);
        for (value_bytes, fits) in [(1024, true), (1025, false), (1 << 20, false)] {
            let options = Options { value_bytes: Some(value_bytes), ..Options::default() };
            for is_quick in [false, true] {
                assert_eq!(names(&options, is_quick).is_empty(), !fits, "{value_bytes}");
            }
            assert_eq!(options.why_not_on_tmpfs().is_none(), fits, "{value_bytes}");
        }
    }
}
