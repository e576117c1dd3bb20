//! The memory and the threads that the requests to one member may take.

mod watch_queues;

use super::permits::Permits;
use crate::config::Resources;
use crate::mutex::lock;
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use watch_queues::WatchQueues;

pub(crate) use tokio::sync::OwnedSemaphorePermit as Permit;

/// With this memory limit or a higher one, the budgets have their full size: about half of this limit.
const FULL_MEMORY_BYTES: u64 = 3 << 30;
/// The budgets shrink to an eighth at most. With less, usual clients would be refused.
const DIVISOR_MAX: u32 = 8;

/// How many long responses a connection may have.
const CONNECTION_RESPONSES: u32 = 32;

/// How many results of disk reads may wait for one connection to take them. Each has up to 2 MiB.
const CONNECTION_COLD_READS: u32 = 8;

/// For how long after a refused range its memory counts as scarce. Connections look for that every 3 s.
const REFUSAL_TIME: Duration = Duration::from_secs(5);

/// The budgets of a member.
#[derive(Debug)]
pub(crate) struct Budgets {
    /// The size of each of the three parts of the HTTP/2 server's budget.
    pub(crate) message_bytes: usize,
    /// The bytes of the large requests that are on their way through the log.
    ///
    /// A leader with 128 MiB of entries in memory drops forwarded requests, and their clients would time out.
    pub(super) large_bytes: Allowance,
    /// Limits the bytes of the lost requests that the member sends to the next leader.
    ///
    /// Without this limit, the repeated requests could fill a slow link, and new requests would time out.
    /// etcd needs no such limit, because it never repeats a request.
    pub(super) repeated_bytes: Allowance,
    /// The bytes of the large requests that may stay open for any time.
    pub(crate) lasting_bytes: Allowance,
    /// The operations and conditions of the open transactions. Each takes up to 512 bytes.
    pub(crate) txn_parts: Allowance,
    /// The MiB of the long responses that are read at once.
    pub(crate) range_mib: Allowance,
    /// The long responses that are read in parts. Each takes 256 KiB, and one more value.
    pub(crate) ranges_in_parts: Allowance,
    /// The events for clients that do not read their watches.
    pub(crate) watch_queues: WatchQueues,
    /// For long ranges. The other processors serve short requests.
    pub(crate) long_reads: Permits,
    /// For short reads that miss the page cache.
    pub(crate) cold_reads: Permits,
    /// Lets one thread at a time wait for the store's lock while a slow write holds it.
    pub(super) lock_waits: Permits,
    /// For hashes, which read the whole database.
    pub(crate) hashes: Permits,
    /// For passwords and signatures. Half of the processors stay free for other requests.
    pub(crate) passwords: Permits,
    /// For the conversion of long messages from and to JSON.
    pub(crate) conversions: Permits,
    /// When a range was last refused for lack of memory.
    range_refused: Mutex<Option<Instant>>,
}

impl Budgets {
    /// Returns budgets that fit the machine. They halve with its memory.
    pub(crate) fn new(resources: &Resources) -> Self {
        let divisor = FULL_MEMORY_BYTES.div_ceil(resources.memory_bytes.unwrap_or(u64::MAX).max(1));
        let divisor =
            u32::try_from(divisor).unwrap_or(u32::MAX).min(DIVISOR_MAX).next_power_of_two();
        Self {
            message_bytes: (256 << 20) / divisor as usize,
            large_bytes: Allowance::new(16 << 20),
            repeated_bytes: Allowance::new(256 << 10),
            lasting_bytes: Allowance::new((32 << 20) / divisor),
            txn_parts: Allowance::new((1 << 17) / divisor),
            range_mib: Allowance::new(512 / divisor),
            ranges_in_parts: Allowance::new(256 / divisor),
            watch_queues: WatchQueues::new((128 << 20) / divisor as usize),
            // Each takes up to half of `range_mib` while it reads.
            long_reads: Permits::new(2),
            cold_reads: Permits::new(16),
            lock_waits: Permits::new(1),
            hashes: Permits::new(1),
            passwords: Permits::new((resources.processors / 2).max(1)),
            conversions: Permits::new(1),
            range_refused: Mutex::default(),
        }
    }

    /// Records that a range was refused for lack of memory.
    pub(crate) fn note_refused_range(&self) {
        *lock(&self.range_refused) = Some(Instant::now());
    }

