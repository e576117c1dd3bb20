//! Checks whether a history of operations on a map of registers is linearizable.
//!
//! In a linearizable history each operation takes effect at one moment between its call and its
//! return, and each read returns the last value written before its moment.
//!
//! Keys are independent, so each key is checked alone, with the search of Wing and Gong in Lowe's
//! just-in-time form. It processes calls and returns in the order of time. It keeps the set of all
//! possible *configurations*: the value of the register, and the pending operations that have taken
//! effect. When an operation returns, pending writes take effect in every order until this
//! operation has taken effect. All other configurations are dropped. If none is left, the history
//! is not linearizable. The search follows each configuration only once.
//!
//! Values are unique, which allows these short cuts:
//!
//! - A read of the current value takes effect at once.
//! - A value cannot be overwritten before all its reads have been called.
//! - A put whose value is never read is *mute*. With an unknown outcome it is ignored. Otherwise it
//!   takes effect just before another write, where no read can see it, or when it returns.
//! - A put whose value is read takes effect before the first of these reads returns.
//! - Deletes with an unknown outcome are interchangeable. So the search only counts them, and uses
//!   one only before a read that finds nothing.

use crate::history::{Action, Operation};
use std::collections::{BTreeMap, HashMap};
use std::fmt;

/// How many operations of one key may be pending at a time. [`Slots`] has a bit for each.
const PENDING_MAX: u32 = u128::BITS;
/// How many configurations of one key the search follows before it gives up.
const CONFIGURATIONS_MAX: usize = 1 << 20;
/// How many operations an error message shows.
const SHOWN_MAX: usize = 24;

/// Why a history is not linearizable, or cannot be checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Violation {
    /// A read returned a value that was never written to its key.
    NeverWritten(Operation),
    /// A read returned before the write of its value was called.
    NotYetWritten { read: Operation, write: Operation },
    /// No order of the operations explains the result of `operation`, or of `operation` and the
    /// `later` read together. `around` has the operations at about the same time.
    Unexplained { operation: Operation, later: Option<Operation>, around: Vec<Operation> },
    /// The search gave up because of this limit.
    Undecided { operation: Operation, limit: &'static str },
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NeverWritten(read) => {
                write!(f, "the read returned a value that was never written: {read}")
            }
            Self::NotYetWritten { read, write } => {
                write!(f, "the read returned before its value was written: {read}, {write}")
            }
            Self::Unexplained { operation, later, around } => {
                write!(f, "no order of the operations explains {operation}")?;
                if let Some(later) = later {
                    write!(f, " and the later {later}")?;
                }
                f.write_str("; operations at about the same time:")?;
                around.iter().try_for_each(|operation| write!(f, "\n  {operation}"))
            }
            Self::Undecided { operation, limit } => {
                write!(f, "the search gave up at {operation}: too many {limit}")
            }
        }
    }
}

/// Checks a history. The order of the operations does not matter.
///
/// # Errors
///
/// See [`Violation`].
///
/// # Panics
///
/// If the history is invalid: a value is put twice on a key, or a read has no answer.
pub fn check(history: &[Operation]) -> Result<(), Violation> {
    let mut keys: BTreeMap<u32, Vec<&Operation>> = BTreeMap::new();
    for operation in history {
        keys.entry(operation.key).or_default().push(operation);
    }
    keys.values().try_for_each(|operations| Key::new(operations)?.search())
}

/// The content of a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Content {
    Nothing,
    Value(u64),
    /// The value of any mute put.
    Mute,
}

/// A set of pending operations, with one bit each.
type Slots = u128;

/// The possible configurations: the content, and the pending operations that took effect. The value
/// is the lowest number of deletes with unknown outcome that were needed.
type Configurations = HashMap<(Content, Slots), usize>;

#[derive(Clone, Copy)]
enum Kind {
    /// A put whose value is read.
    Put(u64),
    MutePut,
    Delete,
    /// A read that found this content.
    Read(Content),
}

/// An operation, with the time span in which it can take effect.
struct Timed<'a> {
    kind: Kind,
    called: u64,
    returned: u64,
    operation: &'a Operation,
}

/// The history of one key.
struct Key<'a> {
    operations: Vec<Timed<'a>>,
    /// The call times of the deletes with unknown outcome, in order.
    unknown_deletes: Vec<u64>,
    /// The number of reads that are not called yet, by value.
    uncalled_reads: HashMap<u64, usize>,
}

