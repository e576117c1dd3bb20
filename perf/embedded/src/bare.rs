//! A stream of messages in each direction over plain TCP: the limit for a network that sends each append at once.
//!
//! A message is two lengths, a head of varints, and its payloads. The receiver reads the payloads into one buffer,
//! and drops them. Raft gets constant bytes of the same length instead. So this is no network for real use.

use std::io::{self, IoSlice};
use std::net::TcpListener;
use std::ops::{Deref, Range};
use std::pin::pin;
use std::sync::LazyLock;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, Stream, StreamExt, stream};
use prost::encoding::{decode_varint, encode_varint};
use raftwire_embedded::{Network, VALUE_BYTES_MAX};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::node::{Outcome, VALUE_BYTE};
use super::plain;
use super::socket::{self, ReadHalf, WriteHalf};

pub(super) const ABOUT: &str = "The limit without deferred appends: the same raft in the same \
    three processes, with one TCP \
    connection to each follower for both directions. Messages that wait are written together. The \
    receiver reads payloads into one buffer and keeps nothing. There are no timers, limits or checks. \
    An append of openraft that only has a new commit index is left out, because the next one has it too.";

/// Payloads from this size are gathered, and smaller ones are copied together.
const GATHER_BYTES_MIN: usize = 4 << 10;

/// The sender writes at the latest once it has this much.
const WRITE_BYTES: usize = 1 << 20;

/// The part of the buffer that a read fills. It is not aligned to pages, for the reason in `bare.rs` of `bench stream`.
const READ_ROOM: Range<usize> = 1 << 10..250_000;

/// A message whose head consists of numbers.
pub(super) trait Flat: Sized + Send + 'static {
    type Payload: Deref<Target = [u8]> + Default + Into<Bytes>;

    /// Writes the head, which includes the length of each payload.
    fn put(&self, head: &mut Vec<u8>);

    fn payloads(&mut self) -> impl Iterator<Item = &mut Self::Payload>;

    /// Reads the head. `payload` returns the next payload, which has the given length.
    fn get(head: &mut &[u8], payload: impl FnMut(u64) -> Outcome<Bytes>) -> Outcome<Self>;
}

/// Turns a connection into its messages: [`read`], or that of the plain socket.
pub(super) type Read<T> = fn(ReadHalf) -> BoxStream<'static, T>;

/// Returns the reader of the plain or the bare socket. Other networks have none.
pub(super) fn reader<T: Flat>(network: Network) -> Option<Read<T>> {
    match network {
        Network::PlainSocket => Some(plain::read),
        Network::BareSocket => Some(read),
        _ => None,
    }
}

pub(super) fn put<const N: usize>(numbers: [u64; N], head: &mut Vec<u8>) {
    numbers.into_iter().for_each(|number| encode_varint(number, head));
}

pub(super) fn get<const N: usize>(head: &mut &[u8]) -> Outcome<[u64; N]> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = decode_varint(head)?;
    }
    Ok(numbers)
}

/// Returns what stands for a received payload.
///
/// It counts its references, as a value of `bare raft` does. Static bytes would make raft itself faster.
fn payload(bytes: u64) -> Outcome<Bytes> {
    static VALUE: LazyLock<Bytes> =
        LazyLock::new(|| vec![VALUE_BYTE; VALUE_BYTES_MAX as usize].into());
    let bytes = usize::try_from(bytes).ok().filter(|bytes| *bytes <= VALUE.len());
    Ok(VALUE.slice(..bytes.ok_or("a payload is too long")?))
}

/// Opens a connection, and returns its answers. The requests are sent while the answers are polled.
pub(super) async fn call<T: Flat>(
    url: &str,
    read: Read<T>,
    requests: impl Stream<Item = T> + Send + 'static,
) -> Outcome<BoxStream<'static, T>> {
    let (from, to) = socket::connect(&url.parse()?).await?.halves();
    let (mut answers, mut writing) = (read(from), write(to, requests).boxed().fuse());
    let answers = stream::poll_fn(move |cx| {
        // If a write fails, the answers end too.
        let _ = writing.poll_unpin(cx);
        answers.poll_next_unpin(cx)
    });
    Ok(answers.boxed())
}

