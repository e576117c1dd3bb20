//! A member that serves clients, as a process: `raftwire-etcd` or `etcd`.

use std::path::Path;
use std::process::{Child, Stdio};

use tokio::runtime::{Builder, Runtime};

use super::error::BenchError;
use super::etcd;
use super::process::Contender;
use super::report::About;
use super::report::row::OURS;
use super::turn::Settings;
use crate::member::COMMAND;

/// The process of a member. It gets SIGKILL when this is dropped.
#[derive(Debug)]
pub(crate) struct Server(Child);

impl Server {
    pub(crate) fn start(
        contender: &Contender,
        flags: &[String],
        log: &Path,
    ) -> Result<Self, String> {
        let mut command = contender.command(Some(log))?;
        // raftwire's member stops when its input is closed.
        command.stdin(Stdio::piped()).stdout(Stdio::null());
        command.args(flags).arg("--log-level=error");
        command.spawn().map(Self).map_err(|error| error.to_string())
    }

    pub(crate) fn id(&self) -> u32 {
        self.0.id()
    }

    pub(crate) fn has_ended(&mut self) -> bool {
        !matches!(self.0.try_wait(), Ok(None))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns raftwire's member, and etcd's if the command line asks for them.
pub(crate) fn contenders(
    settings: &Settings,
    notes: &mut Vec<String>,
) -> Result<Vec<Contender>, BenchError> {
    let program =
        std::env::current_exe().map_err(|source| BenchError::io("this program", source))?;
    let about = "the program raftwire-etcd in its default configuration, with mimalloc";
    let about = About::new(OURS, env!("CARGO_PKG_VERSION"), about);
    let mut all = vec![Contender { about, program, arguments: vec![COMMAND] }];
    let about = "the program etcd in its default configuration";
    all.extend(etcd::contenders(settings, "member", &["etcd"], about, notes));
    Ok(all)
}

/// Returns a runtime for clients. It has one thread, because the members need the processors.
pub(crate) fn runtime() -> Result<Runtime, BenchError> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map_err(|source| BenchError::io("the runtime", source))
}
