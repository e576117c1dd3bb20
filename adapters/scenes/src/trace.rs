//! Prints what happens in a run, and collects the warnings of raftwire and all panics.

use std::cell::{Cell, RefCell};
use std::fmt::{self, Write};
use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

thread_local! {
    pub(crate) static IS_ON: Cell<bool> = const { Cell::new(false) };
    /// The time, and the node and the host of the process that runs. The node is 0 between processes.
    pub(crate) static PLACE: Cell<(u64, u64, u16)> = const { Cell::new((0, 0, 0)) };
    pub(crate) static WARNINGS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
    pub(crate) static PANICS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

macro_rules! trace {
    ($($text:tt)*) => {
        if $crate::trace::IS_ON.get() {
            $crate::trace::print(format_args!($($text)*));
        }
    };
}
pub(crate) use trace;

pub(crate) fn print(text: fmt::Arguments<'_>) {
    let (ms, node, ip) = PLACE.get();
    let who = if node == 0 { "scene".to_owned() } else { format!("node {node} at .{ip}") };
    eprintln!("{:4}.{:03} {who:13} {text}", ms / 1000, ms % 1000);
}

/// Call this once. The log of openraft is part of the trace if `SCENES_OPENRAFT` is a level, such as `info`.
pub(crate) fn install(is_on: bool) {
    IS_ON.set(is_on);
    let openraft = std::env::var("SCENES_OPENRAFT").ok().and_then(|it| it.parse().ok());
    let log = Log {
        raftwire: if is_on { LevelFilter::DEBUG } else { LevelFilter::WARN },
        openraft: openraft.filter(|_| is_on).unwrap_or(LevelFilter::OFF),
    };
    tracing::subscriber::set_global_default(log).expect("the first subscriber");
    std::panic::set_hook(Box::new(|panic| {
        let text = panic.to_string().replace('\n', " ");
        eprint!("{}", if PLACE.get().1 == 0 { &text } else { "" });
        trace!("{text}");
        PANICS.with_borrow_mut(|all| all.push(text));
    }));
}

struct Log {
    raftwire: LevelFilter,
    openraft: LevelFilter,
}

impl Subscriber for Log {
    fn enabled(&self, it: &Metadata<'_>) -> bool {
        let is = |name, level| it.target().starts_with(name) && *it.level() <= level;
        it.is_event() && (is("raftwire", self.raftwire) || is("openraft", self.openraft))
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(self.raftwire.max(self.openraft))
    }

    fn event(&self, event: &Event<'_>) {
        let (mut text, level) = (String::new(), *event.metadata().level());
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let _ = match field.name() {
                "message" => write!(text, " {value:?}"),
                name => write!(text, " {name}={value:?}"),
            };
        });
        trace!("{level}{text}");
        if level <= Level::WARN && event.metadata().target().starts_with("raftwire") {
            WARNINGS.with_borrow_mut(|all| all.push(text));
        }
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
