//! Sends a snapshot as one request, as etcd does.
//!
//! ```text
//! POST /raft/snapshot     head
//! u64 length | MsgSnap    the first chunk
//! database                one chunk if its length is known, and else one for each piece
//! last chunk              only if the body was complete
//! ```
//!
//! In this example of the chunks, member 1 sends the database `db` at index 9 of term 3 to member 2:
//!
//! ```hex
//! 3138 0d0a 0000000000000010 0807 1002 1801 2003 4a06 1204 1009 1803 0d0a
//! 32   0d0a 6462 0d0a
//! 30   0d0a 0d0a
//! ```
//!
//! A broken connection loses the snapshot. Only `send_parts.rs` can continue.
//!
//! Source: etcd 3.7.4, `rafthttp/snapshot_sender.go:67-199`. etcd sends the database in chunks of 32 KiB.

use super::pieces::Pieces;
use super::send::Target;
use crate::buf::WriteQueue;
use crate::http::{CHUNK_END, LAST_CHUNK};
use crate::transport::context::pacer::Pacer;
use crate::transport::handler::snapshot_body::{SnapshotBody, Source, UnchangedFile};
use crate::transport::net::client::HttpClient;
use crate::transport::net::progress::ProgressTimeout;
use crate::transport::protocol::request::{check_post_response, snapshot_head};
use crate::transport::{ConnectionError, PeerUrl, TransportMessage};
use bytes::Buf;
use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll};
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;
#[cfg(any(target_os = "linux", target_os = "android"))]
use {
    crate::transport::BoxSocket,
    nix::{
        errno::Errno,
        poll::{PollFd, PollFlags, poll},
    },
    socket2::SockRef,
    std::io::{self, Seek, SeekFrom},
    std::{num::NonZeroUsize, ops::Range, os::fd::AsFd, time::Duration},
    tokio::sync::oneshot::{self, error::TryRecvError},
    tokio::task::spawn_blocking,
};

/// How much of a file one system call sends.
#[cfg(any(target_os = "linux", target_os = "android"))]
const SENDFILE_BYTES: usize = 4 << 20;

/// How often the thread that sends a file checks whether the request was canceled, if the socket is full.
#[cfg(any(target_os = "linux", target_os = "android"))]
const CANCEL_CHECK_MS: u8 = 100;

/// Sends the request, and checks the response. Returns the length of the database.
pub(super) async fn send<M: TransportMessage>(
    target: &Target<'_, M>,
    url: &PeerUrl,
    envelope: WriteQueue,
    body: SnapshotBody,
) -> Result<u64, ConnectionError> {
    let Target { context, peer, group } = *target;
    let config = &context.config;
    let (uses_threads, pacer) = (config.snapshot_limits.uses_threads, &*context.pacer);
    let (length, waits) = (body.bytes, config.snapshot_limits.waits);
    let database = match (body.source, length) {
        (Source::File(file), Some(bytes)) if uses_threads && pacer.rate().is_none() => {
            Database::File(file, bytes)
        }
        (source, bytes) => {
            let body = SnapshotBody { source, bytes };
            let mut pieces = Pieces::new(None, body, pacer.piece_bytes(), uses_threads);
            // The first piece may take long, and the peer's timeout for the request would run meanwhile.
            if waits {
                pieces.prepare().await;
            }
            Database::Pieces(pieces)
        }
    };
    let client = context.dial(peer, url).await?;
    let progress = ProgressTimeout::new(config.timeouts.write);
    let mut request = RequestWriter { client, progress, pacer, waits };
    let head = snapshot_head(&context.identity, (peer.id, group), url);
    let written = request.write_all(&head, envelope, database, length).await;
    // A proxy may pass streams, and cut large requests.
    if let Err(ConnectionError::Io(_) | ConnectionError::WriteTimeout(_)) = written {
        request.client.failed();
    }
    // The peer may refuse the request early, and then closes the connection.
    let within = match &written {
        Ok(_) => config.timeouts.snapshot,
        Err(ConnectionError::UnexpectedBytes | ConnectionError::Io(_)) => config.timeouts.head,
        Err(_) => return written,
    };
    let client = &mut request.client;
    match timeout(within, client.response()).await {
        Ok(Ok(head)) => {
            let (text, _) = client.text(&head).await;
            check_post_response(&head, &text, &context.identity)?;
            written
        }
        Ok(Err(error)) => written.and(Err(error)),
        Err(_) => written.and(Err(ConnectionError::ReadTimeout(within))),
    }
}

enum Database {
    File(UnchangedFile, u64),
    Pieces(Pieces),
}

/// Writes one request.
struct RequestWriter<'a> {
    client: HttpClient,
    progress: ProgressTimeout,
    pacer: &'a Pacer,
    /// Whether the body may stall for any time.
    waits: bool,
}

