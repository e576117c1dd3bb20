//! The options of `bench client`: operations, clients, and folders for the members' data.

use std::time::Duration;

use clap::ValueEnum;

use super::clients::COUNT_BYTES;
use super::kubernetes::PAGE_OBJECTS;
use crate::bench::distance::Distance;
use crate::bench::error::BenchError;
use crate::bench::objects::OBJECT_BYTES;
use crate::bench::report::row::{
    GO_CLIENT, KEEP_ALIVE, KUBERNETES, LIST, MIXED, PUT, RANGE, WATCH,
};
use crate::bench::scratch::Folders;
use crate::bench::shape::{USUAL_MEMBERS, USUAL_VALUE_BYTES, load_name, members};
use crate::bench::values::Values;

#[derive(Debug, Default, clap::Args)]
#[command(next_help_heading = "Options of client")]
pub(crate) struct Options {
    /// What clients do [default: everything; with a round trip or a bandwidth put,range,keep-alive]
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', value_enum)]
    operation: Vec<Operation>,

    /// The number of members, a process each [default: 3]
    #[arg(long, value_name = "3|5|7", value_parser = members)]
    members: Option<u32>,

    /// The length of the values [default: 256, and one row with 64 KiB; with --full or --against
    /// another one with 1 MiB. Kubernetes and list always have 4 KiB]
    #[arg(
        long,
        value_name = "BYTES",
        value_parser = clap::value_parser!(u32).range(COUNT_BYTES as i64..=1 << 20)
    )]
    value_bytes: Option<u32>,

    /// What the values contain. etcd's Go client runs only with repeated values
    #[arg(long, value_name = "KIND", value_enum, default_value_t)]
    values: Values,

    /// Also measure members of raftwire that compress what they send each other
    #[arg(long, requires = "values")]
    pub(super) compression: bool,

    /// How many clients there are, a row each [default: 1,16,64,256 for put, 1,64 for range, 1000
    /// for watch, 4 for list, and 64 for others; with --full or --against also 2048 for put; with
    /// --rate 256, except for watch, list and kubernetes; with a round trip or a bandwidth 1,64 for put,
    /// and 1 for range and keep-alive]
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

    /// Use TLS for clients and members, and authentication with simple tokens. Kubernetes and list
    /// always have TLS, and no users
    #[arg(long)]
    secure: bool,

    /// How many objects Kubernetes updates and lists, up to 200000. Other operations have none [default: 20000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=200_000))]
    objects: Option<u32>,

    /// Selects the few loads that are measured beside other parts.
    #[arg(skip)]
    is_beside_other_parts: bool,

    #[command(flatten)]
    pub(super) distance: Distance,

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
    /// Compare and put an object, with a watch on each member and a compaction. Without --clients
    /// and --rate a second row has 500 updates per second
    Kubernetes,
    /// Read a page of 500 objects
    List,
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
            Self::Kubernetes => KUBERNETES,
            Self::List => LIST,
        }
    }

    fn has_objects(self) -> bool {
        matches!(self, Self::Kubernetes | Self::List)
    }

    fn clients(self, has_rate: bool, is_far: bool) -> &'static [u32] {
        match self {
            Self::Watch => &[1000],
            Self::Kubernetes => &[64],
            Self::List => &[4],
            // With a rate, a client must be free whenever an operation is due.
            _ if has_rate => &[256],
            Self::Put if is_far => &[1, 64],
            Self::Range | Self::KeepAlive if is_far => &[1],
            Self::Put => &[1, 16, 64, 256],
            Self::Range => &[1, 64],
            Self::Mixed | Self::KeepAlive => &[64],
        }
    }
}

/// Clients and value bytes of the rows with large values. A quick run has only the first.
const LARGE: [(u32, u32); 2] = [(16, 64 << 10), (4, 1 << 20)];

/// A member has at most this many proposals on their way, so further clients would not make its batches larger.
const SATURATING_CLIENTS: u32 = 2048;

/// Before clients read, they put all keys at once. etcd refuses more than 5000 requests.
const KEYS_MAX: usize = 2048;
const STATE_BYTES_MAX: usize = 32 << 20;

const CLIENTS_PER_CONNECTION: usize = 16;
const WATCH_CONNECTIONS: usize = 10;

const USUAL_OBJECTS: u32 = 20_000;
/// The updates per second of a large Kubernetes cluster.
const KUBERNETES_RATE: u64 = 500;

/// How much a run measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Depth {
    Quick,
    Against,
    Full,
}

