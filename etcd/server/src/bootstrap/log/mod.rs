//! Log lines like those of etcd.
//!
//! ```text
//! line     the text of a line, in JSON or for the console
//! peers    adds the names and the URLs of members to warnings
//! file     a log file, and its rotation
//! backups  names, compresses and removes full log files
//! output   the places that lines go to
//! queue    the thread that writes to one of them
//! ```

mod backups;
mod file;
mod line;
mod output;
mod peers;
mod queue;

use crate::config::Settings;
use crate::config::values::log::LogFormat;
use crate::mutex::lock;
use crate::state::Cluster;
use line::{Fields, Line};
use output::Outputs;
use peers::Peers;
use std::io;
use std::sync::Mutex;
use tracing::level_filters::LevelFilter;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

/// Logs as the settings say from now on, and begins with the warnings about the settings.
///
/// If an output cannot be opened, the lines go to standard error, so that the caller can log the error. Flush
/// the outputs before the program exits.
pub(super) fn start(settings: &Settings) -> io::Result<(Outputs, Result<(), String>)> {
    let config = &settings.values.log;
    let opened = config.rotation().and_then(|it| Outputs::open(&config.log_outputs, it));
    let (outputs, result) = match opened {
        Ok(outputs) => (outputs, Ok(())),
        Err(error) => (Outputs::stderr()?, Err(error)),
    };
    let from = |level| Log::subscriber(level, config.log_format, outputs.clone());
    // The warnings about ignored settings appear at every log level.
    tracing::subscriber::with_default(from(Level::WARN), || {
        settings.all_warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
    });
    let level = if config.debug { Level::DEBUG } else { settings.values.log_level };
    // This fails if the process has a subscriber already, which then gets the events.
    let _ = tracing::subscriber::set_global_default(from(level));
    settings.notes().iter().for_each(|note| tracing::info!("{note}"));
    Ok((outputs, result))
}

/// Returns an error if `start` could not open an output. Creates and writes nothing.
pub(super) fn check(settings: &Settings) -> Result<(), String> {
    let config = &settings.values.log;
    output::check(&config.log_outputs, config.rotation()?.is_some())
}

struct Log {
    level: Level,
    format: LogFormat,
    outputs: Outputs,
    peers: Mutex<Peers>,
}

impl Log {
    fn subscriber(
        level: Level,
        format: LogFormat,
        outputs: Outputs,
    ) -> impl Subscriber + Send + Sync {
        // The lines that announce members have the level `info`.
        let filter = LevelFilter::from(level.max(Level::INFO));
        let log = Self { level, format, outputs, peers: Mutex::default() };
        tracing_subscriber::registry().with(filter).with(log)
    }
}

impl<S: Subscriber> Layer<S> for Log {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let (metadata, mut fields) = (event.metadata(), Fields::of(event));
        let peers = || lock(&self.peers);
        let is_repeated = metadata.target() == Cluster::ANNOUNCEMENTS && !peers().learn(&fields);
        if is_repeated || *metadata.level() > self.level {
            return;
        }
        if *metadata.level() <= Level::WARN {
            peers().describe(&mut fields);
        }
        self.outputs.write(&Line::new(metadata, fields, self.format));
    }
}

#[cfg(test)]
mod tests;
