//! The committed log of the whole cluster, and the state that it produces.
//!
//! The ledger reads committed entries from the members' logs on disk ([`Ledger::take`]). A
//! committed entry never changes. Answers to clients and states of members are compared with the
//! ledger as soon as it has their index.

use super::Verdict;
use super::log_view::LogView;
use super::request::Request;
use bytes::Bytes;
use prost::Message;
use raftwire::raftpb::{Entry, EntryType};
use raftwire_etcd::kv::Applier;
use raftwire_mvcc::KeyValue;
use raftwire_mvcc::messages::RangeRequest;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    /// The entries from index 1 on.
    committed: Vec<Committed>,
    /// The index of each request.
    indexes: BTreeMap<u64, u64>,
    /// Keys, with their values and versions.
    values: BTreeMap<Bytes, (Bytes, u64)>,
    /// Requests that the members refused. They must never be committed.
    dropped: BTreeSet<u64>,
    /// The acknowledged request and its version, by index.
    acknowledged: BTreeMap<u64, (u64, u64)>,
    /// The state that a member had, by index.
    observed: BTreeMap<u64, (State, u64)>,
}

#[derive(Debug)]
struct Committed {
    entry: Entry,
    /// The first member that had the entry committed.
    by: u64,
    request: Option<u64>,
    /// The version of its key after the entry.
    version: u64,
    state: State,
}

/// The hash, the number of keys, and the sum of their versions.
type State = (u64, u64, u64);

impl Ledger {
    /// Returns the last index in the ledger.
    pub(crate) fn last_index(&self) -> u64 {
        self.committed.len() as u64
    }

    /// Adds the entries of `member` up to `commit`, and compares the known ones.
    pub(crate) fn take(&mut self, member: u64, view: &LogView, commit: u64) -> Verdict {
        for entry in view.entries.range(..=commit).map(|(_, entry)| entry) {
            let index = entry.index;
            let known = usize::try_from(index - 1).ok().and_then(|at| self.committed.get(at));
            match known {
                Some(known) if known.entry == *entry => {}
                Some(Committed { entry: known, by, .. }) => {
                    return Err(format!(
                        "member {member} committed {entry:?}, but member {by} committed {known:?}"
                    ));
                }
                None if index == self.last_index() + 1 => self.push(member, entry)?,
                // The entries before it are in a snapshot. Other members still have them.
                None => return Ok(()),
            }
        }
        Ok(())
    }

    fn push(&mut self, by: u64, entry: &Entry) -> Verdict {
        let index = entry.index;
        let data = entry.data.clone().unwrap_or_default();
        let is_request = entry.entry_type == EntryType::NORMAL && !data.is_empty();
        let request = if is_request { Request::decode(data) } else { None };
        if is_request && request.is_none() {
            return Err(format!("{entry:?} is committed, but is not a request"));
        }
        let version = match &request {
            None => 0,
            Some(Request { id, key, value }) => {
                if let Some(before) = self.indexes.insert(*id, index) {
                    return Err(format!("request {id:x} is committed at {before} and at {index}"));
                }
                if self.dropped.contains(id) {
                    return Err(format!("request {id:x} was dropped, and is committed at {index}"));
                }
                self.apply(key, value.as_ref())
            }
        };
        let request = request.map(|request| request.id);
        let (entry, state) = (entry.clone(), self.state());
        self.committed.push(Committed { entry, by, request, version, state });
        self.check_acknowledged(index)?;
        self.check_observed(index)
    }

    fn apply(&mut self, key: &Bytes, value: Option<&Bytes>) -> u64 {
        let Some(value) = value else {
            self.values.remove(key);
            return 0;
        };
        let held = self.values.entry(key.clone()).or_default();
        *held = (value.clone(), held.1 + 1);
        held.1
    }

    fn state(&self) -> State {
        state(self.values.iter().map(|(key, (value, version))| (&**key, &**value, *version)))
    }

