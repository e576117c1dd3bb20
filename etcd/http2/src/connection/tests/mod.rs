//! Clients of `hyper`, and clients that send frames one by one.

mod chance;
mod client;
mod memory;
mod order;
mod pressure;
mod time;

use super::*;
use crate::frame::Reason;
use crate::hpack::write_field;
use crate::{Reply, RequestBody};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use http_body_util::channel::Channel;
use http_body_util::{BodyExt, Empty, Full};
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::{AsyncWriteExt, DuplexStream, duplex};
use tokio::task::JoinHandle;

/// Returns the body of each request. Calls of `/wait` have no answer, and `/large` gets 1 MiB.
#[derive(Clone, Default)]
struct Echo {
    /// Each unfinished request holds a clone.
    running: Arc<()>,
    large_answers: Arc<AtomicUsize>,
    stop: Arc<tokio::sync::Notify>,
}

impl Handler for Echo {
    type Method = Bytes;
    type Body = http_body_util::combinators::UnsyncBoxBody<Bytes, crate::BodyError>;

    fn call_bytes_max(&self) -> usize {
        2 << 20
    }

    fn method(&self, path: &[u8], _: &[crate::Field]) -> Option<Bytes> {
        (path != b"/stream").then(|| Bytes::copy_from_slice(path))
    }

    fn call(&self, path: Bytes, body: Bytes) -> BoxFuture<'static, Reply<Self::Body>> {
        let Self { running, large_answers, .. } = self.clone();
        Box::pin(async move {
            let _running = running;
            match &path[..] {
                b"/wait" => std::future::pending::<()>().await,
                b"/large" => {
                    large_answers.fetch_add(1, Ordering::Relaxed);
                    return Ok(Bytes::from(vec![7; 1 << 20]));
                }
                b"/fail" => {
                    let body = Empty::new().map_err(|never| match never {}).boxed_unsync();
                    return Err(Response::builder().header("grpc-status", 5).body(body).unwrap());
                }
                _ => {}
            }
            Ok(body)
        })
    }

    fn answer(&self, request: Request<RequestBody>) -> BoxFuture<'static, Response<Self::Body>> {
        let running = self.running.clone();
        let body = request.into_body().map_frame(move |frame| {
            let _running = &running;
            frame
        });
        Box::pin(async { Response::new(body.boxed_unsync()) })
    }
}

/// Serves one connection. Returns the client's end.
fn start(echo: &Echo) -> (DuplexStream, JoinHandle<Result<(), Error>>) {
    let (client, server) = duplex(64 << 10);
    let stop = echo.stop.clone().notified_owned();
    (client, tokio::spawn(serve(server, BytesMut::from(PREFACE), echo.clone(), stop, None)))
}

/// Connects a client of `hyper`.
async fn connect<B>(echo: &Echo) -> SendRequest<B>
where
    B: http_body::Body<Data = Bytes, Error = Infallible> + Send + Unpin + 'static,
{
    let (mut client, _) = start(echo);
    // `start` has taken the preface, so remove it.
    let (near, mut far) = duplex(64 << 10);
    tokio::spawn(async move {
        far.read_exact(&mut [0; PREFACE.len()]).await.unwrap();
        tokio::io::copy_bidirectional(&mut far, &mut client).await
    });
    let (sender, connection) = handshake(TokioExecutor::new(), TokioIo::new(near)).await.unwrap();
    tokio::spawn(connection);
    sender
}

fn request<B>(path: &str, body: B) -> Request<B> {
    Request::post(format!("http://member{path}")).body(body).unwrap()
}

async fn wait_until(condition: impl Fn() -> bool) {
    let waiting = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), waiting).await.unwrap();
}

