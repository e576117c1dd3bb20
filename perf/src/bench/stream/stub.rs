//! Takes the place of raft above a transport.
//!
//! The leader keeps a window of MsgApps in flight, and sends the next ones while it handles an
//! answer. The follower checks the order of the entries and answers. All contenders use the same
//! code.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;

use super::message::{Arrived, Message};
use super::protocol::{Answers, Ran, RoundTrips, Run};
use crate::bench::process::Consumed;
use crate::bench::schedule::{latencies, record};
use crate::bench::shape::{FIRST_INDEX, Shape};

/// A run fails if nothing arrives for this time.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// With small messages the leader reads the clock once in 32 answers. Reading costs a fiftieth of
/// one.
const ANSWERS_PER_CLOCK: u64 = 32;
const SMALL_MESSAGE_BYTES_MAX: usize = 4096;

/// Shared by the transport's thread and the thread that serves requests.
///
/// The latter sleeps during a run, so the lock is free.
#[derive(Debug)]
pub(crate) struct Stub<M> {
    state: Mutex<State<M>>,
    ended: Condvar,
}

#[derive(Debug)]
struct State<M> {
    leader: Option<Leader<M>>,
    follower: Follower<M>,
    /// False if messages may overtake each other.
    is_ordered: bool,
    failure: Option<String>,
}

#[derive(Debug)]
struct Leader<M> {
    run: Run,
    message: M,
    sent: u64,
    answered: u64,
    /// The number of messages of the run. Unknown until the time is up.
    limit: Option<u64>,
    answers_per_clock: u64,
    started: Instant,
    consumed: Consumed,
    sent_at: Instant,
    round_trips_ns: Option<Histogram<u64>>,
    ran: Option<Ran>,
}

#[derive(Debug)]
struct Follower<M> {
    answer: M,
    answer_every: u64,
    unanswered: u64,
    last_index: u64,
    received: Received,
}

/// What has arrived since the process began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Received {
    pub(crate) messages: u64,
    pub(crate) payload_bytes: u64,
}

impl<M: Message> Stub<M> {
    pub(crate) fn new() -> Self {
        let follower = Follower {
            answer: M::answer(),
            answer_every: 1,
            unanswered: 0,
            last_index: FIRST_INDEX,
            received: Received::default(),
        };
        let state = State { leader: None, follower, is_ordered: true, failure: None };
        Self { state: Mutex::new(state), ended: Condvar::new() }
    }

    fn lock(&self) -> MutexGuard<'_, State<M>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Accepts messages and answers in any order.
    pub(crate) fn accept_any_order(&self) {
        self.lock().is_ordered = false;
    }

    /// Allocates everything that a run needs.
    pub(crate) fn prepare(&self, run: Run) {
        self.lock().leader = Some(Leader::new(run));
    }

    /// Begins the prepared run. Called on the transport's thread, like everything that sends.
    pub(crate) fn begin(&self, send: impl FnMut(&M)) {
        let mut state = self.lock();
        let Some(leader) = &mut state.leader else { return };
        leader.consumed = Consumed::now();
        leader.started = Instant::now();
        leader.fill_window(send);
    }

    /// Waits until the last message of the run is answered.
    pub(crate) fn wait(&self) -> Result<Ran, String> {
        let mut state = self.lock();
        loop {
            let answered = state.leader.as_ref().map_or(0, |leader| leader.answered);
            let waited = self.ended.wait_timeout_while(state, SILENCE_MAX, |state| {
                state.failure.is_none()
                    && state.leader.as_ref().is_some_and(|leader| leader.ran.is_none())
            });
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
            if let Some(failure) = &state.failure {
                return Err(failure.clone());
            }
            let Some(leader) = &state.leader else { return Err("there is no run".to_owned()) };
            if let Some(ran) = leader.ran {
                return Ok(ran);
            }
            if leader.answered == answered {
                return Err(format!(
                    "{} messages sent, {answered} answered, and nothing for {SILENCE_MAX:?}",
                    leader.sent
                ));
            }
        }
    }

    /// Makes the follower answer one in `every` messages.
    pub(crate) fn answer_every(&self, every: u64) {
        let follower = &mut self.lock().follower;
        follower.answer_every = every.max(1);
        follower.unanswered = 0;
    }

