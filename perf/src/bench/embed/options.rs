//! The options of `bench embed`, and which contenders run with them.

use std::path::PathBuf;
use std::time::Duration;

use raftwire_embedded::{Commands, Kind, Network, VALUE_BYTES_MAX};

use crate::bench::distance::Distance;

const PRODUCTION_ROUND_TRIP_US: u64 = 1000;
const SERVICE_ROUND_TRIP_US: u64 = 500;
const SERVICE_PAUSE: Duration = Duration::from_millis(2);
const DEFAULT_BYTES: u32 = 256;

#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Options of embed")]
pub(crate) struct Options {
    /// Measure only the load of a service: writers that pause at random, two workers, a log with fsync, and a round
    /// trip of 0.5ms unless another option sets it. Without any option for the load, this load runs first
    #[arg(long)]
    pub(super) service: bool,

    /// How many values are on their way at a time [default: 1,16,256; with --service 64]
    #[arg(long, value_name = "N,...", value_delimiter = ',', value_parser = clap::value_parser!(u16).range(1..=4096))]
    proposers: Vec<u16>,

    /// The length of a value, in bytes
    #[arg(long, value_name = "N", default_value_t = DEFAULT_BYTES, value_parser = clap::value_parser!(u32).range(1..=i64::from(VALUE_BYTES_MAX)))]
    pub(super) bytes: u32,

    /// Make the value a vector of bytes instead of a string. Only openraft 0.9 runs then
    #[arg(long)]
    vector: bool,

    /// Let commands that wait together share an entry, on each network. Only openraft runs then
    #[arg(long)]
    pack: bool,

    /// Write at a follower, which forwards each value to the leader
    #[arg(long)]
    pub(super) at_follower: bool,

    /// Give each network TLS, a log with fsync, and a round trip of 1ms unless --round-trip is given
    #[arg(long)]
    pub(super) production: bool,

    /// A folder on a disk for the logs of --service and --production [default: as for `bench commit`]
    #[arg(long, value_name = "DIR")]
    pub(super) disk: Option<PathBuf>,

    /// Measure only raft-rs, with the codec prost. This needs a checkout, and protoc
    #[arg(long, conflicts_with_all = ["vector", "pack"])]
    pub(super) prost: bool,

    /// Measure only raft-rs with these numbers of groups, idle and with 256 proposers or those of --proposers, beside a tonic that batches
    #[arg(long, value_name = "N,...", value_delimiter = ',', value_parser = clap::value_parser!(u32).range(1..=100_000), conflicts_with_all = ["service", "vector", "pack", "at_follower", "production", "prost", "groups"])]
    pub(super) many_groups: Vec<u32>,

    /// Measure only openraft 0.10 and 0.9 with these numbers of groups, as --many-groups does, beside unary tonic on shared channels
    #[arg(long, value_name = "N,...", value_delimiter = ',', value_parser = clap::value_parser!(u32).range(1..=10_000), conflicts_with_all = ["service", "vector", "pack", "at_follower", "production", "prost", "groups"])]
    pub(super) openraft_groups: Vec<u32>,

    /// How many groups share the connections
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub(super) groups: u32,

    #[command(flatten)]
    distance: Distance,
}

impl Options {
    /// Returns the options of the service's load, if no option has chosen another one.
    pub(super) fn default_service(&self) -> Option<Self> {
        let is_default = self.proposers.is_empty()
            && !self.has_many_groups()
            && self.bytes == DEFAULT_BYTES
            && self.distance.is_loopback()
            && self.variations().next().is_none();
        is_default.then(|| Self { service: true, ..self.clone() })
    }

    pub(super) const fn has_many_groups(&self) -> bool {
        !self.many_groups.is_empty() || !self.openraft_groups.is_empty()
    }

    pub(super) fn proposers(&self) -> &[u16] {
        match &self.proposers[..] {
            [] if self.service => &[64],
            [] if self.has_many_groups() => &[256],
            [] => &[1, 16, 256],
            given => given,
        }
    }

    pub(super) fn pause(&self) -> Option<Duration> {
        self.service.then_some(SERVICE_PAUSE)
    }

    /// Returns whether raftwire also runs with packing, beside rivals without it.
    pub(super) const fn adds_packing(&self) -> bool {
        self.service && !self.pack
    }

    pub(super) fn distance(&self) -> Distance {
        let default = self.production.then_some(PRODUCTION_ROUND_TRIP_US);
        let default = default.or_else(|| self.service.then_some(SERVICE_ROUND_TRIP_US));
        Distance { round_trip_us: self.distance.round_trip_us.or(default), ..self.distance }
    }

    pub(super) const fn commands(&self) -> Commands {
        Commands {
            value_bytes: self.bytes,
            has_vector: self.vector,
            are_packed: self.pack,
            are_forwarded: self.at_follower,
            is_service: self.service,
        }
    }

    /// Returns whether this library runs on this network.
    pub(super) fn includes(&self, kind: Kind) -> bool {
        use Network::{
            BareSocket, Encoded, Json, Pipelined, PlainSocket, Postcard, Raftwire, Tonic,
            UnaryTonic,
        };
        let (network, missing): (_, &[Network]) = match kind {
            Kind::Openraft(it, _) if !self.prost && !self.vector => {
                (it, &[Pipelined, Postcard, Encoded])
            }
            Kind::Openraft09(it, _) if !self.prost => (it, &[Tonic, Json, BareSocket]),
            Kind::RaftRs(it) if !self.vector && !self.pack => {
                (it, &[Pipelined, Postcard, Encoded, Json])
            }
            Kind::ManyGroups(it @ (Raftwire | Tonic | Network::None), _) => (it, &[]),
            Kind::OpenraftGroups(it, _) | Kind::Openraft09Groups(it, _) => {
                return matches!(it, Raftwire | UnaryTonic);
            }
            Kind::Groups(_) => return self.variations().next().is_none(),
            _ => return false,
        };
        let is_useful = match network {
            // JSON carries only text, and a pack of openraft 0.10 is binary.
            Json if self.service => return !self.pack,
            _ if self.service => return matches!(network, Raftwire | UnaryTonic | PlainSocket),
            UnaryTonic => false,
            // The bare socket drops payloads, so it can carry neither packed nor forwarded commands.
            Json | BareSocket => !self.pack && !self.at_follower,
            Pipelined => !self.distance().is_loopback(),
            Network::None => self.distance().is_loopback() && !self.at_follower,
            _ => true,
        };
        is_useful && !missing.contains(&network)
    }

    /// Returns the name of a load in the report.
    pub(super) fn input(&self, proposers: u16) -> String {
        let mut input = format!("{proposers} proposer{}", if proposers == 1 { "" } else { "s" });
        if self.bytes != DEFAULT_BYTES {
            input += &format!(" of {}", self.bytes);
        }
        self.variations().fold(input, |input, name| format!("{input}, {name}"))
    }

    fn variations(&self) -> impl Iterator<Item = &'static str> {
        let all = [
            (self.service, "service"),
            (self.vector, "vector"),
            (self.pack, "packed"),
            (self.prost, "prost"),
            (self.at_follower, "at a follower"),
            (self.production, "TLS, fsync"),
        ];
        all.into_iter().filter_map(|(is_on, name)| is_on.then_some(name))
    }
}
