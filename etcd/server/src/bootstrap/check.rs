//! `raftwire-etcd check`: tells whether a member would start. It creates, changes and locks nothing.

use super::advice::with_advice;
use super::data_dir::{Contents, DataDir, SHORT_COPY};
use super::founders::{self, Founders};
use super::start::check_version;
use super::{format_0, log, ports};
use crate::config::{ClusterState, Config, Settings};
use crate::state::{ClusterVersion, check_database, io_error};
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use raftwire::{ClusterId, MemberId};
use raftwire_bolt::Snapshot;
use raftwire_consensus::NodeError;
use raftwire_storage::disk::OsDisk;
use raftwire_storage::wal::{self, SnapshotRecord, WITNESS_NAME};
use raftwire_v2::Store;
use rustix::fs::{Access, access};
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// The releases of etcd that start on the data of a version. etcd upgrades by one version at a time.
const RELEASES: [(&str, &str); 4] =
    [("3.3", "3.4"), ("3.4", "3.4 or 3.5"), ("3.5", "3.5 or 3.6"), ("3.6", "3.6 or 3.7")];

impl Settings {
    /// Prints whether a member would start with these settings, their certificates and their directory.
    ///
    /// It changes nothing, and may run beside a member that uses the directory.
    #[must_use]
    pub fn check(&self) -> ExitCode {
        let mut report = Report::default();
        for warning in self.all_warnings() {
            line("warning", warning);
        }
        report.passed("log", log::check(self));
        if let Some(config) = report.passed("settings", Config::new(self)) {
            report.check(&config);
        }
        match report.has_failed {
            true => line("result", "the member would not start, or would be refused"),
            false => line("result", "the member can start"),
        }
        ExitCode::from(u8::from(report.has_failed))
    }
}

#[derive(Default)]
struct Report {
    has_failed: bool,
}

impl Report {
    /// Returns the value, or prints the error.
    fn passed<T>(&mut self, topic: &str, result: Result<T, impl Display>) -> Option<T> {
        self.has_failed |= result.is_err();
        result.map_err(|error| line(topic, format_args!("FAILED: {error}"))).ok()
    }

    fn check(&mut self, config: &Config) {
        if self.passed("settings", founders::check_flags(config)).is_some() {
            line("settings", "ok");
        }
        if let Some(warnings) = self.passed("addresses and certificates", ports::check(config)) {
            warnings.iter().for_each(|warning| line("warning", warning));
            line("addresses and certificates", "ok");
        }
        let mut dir = DataDir::new(config, OsDisk::inspecting());
        let is_held = files(&dir.wal).any(|path| is_locked(&path));
        dir.is_held = is_held;
        if is_held {
            line("in use", "another process holds the directory. Stop it before the member starts");
        }
        let checked = format_0::refuse(&config.data_dir()).and_then(|()| {
            // The files of a running member may change during the read.
            let contents = dir.check().and_then(|contents| {
                if let Some(contents) = contents.as_ref().filter(|_| !is_held) {
                    check_pages(&dir.snap.join("db"))?;
                    check_entries(&dir.wal, &contents.from)?;
                }
                Ok(contents)
            });
            contents.map_err(|error| match (with_advice(&error, dir.is_alone), is_held) {
                (_, true) => format!(
                    "{error}. The other process may have written meanwhile, so check again after \
                    it has stopped"
                ),
                (text, false) => text,
            })
        });
        match self.passed("data directory", checked.and_then(|it| writable(&dir).map(|()| it))) {
            Some(Some(contents)) => {
                describe(config, &contents);
                self.passed("version", check_version(config, contents.version));
            }
            Some(None) => self.check_new(config),
            None => {}
        }
    }

    fn check_new(&mut self, config: &Config) {
        line("data directory", format_args!("ok: {:?} has no member yet", config.data_dir()));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let Some(runtime) = self.passed("cluster", runtime) else { return };
        if self.passed("cluster", runtime.block_on(Founders::check(config))).is_some() {
            let plan = match config.initial_cluster_state {
                ClusterState::New => "found a new cluster",
                ClusterState::Existing => "join a cluster",
            };
            line("cluster", format_args!("ok: the member would {plan}. No other member was asked"));
        }
    }
}

/// Reads the whole database, and compares its checksums, as a start does.
fn check_pages(path: &Path) -> Result<(), NodeError> {
    if !path.exists() {
        return Ok(());
    }
    let records = check_database(&OsDisk::inspecting(), path).map_err(NodeError::OpenState)?;
    let checked = records.iter().try_for_each(Snapshot::check);
    checked.map_err(|error| NodeError::OpenState(io_error(path, &error.into())))
}

