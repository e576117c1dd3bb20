//! Finds out whether any process has opened a file.
//!
//! Linux does not tell who has a file open, and `/proc` lacks the processes of other containers.
//! But inotify sees each open of a local file, by any name. A watch for one event ends with that
//! event. So removing the watch succeeds only if nobody has opened the file since it was added.

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::LazyLock;

/// One instance serves the whole process, because a user may have only 128.
static INOTIFY: LazyLock<Option<OwnedFd>> =
    LazyLock::new(|| inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok());

/// Waits for the next open of a file.
#[derive(Debug)]
pub(super) struct OpenWatch(Option<i32>);

impl OpenWatch {
    /// Returns `None` if the system cannot watch the file.
    pub(super) fn new(path: &Path) -> Option<Self> {
        let flags = WatchFlags::OPEN | WatchFlags::ONESHOT;
        inotify::add_watch(INOTIFY.as_ref()?, path, flags).ok().map(|id| Self(Some(id)))
    }

    /// Ends the watch. Returns true if it is certain that nobody has opened the file.
    pub(super) fn end(&mut self) -> bool {
        let (Some(id), Some(instance)) = (self.0.take(), INOTIFY.as_ref()) else { return false };
        let was_waiting = inotify::remove_watch(instance, id).is_ok();
        // Nothing needs the events, but they take memory in the kernel.
        let _ = rustix::io::read(instance, &mut [0; 1024]);
        was_waiting
    }
}

impl Drop for OpenWatch {
    fn drop(&mut self) {
        self.end();
    }
}
