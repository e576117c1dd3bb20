//! The options of `bench client`: operations, clients, and folders for the members' data.

use clap::ValueEnum;

use super::clients::COUNT_BYTES;
use crate::bench::report::row::{KEEP_ALIVE, MIXED, PUT, RANGE, WATCH};
use crate::bench::scratch::Folders;
use crate::bench::shape::{USUAL_MEMBERS, USUAL_VALUE_BYTES, load_name};

#[derive(Debug, Default, clap::Args)]
#[command(next_help_heading = "Options of client")]
pub(crate) struct Options {
    /// What clients do [default: everything]
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', value_enum)]
    operation: Vec<Operation>,

    /// The length of the values [default: 256, and one row with 64 KiB; with --full another one
    /// with 1 MiB]
    #[arg(
        long,
        value_name = "BYTES",
        value_parser = clap::value_parser!(u32).range(COUNT_BYTES as i64..=1 << 20)
    )]
    value_bytes: Option<u32>,

    /// How many clients there are, a row each [default: 1,16,64,256 for put, 1,64 for range, 1000
    /// for watch, and 64 for others; with --rate 256]
    #[arg(
        long,
        value_name = "N,...",
        value_delimiter = ',',
        value_parser = clap::value_parser!(u32).range(1..=2048)
    )]
    clients: Vec<u32>,

    /// Start so many operations per second, and count latency from when each was due [default: each
    /// client starts the next operation when the last one is done]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    rate: Option<u64>,

    /// Use TLS for clients and members, and authentication with simple tokens
    #[arg(long)]
    secure: bool,

    #[command(flatten)]
    pub(super) folders: Folders,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Operation {
    /// Put a value
    Put,
    /// Read a key from a quorum
    Range,
    /// 80 % range, and 20 % put
    Mixed,
    /// Put a key, and wait until all clients have received the event
    Watch,
    /// Renew a lease
    KeepAlive,
}

impl Operation {
    /// Its name in reports.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Put => PUT,
            Self::Range => RANGE,
            Self::Mixed => MIXED,
            Self::Watch => WATCH,
            Self::KeepAlive => KEEP_ALIVE,
        }
    }

    fn clients(self, has_rate: bool) -> &'static [u32] {
        match self {
            Self::Watch => &[1000],
            // With a rate, a client must be free whenever an operation is due.
            _ if has_rate => &[256],
            Self::Put => &[1, 16, 64, 256],
            Self::Range => &[1, 64],
            Self::Mixed | Self::KeepAlive => &[64],
        }
    }
}

/// Clients and value bytes of the rows with large values. The last one needs `--full`.
const LARGE: [(u32, u32); 2] = [(16, 64 << 10), (4, 1 << 20)];

/// What the clients do, the same for every contender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Load {
    pub(super) operation: Operation,
    pub(super) clients: u32,
    pub(super) value_bytes: u32,
    pub(super) rate: Option<u64>,
    pub(super) is_secure: bool,
}

impl Load {
    pub(super) fn name(&self) -> String {
        let Self { clients, value_bytes, rate, .. } = *self;
        load_name(USUAL_MEMBERS.into(), value_bytes.into(), clients.into(), "client", rate)
            + if self.is_secure { ", TLS and users" } else { "" }
    }
}

impl Options {
    /// Returns the loads that are measured beside other parts.
    pub(crate) fn main() -> Self {
        Self {
            operation: vec![Operation::Put, Operation::Range],
            clients: vec![1, 256],
            ..Self::default()
        }
    }

    pub(super) fn loads(&self, is_full: bool) -> Vec<Load> {
        let (rate, usual) = (self.rate, self.value_bytes.unwrap_or(USUAL_VALUE_BYTES));
        let load = |operation, clients, value_bytes| Load {
            operation,
            clients,
            value_bytes,
            rate,
            is_secure: self.secure,
        };
        let operations = match &self.operation[..] {
            [] => Operation::value_variants(),
            given => given,
        };
        let mut loads = Vec::new();
        for operation in operations.iter().copied() {
            let clients = match &self.clients[..] {
                [] => operation.clients(rate.is_some()),
                given => given,
            };
            loads.extend(clients.iter().map(|clients| load(operation, *clients, usual)));
            let is_usual = (&self.clients[..], self.value_bytes, rate) == (&[], None, None);
            if operation == Operation::Put && is_usual {
                let large = &LARGE[..if is_full { 2 } else { 1 }];
                loads
                    .extend(large.iter().map(|(clients, bytes)| load(operation, *clients, *bytes)));
            }
        }
        loads
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn measures_the_grid_unless_told_otherwise() {
        let names = |options: &Options, is_full| {
            let loads = options.loads(is_full).into_iter();
            let loads = loads.map(|load| format!("{} {}", load.operation.name(), load.name()));
            loads.collect::<Vec<_>>().join("; ")
        };
        let mut options = Options { operation: vec![Operation::Put], ..Options::default() };
        let grid = "put 1 client; put 16 clients; put 64 clients; put 256 clients; \
                    put 16 clients of 64KiB";
        assert_eq!(names(&options, false), grid);
        assert_eq!(names(&options, true), format!("{grid}; put 4 clients of 1MiB"));
        options.rate = Some(1000);
        assert_eq!(names(&options, true), "put 256 clients, 1000/s");
        options = Options { clients: vec![2], ..Options::default() };
        assert!(names(&options, false).starts_with("put 2 clients; range 2 clients; mixed"));
    }
}
