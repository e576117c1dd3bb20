//! The options of `bench embed`, and which contenders run with them.

use std::path::PathBuf;

use raftwire_embedded::{Commands, Kind, Network, VALUE_BYTES_MAX};

use crate::bench::distance::Distance;

const PRODUCTION_ROUND_TRIP_US: u64 = 1000;

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Options of embed")]
pub(crate) struct Options {
    /// How many values are on their way at a time
    #[arg(long, value_name = "N,...", value_delimiter = ',', default_value = "1,16,256", value_parser = clap::value_parser!(u16).range(1..=4096))]
    pub(super) proposers: Vec<u16>,

    /// The length of a value, in bytes
    #[arg(long, value_name = "N", default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..=i64::from(VALUE_BYTES_MAX)))]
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

    /// A folder on a disk for the logs of --production [default: as for `bench commit`]
    #[arg(long, value_name = "DIR", requires = "production")]
    pub(super) disk: Option<PathBuf>,

    /// Measure only raft-rs, with the codec prost. This needs a checkout, and protoc
    #[arg(long, conflicts_with_all = ["vector", "pack"])]
    pub(super) prost: bool,

    /// How many groups share the connections
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub(super) groups: u32,

    #[command(flatten)]
    distance: Distance,
}

impl Options {
    pub(super) fn distance(&self) -> Distance {
        let default = self.production.then_some(PRODUCTION_ROUND_TRIP_US);
        Distance { round_trip_us: self.distance.round_trip_us.or(default), ..self.distance }
    }

    pub(super) const fn commands(&self) -> Commands {
        Commands {
            value_bytes: self.bytes,
            has_vector: self.vector,
            are_packed: self.pack,
            are_forwarded: self.at_follower,
        }
    }

    /// Returns whether this library runs on this network.
    pub(super) fn includes(&self, kind: Kind) -> bool {
        use Network::{BareSocket, Json, Pipelined, Postcard, Tonic};
        let (network, missing): (_, &[Network]) = match kind {
            Kind::Openraft(it, _) if !self.prost && !self.vector => (it, &[Pipelined, Postcard]),
            Kind::Openraft09(it, _) if !self.prost => (it, &[Tonic, Json, BareSocket]),
            Kind::RaftRs(it) if !self.vector && !self.pack => (it, &[Pipelined, Postcard, Json]),
            Kind::Groups(_) => return self.variations().next().is_none(),
            _ => return false,
        };
        let is_useful = match network {
            // JSON carries only text, and the bare socket drops payloads. So neither can carry packed or forwarded commands.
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
        if self.bytes != 256 {
            input += &format!(" of {}", self.bytes);
        }
        self.variations().fold(input, |input, name| format!("{input}, {name}"))
    }

    fn variations(&self) -> impl Iterator<Item = &'static str> {
        let all = [
            (self.vector, "vector"),
            (self.pack, "packed"),
            (self.prost, "prost"),
            (self.at_follower, "at a follower"),
            (self.production, "TLS, fsync"),
        ];
        all.into_iter().filter_map(|(is_on, name)| is_on.then_some(name))
    }
}
