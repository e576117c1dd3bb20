//! What a client of the API sends after the preface of HTTP/2.

mod session;

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, pending, ready};
use http::{Request, Response};
use http_body_util::{Either, Empty};
use raftwire::fuzzing::{Choices, Env};
use raftwire_http2::{Error, Field, Handler, PREFACE, Reply, RequestBody, serve};
use session::{Frame, Session};
use std::collections::VecDeque;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Mutex;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, ReadBuf, empty, join, sink};

const CALL_BYTES_MAX: usize = 1000;

/// The names and values of header fields.
type Fields = Vec<[Vec<u8>; 2]>;

/// The fields of each POST request, and the body of each call.
#[derive(Debug, Default, PartialEq)]
struct Seen {
    heads: Vec<Fields>,
    calls: Vec<Bytes>,
}

/// A handler that echoes the body of each request. It can also record the requests.
struct Echo<'a>(Option<&'a Mutex<Seen>>);

impl Echo<'_> {
    fn note(&self, note: impl FnOnce(&mut Seen)) {
        if let Some(seen) = self.0 {
            note(&mut seen.lock().expect("a panic ends the run"));
        }
    }
}

impl Handler for Echo<'_> {
    type Method = ();
    type Body = Either<RequestBody, Empty<Bytes>>;

    fn call_bytes_max(&self) -> usize {
        CALL_BYTES_MAX
    }

    fn method(&self, path: &[u8], fields: &[Field]) -> Option<()> {
        let fields = fields.iter().map(|field| [field.name.to_vec(), field.value.to_vec()]);
        self.note(|seen| seen.heads.push(fields.collect()));
        (path != b"/").then_some(())
    }

    fn call(&self, (): (), body: Bytes) -> BoxFuture<'static, Reply<Self::Body>> {
        self.note(|seen| seen.calls.push(body.clone()));
        let no_body = Response::new(Either::Right(Empty::new()));
        Box::pin(ready(if body.is_empty() { Err(no_body) } else { Ok(body) }))
    }

    fn answer(&self, request: Request<RequestBody>) -> BoxFuture<'static, Response<Self::Body>> {
        Box::pin(ready(Response::new(Either::Left(request.into_body()))))
    }
}

/// Serves a client that sends `input` and closes the connection.
pub(super) fn connection(input: &[u8], env: &Env) {
    if let Some(choices) = Choices::of(input) {
        return generated(choices, env);
    }
    let received = BytesMut::from_iter(PREFACE.iter().chain(input));
    check_peak(input.len(), env, &mut || {
        let served = serve(join(empty(), sink()), received.clone(), Echo(None), pending(), None);
        assert!(served.now_or_never().is_some(), "the connection has ended");
    });
}

/// The handler must get exactly the fields and the calls of a recipe. Then the frames are damaged.
fn generated(mut choices: Choices<'_>, env: &Env) {
    let read_bytes = choices.pick(&[usize::MAX, usize::MAX, 100, 7]);
    let mut session = Session::new(&mut choices);
    let client = |frames: &[Frame]| Client {
        frames: frames.iter().map(Frame::encode).collect(),
        read_bytes,
    };
    let seen = Mutex::default();
    client(&session.frames).run(Echo(Some(&seen))).expect("the frames are valid");
    assert_eq!(seen.into_inner().expect("a panic ends the run"), session.expected);

    session.damage(&mut choices);
    let mut client = client(&session.frames);
    check_peak(client.len(), env, &mut || drop(client.run(Echo(None))));
}

/// Checks the memory for `bytes` of input. The shortest request has 12 bytes, and takes 2 KiB while it is open.
fn check_peak(bytes: usize, env: &Env, run: &mut dyn FnMut()) {
    let (peak, peak_max) = ((env.peak_of)(run), 256 * bytes + (256 << 10));
    assert!(peak <= peak_max, "{peak} bytes allocated, {peak_max} expected at most");
}

/// A socket that returns at most one frame for each read. So the server answers between the frames.
struct Client {
    frames: VecDeque<Bytes>,
    read_bytes: usize,
}

impl Client {
    fn len(&self) -> usize {
        self.frames.iter().map(Bytes::len).sum()
    }

    fn run(&mut self, handler: Echo<'_>) -> Result<(), Error> {
        // The server yields after some reads.
        let mut polls = 0..self.len();
        let mut served = pin!(serve(join(self, sink()), PREFACE.into(), handler, pending(), None));
        polls.find_map(|_| served.as_mut().now_or_never()).expect("the connection has ended")
    }
}

impl AsyncRead for Client {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = self.read_bytes.min(buf.remaining());
        if let Some(frame) = self.frames.front_mut() {
            buf.put_slice(&frame.split_to(room.min(frame.len())));
            if frame.is_empty() {
                self.frames.pop_front();
            }
        }
        Poll::Ready(Ok(()))
    }
}
