//! A client of gRPC that a test controls frame by frame, and a handler for it. Both need a paused clock.

use crate::frame::{self, Prefix};
use crate::hpack::write_field;
use crate::{BodyError, Error, Field, Handler, Limits, PREFACE, Reason, Reply, RequestBody};
use crate::{Download, Resource, Subscription, serve};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_util::future::{BoxFuture, pending, ready};
use futures_util::stream;
use http::{Request, Response};
use http_body::Frame;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, StreamBody};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

pub(super) const MIB: usize = 1 << 20;

static ZEROS: [u8; MIB] = [0; MIB];

/// The limits and the handler of all connections of a test.
///
/// | path | answer |
/// |---|---|
/// | `/put` | nothing, after 100 ms |
/// | `/wait` | none |
/// | `/first` | none. It begins before the other calls |
/// | `/small`, `/large` | 16 KiB, 1 MiB |
/// | `/list`, `/observe` | pieces of 1 MiB without end. The second is a subscription |
/// | `/watch`, `/download` | an endless stream of 1 MiB pieces. The server treats `/download` as a download |
/// | `/echo` | a stream of the requests |
#[derive(Clone, Default)]
pub(super) struct Server {
    pub(super) limits: Limits,
    /// Each unfinished request holds a clone.
    running: Arc<()>,
    pieces: Arc<AtomicUsize>,
    /// The paths of the calls, in the order in which they began.
    pub(super) begun: Arc<Mutex<Vec<Bytes>>>,
    pub(super) stop: Arc<tokio::sync::Notify>,
    /// What other requests lack. `None` stands for everything.
    pub(super) scarce: Arc<Mutex<Option<Vec<Resource>>>>,
    /// What a connection has last reported during a stop.
    pub(super) owes_answers: Arc<Mutex<Option<bool>>>,
}

impl Server {
    /// Returns for how many requests the handler holds something.
    pub(super) fn running(&self, clients: usize) -> usize {
        Arc::strong_count(&self.running) - 1 - clients
    }

    /// Returns how many pieces the endless responses have returned.
    pub(super) fn pieces(&self) -> usize {
        self.pieces.load(Ordering::Relaxed)
    }

    fn endless(&self) -> Response<<Self as Handler>::Body> {
        let (running, pieces) = (self.running.clone(), self.pieces.clone());
        let pieces = stream::repeat_with(move || {
            let _running = &running;
            pieces.fetch_add(1, Ordering::Relaxed);
            Ok(Frame::data(Bytes::from_static(&ZEROS)))
        });
        Response::new(StreamBody::new(pieces).boxed_unsync())
    }
}

impl Handler for Server {
    type Method = Bytes;
    type Body = UnsyncBoxBody<Bytes, BodyError>;

    fn call_bytes_max(&self) -> usize {
        2 * MIB + 5
    }

    fn unpacked_bytes(&self, body: &[u8]) -> usize {
        1000 * body.len()
    }

    fn method(&self, path: &[u8], _: &[Field]) -> Option<Bytes> {
        (!matches!(path, b"/watch" | b"/download" | b"/echo")).then(|| Bytes::copy_from_slice(path))
    }

    fn is_first(&self, path: &Bytes) -> bool {
        path == "/first"
    }

    fn call(&self, path: Bytes, _: Bytes) -> BoxFuture<'static, Reply<Self::Body>> {
        self.begun.lock().unwrap().push(path.clone());
        let server = self.clone();
        Box::pin(async move {
            match &path[..] {
                b"/put" => sleep(Duration::from_millis(100)).await,
                b"/small" => return Ok(Bytes::from_static(&ZEROS[..16 << 10])),
                b"/large" => return Ok(Bytes::from_static(&ZEROS)),
                b"/list" => return Err(server.endless()),
                b"/observe" => {
                    let mut response = server.endless();
                    response.extensions_mut().insert(Subscription);
                    return Err(response);
                }
                _ => pending().await,
            }
            Ok(Bytes::new())
        })
    }

    fn answer(&self, request: Request<RequestBody>) -> BoxFuture<'static, Response<Self::Body>> {
        Box::pin(ready(match request.uri().path() {
            "/watch" => self.endless(),
            "/download" => {
                let mut response = self.endless();
                response.extensions_mut().insert(Download);
                response
            }
            _ => Response::new(request.into_body().boxed_unsync()),
        }))
    }

    fn is_scarce(&self, resource: Resource) -> bool {
        self.scarce.lock().unwrap().as_ref().is_none_or(|scarce| scarce.contains(&resource))
    }

    fn set_owes_answers(&mut self, owes_answers: bool) {
        *self.owes_answers.lock().unwrap() = Some(owes_answers);
    }
}

