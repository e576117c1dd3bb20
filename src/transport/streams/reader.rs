//! The task that receives one stream from one peer. It dials, delivers messages, and reconnects.
//!
//! `connect.rs` makes the request, and `delivery.rs` reads the open stream.
//!
//! Source: etcd 3.7.4, `rafthttp/stream.go:395-468` (`streamReader.run`).

use super::connect::{Connected, Opener};
#[cfg(feature = "compression")]
use super::decompression::DecompressingReader;
use super::delivery::Delivery;
use super::open::OpenStream;
use super::upgrade::Upgrade;
use crate::transport::context::TaskContext;
use crate::transport::net::socket::grow_receive_buffer;
use crate::transport::peer::Peer;
use crate::transport::peer::contact::{Reporter, Role};
use crate::transport::send::{Encoder, StreamFraming, StreamWriter};
use crate::transport::{ConnectionError, Event, PeerUrl, StreamKind, TransportMessage};
use std::future::poll_fn;
use std::sync::Arc;
use tokio::time::{Instant, timeout};

/// How many bytes of appends the system receives while the reader's thread is blocked, for example in an fsync.
///
/// Otherwise they would cross the link only afterwards. A link of 10 Mbit/s carries this much within the read timeout.
const UNREAD_APPEND_BYTES: usize = 6 << 20;

/// If fewer bytes arrive in a second, the peer is not sending a large entry.
const LULL_BYTES_MAX: u64 = 8 << 10;

/// Receives one stream from one peer.
pub(crate) struct StreamReader<M> {
    pub(crate) context: Arc<TaskContext<M>>,
    pub(crate) peer: Arc<Peer>,
    pub(crate) kind: StreamKind,
}

impl<M: TransportMessage> StreamReader<M> {
    /// Dials, delivers messages and reconnects, until the task is aborted or the peer is closed.
    pub(crate) async fn run(self) {
        let Self { context, peer, kind } = &self;
        let (codec, mut upgrade) = (context.identity.codec(*kind), Upgrade::default());
        let is_open =
            |peer: &Peer| (peer.is_closed() || !peer.is_resting()).then(|| !peer.is_closed());
        while peer.until(is_open).await {
            self.await_lull().await;
            let (url, mut wakes, pushed) = {
                let contact = peer.contact();
                (contact.url(), contact.wakes(), contact.opened(Role::Pushed, *kind))
            };
            let is_outdated = |peer: &Peer| {
                let contact = peer.contact();
                let has_moved = url.as_ref().is_some_and(|url| !contact.has_url(url));
                let is_pushed = contact.opened(Role::Pushed, *kind) != pushed;
                (has_moved || is_pushed).then_some(ConnectionError::Moved)
            };
            let connected = match &url {
                Some(url) => {
                    let connecting = Opener::new(context, peer, codec, url).connect(&mut upgrade);
                    peer.unless(is_outdated, connecting).await.and_then(|it| Ok((it?, url)))
                }
                None => Err(ConnectionError::NoUrl),
            };
            match connected {
                Ok((stream, url)) => {
                    let (start, is_direct) = (Instant::now(), stream.is_direct);
                    self.deliver_and_upgrade(stream, url, &mut upgrade).await;
                    let mut contact = peer.contact();
                    contact.dialed_ended(*kind, (url.clone(), is_direct), start.elapsed());
                    wakes = contact.wakes();
                }
                Err(ConnectionError::Moved) => peer.contact().reset_pause(*kind),
                Err(error) => {
                    let error = match error {
                        // With a dialect, the peer must run raftwire, which always answers with a valid head and a version.
                        ConnectionError::Head(_) | ConnectionError::Unsupported(_)
                            if context.identity.dialect.is_some() =>
                        {
                            ConnectionError::NotRaftwire
                        }
                        error => error,
                    };
                    let is_gone = peer.contact().stream_failed(*kind, url.as_ref(), &error);
                    if let (ConnectionError::UnknownMember, Some(_)) =
                        (&error, context.identity.dialect)
                    {
                        peer.contact().turned_away(Instant::now());
                    }
                    if context.peers.detection.is_on() {
                        peer.contact().expect_old(*kind, &error, Instant::now());
                    }
                    if is_gone {
                        context.emit(&Event::Gone { peer: peer.id });
                    }
                    let event = Event::Failed { peer: peer.id, kind: *kind, error: &error };
                    context.report(peer, Reporter::Stream(*kind), url.as_ref(), &error, &event);
                }
            }
            let pause = peer.contact().next_pause(*kind);
            peer.pause(pause, wakes).await;
        }
    }

    /// Waits while many bytes arrive on a pushed stream of appends. A dialed stream would replace it, and lose a half-sent entry.
    async fn await_lull(&self) {
        let Self { context, peer, kind } = self;
        let is_pushed =
            |peer: &Peer| *kind == StreamKind::MsgApp && peer.contact().is_pushed(*kind);
        while is_pushed(peer) {
            let before = peer.progress.append_bytes();
            let ended = peer.until(|peer| (!is_pushed(peer)).then_some(()));
            let _ = timeout(context.config.redial.wait_max, ended).await;
            if peer.progress.append_bytes().wrapping_sub(before) < LULL_BYTES_MAX {
                return;
            }
        }
    }

