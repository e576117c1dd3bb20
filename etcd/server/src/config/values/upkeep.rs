//! The settings for commits of the database, for compactions, and for checks of the data.

pub(crate) mod gates;

use super::parsers::{duration, duration_or};
use crate::config::shown;
use crate::config::spelling::switch_variable;
use clap::{Args, ValueEnum};
use gates::Gates;
use std::ffi::{OsStr, OsString};
use std::time::Duration;

/// The variable for the rate of the scrub. etcd would refuse a flag for it, but ignores a variable.
const SCRUB_RATE: &str = "RAFTWIRE_SCRUB_BYTES_PER_SECOND";
const SCRUB_RATE_DEFAULT: u64 = 1 << 20;

/// The variable for the rate at which snapshots are sent.
const SNAPSHOT_RATE: &str = "RAFTWIRE_SNAPSHOT_BYTES_PER_SECOND";
/// The lowest rate that the transport takes.
const SNAPSHOT_RATE_MIN: u64 = 64 << 10;

/// The variable that turns compression between members on.
const COMPRESSION: &str = "RAFTWIRE_PEER_COMPRESSION";

#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub(crate) struct UpkeepConfig {
    /// How long steady writes may defer a commit of the database. The log has each write before that. 0 is 700ms
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = batch_interval)]
    pub(crate) backend_batch_interval: Duration,
    /// After how many changes the database is committed earlier. 0 is 10000
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    pub(crate) backend_batch_limit: i64,
    /// Whether --auto-compaction-retention is a time or a number of revisions
    #[arg(long, value_enum, value_name = "MODE", default_value = "periodic")]
    auto_compaction_mode: Mode,
    /// How much history to keep: hours, a duration or revisions. 0 keeps all
    #[arg(long, value_name = "AMOUNT", default_value = "0", value_parser = amount)]
    auto_compaction_retention: Amount,
    /// How many keys and versions a compaction goes through at a time. With 0, the member sets the pace
    #[arg(long, alias = "experimental-compaction-batch-limit")]
    #[arg(value_name = "COUNT", default_value_t = 0)]
    compaction_batch_limit: usize,
    /// The pause between two batches of a compaction. With 0, the member sets the pace
    #[arg(long, alias = "experimental-compaction-sleep-interval")]
    #[arg(value_name = "DURATION", default_value = "0s", value_parser = duration)]
    compaction_sleep_interval: Duration,
    /// How often a leader compares the hashes of all members, and raises CORRUPT if they differ. 0 is never
    #[arg(long, alias = "experimental-corrupt-check-time")]
    #[arg(value_name = "DURATION", default_value = "0s", value_parser = duration)]
    pub(crate) corrupt_check_time: Duration,
    /// How often a leader compares the hashes of the last compactions, with the gate `CompactHashCheck`
    #[arg(long, alias = "experimental-compact-hash-check-time", value_name = "DURATION")]
    #[arg(default_value = "1m", value_parser = |text: &str| duration_or(text, 60_000))]
    pub(crate) compact_hash_check_time: Duration,
    #[command(flatten)]
    pub(crate) gates: Gates,
    #[arg(skip = std::env::var_os(SCRUB_RATE))]
    scrub_variable: Option<OsString>,
    #[arg(skip = std::env::var_os(SNAPSHOT_RATE))]
    snapshot_variable: Option<OsString>,
    #[arg(skip = std::env::var_os(COMPRESSION))]
    compression_variable: Option<OsString>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Mode {
    #[value(alias = "")]
    Periodic,
    Revision,
}

/// The value of `--auto-compaction-retention`. The mode gives a number its unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Amount {
    Number(u64),
    Time(Duration),
}

/// How much history a leader keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retention {
    All,
    Time(Duration),
    Revisions(i64),
}

/// A negative interval counts as the default, because etcd starts with one.
fn batch_interval(text: &str) -> Result<Duration, &'static str> {
    text.strip_prefix('-')
        .map_or_else(|| duration(text), |rest| duration(rest).and(Ok(Duration::ZERO)))
}

impl UpkeepConfig {
    pub(crate) fn retention(&self) -> Retention {
        let revisions = |count: u128| Retention::Revisions(count.try_into().unwrap_or(i64::MAX));
        match (self.auto_compaction_mode, self.auto_compaction_retention) {
            (_, Amount::Number(0) | Amount::Time(Duration::ZERO)) => Retention::All,
            (Mode::Periodic, Amount::Number(hours)) => {
                Retention::Time(Duration::from_secs(hours.saturating_mul(3600)))
            }
            (Mode::Periodic, Amount::Time(time)) => Retention::Time(time),
            (Mode::Revision, Amount::Number(count)) => revisions(count.into()),
            (Mode::Revision, Amount::Time(time)) => revisions(time.as_nanos()),
        }
    }

    /// Returns the size of the batches of a compaction and the pause between them, if either is set.
    pub(crate) fn compaction_pace(&self) -> Option<(usize, Duration)> {
        match (self.compaction_batch_limit, self.compaction_sleep_interval) {
            (0, Duration::ZERO) => None,
            // The other setting has etcd's default.
            (0, pause) => Some((1000, pause)),
            (count, Duration::ZERO) => Some((count, Duration::from_millis(10))),
            pace => Some(pace),
        }
    }

    /// Returns how many bytes of the database the scrub reads in a second. 0 turns it off.
    pub(crate) fn scrub_rate(&self) -> u64 {
        self.valid_scrub_rate().unwrap_or(SCRUB_RATE_DEFAULT)
    }

    fn valid_scrub_rate(&self) -> Option<u64> {
        parse_rate(self.scrub_variable.as_deref(), SCRUB_RATE_DEFAULT)
    }

