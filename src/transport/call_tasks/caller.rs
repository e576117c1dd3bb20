//! The caller's side: dials a peer, and carries the calls to it.
//!
//! `calls/link.rs` holds the open calls, and `calls/duplex.rs` has the socket.

use crate::transport::calls::duplex::Duplex;
use crate::transport::calls::frame::{FrameHead, class_of};
use crate::transport::calls::handlers::ERROR_BYTES_MAX;
use crate::transport::calls::inbox::{Arrived, Inbox, NoFrame};
use crate::transport::calls::link::{Answered, CallLink};
use crate::transport::context::TaskContext;
use crate::transport::net::proxy::Purpose;
use crate::transport::peer::Peer;
use crate::transport::peer::contact::Reporter;
use crate::transport::protocol::identity::Process;
use crate::transport::protocol::request::{calls_request, check_calls_response};
use crate::transport::report::call_error::CallErrorKind;
use crate::transport::{ConnectionError, PeerUrl};
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use tokio::time::Instant;

/// The task yields after it has read this many answers.
///
/// The woken callers can then send their next calls, so that both members work at the same time.
/// Without a limit, each member is idle while the other works. A limit of 32 was slower, because it needs more system calls.
const ANSWERS_PER_POLL: usize = 64;

/// Carries the calls of a link. Dropping this ends the link, because the task may be aborted at any time.
pub(crate) struct CallerTask {
    pub(crate) link: Arc<CallLink>,
    pub(crate) peer: Arc<Peer>,
}

impl CallerTask {
    pub(crate) async fn run<M: 'static>(
        self,
        context: Arc<TaskContext<M>>,
        refused_at: Option<Instant>,
    ) {
        let Self { link, peer } = &self;
        let carrying = async {
            // Otherwise callers that retry would dial a dead peer in a tight loop.
            if let Some(at) = refused_at {
                let pause = context.config.redial.wait_min.saturating_sub(at.elapsed());
                let wakes = peer.contact().wakes();
                peer.pause(pause, wakes).await;
            }
            let mut why = ConnectionError::NoUrl.into();
            let urls = peer.contact().urls();
            for url in urls {
                // The new address may be only another name for the old one. So an open link ends only if the peer moves.
                let moves = peer.contact().moves();
                let moved = |peer: &Peer| {
                    let is_dialing = link.is_dialing();
                    let contact = peer.contact();
                    let must_end = is_dialing || contact.moves() != moves;
                    (must_end && !contact.has_url(&url)).then_some(ConnectionError::Moved)
                };
                why = match peer.unless(moved, self.carry(&context, &url)).await {
                    Ok(Err(not_opened)) => not_opened,
                    Ok(Ok(error)) | Err(error) => return error.into(),
                };
                if let CallErrorKind::Connection(error) = &why {
                    context.report_refused_calls(peer, &url, error);
                }
                peer.contact().skip(&url);
            }
            why
        };
        let process = peer.contact().process();
        let interrupted = |peer: &Peer| match () {
            () if peer.is_cut() => Some(ConnectionError::Cut),
            () if peer.is_closed() => Some(ConnectionError::Stopped),
            // The dial may hang at the address of a replaced process. End it, so that the waiting calls dial again.
            () => (link.is_dialing() && peer.contact().is_superseded(process))
                .then_some(ConnectionError::Moved),
        };
        link.end(peer.unless(interrupted, carrying).await.unwrap_or_else(Into::into));
    }

    /// Opens the connection and runs it. Returns why it ended, or an error if it did not open.
    async fn carry<M: 'static>(
        &self,
        context: &TaskContext<M>,
        url: &PeerUrl,
    ) -> Result<ConnectionError, CallErrorKind> {
        let (Self { link, peer }, config) = (self, &context.config);
        let mut client = context.dial_for(Purpose::Upgrade, peer, url).await?;
        let request = calls_request(&context.identity, peer.id, url, config.call_bytes_max);
        let response = client.get(&request).await?;
        let text = match response.status {
            101 => Vec::new(),
            _ => client.text(&response).await.0,
        };
        let bytes_max =
            check_calls_response(&response, &text, &context.identity)?.min(config.call_bytes_max);
        let process = Process::of(&response.headers);
        // A replaced process answers at the address again, so record it as the peer.
        // Otherwise every new link would end at once, and the caller would dial in a tight loop.
        if peer.contact().is_superseded(process) {
            peer.contact().found(url, process);
        }
        peer.contact().succeeded(Reporter::Calls);
        link.open(bytes_max);
        let mut duplex = Duplex::new(client.socket, client.received, config, peer.progress.clone());
        let mut inbox = Inbox::new(bytes_max.max(ERROR_BYTES_MAX));
        // The length of an incomplete frame, which each poll sees again.
        let mut known_bytes = 0;
        let (mut endings, mut answered) = (Vec::new(), Answered::default());
        let error = poll_fn(|cx| {
            if link.should_yield() {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            let mut has_bytes = false;
            let read = duplex.read(cx, ANSWERS_PER_POLL, |input| {
                has_bytes |= std::mem::replace(&mut known_bytes, input.len()) != input.len();
                let received = inbox.decode(input, |bytes| {
                    if class_of(bytes) > 1 {
                        link.offer_spare_lanes();
                    }
                    Some(())
                })?;
                known_bytes = 0;
                match received {
                    Arrived::Nothing => {}
                    Arrived::Whole {
                        id,
                        head: FrameHead::Answer(status),
                        body: Some((body, ())),
                    } => {
                        endings.push((id, Some((status, body))));
                    }
                    Arrived::Whole { .. } => {
                        return Err(NoFrame::Invalid("the callee sent a request"));
                    }
                    Arrived::Cancel { id, .. } => endings.push((id, None)),
                }
                Ok(())
            });
            if has_bytes {
                link.heard();
            }
            if !endings.is_empty() {
                let count = endings.iter().filter(|(_, answer)| answer.is_some()).count();
                peer.calls.answered.fetch_add(count as u64, Ordering::Relaxed);
                if !link.receive(&mut endings, &mut answered) {
                    return Poll::Ready(ConnectionError::InvalidCall(
                        "an answer belongs to no call",
                    ));
                }
            }
            if link.end_if_retired() {
                return Poll::Ready(ConnectionError::Replaced);
            }
            let waker = cx.waker();
            let result = read.and_then(|has_more| {
                let written = duplex.write(cx, |out| link.encode(out, waker));
                // Ignore a write error until all received answers are delivered. A later poll fails again.
                written.or_else(|error| has_more.ok_or(error))
            });
            result.err().map_or(Poll::Pending, Poll::Ready)
        });
        let (Ok(error) | Err(error)) = peer.until_superseded(process, error).await;
        Ok(error)
    }
}

impl Drop for CallerTask {
    fn drop(&mut self) {
        self.link.end(CallErrorKind::Stopped);
    }
}
