//! A message handler that records everything it receives.

use super::*;
use raftwire::transport::{Event, MessageHandler, SnapshotReader};
use std::io::{self, Read};
use std::sync::{MutexGuard, PoisonError};
use std::task::{Context, Waker};

#[derive(Default)]
pub(crate) struct Recorder(Mutex<Recorded>);

type OnMessage = Arc<dyn Fn(&Message) + Send + Sync>;
type OnTraffic = Arc<dyn Fn(&str) + Send + Sync>;

#[derive(Default)]
struct Recorded {
    messages: Vec<Message>,
    losses: Vec<(MessageClass, usize)>,
    snapshots: Vec<&'static str>,
    databases: Vec<Result<Vec<u8>, ErrorKind>>,
    events: Vec<(Instant, String)>,
    traffic: Vec<String>,
    is_paused: bool,
    holds_proposals: bool,
    holds_appends: bool,
    on_message: Option<OnMessage>,
    on_traffic: Option<OnTraffic>,
    wakers: Vec<Waker>,
}

impl Recorder {
    fn recorded(&self) -> MutexGuard<'_, Recorded> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the messages received since the last call.
    pub(crate) fn messages(&self) -> Vec<Message> {
        std::mem::take(&mut self.recorded().messages)
    }

    /// Takes the losses reported since the last call, except those of snapshots.
    pub(crate) fn losses(&self) -> Vec<(MessageClass, usize)> {
        std::mem::take(&mut self.recorded().losses)
    }

    /// Takes the outcomes of snapshots since the last call: `written` or `lost`.
    pub(crate) fn snapshots(&self) -> Vec<&'static str> {
        std::mem::take(&mut self.recorded().snapshots)
    }

    /// Takes the databases that were received since the last call, and the errors of incomplete ones.
    pub(crate) fn databases(&self) -> Vec<Result<Vec<u8>, ErrorKind>> {
        std::mem::take(&mut self.recorded().databases)
    }

    /// Takes the reads, messages, deliveries and writes since the last call, as text.
    pub(crate) fn traffic(&self) -> Vec<String> {
        std::mem::take(&mut self.recorded().traffic)
    }

    /// Returns the time and text of all other events that contain `what`.
    pub(crate) fn timed_events(&self, what: &str) -> Vec<(Instant, String)> {
        let recorded = self.recorded();
        let contains = |event: &&(Instant, String)| event.1.contains(what);
        recorded.events.iter().filter(contains).cloned().collect()
    }

    pub(crate) fn events(&self, what: &str) -> Vec<String> {
        self.timed_events(what).into_iter().map(|(_, text)| text).collect()
    }

    /// Returns events sorted by text, for tests in which their order is random.
    pub(crate) fn sorted_events(&self, what: &str) -> Vec<String> {
        let mut events = self.events(what);
        events.sort();
        events
    }

    /// Calls `act` with each further message.
    pub(crate) fn on_message(&self, act: impl Fn(&Message) + Send + Sync + 'static) {
        self.recorded().on_message = Some(Arc::new(act));
    }

    /// Calls `act` with each further item of [`traffic`](Self::traffic).
    pub(crate) fn on_traffic(&self, act: impl Fn(&str) + Send + Sync + 'static) {
        self.recorded().on_traffic = Some(Arc::new(act));
    }

    fn record_traffic(&self, text: String) {
        let mut recorded = self.recorded();
        let act = recorded.on_traffic.clone();
        recorded.traffic.push(text.clone());
        drop(recorded);
        if let Some(act) = act {
            act(&text);
        }
    }

    /// Accepts no messages until [`resume`](Self::resume).
    pub(crate) fn pause(&self) {
        self.recorded().is_paused = true;
    }

    /// Accepts no proposals until [`resume`](Self::resume).
    pub(crate) fn pause_proposals(&self) {
        self.recorded().holds_proposals = true;
    }

    /// Accepts no appends until [`resume`](Self::resume).
    pub(crate) fn pause_appends(&self) {
        self.recorded().holds_appends = true;
    }

    fn poll_unless(&self, is_held: fn(&Recorded) -> bool, cx: &Context<'_>) -> Poll<()> {
        let mut recorded = self.recorded();
        if !is_held(&recorded) {
            return Poll::Ready(());
        }
        recorded.wakers.push(cx.waker().clone());
        Poll::Pending
    }

    pub(crate) fn resume(&self) {
        let mut recorded = self.recorded();
        recorded.is_paused = false;
        recorded.holds_proposals = false;
        recorded.holds_appends = false;
        let wakers = std::mem::take(&mut recorded.wakers);
        drop(recorded);
        wakers.into_iter().for_each(Waker::wake);
    }
}

