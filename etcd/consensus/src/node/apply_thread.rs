//! The thread that applies batches of requests, while the member's thread writes the next entries.

use super::mailbox::{Input, Mailbox};
use super::panic::catch_panic;
use super::waiters::SharedWaiters;
use crate::node_core::Job;
use crate::state_machine::StateMachine;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::{io, thread};
use tracing::Span;

/// The smallest batch. With smaller ones the member's thread has time to spare, and a second thread only adds work.
pub(super) const BATCH_ENTRIES_MIN: u64 = 256;

pub(super) struct ApplyThread<S: StateMachine> {
    jobs: Sender<Job<S>>,
    thread: thread::JoinHandle<()>,
}

impl<S: StateMachine> ApplyThread<S> {
    pub(super) fn start(
        mailbox: Arc<Mailbox<S>>,
        waiters: SharedWaiters<S::Outcome>,
    ) -> io::Result<Self> {
        let ((jobs, queue), span) = (channel::<Job<S>>(), Span::current());
        let run = move || {
            let _entered = span.enter();
            for job in queue {
                let mut finished = catch_panic(|| job.run()).unwrap_or_else(Err);
                // The member's thread may be waiting for the disk, so this thread answers the clients.
                if let Ok(finished) = &mut finished {
                    let mut waiters = waiters.lock();
                    for (request, outcome) in finished.take_outcomes() {
                        waiters.proposals.answer(request, Ok(outcome));
                    }
                    waiters.send_answers();
                }
                mailbox.add_input(Input::FinishedJob(Box::new(finished)));
                mailbox.wake();
            }
        };
        Ok(Self { jobs, thread: thread::Builder::new().name("apply".to_owned()).spawn(run)? })
    }

    pub(super) fn run(&self, job: Job<S>) {
        // The thread ends only in `join`.
        let _ = self.jobs.send(job);
    }

    /// Blocks until the last job has ended.
    pub(super) fn join(self) {
        drop(self.jobs);
        // The thread catches the panics of its jobs.
        let _ = self.thread.join();
    }
}
