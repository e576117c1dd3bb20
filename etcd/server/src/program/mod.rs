//! The program `raftwire-etcd`, which takes the place of `etcd`.
//!
//! ```text
//! settings    reads the command line and the environment
//! flags, tls  the flags that the member honours
//! lacking     etcd's other flags, which stop the start or get a warning
//! protection  TLS for both ports
//! data_dir    refuses a directory that the member cannot honour
//! format_0    refuses a directory that `raftwire cluster` must migrate
//! cluster     finds out which cluster this member belongs to
//! ids         the ids of members and clusters
//! start       starts the member, publishes it, and serves clients
//! advice      what an operator can do after an error
//! log         one JSON object a line, as etcd logs
//! ```

mod advice;
mod cluster;
mod data_dir;
mod flags;
mod format_0;
mod ids;
mod lacking;
mod listen_url;
mod log;
mod protection;
mod settings;
mod start;
mod tls;

pub use flags::{ClusterState, Flags};
pub use ids::{cluster_id, member_id};
pub use listen_url::ListenUrl;
pub use settings::Settings;
pub use start::run;
pub use tls::TlsFlags;
