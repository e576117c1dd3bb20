//! Opens the sockets of a URL.

use super::plan::{Address, Plan};
use crate::bootstrap::folders::check_names;
use crate::world::{Accept, AnyListener, World};
use raftwire::transport::Listener;
use socket2::{Domain, SockAddr, Socket, Type};
use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

/// A socket that listens, and belongs to no runtime yet.
#[derive(Debug)]
pub(super) struct Bound {
    source: Source,
    /// `IP:PORT`, or the file of a Unix socket.
    pub(super) address: String,
}

#[derive(Debug)]
enum Source {
    Os(Socket),
    Simulated(Arc<dyn Accept>),
}

impl Bound {
    /// Opens a simulated listener. Returns `None` if `world` uses the real network.
    pub(super) fn simulated(world: &dyn World, plan: &Plan<'_>) -> Option<Self> {
        let Address::Tcp(address) = plan.address else { return None };
        Some(Self {
            source: Source::Simulated(world.listen(address)?),
            address: address.to_string(),
        })
    }

    /// Gives a copy of the socket to the current runtime.
    pub(super) fn listener(&self) -> io::Result<AnyListener> {
        let socket = match &self.source {
            Source::Os(socket) => socket.try_clone()?,
            Source::Simulated(port) => return Ok(AnyListener::Simulated(port.clone())),
        };
        Ok(AnyListener::Os(match socket.local_addr()?.is_unix() {
            true => Listener::Unix(UnixListener::from(socket).try_into()?),
            false => Listener::Tcp(TcpListener::from(socket).try_into()?),
        }))
    }
}

/// Opens sockets. Dropping it removes the files of its Unix sockets.
#[derive(Debug)]
pub(super) struct Binder {
    reuses_port: bool,
    /// Whether it only tries: no socket listens, and no file changes.
    is_dry: bool,
    files: Vec<(PathBuf, Option<(u64, SystemTime)>)>,
}

impl Drop for Binder {
    fn drop(&mut self) {
        // The next process may have replaced a file already.
        for (path, _) in self.files.iter().filter(|(path, own)| identity(path) == *own) {
            let _ = fs::remove_file(path);
        }
    }
}

fn identity(path: &Path) -> Option<(u64, SystemTime)> {
    let file = fs::symlink_metadata(path).ok()?;
    Some((file.ino(), file.modified().ok()?))
}

impl Binder {
    pub(super) const fn new(reuses_port: bool) -> Self {
        Self { reuses_port, is_dry: false, files: Vec::new() }
    }

    pub(super) const fn dry(reuses_port: bool) -> Self {
        Self { reuses_port, is_dry: true, files: Vec::new() }
    }

    pub(super) fn listen(&mut self, plan: &Plan<'_>) -> io::Result<Vec<Bound>> {
        let Address::Tcp(main) = plan.address else {
            // The whole path may be too long for a socket.
            return Ok(vec![self.listen_at(Path::new(&plan.url.authority))?]);
        };
        let listeners = self.listen_on(main, plan.second)?.into_iter();
        listeners
            .map(|it| {
                Ok(Bound { address: it.local_addr()?.to_string(), source: Source::Os(it.into()) })
            })
            .collect()
    }

    /// Listens at a Unix socket. As in etcd, the umask decides who may connect.
    fn listen_at(&mut self, path: &Path) -> io::Result<Bound> {
        let address = SockAddr::unix(path)?;
        let is_left = has_socket(path)?;
        if is_left {
            // A process that was killed has left the file, unless somebody still listens there.
            let probe = Socket::new(Domain::UNIX, Type::STREAM, None)?;
            probe.set_nonblocking(true)?;
            if !probe
                .connect(&address)
                .is_err_and(|it| it.kind() == io::ErrorKind::ConnectionRefused)
            {
                return Err(rustix::io::Errno::ADDRINUSE.into());
            }
        }
        let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        if self.is_dry {
            // Binding would create the file.
            check_names(&path.with_file_name("."))?;
        } else {
            if is_left {
                fs::remove_file(path)?;
            }
            self.open(&socket, &address)?;
            self.files.push((path.to_owned(), identity(path)));
        }
        Ok(Bound { source: Source::Os(socket), address: path.display().to_string() })
    }

    /// Listens on `main`, and if possible on `second` with the same port.
    fn listen_on(
        &self,
        main: SocketAddr,
        second: Option<SocketAddr>,
    ) -> io::Result<Vec<TcpListener>> {
        let first = self.bind(main).or_else(|error| {
            // The system may have no IPv6.
            match main.ip().is_unspecified() && error.kind() != io::ErrorKind::AddrInUse {
                true => self.bind((Ipv4Addr::UNSPECIFIED, main.port()).into()),
                false => Err(error),
            }
        })?;
        let port = first.local_addr()?.port();
        let second = second.and_then(|second| self.bind((second.ip(), port).into()).ok());
        Ok([first].into_iter().chain(second).collect())
    }

