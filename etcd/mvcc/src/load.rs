//! Building the state from a database.

use crate::compaction::Compaction;
use crate::error::Error;
use crate::hash::RunningHash;
use crate::index::Index;
use crate::lease::{LeaseRow, Leases};
use crate::revision::Revision;
use crate::state::{Saved, State, WrittenKeys};
use crate::store::Options;
use crate::unsaved::Unsaved;
use crate::{saved_versions, schema};
use bytes::BytesMut;
use prost::Message;
use raftwire_bolt::{Batch, Database, Snapshot};
use std::sync::Arc;

impl State {
    /// Reads the state of a database.
    pub(crate) fn load(database: Database, options: &Options) -> Result<Self, Error> {
        create_buckets(&database)?;
        let mut state = Self {
            saved: Saved::new(&database, 0)?,
            database: Arc::new(database),
            is_verified: false,
            is_suspect: false,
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
        state.load_leases(options.lease_ttl_min)?;
        state.load_rows()?;
        // Now hardly any page is left to read.
        match state.database.verify() {
            Err(_) if options.accepts_damage && state.database.damage().is_some() => {
                // Without the mark, the next commit would give the damaged pages a right checksum.
                state.database.condemn()?;
                state.is_suspect = true;
            }
            verified => state.is_verified = verified?,
        }
        let snapshot = state.saved.snapshot.clone();
        let finished = compaction_revision(&snapshot, schema::FINISHED_COMPACTION)?;
        let scheduled = compaction_revision(&snapshot, schema::SCHEDULED_COMPACTION)?;
        // A compaction may have removed the last rows.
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
            let lease = LeaseRow::decode(value).map_err(|_| Error::Invalid {
                bucket: schema::LEASE,
                key: key.to_vec(),
                reason: "not a lease",
            })?;
            self.leases.restore(&lease, ttl_min);
        }
        Ok(())
    }

    /// Builds the index.
    fn load_rows(&mut self) -> Result<(), Error> {
        saved_versions::for_each(&self.saved.rows.clone(), |key, mut version| {
            if self.leases.get(version.latest.lease).is_none() {
                version.latest.lease = 0;
            }
            self.revision = self.revision.max(version.revision.main);
            let new = version.summary();
            let old = self.index.update(key, |_| version);
            self.replace(key, old, new);
        })
    }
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
