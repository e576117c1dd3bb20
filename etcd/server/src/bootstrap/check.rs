//! `raftwire-etcd check`: tells whether a member would start. It changes none of the member's files.
//!
//! It takes the steps of a start, with the same code. The files are opened on a disk that keeps all changes in memory,
//! and the sockets are bound but do not listen.

mod dry_disk;
mod dry_file;
mod holder;

use super::data_dir::{Contents, DataDir, SHORT_COPY};
use super::founders::{self, Founders};
use super::start::{StartError, check_version, configure, raise_file_limit};
use super::{format_0, log, ports};
use crate::config::{ClusterState, Config, ConfigError, Settings};
use crate::member::open_core;
use crate::state::{
    ClusterMemberAttrSetRequest, ClusterVersion, MemberAttributes, Operation, Proposal, cluster_id,
    member_id,
};
use dry_disk::DryDisk;
use raftwire::{ClusterId, MemberId};
use raftwire_consensus::{Founder, NodeError, StartOptions, Status};
use raftwire_storage::disk::{Disk, OsDisk};
use raftwire_storage::wal::{WITNESS_NAME, WalError};
use raftwire_v2::Store;
use std::fmt::Display;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use tempfile::TempDir;

/// The releases of etcd that start on the data of a version. etcd upgrades by one version at a time.
const RELEASES: [(&str, &str); 4] =
    [("3.3", "3.4"), ("3.4", "3.4 or 3.5"), ("3.5", "3.5 or 3.6"), ("3.6", "3.6 or 3.7")];

impl Settings {
    /// Prints whether a member would start with these settings, their certificates and their directory.
    ///
    /// It changes nothing, and may run beside a member that uses the directory.
    pub fn check(&self) -> ExitCode {
        let mut report = Report::default();
        for warning in self.all_warnings() {
            line("warning", warning);
        }
        report.passed("log", log::check(self));
        if let Some(config) = report.passed("settings", Config::new(self)) {
            report.check(&config);
        }
        let result = match (report.has_failed, report.has_gaps) {
            (true, _) => "the member would not start, or would be refused",
            (false, true) => "the member can start, as far as it was checked",
            (false, false) => "the member can start",
        };
        line("result", result);
        ExitCode::from(u8::from(report.has_failed))
    }
}

#[derive(Default)]
struct Report {
    has_failed: bool,
    /// Whether a step of the start on this machine was left out.
    has_gaps: bool,
}

impl Report {
    /// Returns the value, or prints the error.
    fn passed<T>(&mut self, topic: &str, result: Result<T, impl Display>) -> Option<T> {
        self.has_failed |= result.is_err();
        result.map_err(|error| line(topic, format_args!("FAILED: {error}"))).ok()
    }

    fn skipped(&mut self, what: impl Display) {
        self.has_gaps = true;
        line("not checked", what);
    }

    fn check(&mut self, config: &Config) {
        if self.passed("settings", founders::check_flags(config)).is_some() {
            line("settings", "ok");
        }
        raise_file_limit();
        let mut dir = DataDir::new(config, Arc::new(OsDisk::inspecting()));
        dir.is_held = holder::is_held(&dir);
        let scratch = self.scratch(config);
        let scratch = scratch.as_ref().map(TempDir::path);
        let ports = ports::check(config, scratch, dir.is_held);
        if let Some(warnings) = self.passed("addresses and certificates", ports) {
            warnings.iter().for_each(|warning| line("warning", warning));
            line("addresses and certificates", "ok");
        }
        if dir.is_held {
            line("in use", "another process holds the directory. Stop it before the member starts");
            self.skipped(
                "the checksums and the keys of the database, the replay of the log, a loss of its last \
                records, and whether the ports are free. Check again after the other process has stopped",
            );
        }
        let checked =
            format_0::refuse(&config.data_dir()).and_then(|()| check_files(config, &mut dir));
        let Some(contents) = self.passed("data directory", checked) else { return };
        self.passed("settings", check_request_limit(config, ids(config, contents.as_ref()).0));
        match contents {
            Some(contents) => {
                describe(config, &contents);
                if !dir.is_held {
                    describe_end(&contents);
                }
                self.passed("version", check_version(config, contents.version));
                line("cluster", "the member would go on in its cluster. No other member was asked");
            }
            None => self.check_new(config, scratch),
        }
    }

    /// Returns a temporary folder for the certificates that a start would generate.
    fn scratch(&mut self, config: &Config) -> Option<TempDir> {
        let (tls, endpoints) = (&config.tls, &config.founding.registry.endpoints);
        let folder =
            (tls.auto_tls || tls.peer_auto_tls || !endpoints.is_empty()).then(TempDir::new)?;
        if let Err(error) = &folder {
            self.skipped(format_args!(
                "TLS with a certificate that is not generated yet: {error}. Set TMPDIR to a folder \
                that this user can write"
            ));
        }
        folder.ok()
    }