impl MessageHandler<Message> for Recorder {
    fn message(&self, from: MemberId, message: Message) {
        self.record_traffic(format!("{:?} {} from {from}", message.message_type, message.index));
        let mut recorded = self.recorded();
        recorded.messages.push(message.clone());
        let act = recorded.on_message.clone();
        drop(recorded);
        if let Some(act) = act {
            act(&message);
        }
    }

    fn save_snapshot(
        &self,
        _: MemberId,
        _: &Message,
        database: &mut SnapshotReader,
    ) -> io::Result<()> {
        let mut bytes = Vec::new();
        let read = database.read_to_end(&mut bytes);
        let kind = read.as_ref().map_err(io::Error::kind).copied();
        self.recorded().databases.push(kind.map(|_| bytes));
        read.map(drop)
    }

    fn event(&self, event: &Event<'_>) {
        let text = match event {
            Event::Read { peer, kind, .. } => {
                return self.record_traffic(format!("read {kind} from {peer}"));
            }
            Event::Delivered { peer, .. } => {
                return self.record_traffic(format!("delivered from {peer}"));
            }
            Event::Written { peer, kind, messages, .. } => {
                return self.record_traffic(format!("wrote {messages} {kind} to {peer}"));
            }
            Event::Lost { class, messages, .. } => {
                return self.recorded().losses.push((*class, *messages));
            }
            Event::SnapshotWritten { .. } => return self.recorded().snapshots.push("written"),
            Event::SnapshotLost { .. } => return self.recorded().snapshots.push("lost"),
            Event::Opened { peer, kind, direction, .. } => {
                format!("{kind} {direction} {peer} opened")
            }
            Event::Ended { peer, kind, direction, error, .. } => {
                format!("{kind} {direction} {peer} ended: {error:?}")
            }
            Event::Failed { peer, kind, error, .. } => {
                format!("{kind} from {peer} failed: {error:?}")
            }
            Event::Dropped { .. } | Event::Cleartext { .. } | Event::NotAccepted { .. } => {
                event.to_string()
            }
            Event::Refused { status, reason, .. } => format!("refused {status:?}: {reason}"),
            Event::NotPosted { peer, error, .. } => format!("post to {peer} failed: {error:?}"),
            Event::Unhealthy { peer, error, .. } => format!("{peer} is unhealthy: {error:?}"),
            Event::Gone { peer, .. } => format!("{peer} is gone"),
            Event::Healthy { peer, .. } => format!("{peer} is healthy"),
            Event::ClocksDiffer { peer, ahead_us, .. } => {
                format!("clock of {peer} is {} s ahead", ahead_us / 1_000_000)
            }
            other => panic!("unexpected event: {other}"),
        };
        self.recorded().events.push((Instant::now(), text));
    }

    fn poll_ready(&self, _: MemberId, cx: &mut Context<'_>) -> Poll<()> {
        self.poll_unless(|recorded| recorded.is_paused, cx)
    }

    fn poll_append_ready(&self, _: MemberId, cx: &mut Context<'_>) -> Poll<()> {
        self.poll_unless(|recorded| recorded.holds_appends, cx)
    }

    fn poll_proposal_ready(&self, _: MemberId, cx: &mut Context<'_>) -> Poll<()> {
        self.poll_unless(|recorded| recorded.holds_proposals, cx)
    }
}