    /// Returns what arrived in order, or the first failure.
    pub(crate) fn received(&self) -> Result<Received, String> {
        let state = self.lock();
        state.failure.clone().map_or(Ok(state.follower.received), Err)
    }

    /// Handles a message on the transport's thread. `send` sends the answer or the next messages.
    #[inline]
    pub(crate) fn handle(&self, message: &M, send: impl FnMut(&M)) {
        let state = &mut *self.lock();
        let is_ordered = state.is_ordered;
        let handled = match (message.arrived(), &mut state.leader) {
            (append @ Arrived::Append { .. }, _) => state.follower.handle(append, is_ordered, send),
            (Arrived::Answer { index }, Some(leader)) => leader.handle(index, is_ordered, send),
            (Arrived::Answer { index }, None) => Err(format!("an answer of {index} without a run")),
            (Arrived::Other, _) => {
                Err("a message that is neither MsgApp nor MsgAppResp".to_owned())
            }
        };
        if let Err(failure) = handled {
            state.failure.get_or_insert(failure);
        }
        let ended = state.leader.as_ref().is_some_and(|leader| leader.ran.is_some());
        if ended || state.failure.is_some() {
            self.ended.notify_one();
        }
    }
}

impl<M: Message> Leader<M> {
    fn new(run: Run) -> Self {
        let shape = Shape::new(run.entries, run.bytes);
        let group = run.messages_per_answer();
        let is_small = shape.payload_bytes() <= SMALL_MESSAGE_BYTES_MAX && group == 1;
        let now = Instant::now();
        Self {
            run,
            message: M::append(&shape.payloads(run.seed)),
            sent: 0,
            answered: 0,
            limit: (run.messages > 0).then(|| run.messages.next_multiple_of(group)),
            answers_per_clock: if is_small { ANSWERS_PER_CLOCK } else { 1 },
            started: now,
            consumed: Consumed::default(),
            sent_at: now,
            round_trips_ns: (run.answers == Answers::RoundTrip).then(latencies),
            ran: None,
        }
    }

    fn last_index(&self) -> u64 {
        FIRST_INDEX + self.sent * self.run.entries as u64
    }

    #[inline]
    fn fill_window(&mut self, mut send: impl FnMut(&M)) {
        let limit = self.limit.unwrap_or(u64::MAX).min(self.answered + self.run.window);
        while self.sent < limit {
            self.message.set_index(self.last_index());
            if self.round_trips_ns.is_some() {
                self.sent_at = Instant::now();
            }
            send(&self.message);
            self.sent += 1;
        }
    }

    #[inline]
    fn handle(&mut self, index: u64, is_ordered: bool, send: impl FnMut(&M)) -> Result<(), String> {
        let group = self.run.messages_per_answer();
        let answered = self.answered + group;
        let is_next = index == FIRST_INDEX + answered * self.run.entries as u64;
        if is_ordered && !is_next || answered > self.sent {
            return Err(format!(
                "an answer of index {index} after {} of {} messages from index {FIRST_INDEX} on",
                self.answered, self.sent
            ));
        }
        self.answered = answered;
        if let Some(histogram) = &mut self.round_trips_ns {
            record(histogram, self.sent_at.elapsed());
        }
        if self.limit.is_none()
            && (answered / group).is_multiple_of(self.answers_per_clock)
            && self.started.elapsed() >= Duration::from_millis(self.run.duration_ms)
        {
            // The follower answers only whole groups.
            self.limit = Some(self.sent.next_multiple_of(group));
        }
        self.fill_window(send);
        if self.limit == Some(self.answered) {
            self.ran = Some(Ran {
                messages: self.sent,
                seconds: self.started.elapsed().as_secs_f64(),
                rtt_us: self.round_trips_ns.as_ref().map(percentiles),
                usage: Consumed::now() - self.consumed,
            });
        }
        Ok(())
    }
}

