//! The directory of a cluster.
//!
//! ```text
//! DIR/cluster.json    the addresses of the members
//! DIR/lock            locked while the cluster runs
//! DIR/member-1/       the data of member 1
//! DIR/member-1.log    its log
//! ```

use super::format_0;
use raftwire_launcher::ports::Addresses;
use serde::{Deserialize, Serialize};
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

/// The name of the file with the [`Description`].
pub(super) const DESCRIPTION: &str = "cluster.json";
/// The default size of a new cluster.
const MEMBERS_DEFAULT: u64 = 3;
/// The largest size of a cluster.
const MEMBERS_MAX: usize = 9;

/// The directory of a cluster, locked by this command.
pub(super) struct ClusterDir {
    dir: PathBuf,
    pub(super) description: Description,
    pub(super) is_new: bool,
    /// Whether this command has migrated the cluster from [format 0](format_0).
    pub(super) is_migrated: bool,
    /// The file stays locked while it is open.
    _lock: File,
}

/// What the command line says about the cluster.
#[derive(Clone, Copy, Default)]
pub(super) struct Wishes {
    pub(super) members: Option<u64>,
    /// The first of the ports.
    pub(super) port: Option<u16>,
    pub(super) peer_auto_tls: bool,
}

/// The content of `cluster.json`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Description {
    pub(super) members: Vec<Addresses>,
    pub(super) peer_auto_tls: bool,
    /// Keeps clusters with the same addresses apart.
    pub(super) token: String,
}

/// Why a directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum ClusterDirError {
    #[error("{}: {error}", path.display())]
    Io { path: PathBuf, error: io::Error },
    #[error("{} is a file; name a directory for the cluster's data", path.display())]
    NoDirectory { path: PathBuf },
    #[error("{} is in use by another raftwire cluster; stop it, or name another directory", dir.display())]
    InUse { dir: PathBuf },
    #[error("{} holds other files and no cluster; name a new or an empty directory", dir.display())]
    NoCluster { dir: PathBuf },
    #[error("{} holds a cluster of {members} members; leave out --members", dir.display())]
    OtherSize { dir: PathBuf, members: usize },
    #[error("{} holds a cluster without TLS; leave out --peer-auto-tls", dir.display())]
    WithoutTls { dir: PathBuf },
    #[error("{} holds a cluster whose member 1 serves clients on port {port}; leave out --port", dir.display())]
    OtherPort { dir: PathBuf, port: u16 },
    #[error("{members} members need {} ports, and the last port is 65535; choose a lower --port than {first}", 2 * members)]
    PortTooHigh { first: u16, members: u64 },
    #[error("cannot listen on {address}: {error}; choose another --port, or leave it out")]
    PortTaken { address: SocketAddr, error: io::Error },
    #[error("cannot find free ports for the members: {0}")]
    Ports(io::Error),
    #[error("{}: {reason}", path.display())]
    Malformed { path: PathBuf, reason: String },
    #[error("cannot migrate {} from format 0: {reason}; no key is lost, mend that and start again", dir.display())]
    Migration { dir: PathBuf, reason: String },
}