/// Answers each connection with the stream that `answer` returns for its requests.
pub(super) fn serve<T: Flat>(
    listener: TcpListener,
    read: Read<T>,
    mut answer: impl FnMut(BoxStream<'static, T>) -> BoxStream<'static, T> + Send + 'static,
) -> Outcome<()> {
    let mut sockets = socket::accept(listener)?;
    tokio::spawn(async move {
        while let Some(Ok(socket)) = sockets.next().await {
            let (from, to) = socket.halves();
            tokio::spawn(write(to, answer(read(from))));
        }
    });
    Ok(())
}

async fn write<T: Flat>(mut socket: WriteHalf, messages: impl Stream<Item = T>) -> Outcome<()> {
    let mut messages = pin!(messages.fuse());
    let mut batch = Batch::default();
    while let Some(first) = messages.next().await {
        let mut bytes = batch.put(first)?;
        while bytes < WRITE_BYTES
            && let Some(Some(next)) = messages.next().now_or_never()
        {
            bytes += batch.put(next)?;
        }
        batch.write(&mut socket).await?;
    }
    Ok(socket.shutdown().await?)
}

#[derive(Default)]
struct Batch {
    copied: Vec<u8>,
    /// Each large payload, and its place in `copied`.
    gathered: Vec<(usize, Bytes)>,
}

impl Batch {
    /// Adds a message, and returns its length.
    fn put(&mut self, mut message: impl Flat) -> Outcome<usize> {
        let start = self.copied.len();
        self.copied.extend_from_slice(&[0; 8]);
        message.put(&mut self.copied);
        let (head_bytes, mut payload_bytes) = (self.copied.len() - start - 8, 0);
        for payload in message.payloads() {
            payload_bytes += payload.len();
            match payload.len() {
                ..GATHER_BYTES_MIN => self.copied.extend_from_slice(payload),
                _ => self.gathered.push((self.copied.len(), std::mem::take(payload).into())),
            }
        }
        let lengths = [u32::try_from(head_bytes)?, u32::try_from(payload_bytes)?];
        self.copied[start..start + 8].copy_from_slice(lengths.map(u32::to_le_bytes).as_flattened());
        Ok(head_bytes + payload_bytes)
    }

    async fn write(&mut self, socket: &mut WriteHalf) -> io::Result<()> {
        let (mut slices, mut start) = (Vec::new(), 0);
        for (end, payload) in &self.gathered {
            slices.extend((start < *end).then(|| IoSlice::new(&self.copied[start..*end])));
            slices.push(IoSlice::new(payload));
            start = *end;
        }
        if slices.is_empty() {
            socket.write_all(&self.copied).await?;
        } else {
            slices.push(IoSlice::new(&self.copied[start..]));
            let mut rest = &mut slices[..];
            while !rest.is_empty() {
                let written = socket.write_vectored(rest).await?;
                IoSlice::advance_slices(&mut rest, written);
            }
        }
        self.copied.clear();
        self.gathered.clear();
        socket.flush().await
    }
}

/// Returns a stream of the received messages. The stream ends at the first error.
pub(super) fn read<T: Flat>(socket: ReadHalf) -> BoxStream<'static, T> {
    let reader = Reader { socket, buffer: vec![0; READ_ROOM.end], unread: 0..0 };
    let next = |(mut reader, mut head): (Reader, Vec<u8>)| async move {
        Some((reader.message(&mut head).await.ok()?, (reader, head)))
    };
    stream::unfold((reader, Vec::new()), next).fuse().boxed()
}

struct Reader {
    socket: ReadHalf,
    buffer: Vec<u8>,
    unread: Range<usize>,
}

impl Reader {
    async fn message<T: Flat>(&mut self, head: &mut Vec<u8>) -> Outcome<T> {
        head.clear();
        self.take(8, |bytes| head.extend_from_slice(bytes)).await?;
        let length = |at: usize| head[at..at + 4].try_into().map(u32::from_le_bytes);
        let (head_bytes, payload_bytes) = (length(0)?, length(4)?);
        self.take(head_bytes as usize, |bytes| head.extend_from_slice(bytes)).await?;
        self.take(payload_bytes as usize, |_| {}).await?;
        T::get(&mut &head[8..], payload)
    }

    /// Passes the next `count` bytes to `each`, in pieces.
    async fn take(&mut self, mut count: usize, mut each: impl FnMut(&[u8])) -> io::Result<()> {
        while count > 0 {
            if self.unread.is_empty() {
                self.unread = match self.socket.read(&mut self.buffer[READ_ROOM]).await? {
                    0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                    bytes => READ_ROOM.start..READ_ROOM.start + bytes,
                };
            }
            let bytes = count.min(self.unread.len());
            each(&self.buffer[self.unread.start..][..bytes]);
            self.unread.start += bytes;
            count -= bytes;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Flat for Vec<Bytes> {
        type Payload = Bytes;

        fn put(&self, head: &mut Vec<u8>) {
            self.iter().for_each(|payload| put([payload.len() as u64], head));
        }

        fn payloads(&mut self) -> impl Iterator<Item = &mut Self::Payload> {
            self.iter_mut()
        }

        fn get(head: &mut &[u8], mut payload: impl FnMut(u64) -> Outcome<Bytes>) -> Outcome<Self> {
            let next = || (!head.is_empty()).then(|| payload(get::<1>(head)?[0]));
            std::iter::from_fn(next).collect()
        }
    }

    #[tokio::test]
    async fn all_payloads_cross_the_socket_and_messages_keep_their_order() {
        echo(read).await;
        echo(plain::read).await;
    }

    async fn echo(read: Read<Vec<Bytes>>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        serve(listener, read, |requests| requests).unwrap();
        let lengths =
            [vec![], vec![1, 4096, 4095, 65_536], vec![5000; 2000], vec![3], vec![256; 9000]];
        let messages: Vec<Vec<Bytes>> = lengths
            .iter()
            .map(|all| all.iter().map(|it| payload(*it).unwrap()).collect())
            .collect();
        let before = socket::writes();
        let answers = call(&url, read, stream::iter(messages.clone())).await.unwrap();
        assert!(answers.collect::<Vec<_>>().await == messages);
        let sent = socket::writes().since(before).bytes;
        assert!(sent > 2 * lengths.concat().iter().sum::<u64>(), "{sent}");
    }
}