/// Which members the clients use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// All of them, beginning with the leader.
    Spread,
    Leader,
    /// One follower.
    Follower,
}

/// What the clients do, the same for every contender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Load {
    pub(super) operation: Operation,
    pub(super) members: u32,
    pub(super) distance: Distance,
    pub(super) place: Place,
    pub(super) clients: u32,
    pub(super) value_bytes: u32,
    pub(super) values: Values,
    pub(super) rate: Option<u64>,
    pub(super) has_users: bool,
    /// How many objects are stored before the clients begin.
    pub(super) objects: u32,
    /// Whether the clients use etcd's Go client.
    pub(super) is_go: bool,
}

impl Load {
    /// Returns the usual load of an operation.
    pub(super) fn new(operation: Operation, clients: u32) -> Self {
        let (value_bytes, objects) = match operation.has_objects() {
            true => (OBJECT_BYTES, USUAL_OBJECTS),
            false => (USUAL_VALUE_BYTES, 0),
        };
        Self {
            operation,
            members: USUAL_MEMBERS,
            distance: Distance::default(),
            place: Place::Spread,
            clients,
            value_bytes,
            values: Values::Repeated,
            rate: None,
            has_users: false,
            objects,
            is_go: false,
        }
    }

    pub(super) fn name(&self) -> String {
        let Self { members, clients, value_bytes, rate, objects, .. } = *self;
        let mut name =
            load_name(members.into(), value_bytes.into(), clients.into(), "client", rate);
        if ![0, USUAL_OBJECTS].contains(&objects) {
            name += &format!(", {objects} objects");
        }
        name + self.values.suffix()
            + if self.has_tls() { ", TLS" } else { "" }
            + if self.has_users { " and users" } else { "" }
            + if self.is_go { GO_CLIENT } else { "" }
            + if self.storing_step() > 1 { ", scattered" } else { "" }
            + match self.place {
                Place::Spread => "",
                Place::Leader => ", at the leader",
                Place::Follower => ", at a follower",
            }
    }

    /// Returns the members that the clients use. `members[0]` must be the leader.
    pub(super) fn used<'a, T>(&self, members: &'a [T]) -> &'a [T] {
        match self.place {
            Place::Spread => members,
            Place::Leader => &members[..1],
            Place::Follower => &members[1..2],
        }
    }

    /// Returns the same load through etcd's Go client, if it is one of Kubernetes or has puts of 64 KiB.
    pub(super) fn in_go(&self) -> Option<Self> {
        let is_large_put = self.operation == Operation::Put && self.value_bytes == LARGE[0].1;
        let is_wanted = self.operation.has_objects() || (is_large_put && !self.has_users);
        (is_wanted && self.values == Values::Repeated).then_some(Self { is_go: true, ..*self })
    }

    /// Returns the distance between the keys of two objects that are stored one after the other.
    ///
    /// In a cluster that has run for a while, neighbours in a list are not neighbours in the file. The Go client lists such objects.
    pub(super) fn storing_step(&self) -> usize {
        if self.is_go && self.operation == Operation::List { PAGE_OBJECTS } else { 1 }
    }

    pub(super) fn connections(&self) -> usize {
        let clients = self.clients as usize;
        clients.min(match self.operation {
            Operation::Watch => WATCH_CONNECTIONS,
            // Each member gets the same number of connections.
            _ => clients.div_ceil(CLIENTS_PER_CONNECTION).next_multiple_of(self.members as usize),
        })
    }

    /// Returns how many keys all clients use together.
    pub(super) fn keys(&self) -> usize {
        match self.operation.has_objects() {
            true => self.objects as usize,
            false => KEYS_MAX.min(STATE_BYTES_MAX / self.value_bytes as usize),
        }
    }

    pub(super) fn has_tls(&self) -> bool {
        self.has_users || self.operation.has_objects()
    }

    /// Returns true if the load needs longer trials, to measure p99 or to include a compaction.
    pub(super) fn is_slow(&self) -> bool {
        self.operation == Operation::Kubernetes || self.value_bytes == LARGE[0].1
    }

    /// Returns true if the load is also measured without a disk.
    pub(super) fn runs_on_tmpfs(&self, depth: Depth) -> bool {
        let is_put = self.operation == Operation::Put;
        let is_wanted = match depth {
            Depth::Quick => is_put && self.clients == 1,
            Depth::Against => is_put && self.clients < SATURATING_CLIENTS,
            Depth::Full => true,
        };
        // Large values would fill the memory.
        is_wanted && self.value_bytes < LARGE[0].1
    }

    /// Returns the number of operations during which memory is compared.
    ///
    /// etcd needs one to two times the trial `length` for these operations.
    pub(super) fn same_work(&self, length: Duration) -> u64 {
        let (clients, value_bytes) = (u64::from(self.clients), u64::from(self.value_bytes));
        let per_second = match self.operation {
            Operation::Watch => (100_000 / clients).min(1000),
            Operation::List => 100,
            Operation::Kubernetes => (1000 * clients).min(4000),
            _ => (2000 * clients).min(20_000).min((64 << 20) / value_bytes),
        };
        let per_second = per_second.min(self.rate.unwrap_or(u64::MAX));
        (per_second * u64::try_from(length.as_millis()).unwrap_or(0)).div_ceil(1000)
    }
}

