//! Sends many small requests on one connection, without waiting for the responses in between.
//!
//! HTTP/1.1 allows that, but hyper's client cannot do it.

use super::PeerClient;
use bytes::{Buf, Bytes, BytesMut};
use raftwire::http::{HeadLimits, ResponseHead, Step};
use raftwire::transport::{BoxSocket, PeerUrl};
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};

/// The maximum size of the body of a response.
const BODY_BYTES_MAX: usize = 1 << 10;
/// How much is read at once.
const READ_BYTES: usize = 16 << 10;

/// The status and the body of a response.
type Response = (u16, Bytes);

/// The connections that wait for the next requests.
#[derive(Default)]
pub(super) struct IdleSockets(Mutex<Vec<(PeerUrl, BoxSocket)>>);

impl IdleSockets {
    fn lock(&self) -> MutexGuard<'_, Vec<(PeerUrl, BoxSocket)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes a connection to one of these addresses, and closes those to other members.
    fn take(&self, urls: &[PeerUrl]) -> Option<(PeerUrl, BoxSocket)> {
        let mut idle = self.lock();
        idle.retain(|(url, _)| urls.contains(url));
        idle.pop()
    }
}

impl fmt::Debug for IdleSockets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IdleSockets").finish_non_exhaustive()
    }
}

impl PeerClient {
    /// Posts protobuf messages to a member. Returns the responses up to the first that is missing.
    ///
    /// The member may get a request twice.
    pub(crate) async fn post_all(
        &self,
        urls: &[PeerUrl],
        path: &str,
        bodies: impl ExactSizeIterator<Item = Vec<u8>> + Clone,
    ) -> Vec<Response> {
        // The member may have closed an idle connection, so a new one gets the requests again.
        let (mut idle, mut others) = (self.pipelines.take(urls), urls.iter());
        loop {
            let (url, mut socket) = match idle.take() {
                Some(idle) => idle,
                None => {
                    let Some(url) = others.next() else { return Vec::new() };
                    let Some(socket) = self.open_socket(url).await else { continue };
                    (url.clone(), socket)
                }
            };
            let requests = encode(&url, path, bodies.clone());
            let (responses, is_reusable) = exchange(&mut socket, &requests, bodies.len()).await;
            if is_reusable {
                self.pipelines.lock().push((url, socket));
            }
            if !responses.is_empty() {
                return responses;
            }
        }
    }
}

fn encode(url: &PeerUrl, path: &str, bodies: impl Iterator<Item = Vec<u8>>) -> Vec<u8> {
    let host = url.authority();
    let head =
        format!("POST {path} HTTP/1.1\r\nHost: {host}\r\nContent-Type: application/protobuf");
    let mut requests = Vec::new();
    for body in bodies {
        requests.extend(head.as_bytes());
        requests.extend(format!("\r\nContent-Length: {}\r\n\r\n", body.len()).as_bytes());
        requests.extend(body);
    }
    requests
}

/// Returns the responses to `count` requests, and whether the connection can carry more.
async fn exchange(socket: &mut BoxSocket, requests: &[u8], count: usize) -> (Vec<Response>, bool) {
    // The member stops reading while its responses are not read. So both go on at the same time.
    let (reader, mut writer) = tokio::io::split(socket);
    let write = async {
        // After an error the reader gets the responses that have arrived, and then the end.
        if writer.write_all(requests).await.is_ok() {
            let _ = writer.flush().await;
        }
    };
    let mut reader = Reader { socket: reader, unparsed: BytesMut::new() };
    let mut responses = Vec::new();
    let is_written = {
        let mut read = std::pin::pin!(async {
            while responses.len() < count
                && let Some(response) = reader.response().await
            {
                responses.push(response);
            }
        });
        tokio::select! {
            biased;
            () = write => {
                read.await;
                true
            }
            () = &mut read => false,
        }
    };
    let is_reusable = is_written && responses.len() == count && reader.unparsed.is_empty();
    (responses, is_reusable)
}

struct Reader<R> {
    socket: R,
    unparsed: BytesMut,
}

impl<R: AsyncRead + Unpin> Reader<R> {
    /// Reads a response. Returns `None` if the connection ends, or if the response is invalid or too long.
    async fn response(&mut self) -> Option<Response> {
        let (head, head_bytes) = loop {
            match ResponseHead::parse(&self.unparsed, &HeadLimits::default()).ok()? {
                Some(parsed) => break parsed,
                None => self.read().await?,
            }
        };
        self.unparsed.advance(head_bytes);
        let (mut body, mut payload) = (head.body("POST").ok()?, Vec::new());
        loop {
            match body.step(&self.unparsed).ok()? {
                None => self.read().await?,
                Some(Step::Framing(bytes)) => self.unparsed.advance(bytes),
                Some(Step::Payload(bytes)) if payload.len() + bytes > BODY_BYTES_MAX => {
                    return None;
                }
                Some(Step::Payload(bytes)) => payload.extend(self.unparsed.split_to(bytes)),
                Some(Step::End) => return Some((head.status, payload.into())),
            }
        }
    }

    async fn read(&mut self) -> Option<()> {
        self.unparsed.reserve(READ_BYTES);
        (self.socket.read_buf(&mut self.unparsed).await.ok()? > 0).then_some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn read_all(socket: impl AsyncRead + Unpin) -> Vec<Response> {
        let (mut reader, mut responses) = (Reader { socket, unparsed: BytesMut::new() }, vec![]);
        while let Some(response) = reader.response().await {
            responses.push(response);
        }
        responses
    }

    #[tokio::test]
    async fn reads_responses_that_are_cut_anywhere() {
        let first = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nab";
        let second = "HTTP/1.1 404 No\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nc\r\n0\r\n\r\n";
        let bytes = [first, second].concat().into_bytes();
        let all: [Response; 2] = [(200, "ab".into()), (404, "c".into())];
        for cut in 0..bytes.len() {
            let (before, after) = bytes.split_at(cut);
            assert_eq!(read_all(AsyncReadExt::chain(before, after)).await, all);
            assert_eq!(read_all(before).await, all[..usize::from(cut >= first.len())]);
        }
    }

    #[tokio::test]
    async fn writes_all_requests_before_the_first_response() {
        let (near, mut far) = tokio::io::duplex(16);
        let requests = encode(&"http://a:1".parse().unwrap(), "/", vec![vec![7]; 3].into_iter());
        let member = async {
            far.read_exact(&mut vec![0; requests.len()]).await.unwrap();
            far.write_all(&b"HTTP/1.1 204 OK\r\n\r\n".repeat(2)).await.unwrap();
            drop(far);
        };
        let mut near: BoxSocket = Box::new(near);
        let (answered, ()) = tokio::join!(exchange(&mut near, &requests, 3), member);
        assert_eq!(answered, (vec![(204, Bytes::new()); 2], false));
    }

    #[tokio::test]
    async fn stops_at_a_body_without_an_end() {
        let head = &b"HTTP/1.1 200 OK\r\nContent-Length: 99999999999\r\n\r\n"[..];
        assert_eq!(read_all(AsyncReadExt::chain(head, tokio::io::repeat(0))).await, []);
    }
}
