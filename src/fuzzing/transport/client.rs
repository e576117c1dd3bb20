//! The client's side of a connection.
//!
//! For `stream_receive`, the input is choices (stream and framing, dialect, mode and groups,
//! limits, and the sizes of pieces), followed by the body of a response. Or it is the recipe of a
//! [`Session`]. Properties:
//!
//! - Messages and end do not depend on how the body is split.
//! - They are those that the decoder returns for the payload that the naive parser finds.
//! - A group that is never ready gets no appends and no proposals, and holds back nothing else.
//! - Memory stays below [`peak_max`].
//!
//! For `client_connection`, the input is two bytes of choices (the requests, and the sizes of pieces), followed
//! by what the server sends. Properties:
//!
//! - The outcome does not depend on how the input is split.
//! - A stream opens only if the naive parser finds a response that opens it.
//! - Messages that were sent as requests are lost if the naive parser finds too few responses, and only then.
//! - Memory stays below [`peak_max`].

use super::{
    ME, Messages, PEER, RUNTIME, Script, Sizes, WITH_GROUPS, config, is_peer_type, lock, sizes_of,
    within_patience,
};
use crate::codec::{CodecConfig, Limits, Mode};
use crate::fuzzing::codecs::{self, Outcome, Stream};
use crate::fuzzing::compare::assert_same;
use crate::fuzzing::env::Env;
use crate::fuzzing::http::naive::{self, Decoded};
use crate::fuzzing::input::Input;
use crate::fuzzing::session::{Arrival, Check, Format, Session};
use crate::fuzzing::{Choices, decode, groups, http};
use crate::http::{BodyError, BodyErrorKind, HeadLimits, ResponseHead};
use crate::raftpb::{Message, MessageType, RaftMessage};
use crate::transport::{
    BoxSocket, ConnectionError, Direction, Event, MessageClass, MessageHandler, Transport,
};
use crate::{GroupId, MemberId};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::Notify;

/// The group that is never ready.
const BLOCKED: GroupId = GroupId(3);

/// Keeps the received messages until the stream ends.
#[derive(Default)]
struct Receiving {
    received: Mutex<Messages>,
    /// Messages are dropped at once.
    is_dropping: bool,
    /// How many sent messages were lost.
    lost: AtomicUsize,
    end: Mutex<Option<String>>,
    has_ended: Notify,
}

impl MessageHandler<Message> for Receiving {
    fn message(&self, from: MemberId, message: Message) {
        self.group_message(from, GroupId(0), message);
    }

    fn group_message(&self, _: MemberId, group: GroupId, message: Message) {
        if !self.is_dropping {
            lock(&self.received).push((group, message));
        }
    }

    fn poll_group_ready(
        &self,
        _: MemberId,
        group: GroupId,
        _: MessageClass,
        _: &mut Context<'_>,
    ) -> Poll<()> {
        if group == BLOCKED { Poll::Pending } else { Poll::Ready(()) }
    }

    fn event(&self, event: &Event<'_>) {
        let text = match event {
            Event::Ended { direction: Direction::Incoming, error, .. } => format!("{error:?}"),
            Event::Failed { error, .. } => format!("not opened: {error:?}"),
            Event::Lost { messages, .. } => {
                self.lost.fetch_add(*messages, Ordering::Relaxed);
                return;
            }
            _ => return,
        };
        *lock(&self.end) = Some(text);
        self.has_ended.notify_one();
    }
}

/// The framing of the body.
#[derive(Clone, Copy, Debug)]
enum Framing {
    Chunked,
    Length(u64),
    UntilClose,
}

impl Framing {
    fn head(self, has_groups: bool) -> String {
        let framing = match self {
            Self::Chunked => "Transfer-Encoding: chunked\r\n".to_owned(),
            Self::Length(length) => format!("Content-Length: {length}\r\n"),
            Self::UntilClose => String::new(),
        };
        let dialect = if has_groups { "X-Raftwire-Dialect: groups\r\n" } else { "" };
        format!("HTTP/1.1 200 OK\r\nX-Server-Version: 3.6.0\r\n{dialect}{framing}\r\n")
    }
}

struct Case {
    stream: Stream,
    framing: Framing,
    codec: CodecConfig,
    has_groups: bool,
}

