//! The server's side of a connection.
//!
//! The input is two bytes of choices (limits or groups, and the sizes of pieces), followed by what a client
//! sends. Properties:
//!
//! - The responses do not depend on how the input is split. There is one exception: bytes that directly follow
//!   a request for a stream refuse the request, and later bytes end the stream.
//! - The naive parser finds as many requests as there are responses, and the same bodies. Each response is
//!   well-formed and complete. Nothing follows the one that ends the connection.
//! - A stream opens only for a request that names the cluster, the members and a kind of stream.
//! - The handler receives exactly the valid messages, each once and for its group.
//! - Memory stays below [`peak_max`].

use super::{
    ME, Messages, PEER, RUNTIME, Script, Sizes, WITH_GROUPS, config, is_peer_type, lock, sizes_of,
    within_patience,
};
use crate::codec::CodecConfig;
use crate::fuzzing::codecs::{self, BLOCK_BYTES, Stream};
use crate::fuzzing::env::Env;
use crate::fuzzing::http::naive;
use crate::fuzzing::input::Input;
use crate::http::{HeadLimits, RequestHead, ResponseHead};
use crate::raftpb::Message;
use crate::transport::{
    HttpHandler, HttpRequest, HttpResponse, MessageHandler, ResponseFuture, StreamKind, Transport,
};
use crate::{ClusterId, GroupId, MemberId};
use std::sync::{Arc, LazyLock, Mutex};

const REMOVED: MemberId = MemberId(0xdead);
/// The id of the transcripts from which the seeds come.
pub(super) const CLUSTER: &str = "cdf818194e3a8c32";

/// The header that marks the responses of [`Echo`].
const ECHO: &str = "X-Echo";

/// Answers each request with its own body.
struct Echo;

impl HttpHandler for Echo {
    fn answer(&self, request: HttpRequest) -> ResponseFuture {
        Box::pin(async { HttpResponse::new(200, request.body).with(ECHO, "1") })
    }
}

/// Keeps the received messages.
#[derive(Default)]
struct Inbox(Mutex<Messages>);

impl MessageHandler<Message> for Inbox {
    fn message(&self, from: MemberId, message: Message) {
        self.group_message(from, GroupId(0), message);
    }

    fn group_message(&self, _: MemberId, group: GroupId, message: Message) {
        lock(&self.0).push((group, message));
    }
}

/// A member that accepts connections. They do not change its state.
struct Server {
    limits: HeadLimits,
    codec: CodecConfig,
    has_groups: bool,
    transport: Transport<Message>,
    received: Arc<Inbox>,
}

/// A server for each choice of limits, and then one with groups.
static SERVERS: LazyLock<[Server; 4]> = LazyLock::new(|| {
    let limits = HeadLimits::default();
    let small = HeadLimits { bytes_max: 512, headers_max: 8 };
    let large = HeadLimits { bytes_max: usize::MAX, ..limits };
    [(limits, false), (small, false), (large, false), (limits, true)].map(|(limits, has_groups)| {
        let mut config = config(has_groups, Vec::new());
        config.cluster = CLUSTER.parse().unwrap_or(ClusterId(0));
        config.head = limits;
        config.http_handler = Some(Arc::new(Echo));
        let codec = config.codec.clone();
        let transport = Transport::new(config).expect("the settings are valid");
        transport.add_peer(PEER, &[]).expect("it is another member");
        transport.remove_peer(REMOVED);
        let received = Arc::new(Inbox::default());
        transport.start(received.clone(), RUNTIME.handle()).expect("it was not started");
        Server { limits, codec, has_groups, transport, received }
    })
});

/// Returns the maximum memory that a connection may allocate.
///
/// It is the received bytes and the responses, in lists that double (2 x 3). The shortest request has 18 bytes,
/// and its response 250. A head with its headers takes 40 for each byte, and so does a message. The buffers of a
/// connection are added.
fn peak_max(bytes: &[u8]) -> usize {
    (6 + 6 * 14 + 40 + 40) * bytes.len() + 2 * BLOCK_BYTES + (256 << 10)
}

