//! The environment of a member: its disk, its network, and its stop signal.
//!
//! The simulator replaces these. Threads, clocks and random numbers are not here, because it replaces them below the
//! standard library. See `docs/ci.md`.

use futures_util::future::{BoxFuture, select};
use raftwire::transport::{BoxSocket, Dial, Listener, Proxies, SocketOptions};
use raftwire_consensus::{NodeConfig, StartOptions};
use raftwire_storage::disk::{Disk, OsDisk};
use std::fmt::Debug;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use tokio::signal::unix::{SignalKind, signal};

/// The environment of one member. By default, each method uses the operating system.
pub trait World: Send + Sync + Debug {
    /// Returns the disk of the log and of the database.
    fn disk(&self) -> Arc<dyn Disk> {
        Arc::new(OsDisk::new())
    }

    /// Returns how many more bytes this user may write to the file system of a directory.
    ///
    /// # Errors
    ///
    /// The directory cannot be read.
    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        let system = rustix::fs::statvfs(dir)?;
        let is_root = rustix::process::geteuid().is_root();
        Ok(system.f_frsize.saturating_mul(if is_root { system.f_bfree } else { system.f_bavail }))
    }

    /// Returns a simulated dialer for connections to other members. `None` means real TCP and TLS.
    fn dial(&self, _options: SocketOptions) -> Option<Arc<dyn Dial>> {
        None
    }

    /// Returns the proxies for other members. A simulated network has none.
    fn proxies(&self) -> Option<Proxies> {
        None
    }

    /// Returns a simulated listener for an address. `None` means a real socket.
    fn listen(&self, _address: SocketAddr) -> Option<Arc<dyn Accept>> {
        None
    }

    /// Returns a future that ends when the member shall stop. Call it within a runtime.
    ///
    /// # Errors
    ///
    /// The system refuses a handler for signals.
    fn stop_request(&self) -> io::Result<BoxFuture<'static, ()>> {
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        Ok(Box::pin(async move {
            select(pin!(terminate.recv()), pin!(interrupt.recv())).await;
        }))
    }

    /// Changes settings that have no flag.
    fn adjust(&self, _node: &mut NodeConfig, _options: &mut StartOptions) {}

    /// Learns of a rare event. So the simulator's checks do not depend on the words of a log line.
    fn observe(&self, _incident: Incident) {}
}

/// A rare event in a member, for [`World::observe`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Incident {
    /// The member has found damage in its data, and stops serving clients.
    Damaged,
    /// Its data differs from that of another member, and no majority says which is right.
    Disputed,
    /// It has finished a defragmentation.
    Defragmented,
    /// It has ended, because the check at its start has found other data at its peers.
    FailedInitialCheck,
    /// It has ended, because no member that knows it has answered.
    FailedToJoin,
    /// It has ended without waiting any longer for its own thread.
    FailedToStop,
    /// The member has stopped, and waits for free disk space.
    AwaitsRoom,
    /// The member has replaced its damaged database.
    Mended,
}

/// A port of a simulated network.
pub trait Accept: Send + Sync + Debug {
    /// Waits for a connection. Dropping the future loses none.
    fn accept(&self, options: SocketOptions) -> BoxFuture<'_, (BoxSocket, SocketAddr)>;
}

/// The operating system.
#[derive(Debug, Default)]
pub(crate) struct OsWorld {
    /// The transport and all clients of a member share what they learn about the way to each peer.
    proxies: OnceLock<Proxies>,
}

impl World for OsWorld {
    fn proxies(&self) -> Option<Proxies> {
        Some(self.proxies.get_or_init(Proxies::from_env).clone())
    }
}

/// A real or a simulated listener.
#[derive(Debug)]
pub(crate) enum AnyListener {
    Os(Listener),
    Simulated(Arc<dyn Accept>),
}

impl AnyListener {
    /// Does what [`Listener::accept`] does.
    pub(crate) async fn accept(
        &self,
        options: &SocketOptions,
    ) -> io::Result<(BoxSocket, Option<SocketAddr>)> {
        match self {
            Self::Os(listener) => listener.accept(options).await,
            Self::Simulated(port) => {
                let (socket, from) = port.accept(*options).await;
                Ok((socket, Some(from)))
            }
        }
    }
}
