//! Checks the requests of the clients against the final state of the cluster.
//!
//! 1. No acknowledged write is lost: each key that was written once still has its value.
//! 2. No write is applied twice: such a key still has version 1. The version of a register without
//!    deletes counts its acknowledged puts, and possibly those with unknown outcome.
//! 3. No refused write takes effect: no read returns its value.
//! 4. The log is in order: each write has its own revision, and a write that began after another was
//!    acknowledged has the higher one.
//! 5. Reads return the version and the revision that the put returned.
//! 6. The registers are linearizable.

use crate::cluster::Cluster;
use crate::load::{Answer, Found, Key, Request, Write, found};
use raftwire_testkit::history::{Action, Operation};
use raftwire_testkit::linearize;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// The number of checked requests. Tests assert that there were enough.
#[derive(Debug, Default)]
pub struct CheckCounts {
    pub operations: usize,
    pub acknowledged: usize,
    pub unknown: usize,
    pub dropped: usize,
    pub written_once: usize,
    /// Writes with unknown outcome that took effect.
    pub late: usize,
}

/// Runs all checks. All members must run, and no client may write.
pub fn check_requests(cluster: &Cluster, mut requests: Vec<Request>) -> CheckCounts {
    cluster.leader();
    let registers = last_state(cluster, &mut requests);
    cluster.assert_equal();
    check_revisions(&requests);
    check_reads(&requests);
    check_versions(&requests, &registers);
    let mut counts = check_written_once(&requests, &registers);
    let history: Vec<Operation> = requests.iter().filter_map(operation).collect();
    if let Err(violation) = linearize::check(&history) {
        panic!("not linearizable: {violation}");
    }
    counts.operations = requests.len();
    for request in &requests {
        match request.answer {
            Answer::Put(_, Write::Applied { .. }) | Answer::Delete(Write::Applied { .. }) => {
                counts.acknowledged += 1;
            }
            Answer::Put(_, Write::Unknown) | Answer::Delete(Write::Unknown) => counts.unknown += 1,
            Answer::Put(_, Write::Dropped) | Answer::Delete(Write::Dropped) => counts.dropped += 1,
            Answer::Read(_) => {}
        }
    }
    counts
}

type State = BTreeMap<Key, Option<Found>>;

/// Reads all keys through each member, and adds the results to the requests.
fn last_state(cluster: &Cluster, requests: &mut Vec<Request>) -> State {
    let keys: BTreeSet<Key> = requests.iter().map(|request| request.key).collect();
    let end = requests.iter().map(|request| request.returned).max().unwrap_or_default() + 1;
    let mut state = State::new();
    for member in cluster.running() {
        let pairs = cluster[member].pairs();
        for key in &keys {
            let found = pairs.get(&key.text()).map(found);
            state.insert(*key, found);
            let (called, answer) = (end, Answer::Read(found));
            let (client, key) = (u32::MAX, *key);
            requests.push(Request { client, key, answer, member, called, returned: end });
        }
    }
    state
}

/// Checks that the order of the log is compatible with the times of the writes.
fn check_revisions(requests: &[Request]) {
    let mut applied: Vec<(i64, &Request)> = requests
        .iter()
        .filter_map(|request| match request.answer {
            Answer::Put(_, Write::Applied { revision, .. })
            | Answer::Delete(Write::Applied { revision, .. }) => Some((revision, request)),
            _ => None,
        })
        .filter(|(revision, _)| *revision > 0)
        .collect();
    applied.sort_by_key(|(revision, _)| *revision);
    // Of the writes with a higher revision, this one returned first.
    let mut first: Option<&Request> = None;
    for (at, (revision, request)) in applied.iter().enumerate().rev() {
        if let Some((before, other)) = at.checked_sub(1).map(|before| applied[before]) {
            assert_ne!(before, *revision, "one revision for two writes: {other:?}, {request:?}");
        }
        if let Some(first) = first {
            assert!(first.returned >= request.called, "out of order: {first:?} before {request:?}");
        }
        if first.is_none_or(|first| request.returned < first.returned) {
            first = Some(request);
        }
    }
}

/// Checks that each read returns the result of a put that was not refused.
fn check_reads(requests: &[Request]) {
    let mut puts = HashMap::new();
    for request in requests {
        if let Answer::Put(value, write) = request.answer {
            puts.insert(value, (request, write));
        }
    }
    for read in requests {
        let Answer::Read(Some(found)) = read.answer else { continue };
        let (put, write) = puts.get(&found.value).unwrap_or_else(|| panic!("no put for {read:?}"));
        assert_eq!(put.key, read.key, "{put:?}, {read:?}");
        match write {
            Write::Applied { revision, version, .. } => {
                let expected = (*revision, *version);
                assert_eq!((found.revision, found.version), expected, "{put:?}, {read:?}");
            }
            Write::Dropped => panic!("a refused write took effect: {put:?}, {read:?}"),
            Write::Unknown => {}
        }
    }
}

/// Checks the versions of registers without deletes.
fn check_versions(requests: &[Request], state: &State) {
    let mut puts: BTreeMap<Key, (i64, i64)> = BTreeMap::new();
    let mut versions = BTreeSet::new();
    for request in requests {
        let Key::Register(number) = request.key else { continue };
        let Answer::Put(_, write) = request.answer else { continue };
        if number % 2 == 1 {
            continue;
        }
        let (applied, unknown) = puts.entry(request.key).or_default();
        match write {
            Write::Applied { version, .. } => {
                *applied += 1;
                assert!(
                    versions.insert((request.key, version)),
                    "two puts have the same version: {request:?}"
                );
            }
            Write::Unknown => *unknown += 1,
            Write::Dropped => {}
        }
    }
    for (key, (applied, unknown)) in puts {
        let version = state[&key].map_or(0, |found| found.version);
        assert!(
            (applied..=applied + unknown).contains(&version),
            "{}: version {version} of {applied} puts that were acknowledged and {unknown} unknown",
            key.text()
        );
    }
}

/// Checks the keys that were written once.
fn check_written_once(requests: &[Request], state: &State) -> CheckCounts {
    let mut counts = CheckCounts::default();
    for request in requests {
        let (Key::Once(..), Answer::Put(value, write)) = (request.key, &request.answer) else {
            continue;
        };
        let found = state[&request.key];
        if let Some(found) = found {
            assert_eq!(found.version, 1, "applied twice: {request:?}, {found:?}");
        }
        let is_there = found.is_some_and(|found| found.value == *value);
        match write {
            Write::Applied { .. } => {
                assert!(is_there, "lost: {request:?}, there is {found:?}");
                counts.written_once += 1;
            }
            Write::Unknown if is_there => counts.late += 1,
            Write::Unknown | Write::Dropped => {}
        }
    }
    counts
}

/// Converts a request for the linearizability checker.
fn operation(request: &Request) -> Option<Operation> {
    let Key::Register(key) = request.key else { return None };
    let (action, write) = match request.answer {
        Answer::Put(value, write) => (Action::Put(value), Some(write)),
        Answer::Delete(write) => (Action::Delete, Some(write)),
        Answer::Read(found) => (Action::Read(found.map(|found| found.value)), None),
    };
    let returned = match write {
        Some(Write::Dropped) => return None,
        Some(Write::Unknown) => None,
        Some(Write::Applied { .. }) | None => Some(request.returned),
    };
    Some(Operation { client: request.client, key, action, called: request.called, returned })
}
