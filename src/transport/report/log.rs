//! Logs the events of a transport with `tracing`. Needs the feature `tracing`.
//!
//! Healthy members log only when streams open and end. A peer that is still starting gets no warning.
//!
//! The embedder installs the subscriber. The texts of the events are in `event.rs`.

use super::cause_of;
use super::event::{LogDetails, Loudness};
use super::names::MemberNames;
use crate::MemberId;
use crate::transport::{ConnectionError, Direction, Event, lock};
use std::collections::{HashSet, VecDeque};
use std::mem::discriminant;
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::Instant;
use tracing::field::display;
use tracing::{Span, debug, error, info, warn};

/// How many lines each [`LogLimit`] allows in a period.
const LINES_PER_PERIOD: u64 = 50;
const PERIOD: Duration = Duration::from_secs(10);

/// How many different causes pass a [`LogLimit`] in a period. A stranger can invent any number of them.
const CAUSES_PER_PERIOD: usize = 50;

/// How many different refusals are remembered, to leave out their repeats.
const RECENT_MAX: usize = 16;

/// Logs the events of one transport.
pub(crate) struct EventLog {
    /// The span in which the transport was started.
    span: Span,
    names: MemberNames,
    /// Anyone who reaches the port can cause refusals at any rate. They must not hide the other events.
    refusals: LogLimit,
    /// Requests with the id of a connected member. Other refusals must not hide them.
    stolen_ids: LogLimit,
    /// The latest refusals that tend to repeat, and when each has last happened.
    recent: Mutex<VecDeque<(RefusedRequest, Instant)>>,
    others: LogLimit,
}

/// A refused request: the sender's address, the sender's id, and the reason.
type RefusedRequest = (Option<IpAddr>, Option<MemberId>, String);

impl EventLog {
    pub(crate) fn new(names: MemberNames) -> Self {
        Self {
            span: Span::current(),
            names,
            refusals: LogLimit::default(),
            stolen_ids: LogLimit::default(),
            recent: Mutex::default(),
            others: LogLimit::default(),
        }
    }

    /// Logs an event. Only a failure can be less loud than a warning.
    pub(crate) fn log(&self, event: &Event<'_>, loudness: Loudness, details: LogDetails<'_>) {
        let is_usual = loudness == Loudness::Usual;
        let _span = self.span.enter();
        let is_allowed = match event {
            _ if self.repeats_refusal(event, details) => false,
            Event::Refused { status: Some(409), .. } => self.stolen_ids.allow(event, loudness),
            Event::Refused { .. } | Event::NotAccepted { .. } => {
                self.refusals.allow(event, loudness)
            }
            Event::Cleartext { .. } => self.refusals.allow(event, loudness),
            // These are at the level `debug`, which is usually off. They must not use up the limit.
            Event::Lost { .. } | Event::Dropped { .. } | Event::Gone { .. } => true,
            _ => self.others.allow(event, loudness),
        };
        let (name, address) = (|peer| self.names.of(peer), details.address.map(display));
        match failure(event) {
            _ if !is_allowed => {}
            Some((peer, ConnectionError::NotRaftwire)) if is_usual => {
                info!(peer = %name(peer), address, "a peer does not run raftwire, so it needs the old network");
            }
            Some((peer, error)) if is_usual => {
                info!(peer = %name(peer), address, %error, "waiting for a peer to start")
            }
            Some((peer, error)) if loudness == Loudness::Echo => {
                info!(peer = %name(peer), address, %error, "another connection to a peer failed too");
            }
            _ => write(event, &self.names, details),
        }
    }

    /// Whether the same refusal has happened within the last `PERIOD`.
    ///
    /// A process that was replaced, or that has a wrong setting, may keep dialing for hours.
    fn repeats_refusal(&self, event: &Event<'_>, details: LogDetails<'_>) -> bool {
        let refusal = match *event {
            Event::Refused { from, status: Some(401 | 409 | 412), reason } => {
                let difference = details.difference.unwrap_or_default();
                (from.map(|from| from.ip()), details.sender, format!("{reason}{difference}"))
            }
            Event::NotAccepted { error } => (None, None, error.to_string()),
            _ => return false,
        };
        let (mut recent, now) = (lock(&self.recent), Instant::now());
        let last = recent.iter().position(|it| it.0 == refusal).and_then(|at| recent.remove(at));
        recent.truncate(RECENT_MAX - 1);
        recent.push_front((refusal, now));
        last.is_some_and(|(_, at)| now - at < PERIOD)
    }
}

