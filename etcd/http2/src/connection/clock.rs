//! Ends what takes too long: requests after their deadline, stalled messages, and silent connections.
//!
//! A stall ends a request only while other requests lack something that it may hold.
//!
//! A connection has one timer, which only moves if something is due earlier. So a request sets no timer.

use super::{Connection, SETTINGS_MAX, UNREAD_RESPONSES_MAX};
use crate::frame::{self, Prefix, Reason};
use crate::stream::{Incoming, Stream};
use crate::{Error, Handler, Limits, Resource};
use bytes::BufMut;
use std::io;
use std::pin::Pin;
use std::task::Context;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, Sleep, sleep_until};

/// How often a connection looks for stalls within [`Limits::stall_timeout`].
const TICKS: u8 = 10;

/// After so many ticks a client must have sent its first settings, in any case. By default that is Go's limit of 120 s.
const SETTINGS_TICKS: u8 = 4 * TICKS;

/// How many bytes of a message must move within [`Limits::stall_timeout`].
const STREAM_BYTES_MIN: usize = 16 << 10;

/// How many bytes the client must read in that time while its unread responses block its calls.
const CONNECTION_BYTES_MIN: usize = 1 << 20;

/// The shortest time between two searches for requests whose deadline has passed.
const DEADLINE_STEP: Duration = Duration::from_millis(20);

/// When the timer fires if nothing is due.
const IDLE_TIME: Duration = Duration::from_secs(24 * 3600);

/// The times of a connection.
pub(super) struct Clock {
    timer: Pin<Box<Sleep>>,
    /// The interval and the timeout of pings.
    pings: Option<(Duration, Duration)>,
    tick_period: Duration,
    /// When the client has last shown that it is alive.
    heard: Instant,
    /// When the client got a PING, if it has been silent since.
    pinged: Option<Instant>,
    /// No request has an earlier deadline.
    deadline: Option<Instant>,
    /// `None` while the connection holds nothing.
    tick: Option<Instant>,
    /// For how many ticks the client has owed its first settings, or the rest of some header fields.
    head_ticks: u8,
    /// Until when the client's changes of its settings are paid for.
    settings_earned: Instant,
}

impl Clock {
    pub(super) fn new(limits: &Limits) -> Self {
        let now = Instant::now();
        let has_pings = !limits.ping_interval.is_zero() && !limits.ping_timeout.is_zero();
        Self {
            timer: Box::pin(sleep_until(now + IDLE_TIME)),
            pings: has_pings.then_some((limits.ping_interval, limits.ping_timeout)),
            tick_period: (limits.stall_timeout / u32::from(TICKS)).clamp(DEADLINE_STEP, IDLE_TIME),
            heard: now,
            pinged: None,
            deadline: None,
            tick: None,
            head_ticks: 0,
            settings_earned: now,
        }
    }

    /// Records that the client is alive.
    pub(super) fn hear(&mut self) {
        (self.heard, self.pinged) = (Instant::now(), None);
    }

    /// Records that a block of header fields is complete.
    pub(super) const fn end_head(&mut self) {
        self.head_ticks = 0;
    }

    /// Returns how many further changes of its settings the client has earned: one for each second.
    pub(super) fn earned_settings(&mut self) -> u32 {
        let seconds = self.heard.saturating_duration_since(self.settings_earned).as_secs();
        self.settings_earned += Duration::from_secs(seconds);
        u32::try_from(seconds).unwrap_or(u32::MAX)
    }

    /// Returns the deadline of a request that came with the last read.
    pub(super) fn add_deadline(&mut self, timeout: Duration) -> Option<Instant> {
        let deadline = self.heard.checked_add(timeout)?;
        self.deadline = Some(self.deadline.map_or(deadline, |other| other.min(deadline)));
        Some(deadline)
    }

