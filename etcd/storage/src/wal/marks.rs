//! Remembers where entries are, so that another thread can read them while the log is open.
//!
//! The entries from one mark up to the index of the next mark follow each other in one segment. So a reader never
//! meets an entry that was replaced.

use super::directory;
use super::reader::WalReader;
use super::record::RecordKind;
use super::segment::SegmentName;
use crate::disk::Disk;
use raftwire::raftpb::{Entry, Wire};
use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

/// The distance between two marks. A reader skips up to this much before its first entry.
const STEP_BYTES: u64 = 1 << 20;

/// The place of an entry's record.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mark {
    pub(super) index: u64,
    pub(super) segment: SegmentName,
    pub(super) offset: u64,
    /// The running CRC before the record.
    pub(super) crc: u32,
    /// The number of bytes appended before this record, since the log was opened.
    pub(super) log_bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct Marks {
    marks: VecDeque<Mark>,
    /// The index after the last entry.
    end: u64,
}

impl Marks {
    /// Notes an entry that is appended.
    pub(super) fn add(&mut self, entry: Mark) {
        if entry.index > self.end {
            self.marks.clear();
        } else if entry.index < self.end {
            self.marks.retain(|it| it.index < entry.index);
        }
        let is_near =
            |it: &Mark| it.segment == entry.segment && entry.offset < it.offset + STEP_BYTES;
        if entry.index != self.end || !self.marks.back().is_some_and(is_near) {
            self.marks.push_back(entry);
        }
        self.end = entry.index.saturating_add(1);
    }

    /// Returns the first marked entry that came after `log_bytes`.
    pub(super) fn first_after(&self, log_bytes: u64) -> Option<u64> {
        let position = self.marks.partition_point(|it| it.log_bytes < log_bytes);
        self.marks.get(position).map(|it| it.index)
    }

    /// Returns the segment of the first readable entry from `index` on.
    pub(super) fn segment_of(&self, index: u64) -> Option<SegmentName> {
        self.marks.get(self.position_of(index)).map(|it| it.segment)
    }

    pub(super) fn forget_before(&mut self, index: u64) {
        self.marks.drain(..self.position_of(index));
    }

    pub(super) fn forget_segment(&mut self, removed: SegmentName) {
        self.marks.retain(|it| it.segment > removed);
    }

    /// Returns the marks for at least `bytes` of the entries at `indexes`, each with the entries to read there.
    pub(super) fn parts(&self, indexes: &Range<u64>, bytes: u64) -> Vec<(Mark, Range<u64>)> {
        let marks = self.marks.range(self.position_of(indexes.start)..);
        let Some(first) = marks.clone().next().filter(|it| it.index <= indexes.start) else {
            return Vec::new();
        };
        let ends = marks.clone().skip(1).map(|it| it.index).chain([self.end]);
        marks
            .take_while(|it| it.log_bytes - first.log_bytes <= bytes.saturating_add(STEP_BYTES))
            .zip(ends)
            .map(|(mark, end)| (*mark, mark.index.max(indexes.start)..end.min(indexes.end)))
            .take_while(|(_, part)| !part.is_empty())
            .collect()
    }

    fn position_of(&self, index: u64) -> usize {
        self.marks.partition_point(|it| it.index <= index).saturating_sub(1)
    }
}

/// A read of entries, for any thread. See [`Wal::read_later`](super::Wal::read_later).
#[derive(Debug)]
pub struct EntryRead {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    pub(super) parts: Vec<(Mark, Range<u64>)>,
    pub(super) bytes_max: u64,
}

impl EntryRead {
    /// Reads the entries, and checks their CRCs. Returns none if the log has not kept the first one.
    ///
    /// # Errors
    ///
    /// A segment is removed, damaged or unreadable.
    pub fn run(self) -> io::Result<Vec<Entry>> {
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for (mark, indexes) in self.parts {
            let segments = directory::open_to_read(&*self.disk, &self.dir, &[mark.segment]);
            let mut reader =
                WalReader::at(segments.map_err(io::Error::other)?, mark.offset, mark.crc)?;
            for index in mark.index..indexes.end {
                let entry = next_entry(&mut reader)?.filter(|it| it.index == index);
                let lost = || io::Error::other(format!("{} lacks entry {index}", mark.segment));
                let entry = entry.ok_or_else(lost)?;
                if index < indexes.start {
                    continue;
                }
                bytes += (size_of::<Entry>() + entry.data.as_deref().map_or(0, <[u8]>::len)) as u64;
                entries.push(entry);
                if bytes >= self.bytes_max {
                    return Ok(entries);
                }
            }
        }
        Ok(entries)
    }
}

fn next_entry(reader: &mut WalReader) -> io::Result<Option<Entry>> {
    while let Some(record) = reader.next_record().map_err(io::Error::other)? {
        if record.kind == RecordKind::ENTRY {
            return Ok(Entry::decode(&record.data).ok());
        }
    }
    Ok(None)
}
