//! Addresses to listen on.

use socket2::{Domain, Socket, Type};
use std::fmt;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs};
use std::str::FromStr;

/// An address to listen on, such as `http://localhost:2379`. With port 0 the system chooses a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenUrl {
    pub(crate) is_tls: bool,
    /// `HOST:PORT`.
    authority: String,
}

impl ListenUrl {
    /// Returns the host name or address.
    pub(crate) fn host(&self) -> &str {
        let (host, _) = self.authority.rsplit_once(':').unwrap_or_default();
        host.trim_start_matches('[').trim_end_matches(']')
    }

    /// Listens as Go does: a name means its first IPv4 address, and `0.0.0.0` includes IPv6.
    ///
    /// `localhost` also gets its IPv6 address, because clients may try only that one.
    pub(crate) fn listen(&self) -> io::Result<Vec<TcpListener>> {
        let addresses = self.authority.to_socket_addrs()?.collect();
        listen_on(addresses, self.host() == "localhost")
    }
}

/// Listens on the first IPv4 address, or else on the first one. With `takes_both`, also on the first
/// IPv6 address.
fn listen_on(addresses: Vec<SocketAddr>, takes_both: bool) -> io::Result<Vec<TcpListener>> {
    let (v4, v6): (Vec<_>, Vec<_>) = addresses.into_iter().partition(SocketAddr::is_ipv4);
    let main = *v4.first().or_else(|| v6.first()).ok_or(io::ErrorKind::AddrNotAvailable)?;
    if main.ip().is_unspecified() {
        // The system may have no IPv6.
        let both = bind((Ipv6Addr::UNSPECIFIED, main.port()).into());
        let listener = both.or_else(|error| match error.kind() {
            io::ErrorKind::AddrInUse => Err(error),
            _ => bind((Ipv4Addr::UNSPECIFIED, main.port()).into()),
        });
        return Ok(vec![listener?]);
    }
    let first = bind(main)?;
    let port = first.local_addr()?.port();
    let second = match v6.first() {
        Some(address) if takes_both && main.is_ipv4() => bind((address.ip(), port).into()).ok(),
        _ => None,
    };
    Ok([first].into_iter().chain(second).collect())
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.bind(&address.into())?;
    // The system lowers this to its own limit, `net.core.somaxconn`.
    socket.listen(i32::MAX)?;
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}

impl FromStr for ListenUrl {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (scheme, authority) =
            text.split_once("://").ok_or("not of the form http://HOST:PORT")?;
        let is_tls = match scheme {
            "http" => false,
            "https" => true,
            _ => return Err("it must begin with http or https"),
        };
        let (_, port) = authority.rsplit_once(':').ok_or("it needs a port")?;
        port.parse::<u16>().map_err(|_| "it needs a port from 0 to 65535, and no path")?;
        Ok(Self { is_tls, authority: authority.to_owned() })
    }
}

impl fmt::Display for ListenUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.is_tls { "https" } else { "http" }, self.authority)
    }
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
            let listeners = listen_on(vec![(V6, 0).into(), (V4, 0).into()], takes_both).unwrap();
            listeners.iter().map(|it| it.local_addr().unwrap().ip()).collect::<Vec<_>>()
        };
        assert_eq!((bound(false), bound(true)), (vec![V4], loopback()));
    }

    #[test]
    fn all_addresses_include_those_of_both_families() {
        for url in ["http://0.0.0.0:0", "http://[::]:0"] {
            let listeners = url.parse::<ListenUrl>().unwrap().listen().unwrap();
            let port = listeners[0].local_addr().unwrap().port();
            for ip in loopback() {
                TcpStream::connect((ip, port)).unwrap();
            }
        }
    }

    #[test]
    fn many_connections_can_wait() {
        let system = std::fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap();
        let listener = bind((V4, 0).into()).unwrap();
        let address = listener.local_addr().unwrap();
        // A connection beyond the backlog would time out, because nothing accepts.
        for _ in 0..system.trim().parse::<u32>().unwrap().min(300) {
            TcpStream::connect_timeout(&address, std::time::Duration::from_secs(20)).unwrap();
        }
    }
}