impl Case {
    fn read(input: &mut Input<'_>) -> Self {
        let choice = input.byte();
        let framing = match choice >> 1 {
            0..0x60 => Framing::Chunked,
            0x60..0x70 => Framing::UntilClose,
            _ => Framing::Length(input.number()),
        };
        let stream = if choice & 1 == 0 { Stream::MsgAppV2 } else { Stream::Message };
        let dialect = input.dialect();
        let choice = input.byte();
        let has_groups = choice >= WITH_GROUPS;
        let mode = if choice & 1 == 0 { Mode::Strict } else { Mode::AsEtcd };
        let codec = CodecConfig { dialect, mode, limits: input.limits(), ..CodecConfig::default() };
        Self::new(stream, framing, &codec, has_groups)
    }

    /// Returns the case, the body, and the sizes of the body's first reads for a session.
    fn generate(session: &Session, choices: &mut Choices<'_>) -> (Self, Vec<u8>, Vec<usize>) {
        let (payload, mut sizes) = (&session.bytes, session.arrivals[0].sizes.clone());
        let mode = choices.pick(&[Mode::Strict, Mode::AsEtcd]);
        let (framing, body) = match choices.below(8) {
            0..6 => {
                let (body, own_sizes) = http::session::chunked_in_reads(choices, payload);
                sizes = own_sizes.unwrap_or(sizes);
                (Framing::Chunked, body)
            }
            6 => (Framing::UntilClose, payload.clone()),
            _ => (
                Framing::Length(
                    (payload.len() as u64 + 1).saturating_sub(choices.pick(&[1, 0, 2])),
                ),
                payload.clone(),
            ),
        };
        let codec = CodecConfig { mode, ..session.config.clone() };
        let has_groups = session.format == Format::Groups;
        (Self::new(session.stream(), framing, &codec, has_groups), body, sizes)
    }

    fn new(stream: Stream, framing: Framing, codec: &CodecConfig, has_groups: bool) -> Self {
        let mut limits = codec.limits;
        // The transport rejects larger limits, and one that a link heartbeat would exceed.
        let max = Limits::ETCD_BYTES_MAX;
        limits.entry_bytes_max = limits.entry_bytes_max.min(max);
        limits.frame_bytes_max = limits.frame_bytes_max.min(max);
        limits.message_bytes_max = limits.message_bytes_max.clamp(64, max);
        let codec = CodecConfig { limits, local: ME, remote: PEER, ..codec.clone() };
        Self { stream, framing, codec, has_groups }
    }

    /// Receives a body that arrives in pieces of these sizes.
    fn receive(&self, body: &[u8], sizes: Sizes, is_dropping: bool) -> (Messages, String) {
        let input = [self.framing.head(self.has_groups).as_bytes(), body].concat();
        receive(self.stream, &self.codec, self.has_groups, input, sizes, is_dropping)
    }

    /// Returns the expected messages and end, if the bytes after the body are not read.
    fn expected(&self, body: &[u8], env: &Env) -> (Messages, String, bool) {
        let (payload, framed) = match self.framing {
            Framing::Chunked => {
                let Decoded { payload, end } = naive::chunked(body);
                (payload, end)
            }
            Framing::UntilClose => (body.to_vec(), Ok(Some(body.len()))),
            Framing::Length(length) => match usize::try_from(length) {
                Ok(length) if length <= body.len() => (body[..length].to_vec(), Ok(Some(length))),
                _ => (body.to_vec(), Ok(None)),
            },
        };
        let whole = std::iter::empty();
        let (frames, decoded) = if self.has_groups {
            groups::decode(&self.codec, &payload, whole, env)
        } else {
            let Outcome { frames, end, .. } =
                codecs::decode_pieces(self.stream, &self.codec, &payload, whole, env.now);
            (frames.into_iter().map(|frame| (GroupId(0), frame)).collect(), end.map(drop))
        };
        let truncated = BodyError { kind: BodyErrorKind::Truncated, offset: body.len() as u64 };
        let end = match (decoded, framed) {
            (Err(error), _) if error.kind != crate::error::DecodeErrorKind::Truncated => {
                ConnectionError::Decode(error)
            }
            (_, Err(error)) => ConnectionError::Body(error),
            (_, Ok(None)) => ConnectionError::Body(truncated),
            (Err(error), Ok(Some(_))) => ConnectionError::Decode(error),
            (Ok(()), Ok(Some(_))) => ConnectionError::Closed,
        };
        let has_rest = matches!(framed, Ok(Some(len)) if len < body.len());
        let travels = |(group, message): &(GroupId, Message)| {
            // Proposals, appends and the two types of `send_own` wait for their group.
            let may_wait = matches!(message.message_type.0, 2 | 3 | 126 | 127);
            !message.head().is_link_heartbeat()
                && (message.to == ME || self.has_groups)
                && is_peer_type(message)
                && (*group != BLOCKED || !may_wait)
        };
        let messages = frames.into_iter().map(|(group, frame)| (group, frame.message));
        (messages.filter(travels).collect(), format!("{end:?}"), has_rest)
    }
}