impl Server {
    /// Returns the responses to `input`, and the received messages.
    fn serve(&self, input: &[u8], sizes: Sizes) -> (Vec<u8>, Messages) {
        let script = Script::new(input.to_vec(), sizes, None);
        let played = script.played.clone();
        self.transport.accept(Box::new(script), None).expect("it never stops");
        RUNTIME.block_on(within_patience(played.is_dropped.notified()));
        let mut written = lock(&played.written);
        let mut received = lock(&self.received.0);
        (std::mem::take(&mut written), std::mem::take(&mut received))
    }

    fn answers(&self, input: &[u8], sizes: Sizes, asked: &[Request]) -> Answers {
        let (written, messages) = self.serve(input, sizes);
        Answers { responses: responses(&written, asked), messages }
    }

    /// Returns the message in the body of a request with its group, if the member must accept it.
    fn message(&self, request: &Request) -> Option<(GroupId, Message)> {
        let bytes = [&(request.body.len() as u64).to_be_bytes()[..], &request.body].concat();
        let (none, now) = (std::iter::empty(), tokio::time::Instant::now().into_std());
        let found = codecs::decode_pieces(Stream::Message, &self.codec, &bytes, none, now);
        let message: Message = found.frames.into_iter().next()?.message;
        let from = request.head.headers.get("X-Server-From").unwrap_or_default();
        let from = std::str::from_utf8(from).ok().and_then(|from| from.parse().ok());
        let group = request.head.headers.get("X-Raftwire-Group").unwrap_or(b"0");
        let group = std::str::from_utf8(group).ok()?.parse().ok()?;
        let to = request.head.headers.get("X-Raft-To");
        let is_addressed = match self.has_groups {
            true => from.is_some() && to.is_none_or(|to| to == b"1"),
            false => message.to == ME && message.from != REMOVED && group == GroupId(0),
        };
        (is_addressed && is_peer_type(&message) && from != Some(REMOVED))
            .then_some((group, message))
    }
}

/// A response without its date.
#[derive(Clone, Debug, PartialEq)]
struct Response {
    head: ResponseHead,
    body: Vec<u8>,
}

#[derive(Debug)]
struct Answers {
    responses: Vec<Response>,
    messages: Messages,
}

impl Response {
    fn opens_stream(&self) -> bool {
        self.head.status == 200 && self.head.headers.get("Content-Length").is_none()
    }

    fn refuses_what_follows(&self) -> bool {
        self.body.starts_with(b"unexpected bytes after the request")
    }

    fn is_last(&self) -> bool {
        self.opens_stream() || !self.head.keeps_alive()
    }
}

/// Splits the responses, and checks that they are complete.
fn responses(mut written: &[u8], asked: &[Request]) -> Vec<Response> {
    let mut responses: Vec<Response> = Vec::new();
    let mut is_continued = false;
    while !written.is_empty() {
        assert!(
            !responses.last().is_some_and(Response::is_last),
            "nothing follows the last response: {}",
            written.escape_ascii()
        );
        let parsed = ResponseHead::parse(written, &HeadLimits::default());
        let (mut head, len) = parsed.expect("a response is well-formed").expect("and whole");
        written = &written[len..];
        let request = asked.get(responses.len());
        if head.status == 100 {
            let expects = request.and_then(|request| request.head.headers.get("Expect"));
            assert!(expects.is_some() && !is_continued, "the client expects one interim response");
            is_continued = true;
            continue;
        }
        is_continued = false;
        let date = head.headers.get("Date").expect("the response has a date");
        assert_eq!(date.len(), "Sat, 21 Nov 2026 02:36:36 GMT".len());
        head.headers.insert("Date", "now").expect("a value");
        let method = request.map_or("GET", |request| &request.head.method);
        let length = head.body(method).expect("a valid framing").bytes_left();
        let mut response = Response { head, body: Vec::new() };
        if !response.opens_stream() {
            let length = length.and_then(|length| usize::try_from(length).ok());
            let length = length.expect("the response has a length");
            response.body.extend_from_slice(&written[..length]);
            written = &written[length..];
        }
        let is_probe = response.head.status == 200 && response.head.headers.get(ECHO).is_none();
        if is_probe && !response.opens_stream() {
            // The body contains the time, so it differs each time.
            assert!(
                response.body.is_empty() || response.body.starts_with(b"{\"OK\":true,\"Now\":\"")
            );
            response.body.clear();
            response.head.headers.insert("Content-Length", "0").expect("a value");
        }
        responses.push(response);
    }
    responses
}