    /// Returns whether long responses lack memory, or will soon.
    pub(crate) fn lack_room_for_responses(&self) -> bool {
        let refused = *lock(&self.range_refused);
        refused.is_some_and(|at| at.elapsed() < REFUSAL_TIME)
            || [&self.range_mib, &self.ranges_in_parts]
                .iter()
                .any(|budget| budget.free.available_permits() < budget.size as usize / 4)
    }

    /// Returns whether large writes or transactions wait for room.
    pub(crate) fn lack_room_for_writes(&self) -> bool {
        self.large_bytes.is_used_up() || self.txn_parts.is_used_up()
    }

    /// Returns the share of a new connection.
    pub(crate) fn share(&self) -> Share {
        let responses = Allowance::new(CONNECTION_RESPONSES.min(self.ranges_in_parts.size / 4));
        Share {
            remote: ClientAddress(None),
            responses,
            cold_reads: Allowance::new(CONNECTION_COLD_READS),
            txn_parts: Allowance::new(self.txn_parts.size / 4),
        }
    }
}

/// What one connection may take of the budgets, so that it cannot keep other clients waiting.
#[derive(Debug)]
pub(crate) struct Share {
    pub(crate) remote: ClientAddress,
    /// Its long responses.
    pub(crate) responses: Allowance,
    /// Its short reads that wait for the disk, until the connection has collected their results.
    pub(crate) cold_reads: Allowance,
    /// The operations and conditions of its open transactions.
    pub(crate) txn_parts: Allowance,
}

impl Share {
    pub(crate) const fn set_address(&mut self, address: Option<SocketAddr>) {
        self.remote = ClientAddress(address);
    }
}

/// The address of a client, to name it in warnings.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientAddress(Option<SocketAddr>);

impl fmt::Display for ClientAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(address) => address.fmt(f),
            None => f.write_str("a local client"),
        }
    }
}

/// A limit on bytes or items. A request for more than the whole allowance takes all of it.
#[derive(Clone, Debug)]
pub(crate) struct Allowance {
    pub(crate) size: u32,
    free: Arc<Semaphore>,
}

impl Allowance {
    fn new(size: u32) -> Self {
        Self { size, free: Arc::new(Semaphore::new(size as usize)) }
    }

    /// Waits until `amount` is free, and takes it. Dropping the permit frees it again.
    pub(crate) async fn take(&self, amount: usize) -> Option<Permit> {
        self.free.clone().acquire_many_owned(self.permits(amount)).await.ok()
    }

    /// Takes an amount if that needs no wait.
    pub(crate) fn try_take(&self, amount: usize) -> Option<Permit> {
        self.free.clone().try_acquire_many_owned(self.permits(amount)).ok()
    }

    /// Returns whether nothing is free. That is always so while a request waits.
    pub(crate) fn is_used_up(&self) -> bool {
        self.free.available_permits() == 0
    }

    fn permits(&self, amount: usize) -> u32 {
        u32::try_from(amount).unwrap_or(u32::MAX).min(self.size)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_memory(mib: Option<u64>) -> Budgets {
        Budgets::new(&Resources { processors: 2, memory_bytes: mib.map(|mib| mib << 20) })
    }

    #[test]
    fn the_budgets_take_at_most_half_of_the_memory() {
        let sum_mib = |mib| {
            let it = with_memory(mib);
            let bytes = 3 * it.message_bytes as u64
                + u64::from(it.large_bytes.size + it.lasting_bytes.size + 512 * it.txn_parts.size)
                + (u64::from(it.range_mib.size + it.ranges_in_parts.size / 4) << 20);
            bytes >> 20
        };
        assert_eq!([None, Some(3072), Some(3071), Some(0)].map(sum_mib), [1456, 1456, 736, 196]);
        for mib in (400..8000).step_by(16) {
            assert!(sum_mib(Some(mib)) <= mib / 2, "{mib}");
        }
    }

    #[test]
    fn a_connection_has_a_quarter_of_the_parts() {
        let budgets = with_memory(None);
        let share = budgets.share();
        let all = share.txn_parts.try_take(usize::MAX).unwrap();
        assert_eq!(all.num_permits(), budgets.txn_parts.size as usize / 4);
        assert!(share.txn_parts.try_take(1).is_none());
        assert!(budgets.share().txn_parts.try_take(1).is_some());
        drop(all);
        assert!(share.txn_parts.try_take(1).is_some());
    }
}