/// Returns a transport that dials these sockets, the last first.
fn dialing(codec: &CodecConfig, has_groups: bool, sockets: Vec<BoxSocket>) -> Transport<Message> {
    let mut config = config(has_groups, sockets);
    config.codec = codec.clone();
    // Once there are no more sockets, dialing takes this long.
    config.timeouts.connect = Duration::from_millis(10);
    let transport = Transport::new(config).expect("the settings are valid");
    let url = "http://a:1".parse().expect("a valid URL");
    transport.add_peer(PEER, &[url]).expect("it is another member");
    transport
}

/// A socket on which nothing arrives.
fn silent() -> BoxSocket {
    Box::new(Script::new(Vec::new(), sizes_of(std::iter::empty()), Some("none")))
}

/// Asks for a stream, and receives `response`. Returns the messages and the end.
fn receive(
    stream: Stream,
    codec: &CodecConfig,
    has_groups: bool,
    response: Vec<u8>,
    sizes: Sizes,
    is_dropping: bool,
) -> (Messages, String) {
    let raft = Arc::new(Receiving { is_dropping, ..Receiving::default() });
    let path = match stream {
        Stream::MsgAppV2 => "GET /raft/stream/msgapp/1 ",
        Stream::Message => "GET /raft/stream/message/1 ",
    };
    let script: BoxSocket = Box::new(Script::new(response, sizes, Some(path)));
    // The reader of the msgapp stream connects first.
    let sockets = match stream {
        Stream::MsgAppV2 => vec![silent(), script],
        Stream::Message => vec![script, silent()],
    };
    let transport = dialing(codec, has_groups, sockets);
    transport.start(raft.clone(), RUNTIME.handle()).expect("it was not started");
    RUNTIME.block_on(async {
        within_patience(raft.has_ended.notified()).await;
        transport.stop().await;
    });
    let received = std::mem::take(&mut *lock(&raft.received));
    let end = lock(&raft.end).take();
    (received, end.expect("it ended"))
}

/// Returns the maximum memory that a stream may allocate.
///
/// It is that of a decoder (`peak_max` in `decode.rs`), the bytes once more in the script, and a
/// transport.
fn peak_max(bytes: &[u8]) -> usize {
    decode::peak_max(bytes) + 2 * bytes.len() + (60 << 10)
}

pub(in crate::fuzzing) fn stream_receive(input: &[u8], env: &Env) {
    let (case, body, cuts, is_thorough) = match Choices::of(input) {
        Some(choices) => {
            let session = Session::from_choices(choices.0);
            // The session may consume the whole recipe. So the HTTP body is generated from the reversed recipe.
            let backwards = Vec::from_iter(choices.0.iter().rev().copied());
            let (case, body, sizes) = Case::generate(&session, &mut Choices(&backwards));
            let head_bytes = case.framing.head(case.has_groups).len();
            let cuts = [&[head_bytes], &sizes[..]].concat();
            (case, body, cuts, session.gets(Check::Memory) && session.bytes.len() <= 64 << 10)
        }
        None => {
            let mut input = Input(input);
            let case = Case::read(&mut input);
            let len = case.framing.head(case.has_groups).len() + input.0.len();
            let cuts = Arrival::new(input.sizes(), len).sizes;
            (case, input.rest().to_vec(), cuts, true)
        }
    };
    let (body, cuts) = (&body[..], cuts.into_iter());

    let (messages, end, has_rest) = case.expected(body, env);
    let all =
        [sizes_of(cuts.clone()), sizes_of(std::iter::empty()), sizes_of(std::iter::repeat(1))];
    for sizes in all.into_iter().take(if is_thorough { 3 } else { 1 }) {
        let (found, found_end) = case.receive(body, sizes, false);
        assert_same(&found, &messages, format_args!("other messages arrive, {:?}", case.framing));
        let saw_rest = has_rest && found_end == format!("{:?}", ConnectionError::UnexpectedBytes);
        assert!(found_end == end || saw_rest, "{found_end}, {end} was expected");
    }
    if is_thorough {
        for sizes in [sizes_of(std::iter::empty()), sizes_of(cuts)] {
            env.check_peak(peak_max(body), || drop(case.receive(body, sizes, true)));
        }
    }
}

