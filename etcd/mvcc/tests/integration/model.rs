//! Compares the store with a list of all changes.

use crate::support::{Generator, Operation, Watches, apply, options, pair, range, store_with};
use bytes::Bytes;
use prost::Message;
use raftwire_mvcc::KeyValue;
use raftwire_mvcc::messages::{
    Compare, DeleteRangeRequest, Event, EventType, Operand, PutRequest, RangeRequest, Request,
    RequestOp, TxnRequest, WatchCreateRequest,
};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// The simplest store with the same results.
#[derive(Clone, Debug, Default)]
struct Model {
    /// All changes. A deletion has only a key and a revision.
    changes: Vec<KeyValue>,
    leases: BTreeSet<i64>,
}

impl Model {
    fn revision(&self) -> i64 {
        self.changes.last().map_or(1, |change| change.mod_revision)
    }

    /// Returns the keys of a range at a revision.
    fn at(&self, revision: i64, key: &[u8], range_end: &[u8]) -> Vec<KeyValue> {
        let changes = self.changes.iter().filter(|change| change.mod_revision <= revision);
        let changes = changes.filter(|change| contains(key, range_end, &change.key));
        let newest: BTreeMap<_, _> = changes.map(|change| (change.key.clone(), change)).collect();
        newest.into_values().filter(|change| change.version > 0).cloned().collect()
    }

    fn newest(&self, key: &[u8], range_end: &[u8]) -> Vec<KeyValue> {
        self.at(i64::MAX, key, range_end)
    }

    /// Applies an entry at the next revision, if it is valid.
    fn apply(&mut self, entry: &Operation) {
        let revision = self.revision() + 1;
        match entry {
            Operation::Put(put) if self.can_put(put) => self.put(put, revision),
            Operation::DeleteRange(range) => self.delete(range, revision),
            Operation::Txn(txn) => {
                let requests = self.chosen(txn);
                let is_valid = requests.iter().all(|op| match &op.request {
                    Some(Request::Put(put)) => self.can_put(put),
                    // -1 is the compacted revision of a new store.
                    Some(Request::Range(range)) => (-1..revision).contains(&range.revision),
                    _ => true,
                });
                for op in requests.iter().filter(|_| is_valid) {
                    match &op.request {
                        Some(Request::Put(put)) => self.put(put, revision),
                        Some(Request::DeleteRange(range)) => self.delete(range, revision),
                        _ => {}
                    }
                }
            }
            Operation::Grant { id, .. } if *id != 0 => drop(self.leases.insert(*id)),
            Operation::Revoke(id) => {
                let mut pairs = self.newest(b"", b"\0");
                pairs.retain(|pair| pair.lease == *id && *id != 0);
                self.delete_pairs(pairs, revision);
                self.leases.remove(id);
            }
            _ => {}
        }
    }

    fn can_put(&self, put: &PutRequest) -> bool {
        let needs_old = put.ignore_value || put.ignore_lease;
        (put.lease == 0 || self.leases.contains(&put.lease))
            && (!needs_old || !self.newest(&put.key, b"").is_empty())
    }

    fn put(&mut self, put: &PutRequest, revision: i64) {
        let old = self.newest(&put.key, b"").pop();
        let (created, old) = (old.as_ref().map(|old| old.create_revision), old.unwrap_or_default());
        self.changes.push(KeyValue {
            key: put.key.clone(),
            create_revision: created.unwrap_or(revision),
            mod_revision: revision,
            version: old.version + 1,
            value: if put.ignore_value { old.value } else { put.value.clone() },
            lease: if put.ignore_lease { old.lease } else { put.lease },
        });
    }

    fn delete(&mut self, range: &DeleteRangeRequest, revision: i64) {
        self.delete_pairs(self.newest(&range.key, &range.range_end), revision);
    }

    fn delete_pairs(&mut self, pairs: Vec<KeyValue>, revision: i64) {
        for KeyValue { key, .. } in pairs {
            self.changes.push(KeyValue { key, mod_revision: revision, ..KeyValue::default() });
        }
    }

    /// Returns the requests that a transaction executes, including those of inner ones.
    fn chosen(&self, txn: &TxnRequest) -> Vec<RequestOp> {
        let holds = txn.compare.iter().all(|condition| self.holds(condition));
        let branch = if holds { &txn.success } else { &txn.failure };
        let chosen = branch.iter().flat_map(|op| match &op.request {
            Some(Request::Txn(txn)) => self.chosen(txn),
            _ => vec![op.clone()],
        });
        chosen.collect()
    }