/// Replays the log from a snapshot on, as a start does.
fn check_entries(dir: &Path, from: &SnapshotRecord) -> Result<(), NodeError> {
    let replay = wal::dry_run(&OsDisk::inspecting(), dir, from)?;
    let last = replay.entries.last().map_or(from.index, |entry| entry.index);
    match replay.hard_state.commit {
        commit if commit > last => Err(NodeError::EntriesLost { first: last + 1, last: commit }),
        _ => Ok(()),
    }
}

fn describe(config: &Config, contents: &Contents) {
    let Contents { owner, last, version, has_joint_change, v2_dump, has_v2_entry, .. } = contents;
    let (dir, member, cluster) =
        (config.data_dir(), MemberId(owner.member), ClusterId(owner.cluster));
    line(
        "data directory",
        format_args!("ok: {dir:?} has member {member} of cluster {cluster}, up to entry {last}"),
    );
    if config.founding.force_new_cluster {
        line("warning", "--force-new-cluster would remove all other members");
    }
    if contents.is_short_copy {
        line("warning", SHORT_COPY);
    }
    if let Some(loss) = &contents.loss {
        line("warning", format_args!("--force-new-cluster would accept this: {loss}"));
    }
    let chosen = config.service.versions.minor().map(ClusterVersion::of_minor);
    if version.is_some() && chosen > *version {
        line(
            "warning",
            "RAFTWIRE_CLUSTER_VERSION may raise the version. No older etcd can return then",
        );
    }
    let older = RELEASES.iter().find(|(of, _)| ClusterVersion::parse(of) == *version);
    match older {
        _ if *has_joint_change => line(
            "etcd",
            "no release can take the directory back, because its log has a joint change of members. \
            Restore a backup for etcd",
        ),
        _ if *has_v2_entry || Store::load(v2_dump).is_ok_and(|store| store.has_user_data()) => {
            let has_3_4 = version.is_some_and(|it| it < ClusterVersion::LAST_WITH_V2);
            let releases = if has_3_4 { "3.4 or 3.5" } else { "3.5" };
            line(
                "etcd",
                format_args!(
                    "etcd {releases} can take the directory back. No later release can, because the \
                    snapshot or the log has keys or users of the v2 API"
                ),
            );
        }
        Some((_, releases)) => {
            line("etcd", format_args!("etcd {releases} can take the directory back"));
        }
        None => line("etcd", "etcd 3.7 can take the directory back"),
    }
}

/// Prints a line. A closed output is no reason to panic.
fn line(topic: &str, text: impl Display) {
    let _ = writeln!(io::stdout(), "{topic}: {text}");
}

fn files(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Returns whether a process has locked a file of the log. etcd and the member use the same kind of lock.
fn is_locked(path: &Path) -> bool {
    #[allow(clippy::cast_possible_truncation, reason = "a constant that fits")]
    let l_type = libc::F_WRLCK as libc::c_short;
    let mut lock = libc::flock { l_type, l_whence: 0, l_start: 0, l_len: 0, l_pid: 0 };
    // rustix has this call too, but panics because the owner of such a lock has the id -1.
    let ask = |file: File| fcntl(file, FcntlArg::F_GETLK(&mut lock)).is_ok();
    path.is_file() && File::open(path).is_ok_and(ask) && i32::from(lock.l_type) != libc::F_UNLCK
}

/// Fails unless this user may write the files of the member, or create them.
fn writable(dir: &DataDir) -> Result<(), String> {
    let nearest = |path: &Path| {
        path.ancestors().find(|it| it.exists()).unwrap_or_else(|| ".".as_ref()).into()
    };
    let folders: [PathBuf; 2] = [nearest(&dir.snap), nearest(&dir.wal)];
    let database = Some(dir.snap.join("db")).filter(|path| path.exists());
    let is_segment = |path: &Path| path.extension().is_some_and(|it| it == "wal");
    let segments = files(&dir.wal).filter(|path| is_segment(path) || path.ends_with(WITNESS_NAME));
    folders.into_iter().chain(database).chain(segments).try_for_each(|path| {
        access(&path, Access::READ_OK | Access::WRITE_OK)
            .map_err(|error| format!("this user cannot write {path:?}: {error}"))
    })
}