impl Options {
    pub(crate) fn beside_other_parts() -> Self {
        Self { is_beside_other_parts: true, ..Self::default() }
    }

    pub(super) fn member_count(&self) -> u32 {
        self.members.unwrap_or(USUAL_MEMBERS)
    }

    pub(super) fn loads(&self, depth: Depth) -> Result<Vec<Load>, BenchError> {
        let operations = match &self.operation[..] {
            [] if self.distance.is_loopback() => Operation::value_variants(),
            [] => &[Operation::Put, Operation::Range, Operation::KeepAlive],
            given => given,
        };
        let mut loads: Vec<Load> =
            operations.iter().flat_map(|it| self.loads_of(*it, depth)).collect();
        if loads.iter().any(|it| it.operation == Operation::Kubernetes && it.objects < it.clients) {
            return Err(BenchError::Usage(
                "each client of kubernetes needs an object; raise --objects to the number of clients",
            ));
        }
        if self.is_beside_other_parts {
            loads.retain(|load| is_main(load, depth));
            // Reads have as many clients as puts here, so that the rows can be compared.
            for load in loads.iter_mut().filter(|it| it.operation == Operation::Range) {
                load.clients = if load.clients > 1 { 256 } else { 1 };
            }
        }
        if !self.distance.is_loopback() {
            let at_both =
                |load| [Place::Leader, Place::Follower].map(|place| Load { place, ..load });
            loads = loads.into_iter().flat_map(at_both).collect();
        }
        Ok(loads)
    }

    /// Returns a note for each option that none of the loads uses.
    pub(super) fn unused(&self, loads: &[Load]) -> Vec<String> {
        let count = loads.iter().filter(|load| load.operation.has_objects()).count();
        let unused = [
            (
                self.objects.is_some() && count == 0,
                "--objects",
                "only kubernetes and list have objects",
            ),
            (
                self.value_bytes.is_some() && count == loads.len(),
                "--value-bytes",
                "objects have 4 KiB",
            ),
            (
                self.secure && count == loads.len(),
                "--secure",
                "kubernetes and list have TLS and no users",
            ),
        ];
        let unused = unused.into_iter().filter(|(is_unused, ..)| *is_unused);
        unused.map(|(_, option, why)| format!("{option} had no effect: {why}.")).collect()
    }

    fn loads_of(&self, operation: Operation, depth: Depth) -> Vec<Load> {
        let (members, distance) = (self.member_count(), self.distance);
        let load = |clients: u32| {
            let usual = Load {
                members,
                distance,
                values: self.values,
                rate: self.rate,
                ..Load::new(operation, clients)
            };
            if operation.has_objects() {
                return Load { objects: self.objects.unwrap_or(usual.objects), ..usual };
            }
            let value_bytes = self.value_bytes.unwrap_or(usual.value_bytes);
            Load { value_bytes, has_users: self.secure, ..usual }
        };
        let clients = match &self.clients[..] {
            [] => operation.clients(self.rate.is_some(), !distance.is_loopback()),
            given => given,
        };
        let mut loads: Vec<Load> = clients.iter().copied().map(load).collect();
        match operation {
            _ if !self.clients.is_empty() || self.rate.is_some() => {}
            Operation::Put if self.value_bytes.is_none() && distance.is_loopback() => {
                loads.extend((depth != Depth::Quick).then(|| load(SATURATING_CLIENTS)));
                let large = LARGE.iter().take(if depth == Depth::Quick { 1 } else { 2 });
                loads.extend(
                    large.map(|&(clients, value_bytes)| Load { value_bytes, ..load(clients) }),
                );
            }
            Operation::Kubernetes => loads.push(Load { rate: Some(KUBERNETES_RATE), ..loads[0] }),
            _ => {}
        }
        loads
    }
}

