//! A proxy for HTTP and SOCKS.
//!
//! It needs the login `ann` with `p@ss`. It removes the headers for one hop, and turns each body into chunks.

use bytes::{Buf, BytesMut};
use raftwire::http::{HeadLimits, RequestHead, Step};
use raftwire::transport::{BoxSocket, Dial};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, copy, copy_bidirectional, split};

/// The login as a URL has it.
pub const LOGIN: &str = "ann:p%40ss";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Keeps connections open, and passes only the path of a URL on.
    Forwards,
    /// Closes the connection after each response, and passes the whole URL on.
    Closes,
    /// Answers each request with this status.
    Answers(u16),
    Hangs,
    /// Forwards each request after 3 s.
    Slow,
}

#[derive(Clone)]
#[allow(missing_debug_implementations, reason = "`Dial` has none")]
pub struct HttpProxy {
    upstream: Arc<dyn Dial>,
    /// The mode, and the method and target of each request.
    state: Arc<Mutex<(Mode, Vec<String>)>>,
}

impl HttpProxy {
    pub fn new(upstream: impl Dial, mode: Mode) -> Self {
        Self { upstream: Arc::new(upstream), state: Arc::new(Mutex::new((mode, Vec::new()))) }
    }

    fn state(&self) -> MutexGuard<'_, (Mode, Vec<String>)> {
        self.state.lock().unwrap()
    }

    pub fn set(&self, mode: Mode) {
        self.state().0 = mode;
    }

    /// Takes the method and the target of each request since the last call.
    pub fn requests(&self) -> Vec<String> {
        std::mem::take(&mut self.state().1)
    }

    /// Serves one connection.
    ///
    /// # Errors
    ///
    /// Fails if the connection to the client or to its peer breaks.
    pub async fn serve(self, mut client: BoxSocket) -> io::Result<()> {
        let mut input = BytesMut::from(&[client.read_u8().await?][..]);
        if input[0] == 5 {
            return self.socks(client).await;
        }
        let mut head = next_head(&mut client, &mut input).await?;
        let host = match head.target.strip_prefix("http://") {
            Some(rest) => rest.split('/').next().unwrap().to_owned(),
            None => head.target.clone(),
        };
        let upstream = match self.admit(&head).await {
            Ok(_) => self.dial(&host).await.or(Err(502)),
            Err(status) => Err(status),
        };
        let mut upstream = match upstream {
            Ok(upstream) => upstream,
            Err(status) => return client.write_all(&answer(status)).await,
        };
        if head.method == "CONNECT" {
            client.write_all(b"HTTP/1.0 200 Connection established\r\n\r\n").await?;
            return copy_bidirectional(&mut client, &mut upstream).await.map(drop);
        }
        let (mut from_client, mut to_client) = split(&mut client);
        let (mut from_peer, mut to_peer) = split(upstream);
        let requests = async {
            loop {
                let closes = self.state().0 == Mode::Closes;
                // Go uses one connection to a proxy for all hosts. It dials again if that one is closed.
                let whole = head
                    .target
                    .strip_prefix(&format!("http://{host}"))
                    .ok_or(io::ErrorKind::InvalidInput)?;
                let target = if closes { &head.target } else { whole };
                let (mut text, mut body) =
                    (format!("{} {target} HTTP/1.1\r\n", head.method), head.body().unwrap());
                let dropped =
                    "proxy-authorization connection upgrade content-length transfer-encoding";
                for (name, value) in head.headers.iter() {
                    if !dropped.split(' ').any(|it| it.eq_ignore_ascii_case(name)) {
                        text += &format!("{name}: {}\r\n", str::from_utf8(value).unwrap());
                    }
                }
                let has_body = !body.is_over();
                text += if has_body { "Transfer-Encoding: chunked\r\n" } else { "" };
                text += if closes { "Connection: close\r\n\r\n" } else { "\r\n" };
                to_peer.write_all(text.as_bytes()).await?;
                while !body.is_over() {
                    match body.step(&input).unwrap() {
                        Some(Step::Framing(len)) => input.advance(len),
                        Some(Step::Payload(len)) => {
                            let size = format!("{len:x}\r\n");
                            let chunk = [size.as_bytes(), &input.split_to(len), b"\r\n"].concat();
                            to_peer.write_all(&chunk).await?;
                        }
                        _ => read(&mut from_client, &mut input).await?,
                    }
                }
                to_peer.write_all(if has_body { b"0\r\n\r\n" } else { b"" }).await?;
                head = next_head(&mut from_client, &mut input).await?;
                if let Err(status) = self.admit(&head).await {
                    return io::Result::Ok(status);
                }
            }
        };
        let status = tokio::select! {
            status = requests => status?,
            copied = copy(&mut from_peer, &mut to_client) => return copied.map(drop),
        };
        to_client.write_all(&answer(status)).await
    }

    /// Records a request. The error is the status of the proxy's own answer.
    async fn admit(&self, head: &RequestHead) -> Result<(), u16> {
        self.state().1.push(format!("{} {}", head.method, head.target));
        let mode = self.state().0;
        if mode == Mode::Slow {
            tokio::time::sleep(std::time::Duration::from_secs(3)).await;
        }
        let is_etcd = head.headers.get("User-Agent").is_some_and(|it| it.starts_with(b"Go"));
        match mode {
            Mode::Hangs => std::future::pending().await,
            Mode::Answers(status) => Err(status),
            _ if head.headers.get("Proxy-Authorization") != Some(b"Basic YW5uOnBAc3M=") => Err(407),
            _ if head.target.starts_with('/') => Err(400),
            // Squid does this.
            _ if head.method == "GET" && head.headers.get("Content-Length").is_some() => Err(411),
            // A real proxy might answer from its cache.
            _ if head.method == "GET"
                && head.headers.get("Cache-Control").is_none()
                && !is_etcd =>
            {
                Err(500)
            }
            _ => Ok(()),
        }
    }

    async fn dial(&self, host: &str) -> io::Result<BoxSocket> {
        self.upstream.dial(&format!("http://{host}").parse().unwrap()).await
    }

    async fn socks(&self, mut client: BoxSocket) -> io::Result<()> {
        let steps: [(&[u8], &[u8]); 3] =
            [(&[2, 0, 2], &[5, 2]), (b"\x01\x03ann\x04p@ss", &[1, 0]), (&[5, 1, 0, 3], &[])];
        for (expected, reply) in steps {
            let mut bytes = vec![0; expected.len()];
            client.read_exact(&mut bytes).await?;
            assert_eq!(bytes, expected);
            client.write_all(reply).await?;
        }
        let mut name = vec![0; client.read_u8().await?.into()];
        client.read_exact(&mut name).await?;
        let host = format!("{}:{}", str::from_utf8(&name).unwrap(), client.read_u16().await?);
        self.state().1.push(format!("SOCKS {host}"));
        let upstream = self.dial(&host).await;
        client.write_all(&[5, u8::from(upstream.is_err()), 0, 1, 0, 0, 0, 0, 0, 0]).await?;
        copy_bidirectional(&mut client, &mut upstream?).await.map(drop)
    }
}

fn answer(status: u16) -> Vec<u8> {
    format!("HTTP/1.1 {status} No\r\nContent-Length: 0\r\nConnection: close\r\n\r\n").into_bytes()
}

async fn next_head(
    socket: &mut (impl AsyncRead + Unpin),
    input: &mut BytesMut,
) -> io::Result<RequestHead> {
    loop {
        if let Some((head, len)) = RequestHead::parse(input, &HeadLimits::default()).unwrap() {
            input.advance(len);
            return Ok(head);
        }
        read(socket, input).await?;
    }
}

async fn read(socket: &mut (impl AsyncRead + Unpin), input: &mut BytesMut) -> io::Result<()> {
    input.reserve(16 << 10);
    match socket.read_buf(input).await? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(()),
    }
}
