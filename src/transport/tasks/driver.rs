//! A thread with a tokio runtime, for embedders that do not use tokio.
//!
//! One thread does all the work of a transport: it reads a stream, passes the messages to the raft, and
//! writes the answers. No message waits for another thread to wake up. `docs/design.md` has the reasons.
//!
//! The driver knows no transport. `mod.rs` starts the tasks, on this runtime or another one.

use std::{io, thread};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// A single-threaded tokio runtime on its own thread. Dropping it ends both.
///
/// ```
/// use raftwire::transport::Driver;
///
/// let driver = Driver::start()?;
/// driver.handle().spawn(async { /* runs on the driver's thread */ });
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Debug)]
pub struct Driver {
    handle: Handle,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<thread::JoinHandle<()>>,
}

/// How many tasks run between two checks for socket events.
///
/// This is half of tokio's default, so a reader notices its bytes sooner. It hardly costs more calls on a busy link.
const EVENT_INTERVAL: u32 = 31;

/// Tasks that another thread has woken alternate with those that this thread has woken.
///
/// By default tokio runs one remote task for 30 local ones. Only a few tasks run between two fsyncs of a raft on this thread,
/// so each remote task would wait for an fsync of its own.
const REMOTE_INTERVAL: u32 = 2;

impl Driver {
    /// Starts the thread.
    ///
    /// # Errors
    ///
    /// Fails if the system cannot create the thread or the event queue.
    pub fn start() -> io::Result<Self> {
        Self::start_named("raftwire", "raftwire-blocking")
    }

    /// Starts the thread with a `name`. The threads for work that may block get `blocking_name`.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    pub fn start_named(name: &'static str, blocking_name: &'static str) -> io::Result<Self> {
        let mut runtime = Builder::new_current_thread();
        runtime.enable_all().event_interval(EVENT_INTERVAL).thread_name(blocking_name);
        let runtime = runtime.global_queue_interval(REMOTE_INTERVAL).build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel::<()>();
        let thread = thread::Builder::new().name(name.to_owned()).spawn(move || {
            // The sender is only ever dropped, so the result does not matter.
            let _ = runtime.block_on(stopped);
            // Do not wait for host names that are being resolved. That may take half a minute.
            runtime.shutdown_background();
        })?;
        Ok(Self { handle, stop: Some(stop), thread: Some(thread) })
    }

    /// Returns the handle of the runtime.
    #[must_use]
    pub fn handle(&self) -> &Handle {
        &self.handle
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            // A thread cannot join itself.
            if thread.thread().id() != thread::current().id() {
                let _ = thread.join();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;
    use std::sync::mpsc;
    use std::task::Poll;

    #[test]
    fn tasks_from_other_threads_alternate_with_a_busy_one() {
        let driver = Driver::start().unwrap();
        let ((order, polls), (release, released)) = (mpsc::channel(), mpsc::channel::<()>());
        let busy = order.clone();
        driver.handle().spawn(poll_fn(move |cx| {
            let _ = released.recv();
            cx.waker().wake_by_ref();
            busy.send('b').map_or(Poll::Ready(()), |()| Poll::Pending)
        }));
        for _ in 0..100 {
            let order = order.clone();
            driver.handle().spawn(async move { order.send('r') });
        }
        drop(release);
        let polls: String = polls.iter().take(100).collect();
        assert!((49..=50).contains(&polls.matches('r').count()), "{polls}");
    }
}
