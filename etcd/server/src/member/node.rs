//! Starts the member's node, whose state machine is the key-value store.

use super::applier::Applier;
use super::commit_pace::CommitPace;
use super::patch;
use crate::config::ServiceConfig;
use crate::state::{State, cluster_id, database_options, io_error};
use raftwire::transport::TransportConfig;
use raftwire_bolt::Database;
use raftwire_consensus::{Node, NodeConfig, NodeCore, NodeError, StartOptions};
use raftwire_storage::disk::Disk;
use std::io::{self, ErrorKind};
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;

/// Starts a node that accepts its peers at `listener`. See [`Node::start`].
///
/// # Errors
///
/// See [`NodeError`].
pub fn start_node(
    config: NodeConfig,
    listener: TcpListener,
    disk: Arc<dyn Disk>,
) -> Result<Node<Applier>, NodeError> {
    Node::start(
        config.clone(),
        |dir| open_store(&config, &disk, dir, false),
        listener,
        disk.clone(),
    )
}

/// Starts a node that accepts no peers yet, on files that etcd may have left. See [`Node::start_with`].
///
/// The node applies its log as soon as it runs. So the state gets its settings from `service` before that, and
/// `prepare` may add to them.
pub(crate) fn start_node_with(
    config: &NodeConfig,
    options: &StartOptions,
    service: &ServiceConfig,
    disk: &Arc<dyn Disk>,
    prepare: impl FnOnce(&NodeConfig, &State),
    adjust: impl FnOnce(&mut TransportConfig),
) -> Result<Node<Applier>, NodeError> {
    let open = |dir: &Path| {
        create_database(&**disk, dir)?;
        let mut applier = open_store(config, disk, dir, options.state_may_be_damaged)?;
        applier.pace = CommitPace::of(service);
        let state = &mut applier.state;
        state.tokens().ttl = service.auth.token_ttl;
        state.bcrypt_cost = service.auth.bcrypt_cost;
        state.stores_checkpoints = service.upkeep.gates.stores_checkpoints();
        prepare(config, state);
        Ok(applier)
    };
    let options = StartOptions { answers_each_request: true, ..for_files_of_etcd(config, options) };
    let adjust = |transport: &mut TransportConfig| {
        // A full queue drops the message after a large entry. Raft would then send that entry again.
        let kept_bytes = usize::try_from(config.catch_up_bytes).unwrap_or(usize::MAX);
        transport.queue.bytes_max = transport.queue.bytes_max.max(kept_bytes);
        adjust(transport);
    };
    let node = Node::start_with(config.clone(), &options, open, disk.clone(), adjust)?;
    // Only the member's own tasks run on this thread. A benchmark adds others, so `start_node` sets no mark.
    node.handle().spawn(async { raftwire_mvcc::mark_raft_thread() });
    Ok(node)
}

/// Opens the files like [`start_node_with`], but starts no thread and no transport.
pub(crate) fn open_core(
    config: &NodeConfig,
    options: &StartOptions,
    disk: &Arc<dyn Disk>,
) -> Result<NodeCore<Applier>, NodeError> {
    let open = |dir: &Path| {
        create_database(&**disk, dir)?;
        open_store(config, disk, dir, false)
    };
    NodeCore::open(config.clone(), &for_files_of_etcd(config, options), open, disk, 0)
}

fn open_store(
    config: &NodeConfig,
    disk: &Arc<dyn Disk>,
    dir: &Path,
    accepts_damage: bool,
) -> io::Result<Applier> {
    // As in etcd, a lease lives for at least 1.5 election timeouts.
    let ttl_min = (config.election_timeout().as_millis() * 3).div_ceil(2000);
    let options = raftwire_mvcc::Options {
        accepts_damage,
        watch_fragment_bytes: message_bytes_max(config),
        lease_ttl_min: ttl_min.try_into().unwrap_or(i64::MAX),
        ..Default::default()
    };
    let patch = patch::load(&config.dir);
    Applier::open(disk.clone(), dir, options).inspect(|it| it.state.set_patch(patch))
}

/// Adapts the options to the files that etcd may have left.
fn for_files_of_etcd(config: &NodeConfig, options: &StartOptions) -> StartOptions {
    let mut options = options.clone();
    options.state_may_be_ahead = true;
    options.is_only_founder &= cluster_id([config.id]) == config.cluster;
    options
}

/// Creates the file `db` under another name, unless it exists. etcd panics at one that is half created.
fn create_database(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let (path, unfinished) = (dir.join("db"), dir.join("tmp-new-db"));
    let is_missing = || disk.open_to_read(&path).is_err_and(|it| it.kind() == ErrorKind::NotFound);
    if !is_missing() {
        return Ok(());
    }
    let locked = Database::with_file(disk.open_database(&unfinished)?, &database_options());
    let _locked = locked.map_err(|error| io_error(&unfinished, &error.into()))?;
    // Another process may have been faster. Opening the file makes its new name durable.
    match is_missing() {
        true => Ok(disk.rename(&unfinished, &path)?),
        false => Ok(disk.remove(&unfinished)?),
    }
}

/// Returns the maximum size of a gRPC message. As in etcd, it may be 512 KiB larger than a request.
pub(super) fn message_bytes_max(config: &NodeConfig) -> usize {
    config.request_bytes_max.saturating_add(512 << 10)
}