impl<'a> Key<'a> {
    fn new(operations: &[&'a Operation]) -> Result<Self, Violation> {
        let writes = writes(operations);
        let mut uncalled_reads: HashMap<u64, usize> = HashMap::new();
        let mut first_read: HashMap<u64, u64> = HashMap::new();
        for &read in operations {
            let Action::Read(Some(value)) = read.action else { continue };
            let Some(&write) = writes.get(&value) else {
                return Err(Violation::NeverWritten(read.clone()));
            };
            let returned = read.returned.expect("a read in a history has an answer");
            if returned < write.called {
                let (read, write) = (read.clone(), write.clone());
                return Err(Violation::NotYetWritten { read, write });
            }
            *uncalled_reads.entry(value).or_default() += 1;
            let first = first_read.entry(value).or_insert(returned);
            *first = returned.min(*first);
        }

        let mut unknown_deletes = Vec::new();
        let mut timed = Vec::new();
        for &operation in operations {
            let Operation { called, returned, .. } = *operation;
            let (kind, called, returned) = match (operation.action, returned) {
                (Action::Put(value), _) => match (first_read.get(&value), returned) {
                    (Some(&read), None) => (Kind::Put(value), called, read),
                    (Some(&read), Some(returned)) => (Kind::Put(value), called, returned.min(read)),
                    (None, Some(returned)) => (Kind::MutePut, called, returned),
                    (None, None) => continue,
                },
                (Action::Delete, Some(returned)) => (Kind::Delete, called, returned),
                (Action::Delete, None) => {
                    unknown_deletes.push(called);
                    continue;
                }
                (Action::Read(found), returned) => {
                    let returned = returned.expect("a read in a history has an answer");
                    match found {
                        Some(value) => {
                            let called = called.max(writes[&value].called);
                            (Kind::Read(Content::Value(value)), called, returned)
                        }
                        None => (Kind::Read(Content::Nothing), called, returned),
                    }
                }
            };
            timed.push(Timed { kind, called, returned, operation });
        }
        unknown_deletes.sort_unstable();
        Ok(Self { operations: timed, unknown_deletes, uncalled_reads })
    }

    fn search(mut self) -> Result<(), Violation> {
        let mut pending = Pending::default();
        let mut configurations = Configurations::from([((Content::Nothing, 0), 0)]);
        for (time, edge, at) in self.edges() {
            let Timed { kind, operation, .. } = self.operations[at];
            match edge {
                Edge::Call => {
                    let Some(slot) = pending.add(at, kind) else {
                        let limit = "pending operations";
                        return Err(Violation::Undecided { operation: operation.clone(), limit });
                    };
                    let Kind::Read(content) = kind else { continue };
                    if let Content::Value(value) = content {
                        *self.uncalled_reads.get_mut(&value).expect("`new` counted this read") -= 1;
                    }
                    configurations = take_effect(configurations, content, slot);
                }
                Edge::Return => {
                    let slot = pending.slot_of(at);
                    let explained = self.explain(&configurations, &pending, slot, time);
                    let explained = explained.ok_or_else(|| {
                        let limit = "configurations";
                        Violation::Undecided { operation: operation.clone(), limit }
                    })?;
                    if explained.is_empty() {
                        let later = self.later_read(&configurations, time);
                        let around = self.around(operation);
                        let operation = operation.clone();
                        return Err(Violation::Unexplained { operation, later, around });
                    }
                    pending.remove(at, kind);
                    configurations = forget(explained, slot);
                }
            }
        }
        Ok(())
    }

    /// Returns the calls and returns in the order of time. Calls come first if times are equal,
    /// because the operations overlap then.
    fn edges(&self) -> Vec<(u64, Edge, usize)> {
        let mut edges = Vec::with_capacity(2 * self.operations.len());
        for (at, operation) in self.operations.iter().enumerate() {
            edges.push((operation.called, Edge::Call, at));
            edges.push((operation.returned, Edge::Return, at));
        }
        edges.sort_unstable();
        edges
    }

    /// Lets pending writes take effect in every order until the operation in `slot` has taken
    /// effect.
    ///
    /// Returns all resulting configurations, or `None` if there are too many.
    fn explain(
        &self,
        from: &Configurations,
        pending: &Pending,
        slot: Slots,
        now: u64,
    ) -> Option<Configurations> {
        let mut explained = Configurations::new();
        let mut seen = from.clone();
        let mut left: Vec<((Content, Slots), usize)> =
            seen.iter().map(|(configuration, spent)| (*configuration, *spent)).collect();
        while let Some((configuration, spent)) = left.pop() {
            if seen.get(&configuration).is_some_and(|&least| least < spent) {
                continue;
            }
            if configuration.1 & slot != 0 {
                keep(&mut explained, configuration, spent);
                continue;
            }
            self.successors(configuration, spent, pending, slot, now, |next, spent| {
                if keep(&mut seen, next, spent) {
                    left.push((next, spent));
                }
            });
            if seen.len() > CONFIGURATIONS_MAX {
                return None;
            }
        }
        Some(explained)
    }

    /// Finds the configurations after one more write.
    fn successors(
        &self,
        (content, done): (Content, Slots),
        spent: usize,
        pending: &Pending,
        slot: Slots,
        now: u64,
        mut found: impl FnMut((Content, Slots), usize),
    ) {
        if let Content::Value(value) = content
            && self.uncalled_reads[&value] > 0
        {
            return;
        }
        // Mute puts take effect just before this write, and reads of its value just after it.
        let after = |content, wrote: Slots| {
            let reads = pending.reads.get(&content).copied().unwrap_or_default();
            (content, done | wrote | pending.mute_puts | reads)
        };
        for &(put, value) in &pending.puts {
            if done & put == 0 {
                found(after(Content::Value(value), put), spent);
            }
        }
        for delete in bits(pending.deletes & !done) {
            found(after(Content::Nothing, delete), spent);
        }
        if pending.mute_puts & slot != 0 {
            found(after(Content::Mute, 0), spent);
        }
        let reads_of_nothing = pending.reads.get(&Content::Nothing).copied().unwrap_or_default();
        if content != Content::Nothing && reads_of_nothing & !done != 0 {
            let called = self.unknown_deletes.partition_point(|&called| called <= now);
            if spent < called {
                found(after(Content::Nothing, 0), spent + 1);
            }
        }
    }

    /// Returns the next read of a value that the register may have now.
    fn later_read(&self, configurations: &Configurations, now: u64) -> Option<Operation> {
        let held = |timed: &&Timed<'_>| match timed.kind {
            Kind::Read(content) => configurations.keys().any(|(held, _)| *held == content),
            _ => false,
        };
        let later = self.operations.iter().filter(held).filter(|timed| timed.called > now);
        later.min_by_key(|timed| timed.called).map(|timed| timed.operation.clone())
    }

