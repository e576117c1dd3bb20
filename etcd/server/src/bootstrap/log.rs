//! Log lines like those of etcd: one JSON object a line.

use serde_json::{Map, Value};
use std::fmt::{self, Debug};
use std::io;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// Logs to standard error from now on.
pub(super) fn start(max_level: Level) {
    // This fails if the process has a subscriber already, which then gets the events.
    let _ = tracing::subscriber::set_global_default(subscriber(max_level));
}

/// Logs warnings, whatever the level of the log is.
pub(super) fn warn_always(warnings: &[String]) {
    for warning in warnings {
        tracing::subscriber::with_default(subscriber(Level::WARN), || tracing::warn!("{warning}"));
    }
}

fn subscriber(max_level: Level) -> impl Subscriber + Send + Sync {
    let log = tracing_subscriber::fmt().with_max_level(max_level).with_writer(io::stderr);
    log.with_ansi(false).log_internal_errors(false).event_format(Json).finish()
}

struct Json;

impl<S, N> FormatEvent<S, N> for Json
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut line: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let metadata = event.metadata();
        let mut time = String::new();
        SystemTime.format_time(&mut Writer::new(&mut time))?;
        let (file, number) = (metadata.file().unwrap_or_default(), metadata.line().unwrap_or(0));
        let mut fields = Fields(Map::new());
        fields.0.insert("level".into(), metadata.level().as_str().to_lowercase().into());
        fields.0.insert("ts".into(), time.into());
        fields.0.insert("caller".into(), format!("{file}:{number}").into());
        event.record(&mut fields);
        writeln!(line, "{}", Value::Object(fields.0))
    }
}

struct Fields(Map<String, Value>);

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.record_str(field, &format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        let name = if field.name() == "message" { "msg" } else { field.name() };
        self.0.insert(name.to_owned(), value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.0.insert(field.name().to_owned(), value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.0.insert(field.name().to_owned(), value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.0.insert(field.name().to_owned(), value.into());
    }
}
