//! Log lines like those of etcd.
//!
//! ```text
//! line     the text of a line, in JSON or for the console
//! file     a log file, and its rotation
//! backups  names, compresses and removes full log files
//! output   the places that lines go to
//! ```

mod backups;
mod file;
mod line;
mod output;

use crate::config::Settings;
use crate::config::values::log::LogFormat;
use line::Line;
use output::Outputs;
use std::sync::{Arc, Mutex, PoisonError};
use tracing::level_filters::LevelFilter;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

/// Logs as the settings say from now on, and begins with the warnings about the settings.
///
/// If an output cannot be opened, the lines go to standard error, so that the caller can log the error.
pub(super) fn start(settings: &Settings) -> Result<(), String> {
    let config = &settings.values.log;
    let opened = config.rotation().and_then(|it| Outputs::open(&config.log_outputs, it));
    let (outputs, result) = match opened {
        Ok(outputs) => (outputs, Ok(())),
        Err(error) => (Outputs::stderr(), Err(error)),
    };
    let log = Log { format: config.log_format, outputs: Arc::new(Mutex::new(outputs)) };
    let from =
        |level| tracing_subscriber::registry().with(LevelFilter::from(level)).with(log.clone());
    // The warnings about ignored settings appear at every log level.
    tracing::subscriber::with_default(from(Level::WARN), || {
        settings.all_warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
    });
    let level = if config.debug { Level::DEBUG } else { settings.values.log_level };
    // This fails if the process has a subscriber already, which then gets the events.
    let _ = tracing::subscriber::set_global_default(from(level));
    result
}

/// Returns an error if `start` could not open an output. Creates and writes nothing.
pub(super) fn check(settings: &Settings) -> Result<(), String> {
    let config = &settings.values.log;
    output::check(&config.log_outputs, config.rotation()?.is_some())
}

#[derive(Clone)]
struct Log {
    format: LogFormat,
    outputs: Arc<Mutex<Outputs>>,
}

impl<S: Subscriber> Layer<S> for Log {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let line = Line::new(event, self.format);
        self.outputs.lock().unwrap_or_else(PoisonError::into_inner).write(&line);
    }
}

#[cfg(test)]
mod tests;
