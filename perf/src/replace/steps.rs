//! The order of the replacements.
//!
//! Each program is stopped as a leader and as a follower. The way back has the same mixtures as the
//! way there, in reverse order. So a machine that slowly gets faster or slower favours no mixture.

use std::array;
use std::cell::RefCell;
use std::time::Duration;

use tokio::time::sleep;

use super::check;
use super::error::ReplaceError;
use super::programs::Programs;
use super::screen::{Screen, milliseconds};
use super::timeline::{Figures, MEMBERS, Stage, Timeline};
use crate::member::wait::{Leadership, leadership, make_leader, patiently};
use crate::member::{Kind, Member, Program};

/// The number of steps.
pub(super) const COUNT: u64 = 8;

#[derive(Clone, Copy)]
enum Step<'a> {
    Begin,
    Lead(usize),
    Replace(usize, &'a Program),
}

pub(super) struct Steps<'a> {
    pub(super) members: &'a [Member],
    pub(super) programs: &'a Programs,
    pub(super) timeline: &'a RefCell<Timeline>,
    pub(super) screen: &'a Screen,
    /// How long to measure after each step.
    pub(super) phase: Duration,
}

impl Steps<'_> {
    /// Takes all steps. The first member leads at the beginning.
    pub(super) async fn run(&self) -> Result<(), ReplaceError> {
        let Programs { etcd, raftwire } = self.programs;
        let mut now = leadership(self.members).await?;
        for step in [
            Step::Begin,
            Step::Replace(0, raftwire),
            Step::Lead(0),
            Step::Replace(1, raftwire),
            Step::Replace(2, raftwire),
            Step::Replace(0, etcd),
        ] {
            now = self.take(step, now).await?;
        }
        // The leader is last, so that raftwire leads two etcds again.
        for member in if now.leader == 1 { [2, 1] } else { [1, 2] } {
            now = self.take(Step::Replace(member, etcd), now).await?;
        }
        Ok(())
    }

    /// Takes a step, measures the phase after it, and compares the hashes.
    async fn take(&self, step: Step<'_>, before: Leadership) -> Result<Leadership, ReplaceError> {
        let Self { members, timeline, screen, .. } = *self;
        let (title, count) = (title_of(step, before), timeline.borrow().stages.len());
        screen.say(&format!("\nstep {} of {COUNT}: {title}", count + 1));
        let began = if count == 0 { Duration::ZERO } else { timeline.borrow().now() };
        let mut replaced = None;
        match step {
            Step::Begin => {}
            Step::Lead(member) => make_leader(members, member).await?,
            Step::Replace(member, program) => {
                timeline.borrow_mut().leader.take_if(|leader| *leader == member);
                members[member].stop().await?;
                members[member].start(program)?;
                replaced = Some(member);
            }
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
            kinds: array::from_fn::<Kind, MEMBERS, _>(|at| members[at].kind()),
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

fn title_of(step: Step<'_>, now: Leadership) -> String {
    match step {
        Step::Begin => "start three etcds".to_owned(),
        Step::Lead(member) => format!("move the leadership to member {}", member + 1),
        Step::Replace(member, program) => {
            let role = if member == now.leader { "leader" } else { "follower" };
            format!("replace {role} {} with {}", member + 1, program.kind)
        }
    }
}
