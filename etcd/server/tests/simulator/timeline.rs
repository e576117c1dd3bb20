//! Prints what happens, with the true time and the host.

use crate::machine::scheduler::{self, Process, now, undisturbed};
use crate::machine::{Shared, counts};
use std::collections::BTreeMap;
use std::fmt::{Debug, Display, Write};
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

/// The start of the last line of a run that has passed. Its counts follow, in JSON.
pub(crate) const PASSED: &str = "passed: ";

/// The name prefix of counters for which the report shows the maximum of all runs instead of the sum.
pub(crate) const PEAK: &str = "most ";

pub(crate) type Counts = BTreeMap<String, u64>;

/// All log lines and last words of the members, each with its host.
static LINES: Shared<Vec<(u8, String)>> = Shared::new(Vec::new());

/// Prints a line. `kind` is one word.
pub(crate) fn note(host: u8, kind: &str, text: impl Display) {
    let who = if host == 0 { String::new() } else { format!("m{host}") };
    undisturbed(|| println!("{:10.6} {who:3} {kind:5} {text}", now().as_secs_f64()));
}

/// Prints what a member tells its operator.
pub(crate) fn log(host: u8, kind: &str, text: String) {
    note(host, kind, &text);
    LINES.with(|lines| lines.push((host, text)));
}

/// Returns whether a member has logged a text, or has ended with it. Use it only to test the words of a message.
pub(crate) fn has_told(host: u8, text: &str) -> bool {
    times_told(host, text) > 0
}

/// Returns how many log lines of a member contain a text.
pub(crate) fn times_told(host: u8, text: &str) -> usize {
    LINES.with(|lines| lines.iter().filter(|it| it.0 == host && it.1.contains(text)).count())
}

/// Returns what follows a text in the last log line of a member that contains it.
pub(crate) fn told_after(host: u8, text: &str) -> Option<String> {
    LINES.with(|lines| {
        let mut own = lines.iter().rev().filter(|it| it.0 == host);
        own.find_map(|it| Some(it.1.split_once(text)?.1.to_owned()))
    })
}

pub(crate) fn pass() {
    note(0, "END", format_args!("the fingerprint is {:016x}", scheduler::fingerprint(&[])));
    let mut counts = counts::take();
    counts.insert("seconds", now().as_secs());
    println!("{PASSED}{}", serde_json::to_string(&counts).unwrap());
}

/// Prints the logs of all members.
pub(crate) struct Logs;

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
            log(host, event.metadata().level().as_str(), text);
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
