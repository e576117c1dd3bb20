//! Single requests of gRPC and HTTP, and the thread of all clients.

use crate::DEADLINE;
use crate::client::Client;
use bytes::Bytes;
use prost::Message;
use raftwire::MemberId;
use raftwire::raftpb::{self, Dialect, Entry, MessageType, Wire};
use raftwire::tls::Tls;
use raftwire::transport::{Dial, Driver, SocketOptions, TcpDial};
use raftwire_mvcc::messages::ResponseHeader;
use std::io::{Read, Write};
use std::sync::LazyLock;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tonic::Status;

/// How long a client waits for an answer. This is longer than the member's own timeout.
const ANSWER: Duration = Duration::from_secs(20);

static CLIENTS: LazyLock<Driver> = LazyLock::new(|| Driver::start().unwrap());

/// Runs a client.
pub fn wait<T>(client: impl Future<Output = T>) -> T {
    CLIENTS.handle().block_on(client)
}

/// Waits for something that a member owes.
#[track_caller]
pub fn soon<T>(future: impl Future<Output = T>) -> T {
    wait(async { timeout(DEADLINE, future).await }).unwrap()
}

/// Returns a client with a connection of its own. Async code may call this too.
pub(crate) fn connect(address: &str) -> Client {
    let _entered = CLIENTS.handle().enter();
    Client::new(address)
}

/// Returns a client whose connection passes through a proxy that adds TLS.
pub fn tunnel(address: String, tls: Tls) -> Client {
    let listener = wait(TcpListener::bind("127.0.0.1:0")).unwrap();
    let client = connect(&listener.local_addr().unwrap().to_string());
    CLIENTS.handle().spawn(async move {
        let (mut near, _) = listener.accept().await?;
        let mut far = tls.connect(TcpStream::connect(address).await?, "127.0.0.1").await?;
        copy_bidirectional(&mut near, &mut far).await
    });
    client
}

/// Calls a method of the package `etcdserverpb`, such as `KV/Put`, once.
pub fn call<A: Message + Default + 'static>(
    client: &Client,
    method: &'static str,
    request: impl Message + 'static,
) -> Result<A, Status> {
    call_within(ANSWER, client, method, request)
}

/// Sends a request once, and waits at most `time` for its answer.
pub fn call_within<A: Message + Default + 'static>(
    time: Duration,
    client: &Client,
    path: &'static str,
    request: impl Message + 'static,
) -> Result<A, Status> {
    let answer = wait(async { timeout(time, client.call(path, request)).await });
    answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer")))
}

/// Sends a request such as `GET /members`. Returns the status and the body, if there is an answer.
///
/// Each of the `fields` ends with a line break.
pub fn http_send(address: &str, line: &str, fields: &str, body: &[u8]) -> Option<(u16, Bytes)> {
    let (mut socket, mut response) = (std::net::TcpStream::connect(address).ok()?, Vec::new());
    socket.set_read_timeout(Some(ANSWER)).ok()?;
    let length = format!("Content-Length: {}", body.len());
    let head = format!(
        "{line} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{length}\r\n{fields}\r\n"
    );
    socket.write_all(&[head.as_bytes(), body].concat()).ok()?;
    socket.read_to_end(&mut response).ok()?;
    let body = response.windows(4).position(|bytes| bytes == b"\r\n\r\n")? + 4;
    Some((status(&response)?, response.split_off(body).into()))
}

/// Returns the status and the body of a GET that must get an answer.
#[track_caller]
pub fn http_get(address: &str, path: &str) -> (u16, String) {
    let (status, body) = http_send(address, &format!("GET {path}"), "", b"").expect("an answer");
    (status, String::from_utf8(body.into()).unwrap())
}

/// Returns the status of a GET, or `None` if there is no answer. `url` may have any scheme of a member.
pub fn http_status(url: &str, tls: Option<&Tls>, path: &str, fields: &str) -> Option<u16> {
    let dial = TcpDial::new(SocketOptions::default(), DEADLINE).with_tls(tls.cloned());
    wait(async {
        let mut socket = dial.dial(&url.parse().unwrap()).await.ok()?;
        let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n{fields}\r\n");
        socket.write_all(request.as_bytes()).await.ok()?;
        let mut line = [0; 12];
        socket.read_exact(&mut line).await.ok()?;
        status(&line)
    })
}

fn status(response: &[u8]) -> Option<u16> {
    str::from_utf8(response.strip_prefix(b"HTTP/1.1 ")?.get(..3)?).ok()?.parse().ok()
}

/// Passes an entry to a peer port, as the follower `from` does if it runs `release`. Returns the status.
///
/// This is for entries that no client can cause. `leader` is the header of a response of the leader.
pub fn post_proposal(
    address: &str,
    leader: ResponseHeader,
    from: u64,
    release: &str,
    entry: Entry,
) -> Option<u16> {
    let (from, to, cluster) = (MemberId(from), MemberId(leader.member_id), leader.cluster_id);
    let (message_type, entries) = (MessageType::PROP, vec![entry].into());
    let message = raftpb::Message { message_type, from, to, entries, ..Default::default() };
    let fields = format!(
        "X-Etcd-Cluster-ID: {cluster:x}\r\nX-Server-From: {from}\r\nX-Server-Version: {release}.0\r\n\
        X-Min-Cluster-Version: 3.0.0\r\n"
    );
    Some(http_send(address, "POST /raft", &fields, &message.encode(Dialect::V3_6))?.0)
}
