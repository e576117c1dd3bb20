//! Computes what the clients have seen from the record of their writes.

use super::WRITE_BYTES;
use super::clients::{Role, Write};
use crate::judge::Seen;
use crate::trace::trace;
use std::collections::{BTreeMap, BTreeSet};

/// The writes after the warm-up.
pub(super) struct History<'a> {
    pub(super) writes: &'a [Write],
    pub(super) first_number: usize,
    pub(super) end_ms: u64,
    /// Whether all writes at one node count as those of one client. Otherwise only a burst has an order.
    pub(super) is_one_client_per_node: bool,
}

impl History<'_> {
    pub(super) fn seen(&self) -> Seen {
        let longest_wait_ms = self.longest_wait_ms();
        let landing_ms = |it: &Write| Some(it.landing?.0 - it.begin_ms);
        let late_ms = |it: &Write| it.landing?.0.checked_sub(it.given_up_ms()?);
        let beside = || self.writes.iter().filter(|it| it.request.role == Role::Beside);
        let wait_ms = |it: &Write| Some(it.result?.0 - it.begin_ms);
        let forwarded = self.writes.iter().filter(|it| !it.is_at_leader);
        Seen {
            failed_writes: self.failed(),
            longest_wait_ms,
            // Otherwise a network would look fast because it loses its slow writes.
            landing_ms: self.writes.iter().filter_map(landing_ms).fold(longest_wait_ms, u64::max),
            late_ms: self.writes.iter().filter_map(late_ms).max().unwrap_or(0),
            late_forwarded_ms: forwarded.filter_map(late_ms).max().unwrap_or(0),
            overtaken: self.overtaken(),
            old_values: self.old_values(),
            repeats: self.repeats(),
            failed_beside: beside().filter(|it| it.has_failed()).count() as u64,
            wait_beside_ms: beside().filter_map(wait_ms).max().unwrap_or(0),
        }
    }

    /// Adds up the writes that are larger than a steady one.
    pub(super) fn large_bytes(&self, counts: fn(&Write) -> bool) -> u64 {
        let sizes = self.writes.iter().filter(|it| counts(it)).map(|it| it.request.bytes);
        sizes.filter(|it| *it > WRITE_BYTES).sum::<usize>() as u64
    }

    fn numbered(&self) -> impl DoubleEndedIterator<Item = (usize, &Write)> {
        self.writes.iter().enumerate().map(|(index, it)| (self.first_number + index, it))
    }

    /// Counts the clients whose last attempt has failed.
    fn failed(&self) -> u64 {
        let last_attempts = self.numbered().map(|(number, it)| match it.request.role {
            Role::Repeat { first } | Role::Newer { first } => (first, it.has_failed()),
            _ => (number, it.has_failed()),
        });
        BTreeMap::from_iter(last_attempts).into_values().map(u64::from).sum()
    }

    /// Returns the longest time from a write until it, or a later one of its node and group, has succeeded.
    fn longest_wait_ms(&self) -> u64 {
        let (mut next_success, mut longest) = (BTreeMap::new(), 0);
        for write in self.writes.iter().rev() {
            let session = (write.node, write.request.group, write.left_ms);
            let end_ms =
                next_success.entry(session).or_insert_with(|| write.left_ms.unwrap_or(self.end_ms));
            if let Some((ms, true)) = write.result {
                *end_ms = ms.min(*end_ms);
            }
            longest = longest.max(end_ms.saturating_sub(write.begin_ms));
        }
        longest
    }

    /// Counts the writes that are applied after a later write of the same client.
    fn overtaken(&self) -> u64 {
        let (mut least_later, mut count) = (BTreeMap::new(), 0);
        for (number, write) in self.numbered().rev() {
            let Some((_, position)) = write.landing else { continue };
            let burst = match write.request.role {
                _ if self.is_one_client_per_node => None,
                Role::InBurst { first } => Some(first),
                _ => continue,
            };
            let client = (write.node, write.request.group, write.left_ms, burst);
            let least = least_later.entry(client).or_insert(position);
            if *least < position {
                trace!("write {number} at node {} was overtaken", write.node);
                count += 1;
            }
            *least = position.min(*least);
        }
        count
    }

    /// Counts the writes that are applied after the newer value of their client.
    fn old_values(&self) -> u64 {
        let is_replaced = |newer: &&Write| {
            let Role::Newer { first } = newer.request.role else { return false };
            let old = first.checked_sub(self.first_number).and_then(|it| self.writes[it].landing);
            old.zip(newer.landing).is_some_and(|(old, newer)| old.1 > newer.1)
        };
        self.writes.iter().filter(is_replaced).count() as u64
    }

    /// Counts the attempts that are applied although another attempt of the same write is applied too.
    fn repeats(&self) -> u64 {
        let landed = self.numbered().filter(|(_, it)| it.landing.is_some());
        let firsts = Vec::from_iter(landed.map(|(number, it)| match it.request.role {
            Role::Repeat { first } => first,
            _ => number,
        }));
        (firsts.len() - BTreeSet::from_iter(&firsts).len()) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::super::clients::Request;
    use super::*;

    /// Each write begins at 0, and ends at 1000. It lands after as many seconds as its position says.
    fn seen(writes: &[(Role, bool, Option<usize>)]) -> Seen {
        let writes = Vec::from_iter(writes.iter().map(|&(role, is_ok, position)| Write {
            request: Request { role, ..Request::default() },
            result: Some((1000, is_ok)),
            landing: position.map(|it| (1000 * it as u64, it)),
            ..Write::default()
        }));
        History { writes: &writes, first_number: 0, end_ms: 1000, is_one_client_per_node: false }
            .seen()
    }

    #[test]
    fn counts_overtaken_writes_only_within_a_burst() {
        let overtaken = |role| seen(&[2, 1, 0, 3].map(|it| (role, true, Some(it)))).overtaken;
        assert_eq!((overtaken(Role::InBurst { first: 0 }), overtaken(Role::Single)), (2, 0));
    }

    #[test]
    fn a_repeat_counts_only_if_another_attempt_is_applied_too() {
        let repeat = (Role::Repeat { first: 0 }, true, Some(1));
        let [lost, kept] = [None, Some(0)].map(|it| seen(&[(Role::Single, false, it), repeat]));
        assert_eq!((lost.repeats, kept.repeats, lost.failed_writes), (0, 1, 0));
    }

    #[test]
    fn an_old_value_counts_only_if_it_lands_after_the_newer_one() {
        let newer = (Role::Newer { first: 0 }, true, Some(1));
        let [early, late] = [0, 8].map(|it| seen(&[(Role::Single, false, Some(it)), newer]));
        assert_eq!((early.old_values, early.late_ms), (0, 0));
        assert_eq!((late.old_values, late.late_ms, late.landing_ms), (1, 7000, 8000));
    }
}