    /// Returns the operations around this one, in the order of their calls.
    fn around(&self, operation: &Operation) -> Vec<Operation> {
        let mut around: Vec<_> = self.operations.iter().map(|timed| timed.operation).collect();
        around.sort_by_key(|other| (other.returned.unwrap_or(u64::MAX), other.called));
        let at = around.iter().position(|other| *other == operation).unwrap_or_default();
        let begin = at.saturating_sub(SHOWN_MAX * 2 / 3);
        let end = around.len().min(begin + SHOWN_MAX);
        let mut around: Vec<_> = around[begin..end].iter().map(|&other| other.clone()).collect();
        around.sort_by_key(|other| other.called);
        around
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Edge {
    Call,
    Return,
}

/// The operations that have been called and have not returned.
#[derive(Default)]
struct Pending {
    slots: HashMap<usize, Slots>,
    taken: Slots,
    /// The puts whose values are read.
    puts: Vec<(Slots, u64)>,
    mute_puts: Slots,
    deletes: Slots,
    reads: HashMap<Content, Slots>,
}

impl Pending {
    /// Adds an operation. Returns `None` if there is no free slot.
    fn add(&mut self, at: usize, kind: Kind) -> Option<Slots> {
        let free = (!self.taken).trailing_zeros();
        if free == PENDING_MAX {
            return None;
        }
        let slot = 1 << free;
        self.taken |= slot;
        self.slots.insert(at, slot);
        match kind {
            Kind::Put(value) => self.puts.push((slot, value)),
            Kind::MutePut => self.mute_puts |= slot,
            Kind::Delete => self.deletes |= slot,
            Kind::Read(content) => *self.reads.entry(content).or_default() |= slot,
        }
        Some(slot)
    }

    fn slot_of(&self, at: usize) -> Slots {
        self.slots[&at]
    }

    fn remove(&mut self, at: usize, kind: Kind) {
        let slot = self.slots.remove(&at).expect("it was pending");
        self.taken &= !slot;
        match kind {
            Kind::Put(_) => self.puts.retain(|(put, _)| *put != slot),
            Kind::MutePut => self.mute_puts &= !slot,
            Kind::Delete => self.deletes &= !slot,
            Kind::Read(content) => {
                let reads = self.reads.get_mut(&content).expect("it was pending");
                *reads &= !slot;
                if *reads == 0 {
                    self.reads.remove(&content);
                }
            }
        }
    }
}

fn writes<'a>(operations: &[&'a Operation]) -> HashMap<u64, &'a Operation> {
    let mut writes = HashMap::new();
    for &operation in operations {
        if let Action::Put(value) = operation.action {
            let other = writes.insert(value, operation);
            assert!(other.is_none(), "{value} is put twice on key {}", operation.key);
        }
    }
    writes
}

/// Adds a configuration. Returns false if the configuration is already known with as few deletes or
/// fewer.
fn keep(known: &mut Configurations, configuration: (Content, Slots), spent: usize) -> bool {
    match known.get_mut(&configuration) {
        Some(least) if *least <= spent => false,
        Some(least) => {
            *least = spent;
            true
        }
        None => {
            known.insert(configuration, spent);
            true
        }
    }
}

/// Lets a read take effect in all configurations with the content that it found.
fn take_effect(configurations: Configurations, found: Content, slot: Slots) -> Configurations {
    let reads = |((content, done), spent)| {
        let done = if content == found { done | slot } else { done };
        ((content, done), spent)
    };
    configurations.into_iter().map(reads).collect()
}

/// Frees the slot of an operation that has taken effect in every configuration.
fn forget(configurations: Configurations, slot: Slots) -> Configurations {
    let mut left = Configurations::with_capacity(configurations.len());
    for ((content, done), spent) in configurations {
        keep(&mut left, (content, done & !slot), spent);
    }
    left
}

fn bits(mut slots: Slots) -> impl Iterator<Item = Slots> {
    std::iter::from_fn(move || {
        let lowest = slots.isolate_lowest_one();
        slots &= !lowest;
        (lowest != 0).then_some(lowest)
    })
}
