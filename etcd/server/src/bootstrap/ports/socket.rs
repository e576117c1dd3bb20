//! Opens the sockets of a URL.

use crate::config::ListenUrl;
use raftwire::transport::Listener;
use socket2::{Domain, SockAddr, Socket, Type};
use std::fs;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// A socket that listens, and belongs to no runtime yet.
#[derive(Debug)]
pub(super) struct Bound {
    socket: Socket,
    /// `IP:PORT`, or the file of a Unix socket.
    pub(super) address: String,
}

impl Bound {
    pub(super) fn try_clone(&self) -> io::Result<Self> {
        Ok(Self { socket: self.socket.try_clone()?, address: self.address.clone() })
    }

    /// Gives the socket to the current runtime.
    pub(super) fn into_listener(self) -> io::Result<Listener> {
        Ok(match self.socket.local_addr()?.is_unix() {
            true => Listener::Unix(UnixListener::from(self.socket).try_into()?),
            false => Listener::Tcp(TcpListener::from(self.socket).try_into()?),
        })
    }
}

/// Opens sockets. Dropping it removes the files of its Unix sockets.
#[derive(Debug)]
pub(super) struct Binder {
    reuses_port: bool,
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
        Self { reuses_port, files: Vec::new() }
    }

    /// Listens as Go does: a name means its first IPv4 address, and `0.0.0.0` includes IPv6.
    ///
    /// `localhost` also gets its IPv6 address, because clients may try only that one.
    pub(super) fn listen(&mut self, url: &ListenUrl) -> io::Result<Vec<Bound>> {
        if url.is_unix {
            return Ok(vec![self.listen_at(Path::new(&url.authority))?]);
        }
        let addresses = url.authority.to_socket_addrs()?.collect();
        let listeners = self.listen_on(addresses, url.host() == "localhost")?.into_iter();
        listeners
            .map(|it| Ok(Bound { address: it.local_addr()?.to_string(), socket: it.into() }))
            .collect()
    }

    /// Listens at a Unix socket. As in etcd, the umask decides who may connect.
    fn listen_at(&mut self, path: &Path) -> io::Result<Bound> {
        let address = SockAddr::unix(path)?;
        if has_socket(path)? {
            // A process that was killed has left the file, unless somebody still listens there.
            let probe = Socket::new(Domain::UNIX, Type::STREAM, None)?;
            probe.set_nonblocking(true)?;
            if probe
                .connect(&address)
                .is_err_and(|it| it.kind() == io::ErrorKind::ConnectionRefused)
            {
                fs::remove_file(path)?;
            }
        }
        let socket = listen(Socket::new(Domain::UNIX, Type::STREAM, None)?, &address)?;
        self.files.push((path.to_owned(), identity(path)));
        Ok(Bound { socket, address: path.display().to_string() })
    }

    /// Listens on the first IPv4 address, or else on the first one. With `takes_both`, also on the first
    /// IPv6 address.
    fn listen_on(
        &self,
        addresses: Vec<SocketAddr>,
        takes_both: bool,
    ) -> io::Result<Vec<TcpListener>> {
        let (v4, v6): (Vec<_>, Vec<_>) = addresses.into_iter().partition(SocketAddr::is_ipv4);
        let main = *v4.first().or_else(|| v6.first()).ok_or(io::ErrorKind::AddrNotAvailable)?;
        if main.ip().is_unspecified() {
            // The system may have no IPv6.
            let both = self.bind((Ipv6Addr::UNSPECIFIED, main.port()).into());
            let listener = both.or_else(|error| match error.kind() {
                io::ErrorKind::AddrInUse => Err(error),
                _ => self.bind((Ipv4Addr::UNSPECIFIED, main.port()).into()),
            });
            return Ok(vec![listener?]);
        }
        let first = self.bind(main)?;
        let port = first.local_addr()?.port();
        let second = match v6.first() {
            Some(address) if takes_both && main.is_ipv4() => {
                self.bind((address.ip(), port).into()).ok()
            }
            _ => None,
        };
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
        Ok(listen(socket, &address.into())?.into())
    }
}

fn listen(socket: Socket, address: &SockAddr) -> io::Result<Socket> {
    socket.bind(address)?;
    // The system lowers this to its own limit, `net.core.somaxconn`.
    socket.listen(i32::MAX)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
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

/// Checks that this machine has the address or the folder of `url`. The port may be in use.
pub(super) fn check(url: &ListenUrl) -> io::Result<()> {
    if url.is_unix {
        let path = Path::new(&url.authority);
        SockAddr::unix(path)?;
        has_socket(path)?;
        return fs::metadata(path.with_file_name(".")).map(drop);
    }
    let address = url.authority.to_socket_addrs()?.min_by_key(SocketAddr::is_ipv6);
    let ip = address.ok_or(io::ErrorKind::AddrNotAvailable)?.ip();
    if ip.is_unspecified() {
        return Ok(());
    }
    let address = SocketAddr::new(ip, 0);
    Socket::new(Domain::for_address(address), Type::STREAM, None)?.bind(&address.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{IpAddr, TcpStream};

    const V4: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
    const V6: IpAddr = IpAddr::V6(Ipv6Addr::LOCALHOST);

    /// Returns the loopback addresses of this system.
    fn loopback() -> Vec<IpAddr> {
        [V4, V6].into_iter().filter(|ip| TcpListener::bind((*ip, 0)).is_ok()).collect()
    }

    #[test]
    fn a_name_means_its_ipv4_address_and_localhost_both() {
        let bound = |takes_both| {
            let listeners = Binder::new(false)
                .listen_on(vec![(V6, 0).into(), (V4, 0).into()], takes_both)
                .unwrap();
            listeners.iter().map(|it| it.local_addr().unwrap().ip()).collect::<Vec<_>>()
        };
        assert_eq!((bound(false), bound(true)), (vec![V4], loopback()));
    }

    #[test]
    fn all_addresses_include_those_of_both_families() {
        for url in ["http://0.0.0.0:0", "http://[::]:0"] {
            let listeners = Binder::new(false).listen(&url.parse().unwrap()).unwrap();
            let port = listeners[0].address.parse::<SocketAddr>().unwrap().port();
            for ip in loopback() {
                TcpStream::connect((ip, port)).unwrap();
            }
        }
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