    /// Delivers the messages of a stream, and those of the duplex stream that may replace it.
    async fn deliver_and_upgrade(
        &self,
        mut stream: Connected,
        at: &PeerUrl,
        upgrade: &mut Upgrade,
    ) {
        if stream.may_upgrade {
            let codec = stream.codec;
            let open_duplex = || Opener::new(&self.context, &self.peer, codec, at).connect_duplex();
            match Box::pin(upgrade.retry_during(self.deliver(stream, at), open_duplex)).await {
                Some(duplex) => stream = duplex,
                None => return,
            }
        }
        let (start, is_duplex) = (Instant::now(), stream.is_duplex);
        self.deliver(stream, at).await;
        if is_duplex {
            // If a proxy passes no data, the stream ends after one read timeout. That must count as a short stream.
            upgrade.duplex_ended(start.elapsed() < self.context.config.timeouts.read * 2);
        }
    }

    /// Delivers the messages of an open stream until it ends, or the peer leaves the address `at`.
    async fn deliver(&self, stream: Connected, at: &PeerUrl) {
        let Self { context, peer, kind } = self;
        let (connection, _open) = peer.counters(*kind).open_incoming();
        // This is dropped after `open`, so the lost answers are reported after the end of the stream.
        let _losses = stream.is_duplex.then(|| LostAnswers(self));
        let mut open = OpenStream::new(context, peer, *kind, Role::Dialed, connection);
        let process = stream.process;
        let delivery = peer.etcd_2_term.limit(stream.codec, self.read(stream));
        let pushes = peer.contact().opened(Role::Pushed, *kind);
        let moved = |peer: &Peer| {
            let contact = peer.contact();
            // A new process of the peer has opened its own streams. Answers to it would be lost on the old process's duplex connection.
            let is_taken_over =
                contact.opened(Role::Pushed, *kind) != pushes && contact.is_contested(process);
            (contact.has_left(at) || contact.is_superseded(process) || is_taken_over)
                .then_some(ConnectionError::Moved)
        };
        let (Ok(error) | Err(error)) = peer.unless(moved, delivery).await;
        open.error = error;
        if let ConnectionError::Decode(_) | ConnectionError::InvalidCompression(_) = open.error {
            peer.counters(*kind).rejected();
        }
    }

    /// Reads a stream. On a duplex connection it also writes the answers.
    async fn read(&self, stream: Connected) -> ConnectionError {
        let Self { context, peer, .. } = self;
        let Connected { codec, mut socket, body, received, is_duplex, .. } = stream;
        if self.kind == StreamKind::MsgApp {
            grow_receive_buffer(&socket, UNREAD_APPEND_BYTES);
        }
        peer.progress.begin_reading(self.kind.into());
        let config = &context.config;
        let plain =
            |body, early| Delivery::new(context, peer, codec, body, config.pool.clone(), early);
        #[cfg(feature = "compression")]
        let mut delivery = if stream.is_compressed {
            let decompression = match DecompressingReader::new(body, &received, &config.pool).await
            {
                Ok(decompression) => decompression,
                Err(error) => return error.into(),
            };
            peer.counters(self.kind).read(received.len());
            plain(crate::http::Body::until_close(), bytes::Bytes::new()).behind(decompression)
        } else {
            plain(body, received)
        };
        #[cfg(not(feature = "compression"))]
        let mut delivery = plain(body, received);
        if !is_duplex {
            return poll_fn(|cx| delivery.poll(&mut socket, cx)).await;
        }
        let kind = StreamKind::Message;
        let on_written = |messages| context.emit(&Event::Written { peer: peer.id, kind, messages });
        let encoder = Encoder::stream(context.identity.codec(kind), config.codec.clone());
        let encoder = encoder.for_reader(stream.known_frames);
        let (queue, counters, timeouts) = (&peer.answers, peer.counters(kind), &config.timeouts);
        let framing = StreamFraming::DuplexAnswers;
        let writer = StreamWriter::attach(
            &socket,
            queue,
            encoder,
            counters,
            timeouts,
            framing,
            false,
            &on_written,
            &peer.progress,
        );
        let Some(mut writer) = writer else { return ConnectionError::Stopped };
        writer.run(&mut socket, |socket, cx| delivery.poll(socket, cx)).await
    }
}

/// Reports the answers that a duplex connection has not written. It does so on drop, because the task may be aborted.
struct LostAnswers<'a, M: 'static>(&'a StreamReader<M>);

impl<M: 'static> Drop for LostAnswers<'_, M> {
    fn drop(&mut self) {
        let StreamReader { context, peer, .. } = self.0;
        context.report_lost(peer, &peer.answers, peer.counters(StreamKind::Message));
    }
}
