//! Opens a connection to a peer through a proxy.
//!
//! `mod.rs` decides whether the proxy is used.
//!
//! Sources: RFC 9110 (`CONNECT`), RFC 9112 (targets in absolute form), RFC 1928 and RFC 1929 (SOCKS).

use super::dialer::Dialer;
use super::server::Server;
use crate::http::{HeadLimits, ResponseHead};
use crate::transport::net::socket::{TLS_SETTING, write_all};
use crate::transport::{BoxSocket, PeerUrl};
use std::io;
use std::net::IpAddr;
use tokio::io::AsyncReadExt;

impl Server {
    /// Whether this proxy reads the requests for `url`, unless it is asked for a tunnel.
    pub(super) fn forwards(&self, url: &PeerUrl) -> bool {
        !self.is_socks && !url.is_tls()
    }

    /// Connects to the proxy. With `is_tunnel`, the connection then leads to `url`, and has TLS if `url` asks for it.
    pub(super) async fn open(
        &self,
        dialer: &Dialer,
        url: &PeerUrl,
        is_tunnel: bool,
    ) -> io::Result<BoxSocket> {
        let mut socket = dialer.direct(&self.address).await?;
        // Refuse only a plain `TcpStream`. Any other socket type may come from the application's own TLS library.
        if self.address.is_tls() && (*socket).as_tcp().is_some() {
            return Err(io::Error::other(
                "TransportConfig::dial has returned a socket without TLS",
            ));
        }
        let dialer = dialer.patient();
        match (is_tunnel, self.is_socks) {
            (false, _) => {}
            (true, false) => dialer.in_time(false, self.connect(&mut socket, url)).await?,
            (true, true) => dialer.in_time(false, self.socks(&mut socket, url)).await?,
        }
        if !url.is_tls() {
            return Ok(socket);
        }
        #[cfg(feature = "tls-no-provider")]
        if let Some(tls) = &dialer.tls {
            let socket = crate::transport::net::socket::below_tls(socket);
            return Ok(Box::new(tls.connect_to_peer(socket, url.host()).await?));
        }
        Err(io::Error::other(format!("a URL with https needs {TLS_SETTING}")))
    }

    /// Returns the start of a request as the proxy needs it. `start` contains at least the first line.
    pub(super) fn forwarded(&self, start: &[u8], url: &PeerUrl) -> Vec<u8> {
        let after = |byte| start.iter().position(|it| *it == byte).map_or(start.len(), |at| at + 1);
        let (line, headers) = start.split_at(after(b'\n'));
        let (method, rest) = line.split_at(after(b' ').min(line.len()));
        // A cache must not answer for a peer that is down.
        let added = self.login_header() + "Cache-Control: no-cache, no-store\r\n";
        [method, url.to_string().as_bytes(), rest, added.as_bytes(), headers].concat()
    }

    fn login_header(&self) -> String {
        self.authorization().map(|it| format!("Proxy-Authorization: {it}\r\n")).unwrap_or_default()
    }

    async fn connect(&self, socket: &mut BoxSocket, url: &PeerUrl) -> io::Result<()> {
        let (to, login) = (url.authority(), self.login_header());
        let request = format!("CONNECT {to} HTTP/1.1\r\nHost: {to}\r\n{login}\r\n");
        write_all(socket, request.as_bytes()).await?;
        // The peer sends nothing before it is asked. So no read takes bytes that follow the head.
        let mut received = Vec::with_capacity(1 << 10);
        loop {
            if socket.read_buf(&mut received).await? == 0 {
                return Err(io::Error::other("the proxy closed the connection"));
            }
            let parsed = ResponseHead::parse(&received, &HeadLimits::default());
            match parsed.map_err(io::Error::other)? {
                Some((head, _)) if head.status / 100 == 2 => return Ok(()),
                Some((head, _)) => return Err(refusal(head.status)),
                None => {}
            }
        }
    }

    /// Asks a SOCKS 5 proxy for a tunnel to `url`.
    ///
    /// The table shows what each side sends. A number after a colon is the field's size in bytes. Other numbers are fixed bytes.
    ///
    /// ```text
    ///            this member                                     the proxy
    /// greeting   05 | count: 1 | methods                         05 | method: 1
    /// login      01 | length: 1 | user | length: 1 | password    01 | status: 1
    /// request    05 01 00 | address | port: 2                    05 | status: 1 | 00 | address | port: 2
    ///
    /// address    01 | IPv4: 4    or    04 | IPv6: 16    or    03 | length: 1 | name
    /// ```
    ///
    /// The proxy in `tests/testkit/src/http_proxy.rs` checks the bytes of an example.
    async fn socks(&self, socket: &mut BoxSocket, url: &PeerUrl) -> io::Result<()> {
        // The method 0 needs no login, and 2 needs a password.
        let greeting: &[u8] = if self.login.is_some() { &[5, 2, 0, 2] } else { &[5, 1, 0] };
        match (exchange(socket, greeting).await?, &self.login) {
            ([5, 0], _) => {}
            ([5, 2], Some([user, password])) => {
                let login = [vec![1], counted(user)?, counted(password)?].concat();
                let [_, 0] = exchange(socket, &login).await? else {
                    return Err(io::Error::other("the proxy refused the user or the password"));
                };
            }
            _ => {
                return Err(io::Error::other("the proxy needs a login, or does not speak SOCKS 5"));
            }
        }
        let (kind, host) = match url.host().parse() {
            Ok(IpAddr::V4(address)) => (1, address.octets().to_vec()),
            Ok(IpAddr::V6(address)) => (4, address.octets().to_vec()),
            Err(_) => (3, counted(url.host().as_bytes())?),
        };
        let request = [&[5, 1, 0, kind][..], &host, &url.port().to_be_bytes()].concat();
        // The reply ends with an address and a port, which are of no use here.
        let address_bytes = match exchange(socket, &request).await? {
            [5, 0, _, 1] => 4,
            [5, 0, _, 4] => 16,
            [5, 0, _, 3] => usize::from(socket.read_u8().await?),
            [_, code, ..] => return Err(io::Error::other(format!("SOCKS error {code}"))),
        };
        socket.read_exact(&mut vec![0; address_bytes + 2]).await.map(drop)
    }
}

/// The error for a response that the proxy has made itself. Its text is left out, because it may repeat the password.
pub(super) fn refusal(status: u16) -> io::Error {
    let advice = if status == 407 { ". Check the user and the password in its URL" } else { "" };
    io::Error::other(format!("the proxy answered with status {status}{advice}"))
}

async fn exchange<const N: usize>(socket: &mut BoxSocket, request: &[u8]) -> io::Result<[u8; N]> {
    write_all(socket, request).await?;
    let mut reply = [0; N];
    socket.read_exact(&mut reply).await.map(|_| reply)
}

/// Returns `bytes` after their length.
fn counted(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let too_long = |_| io::Error::other("SOCKS allows only 255 bytes in a name or a password");
    Ok([&[u8::try_from(bytes.len()).map_err(too_long)?], bytes].concat())
}
