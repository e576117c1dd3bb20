//! Writes the lines on a thread of its own, so that an output that blocks does not stop the member.
//!
//! A pipe blocks when its reader hangs, and a file when its disk does. Raft's thread never waits for its lines. Other
//! threads do, so that a crash loses none, until the output stalls.

use super::line::Line;
use crate::mutex::lock;
use raftwire_mvcc::is_raft_thread;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{io, thread};
use tracing::warn;

/// How many bytes of lines may wait. Further lines are dropped.
const WAITING_BYTES_MAX: usize = 4 << 20;
/// After this time the output counts as stalled, until it has taken all lines. It is one default heartbeat.
const WAIT_MAX: Duration = Duration::from_millis(100);
/// How long the program waits for an output before it exits.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(5);

/// The lines on their way to one output. Clones are the same queue.
#[derive(Clone)]
pub(super) struct Queue {
    lines: Sender<Line>,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    progress: Mutex<Progress>,
    written: Condvar,
}

#[derive(Default)]
struct Progress {
    queued_bytes: u64,
    written_bytes: u64,
    /// The lines that were dropped since the last warning.
    dropped: u64,
    is_stalled: bool,
}

impl Queue {
    /// Starts the thread that calls `write`. It ends with the last clone of the queue.
    pub(super) fn start(write: impl FnMut(&Line) + Send + 'static) -> io::Result<Self> {
        let ((lines, waiting), shared) = (channel(), Arc::<Shared>::default());
        let writer = shared.clone();
        thread::Builder::new().name("log".to_owned()).spawn(move || writer.run(&waiting, write))?;
        Ok(Self { lines, shared })
    }

    pub(super) fn push(&self, line: Line) {
        let (mut progress, bytes) = (lock(&self.shared.progress), line.text.len() as u64);
        let is_full = progress.queued_bytes - progress.written_bytes > WAITING_BYTES_MAX as u64;
        if is_full || self.lines.send(line).is_err() {
            progress.dropped += 1;
            return;
        }
        progress.queued_bytes += bytes;
    }

    /// Waits briefly until the output has all lines, if this thread may wait.
    pub(super) fn wait(&self) {
        let progress = lock(&self.shared.progress);
        if !progress.is_stalled && !is_raft_thread() {
            self.shared.wait(progress, WAIT_MAX);
        }
    }

    /// Waits until the output has all lines, but not for ever.
    pub(super) fn flush(&self) {
        self.shared.wait(lock(&self.shared.progress), FLUSH_TIME_MAX);
    }
}

impl Shared {
    fn wait(&self, progress: MutexGuard<'_, Progress>, time_max: Duration) {
        let end = progress.queued_bytes;
        let waited =
            self.written.wait_timeout_while(progress, time_max, |it| it.written_bytes < end);
        let (mut progress, waited) = waited.unwrap_or_else(PoisonError::into_inner);
        progress.is_stalled |= waited.timed_out();
    }

    fn run(&self, lines: &Receiver<Line>, mut write: impl FnMut(&Line)) {
        for line in lines {
            write(&line);
            let mut progress = lock(&self.progress);
            progress.written_bytes += line.text.len() as u64;
            self.written.notify_all();
            if progress.written_bytes < progress.queued_bytes {
                continue;
            }
            let lines = std::mem::take(&mut progress.dropped);
            // This thread must not wait for its own warning.
            progress.is_stalled = lines > 0;
            drop(progress);
            if lines > 0 {
                warn!(
                    lines,
                    "dropped log lines, because an output did not take them. Check --log-outputs"
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing::Level;

    #[test]
    fn an_output_that_blocks_stops_no_thread_and_takes_bounded_memory() {
        let ((go_on, may_go_on), (written, lines)) = (channel::<()>(), channel());
        let queue = Queue::start(move |line| {
            let _ = may_go_on.recv();
            written.send(line.text.len()).unwrap();
        });
        let queue = queue.unwrap();
        let write = |bytes| {
            queue.push(Line { level: Level::WARN, text: "a".repeat(bytes) });
            queue.wait();
        };
        thread::scope(|scope| {
            scope.spawn(|| {
                raftwire_mvcc::mark_raft_thread();
                write(1);
            });
        });
        assert!(!lock(&queue.shared.progress).is_stalled, "raft's thread has waited");
        [2, WAITING_BYTES_MAX, 3, 4].into_iter().for_each(write);
        assert_eq!(lock(&queue.shared.progress).dropped, 2);
        drop((go_on, queue));
        assert_eq!(lines.iter().collect::<Vec<_>>(), [1, 2, WAITING_BYTES_MAX]);
    }
}
