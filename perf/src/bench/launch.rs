//! Starts the cluster of one contender.
//!
//! A cluster has members, a data folder, and relays that simulate the [`Distance`] between the members.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use raftwire_relay::{Line, Relays};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::distance::Distance;
use super::error::{BenchError, TrialError};
use super::process::{Process, Url};
use super::scratch::Scratch;

/// A running cluster.
///
/// `M` is the type of its members: a server with etcd's flags, or a [`Process`] that reads requests from its standard input.
#[derive(Debug)]
pub(super) struct Launched<M> {
    pub(super) members: Vec<M>,
    /// The name of the load. It appears in error messages.
    pub(super) load: String,
    contender: String,
    /// This is `None` if the members connect directly.
    relays: Option<Relays>,
    // Dropped after the processes have ended.
    scratch: Option<Scratch>,
}

impl<M> Launched<M> {
    /// Starts the relays, and then calls `found` to start the members.
    ///
    /// If `folder` is set, the cluster gets a new data folder inside it.
    pub(super) fn start(
        contender: &str,
        load: &str,
        distance: Distance,
        folder: Option<&Path>,
        found: impl FnOnce(&mut Self) -> Result<(), TrialError>,
    ) -> Result<Self, BenchError> {
        let relays = (!distance.is_loopback()).then(|| start_relays(distance)).transpose();
        let mut launched = Self {
            members: Vec::new(),
            load: load.to_owned(),
            contender: contender.to_owned(),
            relays: relays.map_err(|source| BenchError::io("the relays", source))?,
            scratch: folder.map(Scratch::inside).transpose()?,
        };
        found(&mut launched).map_err(|fault| launched.failed(fault))?;
        Ok(launched)
    }

    /// Returns the cluster's folder. The path is empty for a cluster that keeps its data in memory.
    pub(super) fn folder(&self) -> &Path {
        self.scratch.as_ref().map_or_else(|| Path::new(""), Scratch::path)
    }

    /// Starts a relay for the member that listens at `own`, and returns its address. Without relays, returns `own`.
    pub(super) fn in_front_of(&self, own: SocketAddr) -> io::Result<SocketAddr> {
        self.relays.as_ref().map_or(Ok(own), |relays| relays.in_front_of(own))
    }

    pub(super) fn bypass_relays(&self, is_bypassed: bool) {
        self.relays.iter().for_each(|relays| relays.bypass(is_bypassed));
    }

    pub(super) fn relayed_bytes(&self) -> u64 {
        self.relays.as_ref().map_or(0, Relays::bytes)
    }

    /// Builds an error that names the contender and its load, and quotes the last lines of the members' logs.
    pub(super) fn failed(&self, fault: impl Into<TrialError>) -> BenchError {
        fault.into().of(&self.contender, &self.load, self.scratch.as_ref())
    }
}

/// The parameter `at` is the index of a process. Error messages count the members from 1.
impl Launched<Process> {
    /// Tells a process to start a node. Returns the URL that the other nodes must dial.
    ///
    /// The function `request` builds the request. Its argument is the URL of the node's relay, or `None` without relays.
    pub(super) fn start_node<T: Serialize>(
        &mut self,
        at: usize,
        request: impl FnOnce(Option<String>) -> T,
        time_max: Duration,
    ) -> Result<String, TrialError> {
        let port = self.relays.as_ref().map(|_| raftwire_relay::listen()).transpose()?;
        let advertised = port.as_ref().map(|(_, address)| format!("http://{address}"));
        let Url { url } = self.ask(at, "start", request(advertised.clone()), time_max)?;
        if let Some((relays, (listener, _))) = self.relays.as_ref().zip(port) {
            let own = url.strip_prefix("http://").and_then(|address| address.parse().ok());
            relays.serve(listener, own.ok_or_else(|| format!("cannot relay to the URL {url}"))?)?;
        }
        Ok(advertised.unwrap_or(url))
    }

    pub(super) fn ask<T: DeserializeOwned>(
        &mut self,
        at: usize,
        op: &str,
        body: impl Serialize,
        time_max: Duration,
    ) -> Result<T, String> {
        self.members[at].ask(op, body, time_max).map_err(|reason| named(at, &reason))
    }

    /// Sends a request to all processes, and then collects their answers.
    pub(super) fn ask_all<T: DeserializeOwned>(
        &mut self,
        op: &str,
        body: impl Serialize,
        time_max: Duration,
    ) -> Result<Vec<T>, String> {
        for (at, member) in self.members.iter_mut().enumerate() {
            member.send(op, &body).map_err(|reason| named(at, &reason))?;
        }
        let members = self.members.iter().enumerate();
        members.map(|(at, it)| it.receive(time_max).map_err(|reason| named(at, &reason))).collect()
    }

    pub(super) fn peak_bytes(&self) -> Vec<u64> {
        self.members.iter().map(Process::peak_memory_bytes).collect()
    }
}

fn named(at: usize, reason: &str) -> String {
    format!("member {}: {reason}", at + 1)
}

fn start_relays(distance: Distance) -> io::Result<Relays> {
    // Several clusters of seven members need more than the usual 1024 sockets.
    let maximum = getrlimit(Resource::Nofile).maximum;
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    let (round_trip, bits_per_s) = (distance.round_trip(), distance.bits_per_s);
    Relays::start(Line { round_trip, bits_per_s, ..Line::default() })
}
