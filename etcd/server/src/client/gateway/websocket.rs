//! A call as a WebSocket (RFC 6455). Each message is a request, or a response.

use super::failure::Failure;
use super::responses::Responses;
use super::session::{Gateway, Session};
use crate::client::body::Chunks;
use crate::client::http1::respond;
use crate::error::Error;
use crate::service::{Kind, MethodId};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{Buf, Bytes};
use futures_util::future::poll_immediate;
use futures_util::{FutureExt, SinkExt, StreamExt, stream};
use hyper::header::{
    AUTHORIZATION, CONNECTION, COOKIE, HeaderName, HeaderValue, SEC_WEBSOCKET_ACCEPT,
    SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use hyper::upgrade::Upgraded;
use hyper::{HeaderMap, Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use raftwire_http2::Download;
use sha1::{Digest, Sha1};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::sync::{Mutex, mpsc};
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{CloseCode, Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error as SocketError, Message};
use tonic::body::Body;

/// What the handshake appends to the key of the client.
const KEY_SUFFIX: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// The longest message of a client. No budget counts it while it arrives.
const MESSAGE_BYTES_MAX: usize = 256 << 10;

/// How many bytes of pongs wait for a client that does not read. Beyond them, only its last ping gets an answer.
const PONG_BYTES_MAX: usize = 4 << 10;

/// How long the client may take to answer the last frame.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(1);

type Socket = WebSocketStream<TokioIo<Upgraded>>;

pub(super) fn is_asked_for(request: &Request<Chunks>) -> bool {
    let has = |name, word: &str| {
        items(request.headers(), name, ',').any(|item| item.eq_ignore_ascii_case(word))
    };
    has(CONNECTION, "upgrade") && has(UPGRADE, "websocket")
}

/// Answers the handshake, and leaves the call with the session.
pub(super) fn accept(
    session: &Arc<Session>,
    method: MethodId,
    mut request: Request<Chunks>,
) -> Response<Body> {
    let headers = request.headers();
    let is_valid = request.method() == Method::GET
        && items(headers, SEC_WEBSOCKET_VERSION, ',').any(|version| version == "13");
    let proof = headers.get(SEC_WEBSOCKET_KEY).filter(|_| is_valid).and_then(|key| {
        let hash = Sha1::digest([key.as_bytes(), KEY_SUFFIX].concat());
        HeaderValue::try_from(STANDARD.encode(hash)).ok()
    });
    let Some(proof) = proof else {
        let text = "A WebSocket needs GET, Sec-WebSocket-Key, and Sec-WebSocket-Version: 13\n";
        return respond(StatusCode::BAD_REQUEST, "text/plain; charset=utf-8", text.to_owned());
    };
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    response.headers_mut().extend([
        (CONNECTION, HeaderValue::from_static("Upgrade")),
        (UPGRADE, HeaderValue::from_static("websocket")),
        (SEC_WEBSOCKET_ACCEPT, proof),
    ]);
    if matches!(method.row().kind, Kind::Unary | Kind::Download) {
        response.extensions_mut().insert(Download);
    }

    // A browser cannot set `Authorization`. It sends a cookie, or the protocols `Bearer` and the token.
    let protocols: Vec<_> = items(headers, SEC_WEBSOCKET_PROTOCOL, ',').collect();
    let mut token = items(headers, COOKIE, ';').find_map(|cookie| cookie.strip_prefix("token="));
    match protocols[..] {
        ["Bearer", ref rest @ ..] => {
            response
                .headers_mut()
                .insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static("Bearer"));
            token = token.or_else(|| rest.first().copied());
        }
        // etcd takes any other protocol for a token.
        [only] => token = token.or(Some(only)),
        _ => {}
    }
    // As in etcd, the call gets no other header of the handshake.
    let token = token.and_then(|token| HeaderValue::from_str(token).ok());
    *request.headers_mut() = token.map(|token| (AUTHORIZATION, token)).into_iter().collect();
    session.replace_upgraded(Some(serve(session.clone(), method, request).boxed()));
    response
}

/// Returns the items of all header fields with a name.
fn items(headers: &HeaderMap, name: HeaderName, separator: char) -> impl Iterator<Item = &str> {
    let lists = headers.get_all(name).into_iter().filter_map(|list| list.to_str().ok());
    lists.flat_map(move |list| list.split(separator)).map(str::trim)
}

/// Runs the call until it ends, or the client closes the socket.
async fn serve(session: Arc<Session>, method: MethodId, mut request: Request<Chunks>) {
    let Ok(socket) = hyper::upgrade::on(&mut request).await else { return };
    let config = WebSocketConfig::default()
        .read_buffer_size(4 << 10)
        .write_buffer_size(0)
        .max_write_buffer_size(PONG_BYTES_MAX)
        .max_message_size(Some(MESSAGE_BYTES_MAX))
        .max_frame_size(Some(MESSAGE_BYTES_MAX));
    let socket = WebSocketStream::from_raw_socket(TokioIo::new(socket), Role::Server, Some(config));
    let (socket, gateway) = (Mutex::new(socket.await), session.gateway.clone());

    let (body, mut chunks) = mpsc::channel(1);
    let request = request.map(|_| stream::poll_fn(move |cx| chunks.poll_recv(cx)).boxed().fuse());
    let code = tokio::select! {
        code = receive_requests(&socket, body) => code,
        _ = send_responses(&socket, &gateway, Responses::call(session, method, request)) => CloseCode::Normal,
    };
    let reason = if code == CloseCode::Size { "a message has more than 256 KiB" } else { "" };
    let mut socket = socket.into_inner();
    let closing = async {
        // This fails if the client has closed first. The next read then sends the answer to that.
        let _ = socket.send(Message::Close(Some(CloseFrame { code, reason: reason.into() }))).await;
        while let Some(Ok(_)) = socket.next().await {}
    };
    let _ = timeout(CLOSE_TIME_MAX, closing).await;
}

/// Passes the messages of the client on to `body`. Returns how they have ended.
async fn receive_requests(
    socket: &Mutex<Socket>,
    body: mpsc::Sender<Result<Bytes, Error>>,
) -> CloseCode {
    loop {
        match next_message(socket).await {
            // Sending fails if the method takes no further request.
            Some(Ok(message @ (Message::Text(_) | Message::Binary(_)))) => {
                drop(body.send(Ok(message.into_data())).await);
            }
            None | Some(Ok(Message::Close(_))) => return CloseCode::Normal,
            Some(Ok(_)) => {}
            Some(Err(SocketError::Capacity(_))) => return CloseCode::Size,
            Some(Err(_)) => return CloseCode::Protocol,
        }
    }
}

/// Waits for a message without holding the lock. A read may write a pong, so it must not run in the middle of a frame.
async fn next_message(socket: &Mutex<Socket>) -> Option<Result<Message, SocketError>> {
    loop {
        if let Some(message) = poll_immediate(socket.lock().await.next()).await {
            return message;
        }
        // The socket wakes the task.
        let mut polls = [Poll::Pending].into_iter();
        poll_fn(|_| polls.next().unwrap_or(Poll::Ready(()))).await;
    }
}

/// Sends each line of the responses as a message.
async fn send_responses(
    socket: &Mutex<Socket>,
    gateway: &Gateway,
    call: impl Future<Output = Result<Responses, Failure>>,
) -> Result<(), SocketError> {
    let mut parts = pin!(match call.await {
        Ok(responses) => stream::try_unfold(responses, Responses::next).left_stream(),
        Err(failure) => stream::iter([Err(failure)]).right_stream(),
    });
    let mut kind = Data::Text;
    while let Some(part) = parts.next().await {
        let (text, is_complete) = match part {
            Ok(json) => (json.text, json.is_complete),
            Err(failure) if kind == Data::Text => (failure.json(gateway.version()).into(), true),
            // No error may follow half a response.
            Err(_) => break,
        };
        write_frames(&mut *socket.lock().await, &text, is_complete, &mut kind).await?;
    }
    Ok(())
}

/// Writes each line of a text as one frame. `kind` tells whether the next frame begins a message.
///
/// etcd never splits a message, and clients such as Vitastor parse each frame by itself. The frames go past the
/// buffer of tungstenite, which would keep the size of the longest one.
async fn write_frames(
    socket: &mut Socket,
    text: &[u8],
    is_complete: bool,
    kind: &mut Data,
) -> Result<(), SocketError> {
    // A part of a pong may wait in that buffer.
    socket.flush().await?;
    let (out, mut head) = (socket.get_mut(), Vec::new());
    for piece in text.split_inclusive(|byte| *byte == b'\n') {
        let line = piece.strip_suffix(b"\n");
        let (payload, is_final) = (line.unwrap_or(piece), line.is_some() || is_complete);
        let header = FrameHeader { is_final, opcode: OpCode::Data(*kind), ..Default::default() };
        head.clear();
        header.format(payload.len() as u64, &mut head)?;
        out.write_all_buf(&mut Buf::chain(&head[..], payload)).await?;
        *kind = if is_final { Data::Text } else { Data::Continue };
    }
    Ok(out.flush().await?)
}