/// Returns the event and its reason, without the member or the address.
fn cause_of_event(event: &Event<'_>) -> String {
    match (*event, failure(event)) {
        (_, Some((_, error))) | (Event::Ended { error, .. }, _) => cause_of(error),
        (Event::Refused { reason, .. } | Event::Cleartext { reason, .. }, _) => cause_of(reason),
        (Event::NotAccepted { error }, _) => cause_of(error),
        _ => format!("{:?}", discriminant(event)),
    }
}

const fn failure<'a>(event: &Event<'a>) -> Option<(MemberId, &'a ConnectionError)> {
    match *event {
        Event::Failed { peer, error, .. }
        | Event::NotPosted { peer, error }
        | Event::Unhealthy { peer, error } => Some((peer, error)),
        _ => None,
    }
}

fn write(
    event: &Event<'_>,
    names: &MemberNames,
    LogDetails { address, sender, difference }: LogDetails<'_>,
) {
    let name = |peer: &MemberId| display(names.of(*peer));
    let (address, sender) = (address.map(display), sender.as_ref().map(name));
    match event {
        Event::Read { .. } | Event::Delivered { .. } | Event::Written { .. } => {}
        Event::Opened { peer, kind, direction, connection } => {
            info!(peer = name(peer), stream = %kind, %direction, connection, "opened a stream");
        }
        Event::Ended { peer, kind, direction, connection, error } => {
            info!(peer = name(peer), stream = %kind, %direction, connection, %error, "a stream ended");
        }
        Event::Failed { peer, kind, error: ConnectionError::Removed } => {
            error!(peer = name(peer), stream = %kind, "this member was removed from the cluster");
        }
        Event::Failed { peer, kind, error } => {
            let direction = Direction::Incoming;
            warn!(peer = name(peer), stream = %kind, %direction, address, %error, difference, "cannot open a stream");
        }
        Event::Gone { peer } => debug!(peer = name(peer), "a peer seems to be gone"),
        Event::NotPosted { peer, error } => {
            warn!(peer = name(peer), address, %error, difference, "cannot send messages as requests")
        }
        Event::Lost { peer, class, messages, .. } => {
            debug!(peer = name(peer), %class, messages, "lost messages")
        }
        Event::Dropped { peer, class, messages } => {
            debug!(peer = name(peer), %class, messages, "dropped received messages");
        }
        Event::SnapshotWritten { peer, .. } => info!(peer = name(peer), "sent a snapshot"),
        Event::SnapshotLost { peer, .. } => warn!(peer = name(peer), "lost a snapshot"),
        Event::Unhealthy { peer, error } => {
            warn!(peer = name(peer), address, %error, difference, "a probe failed")
        }
        Event::Healthy { peer } => info!(peer = name(peer), "a probe succeeded again"),
        Event::ClocksDiffer { peer, ahead_us } => {
            warn!(peer = name(peer), ahead_us, "the clocks differ by more than a second");
        }
        // Somebody may be using the ids of a member.
        Event::Refused { from, status: Some(409), reason } => {
            let from = from.map(display);
            warn!(peer = sender, from, reason = reason.trim_end(), "refused a stream");
        }
        Event::Refused { from, status: Some(401), reason } => {
            let from = from.map(display);
            warn!(peer = sender, from, reason = reason.trim_end(), "refused a request");
        }
        // The message is that of etcd, because operators search their logs for it.
        Event::Refused { from, status: None, reason } => {
            let from = from.map(display);
            warn!("remote-addr" = from, error = reason, "rejected connection on peer endpoint");
        }
        Event::Refused { from, status, reason } => {
            let from = from.map(display);
            info!(
                peer = sender,
                from,
                status,
                reason = reason.trim_end(),
                difference,
                "refused a request"
            );
        }
        Event::NotAccepted { error } => warn!(%error, "cannot accept connections"),
        Event::Cleartext { reason, .. } => warn!(reason, "traffic is not encrypted"),
    }
}

