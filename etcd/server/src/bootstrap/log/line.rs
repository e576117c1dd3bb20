//! The text of a log line. No field can end the line or begin another one.

use crate::config::values::log::LogFormat;
use crate::config::without_passwords;
use jiff::Timestamp;
use serde_json::Value;
use std::fmt::Debug;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata};

#[derive(Clone)]
pub(super) struct Line {
    pub(super) level: Level,
    /// Ends with the only line feed.
    pub(super) text: String,
}

impl Line {
    pub(super) fn new(metadata: &Metadata<'_>, fields: Fields, format: LogFormat) -> Self {
        let (level, time) = (metadata.level().as_str().to_lowercase(), Timestamp::now());
        let (file, number) = (metadata.file().unwrap_or_default(), metadata.line().unwrap_or(0));
        let (caller, Fields { message, others }) = (format!("{file}:{number}"), fields);
        let others: Vec<_> = others.into_iter().map(|(name, it)| (Value::from(name), it)).collect();
        let text = match format {
            LogFormat::Json => {
                let (caller, message) = (Value::from(caller), Value::from(message));
                let first_fields =
                    format!(r#""level":"{level}","ts":"{time:.6}","caller":{caller}"#);
                let others: String =
                    others.iter().map(|(name, value)| format!(",{name}:{value}")).collect();
                format!("{{{first_fields},\"msg\":{message}{others}}}\n")
            }
            LogFormat::Console => {
                let others: Vec<_> =
                    others.iter().map(|(name, value)| format!("{name}: {value}")).collect();
                let others = (!others.is_empty()).then(|| format!("\t{{{}}}", others.join(", ")));
                let rest = escaped(&message) + &others.unwrap_or_default();
                format!("{time:.6}\t{level}\t{caller}\t{rest}\n")
            }
        };
        Self { level: *metadata.level(), text }
    }
}

fn escaped(message: &str) -> String {
    let mut text = String::new();
    for letter in message.chars() {
        if letter.is_control() { text.extend(letter.escape_debug()) } else { text.push(letter) }
    }
    text
}

/// What an event says. No URL in it has a password.
#[derive(Default)]
pub(super) struct Fields {
    pub(super) message: String,
    /// The name and the value of each other field.
    pub(super) others: Vec<(String, Value)>,
}

impl Fields {
    pub(super) fn of(event: &Event<'_>) -> Self {
        let mut fields = Self::default();
        event.record(&mut fields);
        fields
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.others.iter().find(|(other, _)| other == name)?.1.as_str()
    }

    /// Adds a field, unless the event has one with this name.
    pub(super) fn add_new(&mut self, name: &str, value: &str) {
        if self.others.iter().all(|(other, _)| other != name) {
            self.others.push((name.to_owned(), value.into()));
        }
    }

    fn add(&mut self, field: &Field, value: impl Into<Value>) {
        self.others.push((field.name().into(), value.into()));
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.record_str(field, &format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        let value = without_passwords(value).into_owned();
        if field.name() == "message" {
            self.message = value;
        } else {
            self.add(field, value);
        }
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field, value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, value);
    }
}