impl RequestWriter<'_> {
    /// Returns the length of the database.
    async fn write_all(
        &mut self,
        head: &[u8],
        mut envelope: WriteQueue,
        database: Database,
        length: Option<u64>,
    ) -> Result<u64, ConnectionError> {
        let mut start = self.client.addressed(head).into_owned();
        start.extend(format!("{:x}\r\n", envelope.len()).into_bytes());
        self.write(&mut &start[..]).await?;
        while !envelope.is_empty() {
            let len = envelope.len().min(self.pacer.piece_bytes());
            self.write_paced(&mut (&mut envelope).take(len)).await?;
        }
        self.write(&mut &*CHUNK_END).await?;
        // An empty chunk would end the body.
        let chunk_bytes = length.filter(|bytes| *bytes > 0);
        if let Some(bytes) = chunk_bytes {
            self.write(&mut format!("{bytes:x}\r\n").as_bytes()).await?;
        }
        let bytes = match database {
            Database::File(file, bytes) => self.write_file(file, bytes).await.map(|()| bytes)?,
            Database::Pieces(pieces) => self.write_from(pieces, length).await?,
        };
        if chunk_bytes.is_some() {
            self.write(&mut &*CHUNK_END).await?;
        }
        self.write(&mut &*LAST_CHUNK).await?;
        self.client.socket.flush().await.map_err(ConnectionError::Io)?;
        Ok(bytes)
    }

    /// Writes a file. A TCP socket takes it from the page cache, without a copy in this process.
    #[cfg_attr(
        not(any(target_os = "linux", target_os = "android")),
        expect(unused_mut, reason = "only sendfile changes them")
    )]
    async fn write_file(
        &mut self,
        mut file: UnchangedFile,
        mut left: u64,
    ) -> Result<(), ConnectionError> {
        #[cfg(any(target_os = "linux", target_os = "android"))]
        if (*self.client.socket).as_tcp().is_some() {
            let start = file.file.stream_position().map_err(ConnectionError::Snapshot)?;
            let placeholder: BoxSocket = Box::new(tokio::io::empty());
            let socket = std::mem::replace(&mut self.client.socket, placeholder);
            // Dropped when this task ends, so that the thread stops.
            let (_waiting, canceled) = oneshot::channel();
            let timeout = self.progress.timeout();
            let sending = spawn_blocking(move || {
                let sent = send_file(&socket, &file.file, start..start + left, timeout, canceled);
                (socket, file, sent)
            });
            let sent;
            (self.client.socket, file, sent) =
                sending.await.map_err(|it| ConnectionError::Snapshot(io::Error::other(it)))?;
            let sent = sent.map_err(|error| match error.kind() {
                io::ErrorKind::TimedOut => ConnectionError::WriteTimeout(timeout),
                _ => ConnectionError::Io(error),
            })?;
            self.progress.progress();
            left -= sent;
            file.file.seek(SeekFrom::Start(start + sent)).map_err(ConnectionError::Snapshot)?;
        }
        // If the file was too short or has changed, or the peer has answered early, this notices it.
        let pieces =
            Pieces::new(None, SnapshotBody::new(file, left), self.pacer.piece_bytes(), true);
        self.write_from(pieces, Some(left)).await.map(drop)
    }

    /// Writes the pieces, and returns their length. If `left` is not known, each piece is a chunk.
    async fn write_from(
        &mut self,
        mut pieces: Pieces,
        left: Option<u64>,
    ) -> Result<u64, ConnectionError> {
        let mut written = 0;
        loop {
            let piece = poll_fn(|cx| match pieces.poll_next(cx) {
                Poll::Pending if self.waits => self.poll_answered(cx).map(Err),
                Poll::Pending => self.poll_stopped(cx).map(Err),
                read => read,
            });
            let piece = piece.await?.bytes;
            self.progress.progress();
            let (size, end) = match (piece.len(), left) {
                (0, _) => return Ok(written),
                (len, None) => (format!("{len:x}\r\n"), CHUNK_END),
                (_, Some(_)) => (String::new(), &[][..]),
            };
            self.write_paced(&mut Buf::chain(Buf::chain(size.as_bytes(), &piece[..]), end)).await?;
            written += piece.len() as u64;
            pieces.spare = piece;
        }
    }

    async fn write_paced(&mut self, bytes: &mut impl Buf) -> Result<(), ConnectionError> {
        self.pacer.admit(bytes.remaining()).await;
        self.progress.progress();
        self.write(bytes).await
    }

    async fn write(&mut self, bytes: &mut impl Buf) -> Result<(), ConnectionError> {
        while bytes.has_remaining() {
            poll_fn(|cx| match pin!(self.client.socket.write_buf(bytes)).poll(cx) {
                Poll::Ready(Ok(0)) => Poll::Ready(Err(ConnectionError::HeadTruncated)),
                Poll::Ready(written) => Poll::Ready(written.map_err(ConnectionError::Io)),
                Poll::Pending => self.poll_stopped(cx).map(Err),
            })
            .await?;
            self.progress.progress();
        }
        Ok(())
    }

    /// Resolves if the request must end before it is complete.
    fn poll_stopped(&mut self, cx: &mut Context<'_>) -> Poll<ConnectionError> {
        if let Poll::Ready(timeout) = self.progress.poll_expired(cx) {
            return Poll::Ready(ConnectionError::WriteTimeout(timeout));
        }
        self.poll_answered(cx)
    }

    /// Resolves if the peer answers early, or closes the connection.
    fn poll_answered(&mut self, cx: &mut Context<'_>) -> Poll<ConnectionError> {
        self.client
            .poll_receive(cx)
            .map(|read| read.err().unwrap_or(ConnectionError::UnexpectedBytes))
    }
}

