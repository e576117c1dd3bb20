//! Building the state from a database.

use crate::compaction::Compaction;
use crate::error::Error;
use crate::hash::RunningHash;
use crate::index::{Index, Latest, Version};
use crate::lease::{LeaseRecord, Leases};
use crate::messages::KeyValue;
use crate::read::decode;
use crate::record::invalid_key;
use crate::revision::Revision;
use crate::schema;
use crate::state::{Saved, State, WrittenKeys};
use crate::unsaved::Unsaved;
use bytes::BytesMut;
use prost::Message;
use raftwire_bolt::{Batch, Bucket, Database, Snapshot};
use std::mem;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

impl State {
    /// Reads the state of a database.
    pub(crate) fn load(database: Database, lease_ttl_min: i64) -> Result<Self, Error> {
        create_buckets(&database)?;
        let mut state = Self {
            saved: Saved::new(&database, 0)?,
            database: Arc::new(database),
            is_verified: false,
            saving: Vec::new(),
            unsaved: Unsaved::default(),
            written: WrittenKeys::default(),
            pairs: BytesMut::new(),
            index: Index::default(),
            deletions: Vec::new(),
            leases: Leases::default(),
            revision: 1,
            compacted: -1,
            compaction: Compaction::new(-1),
            readers: Arc::default(),
            hash: RunningHash::default(),
            replacements: 0,
            failure: None,
        };
        // Keys refer to leases, so the leases come first.
        state.load_leases(lease_ttl_min)?;
        state.load_records()?;
        // Now hardly any page is left to read.
        state.is_verified = state.database.verify()?;
        let snapshot = state.saved.snapshot.clone();
        let finished = compaction_revision(&snapshot, schema::FINISHED_COMPACTION)?;
        let scheduled = compaction_revision(&snapshot, schema::SCHEDULED_COMPACTION)?;
        // A compaction may have removed the last records.
        state.revision = state.revision.max(finished.unwrap_or(0)).max(scheduled.unwrap_or(0));
        state.saved.revision = state.revision;
        state.hash.finish_revision();
        state.compacted = finished.unwrap_or(-1);
        state.compaction = Compaction::new(state.compacted);
        if let Some(scheduled) = scheduled.filter(|scheduled| *scheduled > state.compacted) {
            state.start_compaction(scheduled);
        }
        Ok(state)
    }

    fn load_leases(&mut self, ttl_min: i64) -> Result<(), Error> {
        let Some(leases) = self.saved.snapshot.bucket(schema::LEASE.as_bytes())? else {
            return Ok(());
        };
        for lease in leases.range(..) {
            let (key, value) = lease?;
            let lease = LeaseRecord::decode(value).map_err(|_| Error::Invalid {
                bucket: schema::LEASE,
                key: key.to_vec(),
                reason: "not a lease",
            })?;
            self.leases.restore(&lease, ttl_min);
        }
        Ok(())
    }

    /// Builds the index. Another thread reads and decodes the records meanwhile, so that a start takes
    /// no longer than the slower of the two.
    fn load_records(&mut self) -> Result<(), Error> {
        let records = self.saved.records.clone();
        let (sender, batches) = sync_channel(BATCHES_MAX);
        thread::scope(|scope| {
            let reader = scope.spawn(move || read_versions(&records, &sender));
            for (key, mut version) in batches.into_iter().flatten() {
                if self.leases.get(version.latest.lease).is_none() {
                    version.latest.lease = 0;
                }
                self.revision = self.revision.max(version.revision.main);
                let new = version.summary();
                let old = self.index.update(&key, |_| version);
                self.replace(&key, old, new);
            }
            reader.join().unwrap_or_else(|_| Err(Error::Failed("a thread panicked".into())))
        })
    }
}

/// How many batches of versions may wait for the index, and their size.
const BATCHES_MAX: usize = 2;
const BATCH_VERSIONS: usize = 100_000;
const BATCH_BYTES: usize = 16 << 20;

/// Keys with their versions, in the order of the revisions.
type Versions = Vec<(Box<[u8]>, Version)>;

fn read_versions(records: &Bucket, batches: &SyncSender<Versions>) -> Result<(), Error> {
    let send = |mut batch: Versions| {
        // The index adds neighbouring keys faster. The versions of a key stay in order.
        batch.sort_by(|(a, _), (b, _)| a.cmp(b));
        batches.send(batch).map_err(|_| Error::Failed("a thread panicked".into()))
    };
    let (mut last, mut batch, mut bytes) = (None, Vec::new(), 0);
    for record in records.range(..) {
        let (key, value) = record?;
        let (revision, deleted) = Revision::decode(&key).ok_or_else(|| invalid_key(&key))?;
        let mut pair = decode(&value)?;
        // `etcdutl snapshot restore --bump-revision` writes an empty record. As in etcd, it counts as a
        // put of the empty key, which no request can read.
        if value.is_empty() {
            (pair.create_revision, pair.mod_revision, pair.version) =
                (revision.main, revision.main, 1);
        }
        // A put and a deletion could have the same revision, because their keys differ.
        let is_valid = last.replace(revision) < Some(revision)
            && (deleted
                || pair.mod_revision == revision.main
                    && (1..=revision.main).contains(&pair.create_revision)
                    && pair.version > 0);
        if !is_valid {
            let reason = "the revisions contradict each other";
            return Err(Error::Invalid { bucket: schema::KEY, key: key.to_vec(), reason });
        }
        let version = if deleted {
            Version::deleted(revision)
        } else {
            let KeyValue { create_revision, mod_revision, version, lease, .. } = pair;
            let latest = Latest { create_revision, mod_revision, version, lease };
            Version { revision, latest, crc: crc32c::crc32c(&value) }
        };
        bytes += pair.key.len();
        // The key must not keep the memory of the value.
        batch.push((pair.key[..].into(), version));
        if batch.len() == BATCH_VERSIONS || bytes > BATCH_BYTES {
            bytes = 0;
            send(mem::take(&mut batch))?;
        }
    }
    send(batch)
}

/// Creates the buckets that etcd expects.
fn create_buckets(database: &Database) -> Result<(), Error> {
    let (snapshot, mut batch, mut is_complete) = (database.snapshot(), Batch::new(), true);
    for bucket in schema::BUCKETS {
        is_complete &= snapshot.bucket(bucket.as_bytes())?.is_some();
        batch.create_bucket(bucket);
    }
    if is_complete { Ok(()) } else { Ok(database.commit(batch)?) }
}

fn compaction_revision(snapshot: &Snapshot, name: &str) -> Result<Option<i64>, Error> {
    let Some(meta) = snapshot.bucket(schema::META.as_bytes())? else { return Ok(None) };
    let Some(value) = meta.get(name.as_bytes())? else { return Ok(None) };
    let revision = Revision::decode(&value).ok_or_else(|| Error::Invalid {
        bucket: schema::META,
        key: name.into(),
        reason: "the value is not a revision",
    })?;
    Ok(Some(revision.0.main))
}
