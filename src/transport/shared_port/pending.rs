//! Limits the connections that a shared listener has accepted, and that nobody has taken yet.
//!
//! A peer may wait behind clients in the system's queue, so the listener accepts ahead of the application. But each accepted
//! connection takes a file, and one in that queue does not. So the listener accepts ahead only while the process can spare files.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

/// How long a full listener waits for the first bytes of a connection. Otherwise a few silent clients would block the port.
const PATIENCE: Duration = Duration::from_millis(100);

/// How often a full listener checks whether the process has closed other files.
const CHECK_PERIOD: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct PendingConnections {
    count: AtomicUsize,
    left: Notify,
    is_full: watch::Sender<bool>,
}

/// Counts a connection until the transport or the application has taken it.
#[derive(Debug)]
pub(super) struct PendingGuard(Arc<PendingConnections>);

impl PendingConnections {
    /// Waits until the listener may accept a connection. `has_room` gets the number of those that wait.
    pub(super) async fn wait_for_room(&self, has_room: impl Fn(usize) -> bool) {
        loop {
            let count = self.count.load(Relaxed);
            // Accept a second connection even if few files are left. Otherwise one waiting client would block all peers.
            let is_full = count > 1 && !has_room(count);
            self.is_full
                .send_if_modified(|was_full| std::mem::replace(was_full, is_full) != is_full);
            if !is_full {
                return;
            }
            let _ = timeout(CHECK_PERIOD, self.left.notified()).await;
        }
    }

    pub(super) fn enter(self: &Arc<Self>) -> PendingGuard {
        self.count.fetch_add(1, Relaxed);
        PendingGuard(self.clone())
    }
}

impl PendingGuard {
    /// Waits until the connection should go to the application, although its owner is still unknown.
    pub(super) async fn deadline(&self) {
        sleep(PATIENCE).await;
        let _ = self.0.is_full.subscribe().wait_for(|is_full| *is_full).await;
    }
}

impl Drop for PendingGuard {
    fn drop(&mut self) {
        self.0.count.fetch_sub(1, Relaxed);
        self.0.left.notify_one();
    }
}

/// Returns whether `count` connections take at most an eighth of the files of the process, and the last quarter of those is unused.
#[cfg(unix)]
pub(super) fn can_spare_file(listener: &impl std::os::fd::AsFd, count: usize) -> bool {
    use std::os::fd::AsRawFd;
    let limit = files_max();
    // A new file gets the lowest free descriptor. So its descriptor is a lower bound for the number of open files.
    let open = || usize::try_from(listener.as_fd().try_clone_to_owned().ok()?.as_raw_fd()).ok();
    count <= limit / 8 && open().is_some_and(|open| open < limit / 4 * 3)
}

/// Windows has no such limit for sockets.
#[cfg(not(unix))]
pub(super) fn can_spare_file<L>(_: &L, _: usize) -> bool {
    true
}

/// The application may change the limit at any time.
#[cfg(any(target_os = "linux", target_os = "android"))]
fn files_max() -> usize {
    use nix::sys::resource::{Resource, getrlimit};
    let limit = getrlimit(Resource::RLIMIT_NOFILE).ok();
    limit.and_then(|(soft, _)| soft.try_into().ok()).unwrap_or(usize::MAX)
}

/// The default of macOS.
#[cfg(all(unix, not(any(target_os = "linux", target_os = "android"))))]
fn files_max() -> usize {
    256
}