/// Returns a message of `len` bytes with its prefix.
pub(super) fn message(len: usize) -> Bytes {
    let mut message = vec![0; 5 + len];
    message[1..5].copy_from_slice(&u32::try_from(len).unwrap().to_be_bytes());
    message.into()
}

/// Obeys the server's windows. It gives the server no window beyond the first, unless the test does.
pub(super) struct Client {
    socket: DuplexStream,
    pub(super) server: JoinHandle<Result<(), Error>>,
    input: BytesMut,
    pub(super) output: BytesMut,
    next_stream: u32,
    window: i64,
    pub(super) stream_window: i64,
    credits: HashMap<u32, i64>,
    /// The data to send on each stream, and whether it ends the request.
    uploads: BTreeMap<u32, (Bytes, bool)>,
    pub(super) sent_bytes: usize,
    pub(super) received_bytes: HashMap<u32, usize>,
    /// The blocks of header fields, in their order.
    pub(super) blocks: Vec<Bytes>,
    pub(super) answered: BTreeSet<u32>,
    pub(super) resets: BTreeMap<u32, u32>,
    pub(super) pings: usize,
    pub(super) answers_pings: bool,
}

impl Client {
    pub(super) fn new(server: &Server) -> Self {
        Self::with_buffer(server, 8 * MIB)
    }

    /// Connects with a socket that holds `bytes` in each direction.
    pub(super) fn with_buffer(server: &Server, bytes: usize) -> Self {
        let ((socket, far), server) = (duplex(bytes), server.clone());
        let serving = async move {
            let (limits, stop) = (server.limits.clone(), server.stop.clone().notified_owned());
            serve(far, PREFACE.into(), server, stop, Some(&limits)).await
        };
        let mut output = BytesMut::new();
        super::settings(&mut output);
        Self {
            socket,
            server: tokio::spawn(serving),
            input: BytesMut::new(),
            output,
            next_stream: 1,
            window: 65_535,
            stream_window: 65_535,
            credits: HashMap::new(),
            uploads: BTreeMap::new(),
            sent_bytes: 0,
            received_bytes: HashMap::new(),
            blocks: Vec::new(),
            answered: BTreeSet::new(),
            resets: BTreeMap::new(),
            pings: 0,
            answers_pings: true,
        }
    }

    pub(super) fn set(&mut self, setting: u16, value: u32) {
        Prefix { len: 6, kind: frame::SETTINGS, flags: 0, stream: 0 }.write(&mut self.output);
        self.output.put_u16(setting);
        self.output.put_u32(value);
    }

    /// Lets the server send more on a stream, or on the connection.
    pub(super) fn allow(&mut self, stream: u32, bytes: usize) {
        let bytes = bytes.try_into().unwrap();
        frame::write_number(&mut self.output, frame::WINDOW_UPDATE, stream, bytes);
    }

    /// Begins a request, and returns its stream.
    pub(super) fn open(&mut self, path: &str, more: &[(&str, &str)]) -> u32 {
        // `:method: POST` and `:scheme: http`
        let mut fields = BytesMut::from(&[0x83, 0x86][..]);
        for (name, value) in
            [(":path", path), ("content-type", "application/grpc")].iter().chain(more)
        {
            write_field(&mut fields, name.as_bytes(), value.as_bytes());
        }
        frame::write_fields(&mut self.output, self.next_stream, &fields, 0);
        self.next_stream += 2;
        self.next_stream - 2
    }

    pub(super) fn send(&mut self, stream: u32, data: Bytes, is_last: bool) {
        self.uploads.insert(stream, (data, is_last));
    }

