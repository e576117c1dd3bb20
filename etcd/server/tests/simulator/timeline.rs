//! Prints what happens, with the true time and the host. Any panic in any thread fails the run.

use crate::machine::Shared;
use crate::machine::scheduler::{self, Process, now, undisturbed};
use std::collections::BTreeMap;
use std::fmt::{Debug, Display, Write};
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

/// The start of the line that says why a run has failed.
pub(crate) const FAILED: &str = "failed: ";
/// The start of the last line of a run that has passed. Its counts follow, in JSON.
pub(crate) const PASSED: &str = "passed: ";

/// The name prefix of counters for which the report shows the maximum of all runs instead of the sum.
pub(crate) const PEAK: &str = "most ";

pub(crate) type Counts = BTreeMap<String, u64>;

static COUNTS: Shared<BTreeMap<&str, u64>> = Shared::new(BTreeMap::new());

pub(crate) fn fail_at_any_panic() {
    std::panic::set_hook(Box::new(|panic| {
        let text = panic.payload().downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.payload().downcast_ref().copied()).unwrap_or_default();
        scheduler::leave();
        println!("{FAILED}{}: {:.3000}", panic.location().unwrap(), text.replace('\n', " "));
        std::process::exit(1);
    }));
}

/// Prints a line. `kind` is one word.
pub(crate) fn note(host: u8, kind: &str, text: impl Display) {
    let who = if host == 0 { String::new() } else { format!("m{host}") };
    undisturbed(|| println!("{:10.6} {who:3} {kind:5} {text}", now().as_secs_f64()));
}

/// Increments a counter for the final report, which shows how often each case was tested.
pub(crate) fn count(name: &'static str) {
    COUNTS.with(|counts| *counts.entry(name).or_default() += 1);
}

/// Keeps the highest value for the final report. The name must begin with [`PEAK`].
pub(crate) fn peak(name: &'static str, value: usize) {
    COUNTS.with(|counts| {
        let most = counts.entry(name).or_default();
        *most = (value as u64).max(*most);
    });
}

pub(crate) fn pass() {
    note(0, "END", format_args!("the fingerprint is {:016x}", scheduler::fingerprint(&[])));
    let mut counts = COUNTS.with(std::mem::take);
    counts.insert("seconds", now().as_secs());
    println!("{PASSED}{}", serde_json::to_string(&counts).unwrap());
}

/// Prints the logs of all members, and passes each line to a check.
pub(crate) struct Logs(pub(crate) fn(u8, &str));

impl Subscriber for Logs {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() <= Level::INFO
    }

    fn max_level_hint(&self) -> Option<tracing::level_filters::LevelFilter> {
        Some(Level::INFO.into())
    }

    fn event(&self, event: &Event<'_>) {
        undisturbed(|| {
            let (host, mut text) = (Process::current().host(), String::new());
            event.record(&mut |field: &Field, value: &dyn Debug| match field.name() {
                "message" => write!(text, "{value:?}").unwrap(),
                "settings" => {}
                name => write!(text, " {name}={value:?}").unwrap(),
            });
            note(host, event.metadata().level().as_str(), &text);
            self.0(host, &text);
        });
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}
