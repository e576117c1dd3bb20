//! A process: a runtime of tokio with a paused clock, which runs only when the world lets it.

use crate::net::{self, Ip, Pid};
use crate::service::{self, Disk, Replica, Setup};
use crate::trace::PLACE;
use std::task::Waker;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, advance, sleep_until};

pub(super) struct Process {
    pub(super) id: u64,
    pub(super) pid: Pid,
    pub(super) ip: Ip,
    pub(super) replicas: Vec<Box<dyn Replica>>,
    pub(super) is_frozen: bool,
    runtime: Runtime,
    /// The start, on the clock of the runtime and on that of the network.
    start: (Instant, u64),
}

impl Process {
    pub(super) fn start(setup: Setup, disks: &[Disk], now_ms: u64) -> Self {
        let (id, pid, ip) = (setup.id, setup.pid, setup.ip);
        let mut builder = Builder::new_current_thread();
        let runtime = builder.enable_time().start_paused(true).build().expect("a runtime");
        let start = (runtime.block_on(async { Instant::now() }), now_ms);
        let replicas = runtime.block_on(service::start(setup, disks)).expect("the service starts");
        net::with(|net| net.host(ip).listener = Some(pid));
        Self { id, pid, ip, replicas, is_frozen: false, runtime, start }
    }

    /// Lets the timers up to `now_ms` fire. Then wakes these tasks, and runs until all tasks wait.
    pub(super) fn run(&self, now_ms: u64, woken: Vec<Waker>) {
        PLACE.set((now_ms, self.id, self.ip));
        self.runtime.block_on(async {
            if !woken.is_empty() {
                if Instant::now() < self.instant(now_ms) {
                    sleep_until(self.instant(now_ms)).await;
                }
                woken.into_iter().for_each(Waker::wake);
            }
            // A paused clock moves only once no task is ready.
            sleep_until(self.instant(now_ms + 1)).await;
        });
        PLACE.set((now_ms, 0, 0));
    }

    /// The clock jumps, so all timers that were missed fire at once.
    pub(super) fn thaw(&mut self, now_ms: u64) {
        self.is_frozen = false;
        PLACE.set((now_ms, self.id, self.ip));
        self.runtime.block_on(async { advance(self.instant(now_ms) - Instant::now()).await });
        PLACE.set((now_ms, 0, 0));
    }

    /// Tasks that start in the same millisecond run one after the other, as on a busy server.
    /// A task that is spawned from outside would find an idle runtime each time.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.block_on(async { drop(tokio::spawn(task)) });
    }

    pub(super) fn tasks(&self) -> usize {
        self.runtime.metrics().num_alive_tasks()
    }

    /// Ends the process as SIGKILL does, and returns what it has saved.
    pub(super) fn kill(self) -> Vec<Disk> {
        net::with(|net| net.kill(self.pid, self.ip));
        self.replicas.iter().map(|replica| replica.disk()).collect()
    }

    fn instant(&self, ms: u64) -> Instant {
        self.start.0 + Duration::from_millis(ms - self.start.1)
    }
}