impl ClusterDir {
    /// Opens the directory of an existing cluster, or creates a new cluster in an empty or missing directory.
    ///
    /// Fails if an existing cluster contradicts the wishes.
    pub(super) fn open(dir: &Path, wishes: Wishes) -> Result<Self, ClusterDirError> {
        let Wishes { members, port, peer_auto_tls } = wishes;
        let dir = dir.to_owned();
        fs::create_dir_all(&dir).map_err(|error| match error.kind() {
            ErrorKind::AlreadyExists => ClusterDirError::NoDirectory { path: dir.clone() },
            _ => about(&dir)(error),
        })?;
        // A relative path would be wrong in a process with another working directory.
        let dir = dir.canonicalize().map_err(about(&dir))?;
        let lock = lock(&dir)?;
        let failed = |reason| ClusterDirError::Migration { dir: dir.clone(), reason };
        format_0::finish(&dir).map_err(|error| failed(error.to_string()))?;
        let path = dir.join(DESCRIPTION);
        match fs::read(&path) {
            Ok(bytes) => {
                let old_size = format_0::members(&bytes);
                let description = match old_size {
                    Some(size) => Description::new(check_size(&path, size)? as u64, port, false)?,
                    None => describe(&path, &bytes)?,
                };
                let size = description.members.len();
                if members.is_some_and(|members| members != size as u64) {
                    return Err(ClusterDirError::OtherSize { dir, members: size });
                }
                if let Some(first) = description.members.first().map(|it| it.clients.port())
                    && port.is_some_and(|port| port != first)
                {
                    return Err(ClusterDirError::OtherPort { dir, port: first });
                }
                if peer_auto_tls && !description.peer_auto_tls {
                    return Err(ClusterDirError::WithoutTls { dir });
                }
                let is_migrated = old_size.is_some();
                if is_migrated {
                    format_0::migrate(&dir, &description).map_err(|it| failed(it.to_string()))?;
                }
                return Ok(Self { dir, description, is_new: false, is_migrated, _lock: lock });
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(about(&path)(error)),
        }
        for entry in fs::read_dir(&dir).map_err(about(&dir))? {
            let name = entry.map_err(about(&dir))?.file_name();
            if name != "lock" && name != "cluster.json.tmp" {
                return Err(ClusterDirError::NoCluster { dir });
            }
        }
        let description =
            Description::new(members.unwrap_or(MEMBERS_DEFAULT), port, peer_auto_tls)?;
        description.write(&path).map_err(about(&path))?;
        Ok(Self { dir, description, is_new: true, is_migrated: false, _lock: lock })
    }

    /// Returns the data directory of a member.
    pub(super) fn of_member(&self, number: u64) -> PathBuf {
        self.dir.join(member_name(number))
    }

    /// Returns the log file of a member.
    pub(super) fn log_of(&self, number: u64) -> PathBuf {
        self.of_member(number).with_extension("log")
    }
}

impl Description {
    /// Describes a new cluster on the ports from `port` on, or on any free ports.
    fn new(members: u64, port: Option<u16>, peer_auto_tls: bool) -> Result<Self, ClusterDirError> {
        let members = match port {
            Some(first) => {
                let addresses = addresses_from(first, members)?;
                // The addresses of a cluster never change, so a taken port must not get into the file.
                for address in addresses.iter().flat_map(|it| [it.clients, it.peer]) {
                    TcpListener::bind(address)
                        .map_err(|error| ClusterDirError::PortTaken { address, error })?;
                }
                addresses
            }
            None => Addresses::find(members).map_err(ClusterDirError::Ports)?,
        };
        Ok(Self { members, peer_auto_tls, token: format!("{:x}", fastrand::u64(..)) })
    }

    /// Writes the file atomically and durably. With an incomplete file the cluster could not start again.
    pub(super) fn write(&self, path: &Path) -> io::Result<()> {
        let new = path.with_extension("json.tmp");
        let mut file = File::create(&new)?;
        serde_json::to_writer(&mut file, self)?;
        file.write_all(b"\n")?;
        file.sync_all()?;
        fs::rename(&new, path)?;
        path.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
    }
}

/// Gives each member two ports in a row, for clients and for peers. So 2379 gives member 1 the ports of etcd.
fn addresses_from(first: u16, members: u64) -> Result<Vec<Addresses>, ClusterDirError> {
    let mut ports = (first..=u16::MAX).map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    let all = (0..members).map(|_| Some(Addresses { clients: ports.next()?, peer: ports.next()? }));
    all.collect::<Option<_>>().ok_or(ClusterDirError::PortTooHigh { first, members })
}

/// Returns the name of the data directory of a member.
pub(super) fn member_name(number: u64) -> String {
    format!("member-{number}")
}

fn lock(dir: &Path) -> Result<File, ClusterDirError> {
    let path = dir.join("lock");
    let lock = File::options().create(true).truncate(false).write(true).open(&path);
    let lock = lock.map_err(about(&path))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => Err(ClusterDirError::InUse { dir: dir.to_owned() }),
        Err(TryLockError::Error(error)) => Err(about(&path)(error)),
    }
}

