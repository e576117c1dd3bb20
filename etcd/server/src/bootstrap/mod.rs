//! Founds or joins a cluster, and starts and stops the member.
//!
//! ```text
//! log        one JSON object a line, as etcd logs
//! advice     what an operator can do after an error
//! data_dir   refuses a directory that the member cannot honour
//! format_0   refuses a directory that `raftwire cluster` must migrate
//! threads    the threads that serve clients
//! parts      connects the parts of a member, and stops them
//! ports      opens the ports, and hands them over
//! cluster    finds out which cluster this member belongs to
//! start      the program, from its settings to its end
//! ```

mod advice;
mod cluster;
mod data_dir;
mod format_0;
mod log;
mod parts;
mod ports;
mod start;
mod threads;

pub(crate) use parts::Parts;
