//! The requests of clients. They are calls on the port of raft, with the same TLS.

use raftwire_openraft::tls::{Tls, TlsConfig};
use raftwire_openraft::transport::PeerUrl;
use raftwire_openraft::{BoxError, ClusterId, Host, HostConfig, Method, Serde};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

pub const ASK: Method<Request, Answer> = Method::new("ask", Serde);
/// Longer than the 10 s in which a node looks for a leader, so that the client gets that error.
pub const TIMEOUT: Duration = Duration::from_secs(15);
/// The id of all clients. Those of nodes are below it.
const CLIENT: u64 = 1 << 32;

#[derive(clap::Subcommand, Serialize, Deserialize)]
pub enum Request {
    /// Founds a cluster of these nodes. The node that is asked must be one of them
    Init {
        #[arg(required = true)]
        members: Vec<Member>,
    },
    /// Adds a node as a learner, or changes the address of a node
    Join { member: Member },
    /// Makes a learner a voter
    Promote { id: u64 },
    /// Sets a key, and prints its earlier value
    Put { key: String, value: String },
    /// Removes a key, and prints its earlier value
    Delete { key: String },
    /// Prints the value of a key
    Get { key: String },
    /// Prints what the node knows of the cluster
    Status,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum Answer {
    Done,
    Value(Option<String>),
    Status(Status),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Status {
    pub leader: Option<u64>,
    pub voters: Vec<u64>,
    pub learners: Vec<u64>,
    /// The last entry that the log no longer has, because a snapshot has replaced it.
    pub purged: Option<u64>,
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done => f.write_str("done"),
            Self::Value(value) => f.write_str(value.as_deref().unwrap_or("(none)")),
            Self::Status(status) => write!(f, "{status:?}"),
        }
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Member {
    pub id: u64,
    pub address: String,
}

impl FromStr for Member {
    type Err = BoxError;

    fn from_str(text: &str) -> Result<Self, BoxError> {
        let parse = || {
            let (id, address) = text.split_once('=')?;
            let (host, port) = address.rsplit_once(':')?;
            // A wrong address must not get into the membership. Port 0 is for a node that starts.
            format!("https://{host}:{}", port.parse::<u16>().ok()?.max(1))
                .parse::<PeerUrl>()
                .ok()?;
            Some(Self { id: id.parse::<u32>().ok()?.into(), address: address.to_owned() })
        };
        Ok(parse().ok_or("write ID=HOST:PORT with an id below 2^32, such as 1=127.0.0.1:7001")?)
    }
}

/// Starts the host of a node or of a client, with the certificates in `dir`.
pub fn bind(dir: &Path, id: u64, address: &str) -> Result<Host, BoxError> {
    let mut tls = TlsConfig::new(dir.join("node.pem"), dir.join("node.key"));
    tls.ca = Some(dir.join("ca.pem"));
    Ok(Host::bind(HostConfig::new(&id, ClusterId(7)).tls(Tls::new(tls)?), address)?)
}

/// A host without a raft.
pub struct Client {
    host: Host,
}

impl Client {
    pub fn new(dir: &Path) -> Result<Self, BoxError> {
        Ok(Self { host: bind(dir, CLIENT, "127.0.0.1:0")? })
    }

    pub async fn ask(&self, node: &Member, request: &Request) -> Result<Answer, BoxError> {
        self.host.add_node(&node.id, &node.address)?;
        Ok(self.host.call(&node.id, ASK, request, TIMEOUT).await?)
    }
}