/// Sends `count` messages as requests, and receives `responses`. Returns how many messages are lost.
fn post(count: usize, responses: &[u8], sizes: Sizes) -> usize {
    let raft = Arc::new(Receiving::default());
    let script = Box::new(Script::new(responses.to_vec(), sizes, Some("POST /raft ")));
    // The readers of the streams connect first.
    let transport = dialing(&CodecConfig::default(), false, vec![script, silent(), silent()]);
    transport.start(raft.clone(), RUNTIME.handle()).expect("it was not started");
    let message = Message {
        message_type: MessageType::HEARTBEAT,
        from: ME,
        to: PEER,
        term: 1,
        ..Message::default()
    };
    RUNTIME.block_on(within_patience(async {
        for _ in 0..count {
            transport.send(&message).expect("the queue has room");
        }
        transport.flush().await;
        transport.stop().await;
    }));
    raft.lost.load(Ordering::Relaxed)
}

/// Returns how many requests `responses` accept, one after the other.
fn accepted(mut responses: &[u8]) -> usize {
    let mut accepted = 0;
    while let Ok(Some((head, len))) = naive::response(responses, &HeadLimits::default())
        && (head.status == 204 || (100..200).contains(&head.status) && head.status != 101)
    {
        responses = &responses[len..];
        accepted += usize::from(head.status == 204);
    }
    accepted
}

/// Whether the first response that is not an interim one may open a stream.
fn may_open(mut response: &[u8]) -> bool {
    loop {
        let parsed: Result<Option<(ResponseHead, usize)>, _> =
            naive::response(response, &HeadLimits::default());
        let Ok(Some((head, len))) = parsed else { return false };
        if head.status >= 200 || head.status == 101 {
            return head.status == 200 && head.headers.get("X-Server-Version").is_some();
        }
        response = &response[len..];
    }
}

pub(in crate::fuzzing) fn client_connection(input: &[u8], env: &Env) {
    let mut input = Input(input);
    let count = usize::from(input.byte() % 5);
    let cuts = input.sizes();
    let bytes = input.rest();
    let run = |sizes| match count {
        0 => {
            receive(Stream::Message, &CodecConfig::default(), false, bytes.to_vec(), sizes, false).1
        }
        _ => post(count, bytes, sizes).to_string(),
    };

    // If responses arrive together, the connection is not used for another message.
    let may_differ = count > 1 && accepted(bytes) > 1;
    let whole = run(sizes_of(std::iter::empty()));
    for sizes in [sizes_of(std::iter::repeat(1)), sizes_of(cuts.clone())] {
        let found = run(sizes);
        // Bytes after the body are an error only if they arrive together with its end.
        let ends_with_body =
            |end: &str| end == "Closed" || end.starts_with("Decode(DecodeError { kind: Truncated");
        let is_pair = |one: &str, other: &str| one == "UnexpectedBytes" && ends_with_body(other);
        let differ = is_pair(&found, &whole) || is_pair(&whole, &found);
        assert!(found == whole || differ || may_differ, "{found}, but whole {whole}");
    }
    if count == 0 {
        assert!(whole.starts_with("not opened") || may_open(bytes), "{whole}");
    } else {
        let missing = count.saturating_sub(accepted(bytes));
        let lost: usize = whole.parse().expect("a number");
        assert!(may_differ || (lost > 0) == (missing > 0), "{lost} messages are lost");
        assert!((missing..=count).contains(&lost), "{lost} messages are lost");
    }

    let sizes = sizes_of(cuts);
    env.check_peak(peak_max(bytes), || drop(run(sizes)));
}