    /// Sends a whole request.
    pub(super) fn call(&mut self, path: &str, body: Bytes) -> u32 {
        let stream = self.open(path, &[]);
        self.send(stream, body, true);
        stream
    }

    pub(super) fn was_reset(&self, stream: u32, reason: Reason) -> bool {
        self.resets.get(&stream) == Some(&(reason as u32))
    }

    /// Sends and reads until neither side can go on without a wait.
    pub(super) async fn settle(&mut self) {
        loop {
            let has_sent = self.flush().await;
            let mut has_read = false;
            while self.read().await {
                has_read = true;
            }
            if !has_sent && !has_read {
                return;
            }
        }
    }

    /// Lets time pass. The client reads each second.
    pub(super) async fn wait(&mut self, seconds: u64) {
        self.settle().await;
        for _ in 0..seconds {
            sleep(Duration::from_secs(1)).await;
            self.settle().await;
        }
    }

    /// Sends one frame of each request, as Go does. Returns whether there was anything to send.
    pub(super) async fn flush(&mut self) -> bool {
        self.uploads.retain(|&stream, (data, is_last)| {
            let credit = self.credits.entry(stream).or_default();
            let window =
                usize::try_from(self.window.min(self.stream_window + *credit)).unwrap_or(0);
            if window == 0 {
                return true;
            }
            let len = data.len().min(window).min(frame::PAYLOAD_BYTES_MAX);
            let flags = if *is_last && len == data.len() { frame::END_STREAM } else { 0 };
            Prefix { len, kind: frame::DATA, flags, stream }.write(&mut self.output);
            self.output.put_slice(&data.split_to(len));
            *credit -= i64::try_from(len).unwrap();
            self.window -= i64::try_from(len).unwrap();
            self.sent_bytes += len;
            !data.is_empty()
        });
        let output = self.output.split();
        !output.is_empty() && self.socket.write_all(&output).await.is_ok()
    }

    /// Reads once. Returns whether there was anything to read.
    pub(super) async fn read(&mut self) -> bool {
        self.input.reserve(64 << 10);
        // The paused clock moves only when the server has nothing to do.
        let read = timeout(Duration::from_millis(1), self.socket.read_buf(&mut self.input)).await;
        while let Some(prefix) = Prefix::parse(&self.input)
            && self.input.len() >= frame::PREFIX_BYTES + prefix.len
        {
            self.input.advance(frame::PREFIX_BYTES);
            let payload = self.input.split_to(prefix.len);
            self.process(prefix, &payload);
        }
        matches!(read, Ok(Ok(1..)))
    }

    fn process(&mut self, prefix: Prefix, mut payload: &[u8]) {
        match prefix.kind {
            frame::DATA => *self.received_bytes.entry(prefix.stream).or_default() += prefix.len,
            frame::HEADERS => {
                self.blocks.push(Bytes::copy_from_slice(payload));
                self.answered.extend(prefix.has(frame::END_STREAM).then_some(prefix.stream));
            }
            frame::RST_STREAM => {
                self.resets.entry(prefix.stream).or_insert_with(|| payload.get_u32());
                self.uploads.remove(&prefix.stream);
            }
            frame::SETTINGS => {
                while payload.has_remaining() {
                    if let (4, window) = (payload.get_u16(), payload.get_u32()) {
                        self.stream_window = window.into();
                    }
                }
            }
            frame::PING => {
                self.pings += 1;
                if self.answers_pings {
                    Prefix { flags: frame::ACK, ..prefix }.write(&mut self.output);
                    self.output.put_slice(payload);
                }
            }
            frame::WINDOW_UPDATE if prefix.stream == 0 => {
                self.window += i64::from(payload.get_u32())
            }
            frame::WINDOW_UPDATE => {
                *self.credits.entry(prefix.stream).or_default() += i64::from(payload.get_u32());
            }
            _ => {}
        }
    }

    /// Ignores the window of each stream from now on.
    pub(super) fn ignore_windows(&mut self) {
        self.credits
            .extend((1..self.next_stream).step_by(2).map(|stream| (stream, i64::from(u32::MAX))));
    }
}