    /// Returns how many bytes of snapshots the member sends in a second, or `None` if there is no limit.
    pub(crate) fn snapshot_rate(&self) -> Option<u64> {
        self.valid_snapshot_rate().filter(|rate| *rate > 0)
    }

    fn valid_snapshot_rate(&self) -> Option<u64> {
        let rate = parse_rate(self.snapshot_variable.as_deref(), 0);
        rate.filter(|rate| *rate == 0 || *rate >= SNAPSHOT_RATE_MIN)
    }

    /// Returns whether the member compresses its traffic with other members.
    pub(crate) fn compresses(&self) -> bool {
        self.valid_compression().unwrap_or(false)
    }

    fn valid_compression(&self) -> Option<bool> {
        switch_variable(self.compression_variable.as_deref(), false)
    }

    /// Returns a line for each setting that does not have the effect which it suggests.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings = self.gates.warnings();
        if let (Retention::Revisions(count), Amount::Time(_)) =
            (self.retention(), self.auto_compaction_retention)
        {
            warnings.push(format!(
                "--auto-compaction-retention is a time, but --auto-compaction-mode is revision. As in \
                etcd, its nanoseconds count: the member keeps {count} revisions"
            ));
        }
        let value =
            |it: &Option<OsString>| shown(&it.as_deref().unwrap_or_default().to_string_lossy());
        if self.valid_scrub_rate().is_none() {
            let text = value(&self.scrub_variable);
            warnings.push(format!("ignored {SCRUB_RATE}={text}: write a number of bytes, or 0"));
        }
        if self.valid_snapshot_rate().is_none() {
            let text = value(&self.snapshot_variable);
            warnings.push(format!(
                "ignored {SNAPSHOT_RATE}={text}: write a number of bytes from {SNAPSHOT_RATE_MIN} up, or 0"
            ));
        }
        if self.valid_compression().is_none() {
            let text = value(&self.compression_variable);
            warnings.push(format!("ignored {COMPRESSION}={text}: write true or false"));
        }
        warnings
    }
}

fn amount(text: &str) -> Result<Amount, &'static str> {
    let text = if text.is_empty() { "0" } else { text };
    let amount = text.parse().map(Amount::Number).or_else(|_| duration(text).map(Amount::Time));
    amount.map_err(|_| "write a whole number such as 8, or a duration such as 30m")
}

/// Reads a variable that holds a number of bytes. Returns `None` if it holds something else.
fn parse_rate(variable: Option<&OsStr>, default: u64) -> Option<u64> {
    let text = variable.unwrap_or_default().to_str()?.trim();
    if text.is_empty() { Some(default) } else { text.parse().ok() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Settings;

    pub(super) fn parse(flags: &str) -> Option<UpkeepConfig> {
        let args = ["etcd"].into_iter().chain(flags.split_whitespace()).map(OsString::from);
        Some(Settings::parse(args).ok()?.values.service.upkeep)
    }

    #[test]
    fn the_mode_gives_the_retention_its_unit() {
        let seconds = |seconds| Some(Retention::Time(Duration::from_secs(seconds)));
        for (mode, amount, expected) in [
            ("periodic", "0", Some(Retention::All)),
            ("revision", "0s", Some(Retention::All)),
            ("", "", Some(Retention::All)),
            ("periodic", "8", seconds(8 * 3600)),
            ("periodic", "1h30m", seconds(5400)),
            ("periodic", "9223372036854775807", seconds(u64::MAX)),
            ("revision", "1000", Some(Retention::Revisions(1000))),
            ("revision", "1s", Some(Retention::Revisions(1_000_000_000))),
            ("periodic", "-1", None),
            ("periodic", "1.5", None),
            ("daily", "1", None),
        ] {
            let flags =
                format!("--auto-compaction-mode={mode} --auto-compaction-retention={amount}");
            assert_eq!(parse(&flags).map(|config| config.retention()), expected, "{flags}");
        }
    }

    #[test]
    fn an_invalid_rate_leaves_snapshots_without_a_limit() {
        let default = None;
        let cases = [
            ("", default, 0),
            ("0", None, 0),
            ("65536", Some(65_536), 0),
            ("100", default, 1),
            ("1G", default, 1),
        ];
        for (text, rate, warnings) in cases {
            let config =
                UpkeepConfig { snapshot_variable: Some(text.into()), ..parse("").unwrap() };
            assert_eq!(
                (config.snapshot_rate(), config.warnings().len()),
                (rate, warnings),
                "{text}"
            );
        }
    }

    #[test]
    fn compression_is_a_switch_that_an_invalid_value_leaves_off() {
        let cases = [
            ("", false, 0),
            ("True", true, 0),
            ("1", true, 0),
            ("0", false, 0),
            ("on", true, 0),
            ("'Yes'\r", true, 0),
            ("OFF", false, 0),
            ("zstd", false, 1),
        ];
        for (text, compresses, warnings) in cases {
            let config =
                UpkeepConfig { compression_variable: Some(text.into()), ..parse("").unwrap() };
            assert_eq!(
                (config.compresses(), config.warnings().len()),
                (compresses, warnings),
                "{text}"
            );
        }
    }

    #[test]
    fn an_invalid_rate_leaves_the_scrub_on() {
        for (text, rate, warnings) in [("", 1 << 20, 0), ("0\r", 0, 0), ("1MB", 1 << 20, 1)] {
            let config = UpkeepConfig { scrub_variable: Some(text.into()), ..parse("").unwrap() };
            assert_eq!((config.scrub_rate(), config.warnings().len()), (rate, warnings), "{text}");
        }
    }
}
