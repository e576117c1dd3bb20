//! A port for a member that starts later, or more than once.

use std::net::{Ipv4Addr, SocketAddr};
use tokio::net::TcpSocket;

/// A free port on loopback that the system gives to nobody else while this value exists.
///
/// The socket is bound but does not listen. So connections are refused until a member listens on
/// the port. The member needs `SO_REUSEADDR`, which the listeners of Rust and Go set.
///
/// ```
/// use std::net::{TcpListener, TcpStream};
///
/// let port = raftwire_testkit::port::ReservedPort::new();
/// for _ in 0..2 {
///     assert!(TcpStream::connect(port.address()).is_err());
///     let _listener = TcpListener::bind(port.address()).unwrap();
///     TcpStream::connect(port.address()).unwrap();
/// }
/// ```
#[derive(Debug)]
pub struct ReservedPort(TcpSocket);

impl ReservedPort {
    pub fn new() -> Self {
        crate::deadline();
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        Self(socket)
    }

    pub fn address(&self) -> SocketAddr {
        self.0.local_addr().unwrap()
    }
}

impl Default for ReservedPort {
    fn default() -> Self {
        Self::new()
    }
}