    fn bind(&self, address: SocketAddr) -> io::Result<TcpListener> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        socket.set_reuse_address(true)?;
        if self.reuses_port {
            socket.set_reuse_port(true)?;
        }
        if address.is_ipv6() {
            socket.set_only_v6(false)?;
        }
        self.open(&socket, &address.into())?;
        Ok(socket.into())
    }

    fn open(&self, socket: &Socket, address: &SockAddr) -> io::Result<()> {
        socket.bind(address)?;
        // With `SO_REUSEADDR`, a socket that is only bound is in the way of no other one.
        if !self.is_dry {
            // The system lowers this to its own limit, `net.core.somaxconn`.
            socket.listen(i32::MAX)?;
        }
        socket.set_nonblocking(true)
    }
}

/// Returns whether there is a socket at `path`. Fails for another kind of file, which etcd would delete.
fn has_socket(path: &Path) -> io::Result<bool> {
    match fs::symlink_metadata(path) {
        Ok(file) if file.file_type().is_socket() => Ok(true),
        Ok(_) => {
            Err(io::Error::other("there is a file that is no socket. Remove it, or change the URL"))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{IpAddr, Ipv6Addr, TcpStream};

    const V4: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
    const V6: IpAddr = IpAddr::V6(Ipv6Addr::LOCALHOST);

    /// Returns the loopback addresses of this system.
    fn loopback() -> Vec<IpAddr> {
        [V4, V6].into_iter().filter(|ip| TcpListener::bind((*ip, 0)).is_ok()).collect()
    }

    #[test]
    fn the_second_address_gets_the_port_of_the_first_if_the_system_has_it() {
        let listeners = Binder::new(false).listen_on((V4, 0).into(), Some((V6, 0).into())).unwrap();
        let port = listeners[0].local_addr().unwrap().port();
        let bound: Vec<_> = listeners.iter().map(|it| it.local_addr().unwrap()).collect();
        assert_eq!(
            bound,
            loopback().into_iter().map(|ip| SocketAddr::new(ip, port)).collect::<Vec<_>>()
        );
    }

    #[test]
    fn all_addresses_include_those_of_both_families() {
        let listeners =
            Binder::new(false).listen_on((Ipv6Addr::UNSPECIFIED, 0).into(), None).unwrap();
        for ip in loopback() {
            TcpStream::connect((ip, listeners[0].local_addr().unwrap().port())).unwrap();
        }
    }

    #[test]
    fn a_dry_socket_takes_no_connection_and_no_port() {
        let tried = Binder::dry(false).bind((V4, 0).into()).unwrap();
        let address = tried.local_addr().unwrap();
        TcpStream::connect(address).unwrap_err();
        let _real = Binder::new(false).bind(address).unwrap();
        assert_eq!(Binder::dry(false).bind(address).unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }

    #[test]
    fn a_port_is_shared_only_on_request() {
        let first = Binder::new(true).bind((V4, 0).into()).unwrap();
        let again =
            |reuses_port| Binder::new(reuses_port).bind(first.local_addr().unwrap()).is_ok();
        assert_eq!([false, true].map(again), [false, true]);
    }

    #[test]
    fn a_unix_socket_replaces_only_a_socket_that_is_dead() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("socket");
        let refusal = || Binder::new(false).listen_at(&path).unwrap_err();
        fs::write(&path, "data").unwrap();
        assert!(refusal().to_string().contains("no socket"));
        fs::remove_file(&path).unwrap();

        // Nobody listens on a socket that is only bound.
        let dead = Socket::new(Domain::UNIX, Type::STREAM, None).unwrap();
        dead.bind(&SockAddr::unix(&path).unwrap()).unwrap();
        let mut binder = Binder::new(false);
        let _bound = binder.listen_at(&path).unwrap();
        assert_eq!(refusal().kind(), io::ErrorKind::AddrInUse);
        assert!(path.exists());
        drop(binder);
        assert!(!path.exists());
    }

    #[test]
    fn many_connections_can_wait() {
        let system = fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap();
        let listener = Binder::new(false).bind((V4, 0).into()).unwrap();
        let address = listener.local_addr().unwrap();
        // A connection beyond the backlog would time out, because nothing accepts.
        for _ in 0..system.trim().parse::<u32>().unwrap().min(300) {
            TcpStream::connect_timeout(&address, std::time::Duration::from_secs(20)).unwrap();
        }
    }
}
