//! Flags, variables or a file become one validated [`Config`].
//!
//! ```text
//! secrets        keeps passwords and keys out of errors and log lines
//! numbers        numbers and durations as Go and YAML write them
//! listen_url     addresses to listen on
//! urls           URLs as etcd publishes them
//! tls, values    the settings that the member honours, with their types and defaults
//! lacking        etcd's other settings, which stop the start or get a warning
//! source         a setting as it was given, and where it came from
//! command        tells clap the names of all settings
//! spelling       a value as people type it becomes the text that its flag parses
//! hints          says what to write instead of an invalid value
//! command_line, variables, file     the three sources
//! settings       Settings: merges the sources, and parses the values
//! resources      the processors and the memory that the process may use
//! validated      Config: checks the settings against each other
//! protection     TLS for both ports
//! reference      generates docs/flags.md, and compares the flags with those of etcd
//! ```
//!
//! To honour another flag, give it a field in `values.rs`, and take it out of `lacking.rs`. All three
//! sources then have it.

mod command;
mod command_line;
mod file;
mod hints;
mod lacking;
mod listen_url;
mod numbers;
pub(crate) mod protection;
#[cfg(test)]
mod reference;
mod resources;
mod secrets;
mod settings;
mod source;
mod spelling;
mod tls;
mod urls;
mod validated;
pub(crate) mod values;
mod variables;

pub(crate) use listen_url::ListenUrl;
pub(crate) use resources::{Resources, files_max};
pub(crate) use secrets::{shown, without_passwords};
pub use settings::Settings;
pub(crate) use validated::{Config, ConfigError};
pub(crate) use values::ClusterState;
pub(crate) use values::client::ClientConfig;
pub(crate) use values::{ServiceConfig, Values, parsers};
