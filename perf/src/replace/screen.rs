//! Takes samples of the members, and prints them.
//!
//! A terminal shows a table that changes in place. Other outputs get a line for each sample. Output
//! errors are ignored, so the run goes on if nobody reads its output.

use std::array;
use std::cell::RefCell;
use std::convert::Infallible;
use std::io::{self, Write};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use raftwire_launcher::log::quoted;
use tokio::time::sleep;

use super::programs::Programs;
use crate::bench::scratch::Scratch;
use crate::member::Member;
use crate::runner::error::RunError;
use crate::runner::timeline::{Figures, MEMBERS, Sample, Timeline};

const SAMPLE_TIME: Duration = Duration::from_millis(500);

pub(super) struct Screen {
    table: ProgressBar,
}

impl Screen {
    pub(super) fn new() -> Self {
        let table = ProgressBar::with_draw_target(None, ProgressDrawTarget::stdout());
        let style = ProgressStyle::with_template("{msg}");
        table.set_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()));
        Self { table }
    }

    /// Prints lines that stay, above the table.
    pub(super) fn say(&self, lines: &str) {
        let _ = self.table.suspend(|| writeln!(io::stdout(), "{lines}"));
    }

    /// Prints which programs run, and where.
    pub(super) fn introduce(&self, programs: &Programs, scratch: &Scratch) {
        for program in [&programs.etcd, &programs.raftwire] {
            self.say(&format!("{}: {}", program.label, quoted(&program.path)));
        }
        self.say(&format!("data: {}", quoted(scratch.path())));
        if cfg!(debug_assertions) {
            self.say("This is a debug build. For valid figures, build with --release.");
        }
    }

    /// Removes the table.
    pub(super) fn clear(&self) {
        self.table.finish_and_clear();
    }

    /// Adds samples to the timeline, and prints each.
    pub(super) async fn follow(
        &self,
        members: &[Member],
        timeline: &RefCell<Timeline>,
    ) -> Infallible {
        let cpu_now = || array::from_fn::<_, MEMBERS, _>(|at| members[at].cpu());
        let (mut began, mut first, mut cpu_before) = (timeline.borrow().now(), 0, cpu_now());
        let mut errors = [0; MEMBERS];
        loop {
            sleep(SAMPLE_TIME).await;
            let mut timeline = timeline.borrow_mut();
            let (now, cpu, puts) = (timeline.now(), cpu_now(), &timeline.puts[first..]);
            let sample = Sample {
                time: began..now,
                figures: array::from_fn(|at| {
                    Figures::of(puts.iter().filter(|put| put.member() == at))
                }),
                cpu: array::from_fn(|at| cpu[at].saturating_sub(cpu_before[at])),
            };
            (began, first, cpu_before) = (now, timeline.puts.len(), cpu);
            errors = array::from_fn(|at| errors[at] + sample.figures[at].failed);
            self.show(members, timeline.leader, &sample, errors);
            timeline.samples.push(sample);
        }
    }

    fn show(
        &self,
        members: &[Member],
        leader: Option<usize>,
        sample: &Sample,
        errors: [usize; MEMBERS],
    ) {
        let seconds = (sample.time.end - sample.time.start).as_secs_f64();
        let rows = members.iter().enumerate().map(|(at, member)| {
            let (number, kind, figures) = (member.number, member.kind(), sample.figures[at]);
            let role = if leader == Some(at) { "leader" } else { "" };
            let (p50, p99) = (milliseconds(figures.p50_ms), milliseconds(figures.p99_ms));
            let (errors, cpu, busy) = (errors[at], member.cpu().as_secs_f64(), sample.cpu_percent(at));
            if self.table.is_hidden() {
                let role = if role.is_empty() { ' ' } else { '*' };
                return format!("{number}{role}{kind:8} p50 {p50} p99 {p99} errors {errors} cpu {cpu:.2} s");
            }
            let rate = figures.acknowledged as f64 / seconds;
            format!(
                "{number:6}  {kind:8} {role:6} {rate:7.0} {p50:>7} {p99:>7} {errors:7} {busy:6.0} {cpu:7.2}"
            )
        });
        let (rows, now) = (rows.collect::<Vec<_>>(), sample.time.end.as_secs_f64());
        if self.table.is_hidden() {
            return self.say(&format!("{now:5.1} s | {}", rows.join(" | ")));
        }
        let head = "member  program          puts/s  p50 ms  p99 ms  errors  CPU %   CPU s";
        self.table.set_message(format!(" \n{head}\n{}", rows.join("\n")));
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        self.clear();
    }
}

/// Formats a latency without its unit.
pub(super) fn milliseconds(ms: Option<f64>) -> String {
    ms.map_or_else(|| "-".to_owned(), |ms| format!("{ms:.2}"))
}

pub(super) fn complain(error: &RunError) {
    let _ = writeln!(io::stderr(), "raftwire replace: {error}");
}