/// A request that the naive parser finds.
#[derive(Debug)]
struct Request {
    head: RequestHead,
    /// The part of the body that has arrived.
    body: Vec<u8>,
    is_whole: bool,
}

impl Request {
    fn path(&self) -> &str {
        self.head.target.split('?').next().unwrap_or_default()
    }

    fn has(&self, name: &str, value: &str) -> bool {
        self.head.headers.get(name) == Some(value.as_bytes())
    }

    fn has_dialect_of(&self, server: &Server) -> bool {
        self.head.headers.get("X-Raftwire-Dialect") == server.has_groups.then_some(b"groups")
    }

    /// Whether the request names everything that a stream needs.
    fn may_open(&self) -> bool {
        let version = self.head.headers.get("X-Server-Version").unwrap_or_default();
        let major: Option<u64> =
            std::str::from_utf8(version).ok().and_then(|text| text.split('.').next()?.parse().ok());
        let (path, headers) = (self.path(), &self.head.headers);
        let has_kind =
            StreamKind::ALL.iter().any(|kind| path.contains(&format!("/raft/stream/{kind}/")));
        self.head.method == "GET"
            && has_kind
            && path.trim_end_matches('2').trim_end_matches('0').ends_with('/')
            && self.has("X-Etcd-Cluster-Id", CLUSTER)
            && self.has("X-Raft-To", "1")
            && major.is_some_and(|major| major >= 3)
            && headers.get("Transfer-Encoding").is_none()
            && self.is_whole
            && self.body.is_empty()
    }

    /// Whether this is the request with which etcd sends a message.
    fn is_message(&self) -> bool {
        self.head.method == "POST"
            && self.head.target == "/raft"
            && self.has("X-Etcd-Cluster-Id", CLUSTER)
            && self.has("X-Min-Cluster-Version", "3.0.0")
            && self.has("X-Server-Version", "3.4.23")
    }
}

/// Returns the requests that the naive parser finds, and whether invalid bytes follow them.
fn requests(mut input: &[u8], limits: &HeadLimits) -> (Vec<Request>, bool) {
    let mut requests = Vec::new();
    loop {
        let (head, len) = match naive::request(input, limits) {
            Ok(Some(found)) => found,
            Ok(None) => return (requests, false),
            Err(_) => return (requests, true),
        };
        input = &input[len..];
        if head.body().is_err() {
            return (requests, true);
        }
        let (body, len) = if head.headers.get("Transfer-Encoding").is_some() {
            let naive::Decoded { payload, end } = naive::chunked(input);
            (payload, end.ok().flatten())
        } else {
            let length = head.headers.get("Content-Length").unwrap_or(b"0");
            let length = std::str::from_utf8(length).ok().and_then(|length| length.parse().ok());
            let length = length.unwrap_or(usize::MAX);
            let len = (length <= input.len()).then_some(length);
            (input[..length.min(input.len())].to_vec(), len)
        };
        requests.push(Request { head, body, is_whole: len.is_some() });
        let Some(len) = len else { return (requests, false) };
        input = &input[len..];
    }
}

