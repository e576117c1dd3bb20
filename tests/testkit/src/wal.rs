//! Helpers for the tests of the log.

use crate::FaultDisk;
use bytes::Bytes;
use raftwire::MemberId;
use raftwire::raftpb::{ConfState, Entry, HardState, Message, RaftMessage};
use raftwire_storage::disk::Disk;
use raftwire_storage::wal::{Metadata, PrepareSpares, SnapshotRecord, Wal, WalError, WalOptions};
use std::path::Path;
use std::sync::Arc;

pub const DIR: &str = "/data/wal";

pub const METADATA: Metadata =
    Metadata { member: 0x8211_f1d0_f64f_3269, cluster: 0xef37_ad9d_c622_a7c4 };

/// Returns options with this segment size and reproducible disk operations.
pub fn options(segment_bytes: u64) -> WalOptions {
    WalOptions { segment_bytes, prepare: PrepareSpares::Inline, ..WalOptions::default() }
}

pub fn entry(term: u64, index: u64, data: impl Into<Bytes>) -> Entry {
    Entry { term, index, data: Some(data.into()), ..Entry::default() }
}

pub const fn hard_state(term: u64, vote: u64, commit: u64) -> HardState {
    HardState { term, vote: MemberId(vote), commit }
}

pub fn snapshot(term: u64, index: u64) -> SnapshotRecord {
    let conf_state =
        ConfState { voters: vec![MemberId(1), MemberId(2), MemberId(3)], ..ConfState::default() };
    SnapshotRecord { index, term, conf_state: Some(conf_state) }
}

/// Returns the empty snapshot that every log begins with.
pub fn origin() -> SnapshotRecord {
    SnapshotRecord::default()
}

pub fn append(wal: &mut Wal, entry: &Entry) {
    wal.append(Message::entry(entry));
}

/// Returns a disk in memory with the directory `/data`.
pub fn fault_disk(seed: u64) -> FaultDisk {
    let disk = FaultDisk::new(seed);
    disk.put(Path::new("/data/put"), b"");
    disk
}

pub fn shared(disk: &(impl Disk + Clone + 'static)) -> Arc<dyn Disk> {
    Arc::new(disk.clone())
}

/// Creates a log in [`DIR`].
///
/// # Errors
///
/// Fails if the disk does.
pub fn create(disk: &FaultDisk, options: WalOptions) -> Result<Wal, WalError> {
    Wal::create(shared(disk), Path::new(DIR), METADATA, options, &[], Default::default())
}