/// Allows a few log lines in each period, and the first line of each cause.
#[derive(Debug, Default)]
struct LogLimit(Mutex<Period>);

#[derive(Debug, Default)]
struct Period {
    start: Option<Instant>,
    lines: u64,
    dropped: u64,
    causes: HashSet<(Loudness, String)>,
}

impl LogLimit {
    /// Returns whether `event` may be logged. Logs how many lines the last period dropped.
    fn allow(&self, event: &Event<'_>, loudness: Loudness) -> bool {
        let cause = (loudness, cause_of_event(event));
        let (mut period, now) = (lock(&self.0), Instant::now());
        let mut dropped = 0;
        if period.start.is_none_or(|start| now - start >= PERIOD) {
            dropped = period.dropped;
            *period = Period { start: Some(now), ..Period::default() };
        }
        let is_new = period.causes.len() < CAUSES_PER_PERIOD && period.causes.insert(cause);
        let is_allowed = is_new || period.lines < LINES_PER_PERIOD;
        period.lines += 1;
        period.dropped += u64::from(!is_allowed);
        drop(period);
        if dropped > 0 {
            warn!(dropped, "too many events: some were not logged");
        }
        is_allowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::StreamKind;

    #[test]
    fn logs_each_event_once_with_its_fields() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let subscriber = tracing_subscriber::fmt()
            .with_writer(file.reopen().unwrap())
            .without_time()
            .with_ansi(false)
            .with_target(false)
            .finish();
        tracing::subscriber::with_default(subscriber, || {
            let log = EventLog::new(MemberNames::default());
            let (peer, kind) = (MemberId(0xab), StreamKind::Message);
            let log = |event: &Event<'_>| log.log(event, Loudness::Warning, LogDetails::default());
            log(&Event::Read { peer, kind });
            log(&Event::Failed { peer, kind, error: &ConnectionError::UnknownMember });
            log(&Event::Failed { peer, kind, error: &ConnectionError::Removed });
            for _ in 0..1000 {
                log(&Event::Refused { from: None, status: Some(404), reason: "x\n" });
            }
            let from = "10.0.0.9:5".parse().ok();
            log(&Event::Refused { from, status: Some(409), reason: "y\n" });
            log(&Event::Healthy { peer });
        });
        let text = std::fs::read_to_string(&file).unwrap();
        let (refusals, others): (Vec<_>, Vec<_>) =
            text.lines().map(str::trim).partition(|line| line.contains("refused a request"));
        assert_eq!(refusals.len() as u64, LINES_PER_PERIOD);
        assert_eq!(refusals[0], "INFO refused a request status=404 reason=\"x\"");
        assert_eq!(
            others,
            [
                "WARN cannot open a stream peer=ab stream=message direction=from \
                 error=the peer does not know this member",
                "ERROR this member was removed from the cluster peer=ab stream=message",
                "WARN refused a stream from=10.0.0.9:5 reason=\"y\"",
                "INFO a probe succeeded again peer=ab",
            ]
        );
    }

    #[test]
    fn a_member_with_wrong_settings_is_logged_once() {
        let log = EventLog::new(MemberNames::default());
        for (status, reason) in [(401, "secret"), (409, "id"), (412, "dialect")] {
            let event = Event::Refused { from: None, status: Some(status), reason };
            let from = |id| LogDetails { sender: Some(MemberId(id)), ..LogDetails::default() };
            let repeats = [1, 2, 1].map(|id| log.repeats_refusal(&event, from(id)));
            assert_eq!(repeats, [false, false, true], "{status}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn allows_a_few_lines_in_each_period() {
        let (limit, event) = (LogLimit::default(), Event::Healthy { peer: MemberId(1) });
        for _ in 0..3 {
            let allowed =
                (0..1000).filter(|_| limit.allow(&event, Loudness::Warning)).count() as u64;
            assert_eq!(allowed, LINES_PER_PERIOD);
            tokio::time::advance(PERIOD).await;
        }
    }
}