/// Returns true for the loads of the grid that are measured beside other parts.
fn is_main(load: &Load, depth: Depth) -> bool {
    match load.operation {
        Operation::Put if load.value_bytes == USUAL_VALUE_BYTES => {
            [1, 256, SATURATING_CLIENTS].contains(&load.clients)
        }
        Operation::Range if load.clients > 1 => true,
        Operation::Kubernetes if load.rate.is_none() => true,
        Operation::Mixed | Operation::KeepAlive => false,
        _ => depth != Depth::Quick,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(options: &Options, depth: Depth) -> String {
        let loads = options.loads(depth).unwrap().into_iter();
        let loads = loads.map(|load| format!("{} {}", load.operation.name(), load.name()));
        loads.collect::<Vec<_>>().join("; ")
    }

    #[test]
    fn measures_the_grid_unless_told_otherwise() {
        let mut options = Options { operation: vec![Operation::Put], ..Options::default() };
        let grid = "put 1 client; put 16 clients; put 64 clients; put 256 clients";
        assert_eq!(names(&options, Depth::Quick), format!("{grid}; put 16 clients of 64KiB"));
        let further = "put 2048 clients; put 16 clients of 64KiB; put 4 clients of 1MiB";
        assert_eq!(names(&options, Depth::Full), format!("{grid}; {further}"));
        options.rate = Some(1000);
        assert_eq!(names(&options, Depth::Full), "put 256 clients, 1000/s");
        options = Options { clients: vec![2], secure: true, ..Options::default() };
        let all = names(&options, Depth::Quick);
        assert!(all.starts_with("put 2 clients, TLS and users; range 2 clients"), "{all}");
        assert!(all.ends_with("kubernetes 2 clients of 4KiB, TLS; list 2 clients of 4KiB, TLS"));
        options.objects = Some(1);
        assert!(options.loads(Depth::Quick).is_err());
    }

    #[test]
    fn measures_fewer_loads_beside_other_parts() {
        let options = Options::beside_other_parts();
        let quick =
            "put 1 client; put 256 clients; range 256 clients; kubernetes 64 clients of 4KiB, TLS";
        assert_eq!(names(&options, Depth::Quick), quick);
        let against = "put 1 client; put 256 clients; put 2048 clients; \
                       put 16 clients of 64KiB; put 4 clients of 1MiB; \
                       range 1 client; range 256 clients; watch 1000 clients; \
                       kubernetes 64 clients of 4KiB, TLS; kubernetes 64 clients of 4KiB, 500/s, TLS; \
                       list 4 clients of 4KiB, TLS";
        assert_eq!(names(&options, Depth::Against), against);
    }

    #[test]
    fn four_usual_loads_also_use_the_go_client() {
        let loads = Options::default().loads(Depth::Against).unwrap();
        let names: Vec<_> = loads.iter().filter_map(Load::in_go).map(|it| it.name()).collect();
        let expected = "16 clients of 64KiB, Go client; 64 clients of 4KiB, TLS, Go client; \
                        64 clients of 4KiB, 500/s, TLS, Go client; 4 clients of 4KiB, TLS, Go client, scattered";
        assert_eq!(names.join("; "), expected);
    }

    #[test]
    fn keeps_large_values_off_the_tmpfs() {
        let small = Load::new(Operation::Put, 1);
        for depth in [Depth::Quick, Depth::Against, Depth::Full] {
            assert!(small.runs_on_tmpfs(depth), "{depth:?}");
            assert!(!Load { value_bytes: 64 << 10, ..small }.runs_on_tmpfs(depth), "{depth:?}");
        }
    }

    #[test]
    fn names_an_option_that_no_load_uses() {
        let unused = |operation| {
            let options =
                Options { operation, secure: true, objects: Some(99), ..Options::default() };
            options.unused(&options.loads(Depth::Quick).unwrap()).concat()
        };
        assert!(unused(vec![Operation::Put]).starts_with("--objects had no effect"));
        assert!(unused(vec![Operation::List]).starts_with("--secure had no effect"));
        assert_eq!(unused(vec![Operation::Put, Operation::List]), "");
    }

    #[test]
    fn the_same_work_grows_with_the_trial_and_is_never_empty() {
        let load = Load::new(Operation::Put, 256);
        assert_eq!(load.same_work(Duration::from_secs(3)), 60_000);
        assert_eq!(Load { value_bytes: 1 << 20, ..load }.same_work(Duration::from_secs(1)), 64);
        assert_eq!(Load { rate: Some(1), ..load }.same_work(Duration::from_millis(1)), 1);
    }
}