    /// Records that a member refused a request.
    pub(crate) fn drop_request(&mut self, id: u64) -> Verdict {
        self.dropped.insert(id);
        match self.indexes.get(&id) {
            Some(index) => Err(format!("request {id:x} was dropped, and is committed at {index}")),
            None => Ok(()),
        }
    }

    /// Records that a member acknowledged a request.
    pub(crate) fn acknowledge(&mut self, id: u64, index: u64, version: u64) -> Verdict {
        match self.acknowledged.insert(index, (id, version)) {
            Some(before) if before != (id, version) => {
                let (other, before) = before;
                Err(format!(
                    "entry {index} was acknowledged as {other:x}, version {before}, and now as \
                     {id:x}, version {version}"
                ))
            }
            _ => self.check_acknowledged(index),
        }
    }

    fn check_acknowledged(&self, index: u64) -> Verdict {
        let Some(&(id, version)) = self.acknowledged.get(&index) else { return Ok(()) };
        let known = usize::try_from(index - 1).ok().and_then(|at| self.committed.get(at));
        match known {
            Some(known) if (known.request, known.version) != (Some(id), version) => Err(format!(
                "request {id:x} was acknowledged at {index} as version {version}; there stands \
                 {:x?}, version {}",
                known.request, known.version
            )),
            _ => Ok(()),
        }
    }

    /// Records the state of a member.
    pub(crate) fn observe(&mut self, member: u64, applier: &Applier) -> Verdict {
        let (key, range_end) = (Bytes::from("\0"), Bytes::from("\0"));
        let all = RangeRequest { key, range_end, ..RangeRequest::default() };
        let found = applier.store().range(&all).map_err(|error| error.to_string())?;
        let pairs: Result<Vec<_>, _> = found.kvs.into_iter().map(KeyValue::decode).collect();
        let pairs = pairs.map_err(|error| error.to_string())?;
        let state =
            state(pairs.iter().map(|pair| (&*pair.key, &*pair.value, pair.version.unsigned_abs())));
        let index = applier.digest().map_err(|error| error.to_string())?.applied;
        match self.observed.get(&index) {
            Some((other, by)) if *other != state => Err(format!(
                "at index {index} member {member} has state {state:x?}, but member {by} had \
                 {other:x?}"
            )),
            Some(_) => Ok(()),
            None => {
                self.observed.insert(index, (state, member));
                self.check_observed(index)
            }
        }
    }

    fn check_observed(&self, index: u64) -> Verdict {
        let Some((state, by)) = self.observed.get(&index) else { return Ok(()) };
        let known = match index.checked_sub(1).and_then(|at| usize::try_from(at).ok()) {
            None => return Ok(()),
            Some(at) => self.committed.get(at),
        };
        match known {
            Some(known) if known.state != *state => Err(format!(
                "at index {index} member {by} has state {state:x?}, but the log gives {:x?}",
                known.state
            )),
            _ => Ok(()),
        }
    }

    /// Checks that the ledger has every index that was acknowledged or observed.
    pub(crate) fn finish(&self) -> Verdict {
        let last = self.last_index();
        if let Some((index, (id, _))) = self.acknowledged.range(last + 1..).next() {
            return Err(format!(
                "request {id:x} was acknowledged at {index}; the log ends at {last}"
            ));
        }
        if let Some((index, (_, by))) = self.observed.range(last + 1..).next() {
            return Err(format!("member {by} applied entry {index}; the log ends at {last}"));
        }
        Ok(())
    }
}

fn state<'a>(pairs: impl Iterator<Item = (&'a [u8], &'a [u8], u64)>) -> State {
    let fnv = |hash: u64, bytes: &[u8]| {
        let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        bytes.iter().fold(hash, step)
    };
    pairs.fold((0xcbf2_9ce4_8422_2325, 0, 0), |(hash, keys, versions), (key, value, version)| {
        (fnv(fnv(hash, key), value), keys + 1, versions + version)
    })
}
