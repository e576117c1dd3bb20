//! The latency of puts at a fixed rate, while one member is quiet, compacts, or sends a snapshot.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use hdrhistogram::Histogram;
use prost::Message;
use raftwire_etcd::messages::{SnapshotRequest, SnapshotResponse};

use super::member::{BATCH_OBJECTS, Member};
use crate::bench::error::TrialError;
use crate::bench::objects::{OBJECT_BYTES, Objects};
use crate::bench::report::row::{
    DURING_COMPACTION, DURING_FIRST_COMPACTION, DURING_SNAPSHOT, MAX, P50, P99, QUIET, Row, UPKEEP,
};
use crate::bench::schedule::{Schedule, latencies, record};
use crate::bench::server::runtime;
use crate::bench::trial::{FEW_SAMPLES_BEYOND_MIN, Plan};
use crate::grpc::{Channel, frame};

pub(super) const PUTS_PER_SECOND: u64 = 2000;
pub(super) const CLIENTS: usize = 64;

/// Before a compaction, one in this many objects gets a new version.
const REPLACED_ONE_IN: usize = 20;

/// Too few puts give no p99. So a short compaction or snapshot gets up to this many times the planned repetitions.
const REPETITIONS_FACTOR_MAX: u32 = 5;

/// What the member does beside the puts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Upkeep {
    Nothing,
    /// The first compaction after a start hashes the whole file. The member has only one.
    FirstCompaction,
    Compaction,
    Snapshot,
}

impl Upkeep {
    pub(super) const ALL: [Self; 4] =
        [Self::Nothing, Self::FirstCompaction, Self::Compaction, Self::Snapshot];

    pub(super) fn operation(self) -> &'static str {
        match self {
            Self::Nothing => QUIET,
            Self::FirstCompaction => DURING_FIRST_COMPACTION,
            Self::Compaction => DURING_COMPACTION,
            Self::Snapshot => DURING_SNAPSHOT,
        }
    }

    /// Adds the latencies of the puts of all repetitions to `row`.
    pub(super) async fn measure(
        self,
        member: &Member,
        channel: &Channel,
        plan: &Plan,
        row: &mut Row,
    ) -> Result<(), TrialError> {
        let objects = &member.objects;
        let latencies = RefCell::new(latencies());
        let has_p99 = || latencies.borrow().len() as f64 * 0.01 >= FEW_SAMPLES_BEYOND_MIN;
        let mut times_ms = Vec::new();
        for repetition in 0..REPETITIONS_FACTOR_MAX * plan.repetitions {
            let is_enough = match self {
                Self::Nothing => repetition >= plan.repetitions,
                Self::FirstCompaction => repetition > 0,
                Self::Compaction | Self::Snapshot => repetition >= plan.repetitions && has_p99(),
            };
            if is_enough {
                break;
            }
            if matches!(self, Self::FirstCompaction | Self::Compaction) {
                objects.write(channel, 0..objects.count(), REPLACED_ONE_IN, BATCH_OBJECTS).await?;
            }
            // The member first finishes what earlier writes have left to do.
            tokio::time::sleep(plan.budget / 5).await;
            let revision = objects.revision();
            let upkeep = async {
                match self {
                    Self::Nothing => tokio::time::sleep(plan.budget).await,
                    Self::FirstCompaction | Self::Compaction => channel.compact(revision).await?,
                    Self::Snapshot => {
                        download(member.server.addresses.clients, objects.count()).await?
                    }
                }
                Ok(())
            };
            let seed = plan.seed.wrapping_add(repetition.into());
            let took = put_during(upkeep, objects, channel, seed, &latencies).await?;
            times_ms.push(took.as_secs_f64() * 1e3);
        }
        let us = |part| latencies.borrow().value_at_quantile(part) as f64 / 1e3;
        row.samples = latencies.borrow().len();
        row.set(&P50, [us(0.5)]);
        row.set(&P99, has_p99().then(|| us(0.99)));
        row.set(&MAX, [us(1.0)]);
        if self != Self::Nothing {
            row.set(&UPKEEP, times_ms);
        }
        Ok(())
    }
}

/// Makes all puts that are due while `upkeep` runs. Returns how long it ran.
async fn put_during(
    upkeep: impl Future<Output = Result<(), TrialError>>,
    objects: &Objects,
    channel: &Channel,
    seed: u64,
    latencies: &RefCell<Histogram<u64>>,
) -> Result<Duration, TrialError> {
    let schedule = Schedule::new(Duration::MAX, PUTS_PER_SECOND)?;
    let ended = Cell::new(None);
    let client = async |at: usize| {
        let mut put = channel.method("KV/Put")?;
        let mut rng = fastrand::Rng::with_seed(seed ^ ((at as u64) << 32));
        // A put that was due counts, even if a stalled member delays it beyond the end.
        while let Some(due) = schedule.next(schedule.began).await?
            && ended.get().is_none_or(|ended| due <= ended)
        {
            // No two clients put the same object.
            let number = at + CLIENTS * rng.usize(..objects.count() / CLIENTS);
            objects.put(&mut put, number).await?;
            record(&mut latencies.borrow_mut(), due.elapsed());
        }
        Ok::<_, TrialError>(())
    };
    let upkeep = async {
        upkeep.await?;
        ended.set(Some(Instant::now()));
        Ok(schedule.began.elapsed())
    };
    Ok(tokio::try_join!(try_join_all((0..CLIENTS).map(&client)), upkeep)?.1)
}

/// Receives a snapshot and discards it. This has a thread of its own, so that it delays no client.
async fn download(member: SocketAddr, objects: usize) -> Result<(), TrialError> {
    let receive = async move {
        let mut snapshot = Channel::connect(member).await?.method("Maintenance/Snapshot")?;
        let mut call = snapshot.open(frame(&SnapshotRequest {}), true).await?;
        let mut bytes = 0;
        loop {
            let response = SnapshotResponse::decode(call.next().await?)?;
            bytes += response.blob.len();
            if response.remaining_bytes == 0 {
                break;
            }
        }
        if bytes < objects * OBJECT_BYTES as usize {
            return Err(TrialError::Wrong(format!(
                "a snapshot of {objects} objects has {bytes} bytes"
            )));
        }
        Ok(())
    };
    let thread = move || runtime().map_err(|error| error.to_string())?.block_on(receive);
    tokio::task::spawn_blocking(thread).await.map_err(|error| error.to_string())?
}