fn check(server: &Server, request: &Request, response: &Response) {
    let status = response.head.status;
    if response.opens_stream() {
        return assert!(request.may_open() && request.has_dialect_of(server), "{request:?}");
    }
    assert!(request.is_whole || response.is_last(), "the rest of the body is not a request");
    let is_echo = response.head.headers.get(ECHO).is_some();
    if is_echo {
        assert!(request.is_whole && status == 200, "{request:?}");
        assert!(request.head.method == "HEAD" || response.body == request.body, "{request:?}");
    }
    assert!(is_echo || request.path() != "/echo" || !request.is_whole, "{response:?}");
    if request.is_message() && request.has_dialect_of(server) {
        let is_accepted = request.is_whole && server.message(request).is_some();
        assert_eq!(status == 204, is_accepted, "{request:?} {response:?}");
    }
    let known = [200, 204, 301, 400, 403, 404, 405, 410, 412, 500];
    assert!(known.contains(&status), "{response:?}");
}

pub(in crate::fuzzing) fn server_connection(input: &[u8], env: &Env) {
    let mut input = Input(input);
    let choice = input.byte();
    let server = &SERVERS[usize::from(if choice >= WITH_GROUPS { 3 } else { choice % 3 })];
    let cuts = input.sizes();
    let bytes = input.rest();

    let (requests, is_wrong) = requests(bytes, &server.limits);
    // An open snapshot would outlive the connection. The target `snapshot_parts` covers it.
    // What follows a request for calls is not HTTP. The target `call_frames` covers it.
    let others = ["/raftwire/snapshot/open", "/raftwire/calls"];
    if requests.iter().any(|request| others.iter().any(|path| request.path().ends_with(path))) {
        return;
    }
    let answers = |sizes| server.answers(bytes, sizes, &requests);
    let whole = answers(sizes_of(std::iter::empty()));
    let bytewise = answers(sizes_of(std::iter::repeat(1)));
    let pieces = answers(sizes_of(cuts.clone()));
    // The server receives this input in the largest pieces that it can read.
    for Answers { responses: found, messages } in [&whole, &pieces] {
        let refused = found.last().is_some_and(Response::refuses_what_follows);
        let same = if refused { found.len() - 1 } else { found.len() };
        assert_eq!(found[..same], bytewise.responses[..same], "in pieces, byte by byte");
        assert_eq!(found.len(), bytewise.responses.len(), "in pieces, byte by byte");
        let last = bytewise.responses.last();
        let opened = last.is_some_and(|it| it.opens_stream() || it.refuses_what_follows());
        assert!(!refused || opened, "something follows a request for a stream");
        assert_eq!(*messages, bytewise.messages, "in pieces, byte by byte");
    }
    for (number, response) in bytewise.responses.iter().enumerate() {
        match requests.get(number) {
            Some(request) => check(server, request, response),
            None => {
                assert!(is_wrong && number == requests.len(), "each response answers a request");
                assert_eq!(response.head.status, 400);
                assert!(response.is_last());
            }
        }
    }
    if !bytewise.responses.last().is_some_and(Response::is_last) {
        assert!(!is_wrong, "only requests are answered");
        assert_eq!(bytewise.responses.len(), requests.len(), "each request is answered");
    }
    let accepted = requests.iter().zip(&bytewise.responses);
    let accepted = accepted.filter(|(request, response)| {
        response.head.status == 204 && !request.path().ends_with("/raftwire/snapshot/cancel")
    });
    let messages: Vec<_> = accepted.filter_map(|(request, _)| server.message(request)).collect();
    assert_eq!(bytewise.messages, messages, "each accepted message is delivered once");

    for sizes in [sizes_of(std::iter::empty()), sizes_of(cuts)] {
        env.check_peak(peak_max(bytes), || drop(server.serve(bytes, sizes)));
    }
}
