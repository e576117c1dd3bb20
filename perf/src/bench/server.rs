//! The contenders that serve clients: `raftwire-etcd` and `etcd`.

use tokio::runtime::{Builder, Runtime};

use super::error::BenchError;
use super::etcd;
use super::process::Contender;
use super::report::row::OURS;
use super::trial::Settings;
use crate::member::COMMAND;

/// Returns raftwire's member, and the others that the command line asks for.
pub(crate) fn contenders(
    settings: &Settings,
    notes: &mut Vec<String>,
) -> Result<Vec<Contender>, BenchError> {
    let about = "the program raftwire-etcd in its default configuration, with mimalloc";
    let mut all = vec![Contender::built_in(OURS, about, COMMAND)?];
    let about = "the program etcd in its default configuration";
    all.extend(etcd::contenders(settings, "member", &["etcd"], about, notes));
    Ok(all)
}

/// Returns a runtime for clients. It has one thread, because the members need the processors.
pub(crate) fn runtime() -> Result<Runtime, BenchError> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map_err(|source| BenchError::io("the runtime", source))
}