    fn holds(&self, condition: &Compare) -> bool {
        let mut pairs = self.newest(&condition.key, &condition.range_end);
        if pairs.is_empty() {
            if condition.target == 3 {
                return false;
            }
            pairs.push(KeyValue::default());
        }
        let number = match condition.operand {
            Some(Operand::Version(number) | Operand::CreateRevision(number)) => number,
            Some(Operand::ModRevision(number) | Operand::Lease(number)) => number,
            Some(Operand::Value(_)) | None => 0,
        };
        let order = |pair: &KeyValue| match (condition.target, &condition.operand) {
            (0, _) => pair.version.cmp(&number),
            (1, _) => pair.create_revision.cmp(&number),
            (2, _) => pair.mod_revision.cmp(&number),
            (3, Some(Operand::Value(value))) => pair.value.cmp(value),
            (3, _) => pair.value.cmp(&Bytes::new()),
            _ => pair.lease.cmp(&number),
        };
        pairs.iter().map(order).all(|order| match condition.result {
            0 => order == Ordering::Equal,
            1 => order == Ordering::Greater,
            2 => order == Ordering::Less,
            _ => order != Ordering::Equal,
        })
    }

    /// Returns the events of a watch.
    fn events(&self, watch: &WatchCreateRequest, from: i64) -> Vec<Event> {
        let key = if watch.key.is_empty() { &b"\0"[..] } else { &watch.key };
        let changes = self.changes.iter().filter(|change| change.mod_revision >= from);
        let changes = changes.filter(|change| contains(key, &watch.range_end, &change.key));
        let events = changes.map(|change| {
            let kind = if change.version > 0 { EventType::Put } else { EventType::Delete };
            let previous = self.at(change.mod_revision - 1, &change.key, b"").pop();
            let prev_kv =
                previous.filter(|_| watch.prev_kv).map(|pair| pair.encode_to_vec().into());
            Event { r#type: kind.into(), kv: change.encode_to_vec().into(), prev_kv }
        });
        events.filter(|event| !watch.filters.contains(&event.r#type)).collect()
    }
}

fn contains(key: &[u8], range_end: &[u8], other: &[u8]) -> bool {
    match range_end {
        b"" => other == key,
        b"\0" => other >= key,
        _ => other >= key && other < range_end,
    }
}

#[test]
fn has_the_keys_and_events_of_a_list_of_all_changes() {
    let seeds: u64 = std::env::var("RAFTWIRE_SEEDS").map_or(30, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        let (store, _dir) = store_with(options());
        let (mut model, mut generator) = (Model::default(), Generator::new(seed));
        let (mut watches, mut requests) = (Watches::default(), BTreeMap::new());
        for step in 0..300 {
            let operation = generator.next(store.revision());
            if let Operation::Watch(id, watch) = &operation {
                // The others are compared with etcd's.
                if watches.create(&store, *id, watch).is_ok() {
                    let start = watch.start_revision;
                    let from = if start == 0 { store.revision() + 1 } else { start };
                    requests.insert(*id, (watch.clone(), from));
                }
            } else if operation.is_entry() && !matches!(operation, Operation::Compact(_)) {
                model.apply(&operation);
                apply(&store, &operation).unwrap();
                match generator.random.u32(0..20) {
                    0 => store.commit().unwrap(),
                    1..5 => drop(store.clean_up()),
                    _ => {}
                }
            }
            assert_eq!(store.revision(), model.revision(), "seed {seed}, step {step}");
        }
        for revision in 1..=store.revision() {
            let found = store.range(&RangeRequest { revision, ..range("\0", "\0") }).unwrap();
            let found: Vec<_> = found.kvs.iter().map(pair).collect();
            assert_eq!(found, model.at(revision, b"", b"\0"), "seed {seed}, revision {revision}");
        }
        let mut found = watches.events().events;
        for (id, (watch, from)) in requests {
            let expected = model.events(&watch, from);
            assert_eq!(found.remove(&id).unwrap_or_default(), expected, "seed {seed}, {watch:?}");
        }
    }
}
