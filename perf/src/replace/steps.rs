//! The order of the replacements.
//!
//! Each program is stopped as a leader and as a follower. The way back has the same mixtures as the
//! way there, in reverse order. So a machine that slowly gets faster or slower favours no mixture.

use std::array;
use std::cell::RefCell;
use std::time::Duration;

use tokio::time::sleep;

use super::screen::{Screen, milliseconds};
use crate::member::wait::{Leadership, leadership, patiently};
use crate::runner::error::RunError;
use crate::runner::event::Kind::{self, Lead};
use crate::runner::timeline::{Figures, MEMBERS, Stage, Timeline};
use crate::runner::{Runner, check};

/// The number of steps.
pub(super) const COUNT: u64 = 8;

const TO_RAFTWIRE: Kind = Kind::Replace { members: 1, with_etcd: false };
const TO_ETCD: Kind = Kind::Replace { members: 1, with_etcd: true };

/// An event, and the index of its member. The first step has none.
type Step = Option<(usize, Kind)>;

pub(super) struct Steps<'a> {
    pub(super) runner: &'a Runner<'a>,
    pub(super) timeline: &'a RefCell<Timeline>,
    pub(super) screen: &'a Screen,
    /// How long to measure after each step.
    pub(super) phase: Duration,
}

impl Steps<'_> {
    /// Takes all steps. The first member leads at the beginning.
    pub(super) async fn run(&self) -> Result<(), RunError> {
        let mut now = self.take(None, leadership(&self.runner.members).await?).await?;
        for step in [(0, TO_RAFTWIRE), (0, Lead), (1, TO_RAFTWIRE), (2, TO_RAFTWIRE), (0, TO_ETCD)]
        {
            now = self.take(Some(step), now).await?;
        }
        // The leader is last, so that raftwire leads two etcds again.
        for member in if now.leader == 1 { [2, 1] } else { [1, 2] } {
            now = self.take(Some((member, TO_ETCD)), now).await?;
        }
        Ok(())
    }

    /// Takes a step, measures the phase after it, and compares the hashes.
    async fn take(&self, step: Step, before: Leadership) -> Result<Leadership, RunError> {
        let Self { runner, timeline, screen, .. } = *self;
        let members = &runner.members;
        let (title, count) = (title_of(step, before), timeline.borrow().stages.len());
        screen.say(&format!("\nstep {} of {COUNT}: {title}", count + 1));
        let began = if count == 0 { Duration::ZERO } else { timeline.borrow().now() };
        let replaced = step.filter(|(_, kind)| *kind != Lead).map(|(member, _)| member);
        timeline.borrow_mut().leader.take_if(|leader| Some(*leader) == replaced);
        if let Some((member, kind)) = step {
            runner.end(runner.begin(member, kind).await?).await?;
        }
        let first = leadership(members).await?;
        timeline.borrow_mut().leader = Some(first.leader);
        self.wait_for_clients().await?;

        let phase_began = timeline.borrow().now();
        sleep(self.phase).await;
        let phase = phase_began..timeline.borrow().now();
        let last = leadership(members).await?;
        let revision = timeline.borrow().last_revision();
        check::hashes(members, revision).await?;
        // A put that hangs now must not count as a failure of the next step.
        self.wait_for_clients().await?;

        let mut timeline = timeline.borrow_mut();
        let figures = Figures::of(timeline.ended_in(&phase));
        timeline.stages.push(Stage {
            title,
            replaced,
            began,
            phase,
            kinds: array::from_fn(|at| members[at].kind()),
            leader: (first == last).then_some(last.leader),
            has_new_leader: last != before,
        });
        let failed = Figures::of(timeline.of_stage(count)).failed;
        let (p50, p99) = (milliseconds(figures.p50_ms), milliseconds(figures.p99_ms));
        screen.say(&format!("  p50 {p50} ms, p99 {p99} ms, errors {failed}, equal hashes"));
        Ok(last)
    }

    /// Waits until each client has an answer to a new put.
    async fn wait_for_clients(&self) -> Result<(), String> {
        let since = Some(self.timeline.borrow().now());
        let are_served = async || {
            let timeline = self.timeline.borrow();
            let Some(client) = timeline.served.iter().position(|at| *at < since) else {
                return Ok(());
            };
            let last = timeline.puts.iter().rfind(|put| put.client == client);
            let why =
                last.and_then(|put| put.outcome.as_ref().err()).map_or("no answer", |why| why);
            Err(format!("member {}: {why}", client % MEMBERS + 1))
        };
        patiently("a client cannot put", are_served).await
    }
}

fn title_of(step: Step, now: Leadership) -> String {
    match step {
        None => "start three etcds".to_owned(),
        Some((member, Lead)) => format!("move the leadership to member {}", member + 1),
        Some((member, kind)) => {
            let program = if kind == TO_ETCD { "etcd" } else { "raftwire" };
            let role = if member == now.leader { "leader" } else { "follower" };
            format!("replace {role} {} with {program}", member + 1)
        }
    }
}
