//! One real member with much data: how it is filled, and how long it takes to restart.

use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, io};

use raftwire_mvcc::messages::{RangeRequest, RangeResponse};
use tokio::time::{sleep, timeout};

use crate::bench::error::{BenchError, TrialError};
use crate::bench::objects::{OBJECT_BYTES, Objects, PREFIX, PREFIX_END, key};
use crate::bench::process::Contender;
use crate::bench::report::row::{CPU, FIRST_READ, MEMORY, Row};
use crate::bench::room::expect_room_for_data;
use crate::bench::scratch::Scratch;
use crate::grpc::Channel;
use crate::member::usage::{MemoryWatch, Usage};
use crate::member::{self, Program};

/// Transactions with this many objects fill a member faster than single puts.
pub(super) const BATCH_OBJECTS: usize = 16;
/// The last objects are put one by one, so that a restart finds the log of an ordinary member.
/// This is more than twice the distance of etcd's snapshots.
const SINGLE_OBJECTS: usize = 25_000;

const START_TIME_MAX: Duration = Duration::from_secs(900);
const START_PAUSE: Duration = Duration::from_millis(2);

/// What happens to a member's files in the page cache before a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cache {
    Kept,
    Emptied,
}

/// Takes the files below a folder out of the page cache.
fn empty_cache(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return fs::read_dir(path)?.try_for_each(|entry| empty_cache(&entry?.path()));
    }
    let file = fs::File::open(path)?;
    // The system keeps dirty pages.
    file.sync_all()?;
    Ok(rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed)?)
}

/// A cluster of one member.
#[derive(Debug)]
pub(super) struct Member {
    program: Program,
    pub(super) server: member::Member,
    pub(super) objects: Objects,
    // Dropped after the process has ended.
    pub(super) scratch: Scratch,
}

impl Member {
    /// Prepares a member with its data inside `folder`.
    pub(super) fn new(
        contender: &Contender,
        folder: &Path,
        objects: Objects,
    ) -> Result<Self, BenchError> {
        // The database needs whole pages for each object, and the log may hold all objects too.
        let room_bytes = 3 * objects.count() as u64 * u64::from(OBJECT_BYTES);
        expect_room_for_data(folder, 1, room_bytes)?;
        let scratch = Scratch::inside(folder)?;
        let quota = format!("--quota-backend-bytes={}", room_bytes + (2 << 30));
        let founders = member::Member::founders(1, scratch.path(), "http", &[quota]);
        let server = founders.map_err(|source| BenchError::io("a free port", source))?.remove(0);
        Ok(Self { program: contender.as_member(), server, objects, scratch })
    }

    /// Starts the member, and stores all objects.
    pub(super) async fn fill(&self) -> Result<Channel, TrialError> {
        self.server.start(&self.program)?;
        let (channel, _) = self.first_read().await?;
        let count = self.objects.count();
        let batched = count.saturating_sub(SINGLE_OBJECTS);
        self.objects.write(&channel, 0..batched, 1, BATCH_OBJECTS).await?;
        self.objects.write(&channel, batched..count, 1, 1).await?;
        Ok(channel)
    }

    /// Kills the member and starts it again, several times. Adds the figures to `row`.
    pub(super) async fn restart(
        &self,
        repetitions: u32,
        cache: Cache,
        row: &mut Row,
    ) -> Result<(), TrialError> {
        let last = self.objects.count() - 1;
        let (mut channel, _) = self.first_read().await?;
        let mut trials = Vec::new();
        for _ in 0..repetitions {
            // The first read must return this put, which the member has only in its log so far.
            self.objects.put(&mut channel.method("KV/Put")?, last).await?;
            self.server.kill();
            if cache == Cache::Emptied {
                let emptied = empty_cache(&self.scratch.path().join(member::Member::data_dir(1)));
                emptied.map_err(|error| format!("cannot empty the page cache: {error}"))?;
            }
            let began = Instant::now();
            let process = self.server.start(&self.program)?;
            let memory = MemoryWatch::start(vec![process]);
            let read;
            (channel, read) = self.first_read().await?;
            let ms = began.elapsed().as_secs_f64() * 1e3;
            let cpu_us = Usage::of(process)?.since(&Usage::default()).cpu_us;
            let pair = read.kvs.into_iter().next();
            let pair = pair.ok_or_else(|| TrialError::Wrong("the last put is lost".to_owned()))?;
            self.objects.expect(pair, last)?;
            self.expect_all(&channel).await?;
            trials.push([ms, cpu_us, memory.end()?[0] as f64]);
        }
        row.samples = repetitions.into();
        for (at, measure) in [&FIRST_READ, &CPU, &MEMORY].into_iter().enumerate() {
            row.set(measure, trials.iter().map(|trial| trial[at]));
        }
        Ok(())
    }

    /// Tries a linearizable read of the last object until the member answers it.
    async fn first_read(&self) -> Result<(Channel, RangeResponse), String> {
        let request =
            RangeRequest { key: key(self.objects.count() - 1).into(), ..Default::default() };
        let read = async {
            loop {
                if let Ok(channel) = Channel::connect(self.server.addresses.clients).await
                    && let Ok(response) = channel.ask("KV/Range", &request).await
                {
                    return Ok((channel, response));
                }
                self.server.expect_alive()?;
                sleep(START_PAUSE).await;
            }
        };
        let read = timeout(START_TIME_MAX, read).await;
        read.unwrap_or_else(|_| Err(format!("the member answers no read after {START_TIME_MAX:?}")))
    }

    async fn expect_all(&self, channel: &Channel) -> Result<(), TrialError> {
        let (key, range_end) = (PREFIX.into(), PREFIX_END.into());
        let request = RangeRequest { key, range_end, count_only: true, ..Default::default() };
        let RangeResponse { count, .. } = channel.ask("KV/Range", &request).await?;
        if usize::try_from(count) == Ok(self.objects.count()) {
            return Ok(());
        }
        Err(TrialError::Wrong(format!("{count} of {} objects are left", self.objects.count())))
    }
}