    /// Returns when to send a PING, or when to give up on the last one.
    fn ping(&self) -> Option<Instant> {
        let (interval, timeout) = self.pings?;
        self.pinged.map_or_else(|| self.heard.checked_add(interval), |at| at.checked_add(timeout))
    }

    fn next(&self) -> Option<Instant> {
        [self.ping(), self.deadline, self.tick].into_iter().flatten().min()
    }
}

/// Measures for how long the client has moved too few bytes.
#[derive(Default)]
pub(crate) struct RateCheck {
    bytes: usize,
    ticks: u8,
}

impl RateCheck {
    pub(crate) const fn add(&mut self, bytes: usize) {
        self.bytes = self.bytes.saturating_add(bytes);
    }

    /// Counts a tick. Returns whether the client has stalled.
    fn tick(&mut self, waits_for_client: bool, bytes_min: usize) -> bool {
        if !waits_for_client || self.bytes >= bytes_min {
            *self = Self::default();
        }
        self.ticks = self.ticks.saturating_add(waits_for_client.into());
        self.ticks >= TICKS
    }
}

impl<H: Handler> Stream<H> {
    /// Returns whether the client has begun a message, and may send the rest.
    fn awaits_request(&self) -> bool {
        let inflow = &self.inflow;
        let has_begun = match self.request {
            Incoming::Call(_) => true,
            // The handler of a plain request may read the whole body before it answers.
            Incoming::Body(_) if !inflow.has_messages => inflow.head_bytes > 0,
            Incoming::Body(_) => !inflow.buffer.is_empty(),
            Incoming::Ignored | Incoming::Over => false,
        };
        has_begun && !inflow.is_waiting && inflow.passed_bytes == 0
    }

    /// Returns whether the request still takes memory.
    const fn holds_request(&self) -> bool {
        self.inflow.reservation.is_some() || self.inflow.head_bytes > 0
    }