fn describe(path: &Path, bytes: &[u8]) -> Result<Description, ClusterDirError> {
    let malformed = |reason| ClusterDirError::Malformed { path: path.to_owned(), reason };
    let described: Description =
        serde_json::from_slice(bytes).map_err(|error| malformed(error.to_string()))?;
    check_size(path, described.members.len())?;
    Ok(described)
}

fn check_size(path: &Path, members: usize) -> Result<usize, ClusterDirError> {
    if !(1..=MEMBERS_MAX).contains(&members) {
        let reason = format!("{members} members, but 1 to {MEMBERS_MAX} are possible");
        return Err(ClusterDirError::Malformed { path: path.to_owned(), reason });
    }
    Ok(members)
}

/// Adds the path to an I/O error.
fn about(path: &Path) -> impl FnOnce(io::Error) -> ClusterDirError {
    let path = path.to_owned();
    move |error| ClusterDirError::Io { path, error }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    fn refusal(dir: &Path, members: Option<u64>) -> ClusterDirError {
        ClusterDir::open(dir, Wishes { members, ..Wishes::default() }).map(|_| ()).unwrap_err()
    }

    #[test]
    fn reopens_a_cluster_and_refuses_a_second_command() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().join("new/one");
        let cluster_dir =
            ClusterDir::open(&dir, Wishes { members: Some(5), ..Wishes::default() }).unwrap();
        assert!(cluster_dir.is_new);
        assert_matches!(refusal(&dir, None), ClusterDirError::InUse { .. });
        let token = cluster_dir.description.token.clone();
        drop(cluster_dir);
        assert_matches!(refusal(&dir, Some(3)), ClusterDirError::OtherSize { members: 5, .. });
        let with_tls = ClusterDir::open(&dir, Wishes { peer_auto_tls: true, ..Wishes::default() });
        assert_matches!(with_tls.err().unwrap(), ClusterDirError::WithoutTls { .. });
        let reopened = ClusterDir::open(&dir, Wishes::default()).unwrap();
        assert_eq!((reopened.is_new, reopened.description.token), (false, token));
    }

    #[test]
    fn gives_each_member_two_ports_in_a_row() {
        let ports = |first, members| {
            let addresses = addresses_from(first, members).ok()?;
            Some(Vec::from_iter(
                addresses.iter().flat_map(|it| [it.clients.port(), it.peer.port()]),
            ))
        };
        assert_eq!(ports(2379, 2).unwrap(), [2379, 2380, 2381, 2382]);
        assert_eq!((ports(65534, 1), ports(65535, 1)), (Some(vec![65534, 65535]), None));
    }

    #[test]
    fn refuses_a_directory_with_other_files() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("file"), "").unwrap();
        assert_matches!(refusal(dir.path(), None), ClusterDirError::NoCluster { .. });
        for description in [
            "",
            "{}",
            r#"{"members":0,"cluster":"1"}"#,
            r#"{"members":99999999999,"cluster":"1"}"#,
            r#"{"members":[],"peer_auto_tls":false,"token":""}"#,
            r#"{"members":["a"],"peer_auto_tls":false,"token":""}"#,
            r#"{"members":[],"peer_auto_tls":false,"token":"","more":1}"#,
        ] {
            fs::write(dir.path().join("cluster.json"), description).unwrap();
            let error = refusal(dir.path(), None);
            assert_matches!(error, ClusterDirError::Malformed { .. }, "{description}: {error}");
        }
    }
}