impl<M: Message> Follower<M> {
    #[inline]
    fn handle(
        &mut self,
        append: Arrived,
        is_ordered: bool,
        mut send: impl FnMut(&M),
    ) -> Result<(), String> {
        let Arrived::Append { index, entries, payload_bytes, is_consecutive } = append else {
            return Ok(());
        };
        // Each run begins with the same index.
        if index == FIRST_INDEX || !is_ordered {
            self.last_index = index;
        }
        if index != self.last_index || !is_consecutive {
            return Err(format!(
                "a MsgApp after index {index} with {entries} entries, expected index {}",
                self.last_index
            ));
        }
        self.last_index += entries;
        self.received.messages += 1;
        self.received.payload_bytes += payload_bytes;
        self.unanswered += 1;
        if self.unanswered == self.answer_every {
            self.unanswered = 0;
            self.answer.set_index(self.last_index);
            send(&self.answer);
        }
        Ok(())
    }
}

fn percentiles(histogram: &Histogram<u64>) -> RoundTrips {
    let us = |quantile: f64| histogram.value_at_quantile(quantile) as f64 / 1e3;
    RoundTrips { p50: us(0.5), p99: us(0.99), p999: us(0.999) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftwire::raftpb::plain::Message as Plain;
    use std::cell::RefCell;
    use std::collections::VecDeque;

    fn run(window: u64, answers: Answers, messages: u64) -> Run {
        Run {
            entries: 2,
            bytes: 10,
            window,
            answers,
            messages,
            duration_ms: 1,
            warmup_ms: 0,
            seed: 1,
        }
    }

    /// Moves messages between two stubs until there are none. Returns how many were in flight.
    fn exchange(leader: &Stub<Plain>, follower: &Stub<Plain>, run: Run) -> usize {
        let (appends, answers) = (RefCell::new(VecDeque::new()), RefCell::new(VecDeque::new()));
        let append = |message: &Plain| appends.borrow_mut().push_back(message.clone());
        let answer = |message: &Plain| answers.borrow_mut().push_back(message.clone());
        follower.answer_every(run.messages_per_answer());
        leader.prepare(run);
        leader.begin(append);
        let mut most = 0;
        loop {
            most = most.max(appends.borrow().len());
            let next = appends.borrow_mut().pop_front();
            let Some(message) = next else { return most };
            follower.handle(&message, answer);
            let next = answers.borrow_mut().pop_front();
            if let Some(message) = next {
                leader.handle(&message, append);
            }
        }
    }

    #[test]
    fn keeps_the_window_full_and_answers_as_asked() {
        let (leader, follower) = (Stub::new(), Stub::new());
        for (answers, messages, sent) in
            [(Answers::Every, 50, 50), (Answers::Sparse, 50, 52), (Answers::Every, 3, 3)]
        {
            let most = exchange(&leader, &follower, run(16, answers, messages));
            assert_eq!(most as u64, messages.min(16));
            assert_eq!(leader.wait().unwrap().messages, sent);
        }
        let received = follower.received().unwrap();
        assert_eq!(received, Received { messages: 105, payload_bytes: 105 * 20 });
    }

    #[test]
    fn ends_when_the_time_is_up() {
        let (leader, follower) = (Stub::new(), Stub::new());
        exchange(&leader, &follower, run(8, Answers::RoundTrip, 0));
        let ran = leader.wait().unwrap();
        assert!(ran.messages > 0 && ran.seconds >= 0.001);
        assert!(ran.rtt_us.is_some_and(|rtt| rtt.p50 > 0.0 && rtt.p999 >= rtt.p50));
    }

    #[test]
    fn reports_messages_out_of_order() {
        let follower = Stub::new();
        let mut late = Plain::append(&[]);
        late.set_index(5);
        follower.handle(&late, |_: &Plain| panic!("answered"));
        assert!(follower.received().unwrap_err().contains("after index 5"));

        let follower = Stub::new();
        follower.accept_any_order();
        follower.handle(&late, |answer: &Plain| assert_eq!(answer.index(), 5));
        assert_eq!(follower.received().unwrap().messages, 1);

        let leader = Stub::new();
        leader.prepare(run(8, Answers::Every, 8));
        leader.begin(|_: &Plain| ());
        let mut early = Plain::answer();
        early.set_index(FIRST_INDEX + 100);
        leader.handle(&early, |_| ());
        assert!(leader.wait().is_err());
    }
}