    /// Returns whether the stream holds nothing that other clients need.
    const fn may_wait(&self) -> bool {
        self.is_subscription && !self.holds_request()
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin, H: Handler> Connection<S, H> {
    /// Does what is due. Returns whether the connection has to be polled again.
    pub(super) fn poll_clock(&mut self, cx: &mut Context<'_>) -> Result<bool, Error> {
        let is_busy = !self.account.is_empty() || self.output.len() > 0 || self.awaits_head();
        let Some(clock) = &mut self.clock else { return Ok(false) };
        if (is_busy || self.pings.is_holding()) && clock.tick.is_none() {
            clock.tick = Some(Instant::now() + clock.tick_period);
        }
        if let Some(next) = clock.next().filter(|next| *next < clock.timer.deadline()) {
            clock.timer.as_mut().reset(next);
        }
        if clock.timer.as_mut().poll(cx).is_pending() {
            return Ok(false);
        }
        let now = Instant::now();
        clock.timer.as_mut().reset(now + IDLE_TIME);
        if clock.ping().is_some_and(|ping| ping <= now) {
            if clock.pinged.replace(now).is_some() {
                return Err(timed_out("the client has not answered a ping"));
            }
            Prefix { len: 8, kind: frame::PING, flags: 0, stream: 0 }
                .write(&mut self.output.frames);
            self.output.frames.put_u64(0);
        }
        let has_deadline = clock.deadline.take_if(|deadline| *deadline <= now).is_some();
        let has_tick = clock.tick.take_if(|tick| *tick <= now).is_some();
        if has_deadline {
            self.end_late_requests(now);
        }
        if has_tick {
            self.pings.release(&mut self.output.frames);
            self.check_head()?;
            self.end_stalled_requests();
        }
        self.drop_canceled();
        Ok(true)
    }

    fn end_late_requests(&mut self, now: Instant) {
        let deadlines = || self.streams.iter().filter_map(|(id, it)| Some((*id, it.deadline?)));
        let next = deadlines().map(|(_, deadline)| deadline).filter(|it| *it > now).min();
        let late: Vec<_> = deadlines().filter(|(_, deadline)| *deadline <= now).collect();
        // As with Go's server, the client reports that its deadline has passed.
        late.into_iter().for_each(|(id, _)| self.reset(id, Reason::Cancel));
        if let Some(clock) = &mut self.clock {
            clock.deadline = next.map(|next| next.max(now + DEADLINE_STEP));
        }
    }

    const fn awaits_head(&self) -> bool {
        self.settings_left == SETTINGS_MAX || self.unfinished.is_some()
    }

    fn check_head(&mut self) -> Result<(), Error> {
        if self.awaits_head()
            && let Some(clock) = &mut self.clock
        {
            clock.head_ticks = clock.head_ticks.saturating_add(1);
            let is_late = self.settings_left == SETTINGS_MAX && clock.head_ticks >= SETTINGS_TICKS;
            if is_late
                || (clock.head_ticks >= TICKS && self.handler.is_scarce(Resource::Connections))
            {
                return Err(timed_out("the client has not sent its settings or header fields"));
            }
        }
        Ok(())
    }

    fn end_stalled_requests(&mut self) {
        // The connection does not poll its calls meanwhile, and any of them may hold what other clients need.
        let is_blocked = !self.may_collect() || !self.may_answer_calls();
        let mut are_calls_stalled = self.rate_check.tick(is_blocked, CONNECTION_BYTES_MIN);
        let lacks_memory = !self.account.has_room_for_response();
        let has_stalled = |it: &Stream<H>| !it.data.is_empty() && it.rate_check.ticks >= TICKS;
        let may_stall = self.account.may_stall(self.streams.values().any(has_stalled));
        let lacks_responses =
            lacks_memory || !may_stall || self.handler.is_scarce(Resource::Responses);
        let lacks_requests = !self.waiting_for_memory.is_empty()
            || self.account.lacks_room_for_requests()
            || self.handler.is_scarce(Resource::Requests);
        let mut stalled = Vec::new();
        let (mut is_sender_stalled, mut is_reader_stalled, mut unread) = (false, false, 0);
        for (id, stream) in &mut self.streams {
            let must_send = stream.awaits_request();
            let must_read = !stream.data.is_empty() && (lacks_memory || !stream.may_wait());
            let is_stalled = stream.rate_check.tick(must_send || must_read, STREAM_BYTES_MIN);
            is_sender_stalled |= is_stalled && must_send;
            if must_read && !stream.may_wait() {
                is_reader_stalled |= is_stalled;
                unread += usize::from(stream.rate_check.ticks > TICKS / 2);
            }
            let holds_request = must_send || stream.inflow.reservation.is_some();
            let is_in_the_way = (must_read && lacks_responses) || (holds_request && lacks_requests);
            stalled.extend((is_stalled && is_in_the_way).then_some(*id));
        }
        // The other calls may be waiting for resources that these unread responses hold. They would stall next.
        are_calls_stalled |= is_reader_stalled && unread >= UNREAD_RESPONSES_MAX;
        if are_calls_stalled {
            let lacks_calls = lacks_requests || self.handler.is_scarce(Resource::Calls);
            let is_in_the_way = |it: &Stream<H>| {
                !it.may_wait() && (lacks_responses || (lacks_calls && it.holds_request()))
            };
            stalled
                .extend(self.streams.iter().filter(|(_, it)| is_in_the_way(it)).map(|(id, _)| id));
        }
        // Also reset the requests that wait for memory. They would take the freed memory and stall too.
        if !std::mem::take(&mut self.has_received_data) && is_sender_stalled {
            stalled.extend(&self.waiting_for_memory);
        }
        for id in stalled {
            if let Some(stream) = self.streams.get(&id) {
                self.reset(id, stream.refusal());
            }
        }
    }
}

fn timed_out(what: &'static str) -> Error {
    io::Error::new(io::ErrorKind::TimedOut, what).into()
}
