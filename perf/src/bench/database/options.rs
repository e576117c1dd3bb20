//! The options of `bench database`: how much data there is, and where.

use std::path::PathBuf;

use super::upkeep::CLIENTS;
use crate::bench::objects::OBJECT_BYTES;
use crate::bench::shape::Shape;

#[derive(Debug, Default, clap::Args)]
#[command(next_help_heading = "Options of database")]
pub(crate) struct Options {
    /// Measure the file and the store with so many records, rounded up to a multiple of 10 000
    /// [default: 300 000; with --full 5 million; none if only --objects or --data are given]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=50_000_000))]
    records: Option<u32>,

    /// Measure the restart of one member with so many objects of 4 KiB, up to 25 million [default: 50000;
    /// with --full 500000; none if only --records or --data are given]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=25_000_000))]
    objects: Option<u32>,

    /// Measure one member with so much data, such as 1GB,10GB: puts while it is quiet, compacts and
    /// sends a snapshot, and its restart. Needs three times as much free space
    #[arg(long, value_name = "SIZE,...", value_delimiter = ',', value_parser = size)]
    data: Vec<Data>,

    /// Also measure a restart with an empty page cache, and with --data the puts during the first
    /// compaction, which reads the whole file
    #[arg(long)]
    pub(super) cold: bool,

    /// A folder on a disk for the databases [default: as for commit]
    #[arg(long, value_name = "DIR")]
    pub(super) disk: Option<PathBuf>,
}

/// What one member holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Data {
    /// The name of this amount of data, in the column `input` of the report.
    pub(super) name: String,
    pub(super) objects: usize,
    /// False if only the restart is measured.
    pub(super) has_upkeep: bool,
}

const MEGABYTES_MAX: usize = 100_000;

// The smallest size has an object for each client.
const _: () = assert!(1_000_000 / OBJECT_BYTES as usize >= CLIENTS);

/// Reads a size such as `200MB` or `10GB`.
fn size(text: &str) -> Result<Data, &'static str> {
    let text = text.to_ascii_uppercase();
    let megabytes = match text.strip_suffix("GB") {
        Some(number) => number.parse::<usize>().map(|number| number.saturating_mul(1000)),
        None => text.strip_suffix("MB").unwrap_or_default().parse(),
    };
    let megabytes = megabytes.ok().filter(|megabytes| (1..=MEGABYTES_MAX).contains(megabytes));
    let megabytes = megabytes.ok_or("expected a whole number of MB or GB, from 1MB to 100GB")?;
    let name = match megabytes % 1000 {
        0 => format!("{}GB", megabytes / 1000),
        _ => format!("{megabytes}MB"),
    };
    Ok(Data { name, objects: megabytes * 1_000_000 / OBJECT_BYTES as usize, has_upkeep: true })
}

impl Options {
    /// Returns `usual` unless an option selects what to measure.
    fn unless_selected(&self, usual: u32) -> Option<u32> {
        (self.records.is_none() && self.objects.is_none() && self.data.is_empty()).then_some(usual)
    }

    pub(super) fn records(&self, is_full: bool) -> Option<usize> {
        let usual = self.unless_selected(if is_full { 5_000_000 } else { 300_000 });
        self.records.or(usual).map(|records| records.next_multiple_of(10_000) as usize)
    }

    pub(super) fn members(&self, is_full: bool) -> Vec<Data> {
        let usual = self.unless_selected(if is_full { 500_000 } else { 50_000 });
        let restarted = self.objects.or(usual).map(|objects| {
            let shape = Shape::new(objects as usize, OBJECT_BYTES as usize);
            Data { name: shape.to_string(), objects: shape.entries, has_upkeep: false }
        });
        let firsts = self.data.iter().enumerate().filter(|(at, it)| !self.data[..*at].contains(it));
        restarted.into_iter().chain(firsts.map(|(_, data)| data.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_sizes() {
        let read = |text| size(text).map(|data| (data.name, data.objects));
        assert_eq!(read("10GB"), Ok(("10GB".to_owned(), 2_441_406)));
        assert_eq!(read("1000mb"), read("1GB"));
        for text in
            ["", "5", "GB", "0MB", "1.5GB", "-1GB", "1GiB", "101GB", "9999999999999999999GB"]
        {
            assert!(read(text).is_err(), "{text}");
        }
    }

    #[test]
    fn an_option_selects_its_measurement() {
        let selected = |options: &Options| {
            let names = options.members(true).into_iter().map(|data| data.name);
            (options.records(true), names.collect::<Vec<_>>().join(" "))
        };
        let mut options = Options::default();
        assert_eq!(selected(&options), (Some(5_000_000), "500000x4KiB".to_owned()));
        options.data.push(size("1GB").unwrap());
        assert_eq!(selected(&options), (None, "1GB".to_owned()));
        (options.records, options.objects) = (Some(1), Some(7));
        assert_eq!(selected(&options), (Some(10_000), "7x4KiB 1GB".to_owned()));
    }
}
