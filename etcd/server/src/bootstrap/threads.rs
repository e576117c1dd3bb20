//! The threads that serve clients. The member's own thread waits for the disk, so it serves none.

use raftwire::transport::Driver;
use std::io;
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime};

/// How long the program waits at its exit for threads that read the disk or resolve a host name.
const END_TIME_MAX: Duration = Duration::from_secs(1);

/// A runtime for clients. Dropping it ends its tasks.
pub(super) struct ClientThreads {
    pub(super) handle: Handle,
    /// The runtime if there is only one thread. It needs less synchronization.
    _one: Option<Driver>,
    /// The runtime with several threads. An idle thread takes connections over from a busy one.
    several: Option<Runtime>,
}

impl ClientThreads {
    pub(super) fn start(count: usize) -> io::Result<Self> {
        if count <= 1 {
            let driver = Driver::start_named("clients", "clients")?;
            return Ok(Self { handle: driver.handle().clone(), _one: Some(driver), several: None });
        }
        let runtime = Builder::new_multi_thread()
            .worker_threads(count)
            .thread_name("clients")
            .enable_all()
            .build()?;
        Ok(Self { handle: runtime.handle().clone(), _one: None, several: Some(runtime) })
    }
}

impl Drop for ClientThreads {
    fn drop(&mut self) {
        if let Some(runtime) = self.several.take() {
            runtime.shutdown_timeout(END_TIME_MAX);
        }
    }
}