#[tokio::test]
async fn calls_may_have_any_size() {
    let client = connect(&Echo::default()).await;
    let calls = [0, 1, 100, 16 << 10, 70_000, 1 << 20, (2 << 20) - 1].into_iter().cycle().take(50);
    let calls = (0_u8..).zip(calls).map(|(number, len)| {
        let (mut client, body) = (client.clone(), Bytes::from(vec![number; len]));
        tokio::spawn(async move {
            let answer =
                client.send_request(request("/echo", Full::new(body.clone()))).await.unwrap();
            assert_eq!(answer.headers()["content-type"], "application/grpc");
            let answer = answer.into_body().collect().await.unwrap();
            assert_eq!(answer.trailers().unwrap()["grpc-status"], "0");
            assert!(answer.to_bytes() == body, "call {number} of {len} bytes");
        })
    });
    for call in calls.collect::<Vec<_>>() {
        call.await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_stop_only_open_calls_go_on() {
    let echo = Echo::default();
    let mut client = connect(&echo).await;
    let mut call = |path| client.send_request(request(path, Full::<Bytes>::default()));
    let open = call("/large").await.unwrap();
    echo.stop.notify_one();
    // The paused clock moves only when the client has seen the GOAWAY.
    tokio::time::sleep(Duration::from_millis(1)).await;
    call("/echo").await.unwrap_err();
    assert_eq!(open.into_body().collect().await.unwrap().to_bytes().len(), 1 << 20);
}

#[tokio::test(start_paused = true)]
async fn a_stop_refuses_no_call_that_was_on_its_way() {
    let server = client::Server::default();
    let mut client = client::Client::new(&server);
    client.settle().await;
    server.stop.notify_one();
    // The client reads the GOAWAY and the PING, but its call is ahead of its answer.
    let early = client.call("/put", client::message(0));
    client.read().await;
    client.wait(1).await;
    let late = client.call("/put", client::message(0));
    client.wait(1).await;
    assert_eq!(client.answered, [early].into());
    assert!(client.was_reset(late, Reason::RefusedStream));
}

#[tokio::test]
async fn a_failed_call_has_only_a_head() {
    let mut client = connect(&Echo::default()).await;
    let answer = client.send_request(request("/fail", Full::<Bytes>::default())).await.unwrap();
    assert_eq!(answer.headers()["grpc-status"], "5");
    assert!(answer.into_body().collect().await.unwrap().to_bytes().is_empty());
}

#[tokio::test]
async fn streams_pass_in_both_directions() {
    let mut client = connect(&Echo::default()).await;
    let (mut sender, body) = Channel::<Bytes, Infallible>::new(1);
    let answer = client.send_request(request("/stream", body)).await.unwrap();
    let mut answer = answer.into_body();
    // Together more than the windows of the connection and the stream.
    for number in 0..200 {
        let piece = Bytes::from(vec![number; 100_000]);
        sender.send_data(piece.clone()).await.unwrap();
        let mut received = BytesMut::new();
        while received.len() < piece.len() {
            received.extend(answer.frame().await.unwrap().unwrap().into_data().unwrap());
        }
        assert!(received == piece);
    }
    drop(sender);
    assert!(answer.collect().await.unwrap().to_bytes().is_empty());
}

#[tokio::test]
async fn a_canceled_request_is_dropped() {
    let echo = Echo::default();
    let (mut client, _server) = start(&echo);
    let idle = Arc::strong_count(&echo.running);
    let mut output = BytesMut::new();
    settings(&mut output);
    for (stream, path) in [(1, "/wait"), (3, "/stream")] {
        write_head(&mut output, stream, path);
        if path == "/wait" {
            Prefix { len: 0, kind: frame::DATA, flags: frame::END_STREAM, stream }
                .write(&mut output);
        }
        client.write_all(&output).await.unwrap();
        wait_until(|| Arc::strong_count(&echo.running) > idle).await;
        output.clear();
        frame::write_number(&mut output, frame::RST_STREAM, stream, 8);
        client.write_all(&output).await.unwrap();
        wait_until(|| Arc::strong_count(&echo.running) == idle).await;
        output.clear();
    }
}

/// Writes the head of a request.
fn write_head(out: &mut BytesMut, stream: u32, path: &str) {
    let mut fields = BytesMut::new();
    for (name, value) in [(":method", "POST"), (":scheme", "http"), (":path", path)] {
        write_field(&mut fields, name.as_bytes(), value.as_bytes());
    }
    frame::write_fields(out, stream, &fields, 0);
}

fn settings(out: &mut BytesMut) {
    Prefix { len: 0, kind: frame::SETTINGS, flags: 0, stream: 0 }.write(out);
}

/// Sends `input`, and returns why the connection ended.
async fn reason(input: BytesMut) -> Option<Reason> {
    let (mut client, server) = start(&Echo::default());
    let (mut reader, mut writer) = tokio::io::split(&mut client);
    let mut output = Vec::new();
    let exchange =
        async { tokio::join!(writer.write_all(&input), reader.read_to_end(&mut output)) };
    let _ = tokio::time::timeout(Duration::from_secs(20), exchange).await.unwrap();
    match server.await.unwrap() {
        Err(Error::Protocol { reason, .. }) => Some(reason),
        _ => None,
    }
}

#[tokio::test]
async fn floods_end_the_connection() {
    let mut changes = BytesMut::new();
    (0..=SETTINGS_MAX).for_each(|_| settings(&mut changes));
    let mut fields = BytesMut::new();
    settings(&mut fields);
    Prefix { len: 0, kind: frame::HEADERS, flags: 0, stream: 1 }.write(&mut fields);
    let mut empty = fields.clone();
    for _ in 0..5 {
        Prefix { len: 16_000, kind: frame::CONTINUATION, flags: 0, stream: 1 }.write(&mut fields);
        fields.put_bytes(0, 16_000);
    }
    Prefix { len: 0, kind: frame::CONTINUATION, flags: 0, stream: 1 }.write(&mut empty);
    for input in [changes, fields, empty] {
        assert_eq!(reason(input).await, Some(Reason::EnhanceYourCalm));
    }
}

/// The client asks for 1 GiB in all, and reads nothing.
#[tokio::test]
async fn a_client_that_does_not_read_gets_few_answers() {
    let echo = Echo::default();
    let (mut client, _server) = start(&echo);
    let mut input = BytesMut::new();
    settings(&mut input);
    for number in 0..1024 {
        let stream = 2 * number + 1;
        write_head(&mut input, stream, "/large");
        Prefix { len: 0, kind: frame::DATA, flags: frame::END_STREAM, stream }.write(&mut input);
    }
    client.write_all(&input).await.unwrap();
    let answers = || echo.large_answers.load(Ordering::Relaxed);
    wait_until(|| answers() == UNREAD_RESPONSES_MAX).await;
    // Further answers would follow at once.
    for _ in 0..100 {
        yield_now().await;
    }
    assert_eq!(answers(), UNREAD_RESPONSES_MAX);
}