    fn check_new(&mut self, config: &Config, scratch: Option<&Path>) {
        line("data directory", format_args!("ok: {:?} has no member yet", config.data_dir()));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let Some(runtime) = self.passed("cluster", runtime) else { return };
        if self.passed("cluster", runtime.block_on(Founders::check(config, scratch))).is_some() {
            let plan = match config.initial_cluster_state {
                ClusterState::New => "found a new cluster",
                ClusterState::Existing => "join a cluster",
            };
            line("cluster", format_args!("ok: the member would {plan}. No other member was asked"));
        }
    }
}

/// Checks the directory, and opens it on a dry disk.
fn check_files(config: &Config, dir: &mut DataDir) -> Result<Option<Contents>, String> {
    let contents = dir.check().map_err(|error| match dir.is_held {
        true => format!(
            "{error}. The other process may have written meanwhile, so check again after it has stopped"
        ),
        false => explain(&error, config, dir),
    })?;
    let disk: Arc<dyn Disk> = Arc::new(DryDisk::default());
    let opened = dir.prepare(&*disk, contents.as_ref()).and_then(|()| match dir.is_held {
        // The files of a running member change during the read, which would look like damage.
        true => open_each_file(dir, &*disk),
        false => open_member(config, contents.as_ref(), &disk),
    });
    opened.map(|()| contents).map_err(|error| explain(&error, config, dir))
}

/// Adds the advice to an error, and says if a start would try to mend the damage.
fn explain(error: &NodeError, config: &Config, dir: &DataDir) -> String {
    match StartError::of_dir(error, dir) {
        StartError::Damaged { text, .. } if config.mends => {
            format!("first start the member, because it may mend itself. If it cannot: {text}")
        }
        other => other.to_string(),
    }
}

/// Opens the database and the log, and applies the committed entries, as a start does.
fn open_member(
    config: &Config,
    contents: Option<&Contents>,
    disk: &Arc<dyn Disk>,
) -> Result<(), NodeError> {
    let (id, cluster) = ids(config, contents);
    let (mut node, mut options) = (config.node(id, cluster), StartOptions::default());
    let urls = config.initial_advertise_peer_urls.clone();
    node.members = vec![Founder { id, urls, is_learner: false }];
    configure(config, &mut node, &mut options);
    let mut member = open_core(&node, &options, disk)?;
    // This ends before the first slow request, such as a compaction, whose changes could fill the memory.
    let (mut applied, mut status) = (None, Status::default());
    while applied.replace(status.applied) != Some(status.applied) {
        member.end_turn()?;
        member.take_updates();
        member.update_status(&mut status);
    }
    if member.is_removed() { Err(NodeError::Removed(id)) } else { Ok(()) }
}

/// Fails unless this user may write the files of the member.
fn open_each_file(dir: &DataDir, disk: &dyn Disk) -> Result<(), NodeError> {
    let is_segment = |path: &Path| path.extension().is_some_and(|it| it == "wal");
    let log =
        holder::files(&dir.wal).filter(|path| is_segment(path) || path.ends_with(WITNESS_NAME));
    for path in log.chain([dir.snap.join("db")]) {
        // The other process removes old segments.
        if let Some(error) = disk.open(&path).err().filter(|_| path.exists()) {
            return Err(WalError::from(error).into());
        }
    }
    Ok(())
}

/// Returns the ids in the log. A new member gets those of a single founder, because nobody is asked.
fn ids(config: &Config, contents: Option<&Contents>) -> (MemberId, ClusterId) {
    if let Some(Contents { owner, .. }) = contents {
        return (MemberId(owner.member), ClusterId(owner.cluster));
    }
    let id = member_id(&config.initial_advertise_peer_urls, founders::token(config));
    (id, cluster_id([id]))
}

/// Fails if the request with which the member publishes itself is too large.
fn check_request_limit(config: &Config, id: MemberId) -> Result<(), ConfigError> {
    let (name, client_urls) = (config.name.clone(), config.advertise_client_urls.clone());
    let attributes = Some(MemberAttributes { name, client_urls });
    let request = ClusterMemberAttrSetRequest { member_id: id.0, attributes };
    match Proposal::from(Operation::MemberAttributes(request)).encoded_len()
        > config.max_request_bytes
    {
        true => Err(ConfigError::RequestLimit),
        false => Ok(()),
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

/// Tells the operator if the last entries of the log may be missing. The check still passes.
fn describe_end(Contents { last, applied, is_witnessed, .. }: &Contents) {
    if applied > last {
        line(
            "warning",
            format_args!(
                "the database has the entries up to {applied}, but the log ends at {last}. That is harmless \
                after a mend, or a crash of etcd. If the log has lost them, the member may exit when it \
                hears its leader. Replace it then. See docs/damage.md"
            ),
        );
    }
    if !is_witnessed {
        line(
            "not checked",
            "whether the log has lost its end, because no witness covers it. etcd writes no witness",
        );
    }
}

/// Prints a line. A closed output is no reason to panic.
fn line(topic: &str, text: impl Display) {
    let _ = writeln!(io::stdout(), "{topic}: {text}");
}
