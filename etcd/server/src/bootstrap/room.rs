//! Waits until a full disk has free space again.
//!
//! The member then restarts. It never retries the failed write, because the operating system may have
//! dropped earlier writes.

use super::data_dir::{snap_dir, wal_dir};
use super::ports::Ports;
use crate::config::Config;
use crate::member::health::Sickness;
use raftwire_storage::wal::SEGMENT_BYTES;
use std::io;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The free space that one commit of the database usually needs.
const COMMIT_BYTES: u64 = 4 << 20;

/// The time between two checks of the free space.
const PERIOD: Duration = Duration::from_millis(500);
/// The longest pause before the first check of the free space.
///
/// The pause doubles if the disk is soon full again. The number of free bytes can mislead, because it
/// shows neither a user's quota nor a lack of inodes.
const PAUSE_MAX: Duration = Duration::from_secs(16);
/// The pause stops doubling and is reset if the disk was not full for this long.
const MEMORY: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct SpaceWaiter {
    /// When the last wait ended, and its pause.
    last: Option<(Instant, Duration)>,
}

impl SpaceWaiter {
    /// Tells the operator how [`wait`](Self::wait) will end.
    pub(super) fn outlook(config: &Config) -> String {
        if has_probes(config) {
            return "The member then starts again by itself".to_owned();
        }
        format!(
            "Without --listen-metrics-urls, the member waits only {} s for room. After that it \
            exits, and you or its service manager must start it again",
            PAUSE_MAX.as_secs()
        )
    }

    /// Answers probes until the disk has enough free space for a restart.
    ///
    /// A member without a port for metrics cannot show that it waits. It gives up after [`PAUSE_MAX`], so that its
    /// service manager reports the failure, as it does for etcd.
    pub(super) async fn wait(&mut self, config: &Config) -> io::Result<()> {
        // The peer port stays closed, because a member that waits for disk space answers no peer.
        let ports = Ports::open_stopped(config, false).map_err(io::Error::other)?;
        let _answering = ports.answer_probes(Some(Sickness::FullDisk))?;
        let recent = self.last.filter(|(end, _)| end.elapsed() < MEMORY);
        let pause = recent.map_or(PERIOD, |(_, pause)| (2 * pause).min(PAUSE_MAX));
        sleep(pause).await;
        let (wal, snap) = (wal_dir(config), snap_dir(config));
        let begin = Instant::now();
        let has_probes = has_probes(config);
        loop {
            let is_late = begin.elapsed() + pause >= PAUSE_MAX;
            // A small disk may never have room for another segment, and the member may not need one for long.
            let for_log = if is_late && has_probes { 0 } else { SEGMENT_BYTES };
            if config.world.free_bytes(&wal)? >= for_log + COMMIT_BYTES
                && config.world.free_bytes(&snap)? >= COMMIT_BYTES
            {
                break;
            }
            if is_late && !has_probes {
                return Err(io::Error::other("a longer wait needs --listen-metrics-urls"));
            }
            sleep(PERIOD).await;
        }
        self.last = Some((Instant::now(), pause));
        Ok(())
    }
}

fn has_probes(config: &Config) -> bool {
    !config.ports.listen_metrics_urls.is_empty()
}