/// Passes a part of a file to a TCP socket, and returns how many bytes it took.
///
/// It ends early if the file does, if the system refuses `sendfile`, if the peer sends something, or if the request is
/// canceled. One thread does all of this, because passing the work between threads cost more than sending.
#[cfg(any(target_os = "linux", target_os = "android"))]
fn send_file(
    socket: &BoxSocket,
    file: &std::fs::File,
    Range { start, end }: Range<u64>,
    timeout: Duration,
    mut canceled: oneshot::Receiver<()>,
) -> io::Result<u64> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};
    let tcp = (**socket).as_tcp().ok_or(Unsupported)?;
    let mut offset = start;
    let mut waited = Duration::ZERO;
    while offset < end && canceled.try_recv() == Err(TryRecvError::Empty) {
        let len = usize::try_from(end - offset).unwrap_or(usize::MAX).min(SENDFILE_BYTES);
        let at = usize::try_from(offset).map_err(|_| io::ErrorKind::FileTooLarge)?;
        match SockRef::from(tcp).sendfile(file, at, NonZeroUsize::new(len)) {
            Ok(0) => break,
            Ok(sent) => {
                offset += sent as u64;
                waited = Duration::ZERO;
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                let mut polled = [PollFd::new(tcp.as_fd(), PollFlags::POLLIN | PollFlags::POLLOUT)];
                let ready = match poll(&mut polled, CANCEL_CHECK_MS) {
                    Err(Errno::EINTR) => continue,
                    ready => ready?,
                };
                if ready == 0 {
                    waited += Duration::from_millis(CANCEL_CHECK_MS.into());
                    if waited >= timeout {
                        return Err(io::ErrorKind::TimedOut.into());
                    }
                } else if polled[0].revents().is_some_and(|it| it.contains(PollFlags::POLLIN)) {
                    break;
                }
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            // The kernel, the file system or a seccomp filter refuses the call.
            Err(error) if matches!(error.kind(), Unsupported | PermissionDenied | InvalidInput) => {
                break;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(offset - start)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use crate::MemberId;
    use crate::codec::{CodecConfig, message::Encoder};
    use crate::raftpb::{Dialect, Message, MessageType, Snapshot, SnapshotMetadata};
    use tokio::io::AsyncReadExt;
    use tokio::net::{TcpListener, TcpStream};

    #[tokio::test]
    async fn leaves_the_file_to_the_caller_if_the_system_refuses_sendfile() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (socket, (_waiting, canceled)) = (Box::new(socket) as BoxSocket, oneshot::channel());
        // Every kernel refuses a directory.
        let file = std::fs::File::open("/").unwrap();
        assert_eq!(send_file(&socket, &file, 0..10, Duration::MAX, canceled).unwrap(), 0);
    }

    #[tokio::test]
    async fn writes_the_example() {
        let metadata = SnapshotMetadata { index: 9, term: 3, ..SnapshotMetadata::default() };
        let snapshot = Some(Box::new(Snapshot { data: None, metadata }));
        let (message_type, from, to) = (MessageType::SNAP, MemberId(1), MemberId(2));
        let message = Message { message_type, from, to, term: 3, snapshot, ..Message::default() };
        let config = CodecConfig { dialect: Dialect::V3_7, ..CodecConfig::default() };
        let mut envelope = WriteQueue::new();
        Encoder::new(config).encode(&message, &mut envelope).unwrap();

        let (socket, mut peer) = tokio::io::duplex(1 << 10);
        let (client, pacer) = (
            HttpClient::new(Box::new(socket), Default::default(), Duration::MAX),
            Pacer::new(None),
        );
        let progress = ProgressTimeout::new(Duration::from_secs(60));
        let mut request = RequestWriter { client, progress, pacer: &pacer, waits: true };
        let pieces = Pieces::new(None, SnapshotBody::new(&b"db"[..], 2), 2, false);
        request.write_all(b"", envelope, Database::Pieces(pieces), Some(2)).await.unwrap();
        drop(request);
        let mut chunks = Vec::new();
        peer.read_to_end(&mut chunks).await.unwrap();
        assert_eq!(chunks, crate::hex_example(include_str!("send_whole.rs")));
    }
}
