//! The members that a member without a log begins with.
//!
//! ```text
//! hosts      compares addresses, of which one may have the host's name
//! dns        asks name servers for SRV records
//! srv        --discovery-srv
//! grpc       a client of another cluster
//! registry   --discovery-endpoints
//! ```

mod dns;
mod grpc;
pub(super) mod hosts;
mod registry;
mod srv;

use super::roll_call;
use crate::config::{ClusterState, Config, shown};
use raftwire::tls::TlsError;
use raftwire::transport::{PeerUrl, UrlError};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use thiserror::Error;

/// Why the founders are unknown. No text has a password or the token.
#[derive(Debug, Error)]
pub(super) enum FoundersError {
    #[error("{0}")]
    Flags(&'static str),
    #[error(
        "multiple discovery or bootstrap flags are set: {0}. Choose one of --initial-cluster, \
        --discovery-endpoints and --discovery-srv"
    )]
    Several(String),
    #[error("{origin} has no member {name}{why}")]
    NotListed { origin: String, name: String, why: String },
    #[error(
        "two founders have the address {url}: {names}. List each address once, and give each member \
        its own host or port"
    )]
    Duplicate { url: PeerUrl, names: String },
    #[error(
        "no member of --initial-cluster answers: it has only this one. With --initial-cluster-state \
        existing, the list needs a member that runs: copy the one that `etcdctl member add` has printed. \
        Only to found a new cluster, write --initial-cluster-state new"
    )]
    NobodyToJoin,
    #[error("cannot compare the addresses of this member: {0}")]
    Resolve(#[from] hosts::Unresolved),
    #[error("cannot use --discovery-srv: {0}")]
    Srv(String),
    #[error(
        "--discovery-endpoints has an invalid address in {0}: {1}. Write each one as HOST:PORT or \
        https://HOST:PORT, and a user as --discovery-user"
    )]
    Endpoint(String, UrlError),
    #[error("cannot use TLS for the discovery service: {0}")]
    Tls(#[from] TlsError),
    #[error(
        "the discovery service refuses this member: {0:?}. Check --discovery-user, its password \
        and its roles"
    )]
    Refused(String),
    #[error("discovery: {0}")]
    Registry(&'static str),
}

/// The addresses of each member.
#[derive(Debug, Default)]
pub(super) struct Founders {
    /// The addresses of this member, as the others know them. Empty if it is not listed.
    pub(super) own: Vec<PeerUrl>,
    pub(super) others: Vec<Vec<PeerUrl>>,
    /// The names of the others, in the same order.
    pub(super) names: Vec<String>,
}

/// Checks the flags against each other. Uses no network, and writes nothing.
pub(super) fn check_flags(config: &Config) -> Result<(), FoundersError> {
    let registry = &config.founding.registry;
    let has_registry = !registry.endpoints.is_empty();
    let ways = [
        ("initial-cluster", !config.initial_cluster.is_empty()),
        ("discovery-srv", config.founding.discovery_srv.is_some()),
        ("discovery-endpoints", has_registry),
    ];
    let set: Vec<_> =
        ways.iter().filter(|way| way.1).map(|(flag, _)| config.origin(flag)).collect();
    if set.len() > 1 {
        return Err(FoundersError::Several(set.join(" and ")));
    }
    if has_registry != registry.token.is_some() {
        let text = "both --discovery-token and --discovery-endpoints must be set";
        return Err(FoundersError::Flags(text));
    }
    grpc::endpoints(registry).map(drop)
}

/// Returns the token that keeps clusters with the same addresses apart.
pub(super) fn token(config: &Config) -> &str {
    config.founding.registry.token.as_ref().map_or(&config.initial_cluster_token, |token| &token.0)
}

/// Says which setting has the token, and its value unless that is a secret.
pub(super) fn shown_token(config: &Config) -> String {
    match config.founding.registry.token {
        Some(_) => format!("{} has it", config.origin("discovery-token")),
        None => format!("{} is {}", config.origin("initial-cluster-token"), shown(token(config))),
    }
}

impl Founders {
    /// Finds the members by the flags, in the DNS, or at the discovery service.
    pub(super) async fn find(config: &Config) -> Result<Self, FoundersError> {
        let founders = if let Some(domain) = &config.founding.discovery_srv {
            srv::find(config, domain).await?
        } else if config.founding.registry.endpoints.is_empty() {
            Self::listed(config)
        } else {
            registry::register(config).await?
        };
        founders.checked(config, hosts::PATIENCE).await
    }

    /// Tests what [`find`](Self::find) would do, without registering this member anywhere.
    ///
    /// A certificate for the discovery service is generated in `scratch`.
    pub(super) async fn check(
        config: &Config,
        scratch: Option<&Path>,
    ) -> Result<(), FoundersError> {
        let founders = if let Some(domain) = &config.founding.discovery_srv {
            srv::find(config, domain).await?
        } else if config.founding.registry.endpoints.is_empty() {
            Self::listed(config)
        } else {
            registry::check(config)?;
            let client = scratch.map(|folder| grpc::Client::new(&config.founding.registry, folder));
            return client.transpose().map(drop);
        };
        founders.checked(config, Duration::ZERO).await.map(drop)
    }

    /// Returns the members of `--initial-cluster`.
    fn listed(config: &Config) -> Self {
        if config.initial_cluster.is_empty() {
            return Self { own: config.initial_advertise_peer_urls.clone(), ..Self::default() };
        }
        let mut named: BTreeMap<&str, Vec<PeerUrl>> = BTreeMap::new();
        for (name, url) in &config.initial_cluster {
            named.entry(name).or_default().push(url.clone());
        }
        let own = named.remove(&*config.name).unwrap_or_default();
        let names = named.keys().map(ToString::to_string).collect();
        Self { own, others: named.into_values().collect(), names }
    }

    /// Fails unless these members can found a cluster. A member that joins one asks it for its members.
    async fn checked(self, config: &Config, patience: Duration) -> Result<Self, FoundersError> {
        let (advertised, own) = (&config.initial_advertise_peer_urls, [self.own.clone()]);
        if config.initial_cluster_state == ClusterState::Existing {
            let has_other =
                self.others.iter().chain(&own).flatten().any(|url| !advertised.contains(url));
            return if has_other { Ok(self) } else { Err(FoundersError::NobodyToJoin) };
        }
        if hosts::position(&own, &[advertised], patience).await?.is_none() {
            return Err(self.not_listed(config));
        }
        let mut seen = BTreeMap::new();
        let members = self.names.iter().zip(&self.others).chain([(&config.name, &self.own)]);
        for (name, url) in members.flat_map(|(name, urls)| urls.iter().map(move |url| (name, url)))
        {
            if let Some(other) = seen.insert(url, name) {
                let names = format!("{} and {}", shown(other), shown(name));
                return Err(FoundersError::Duplicate { url: url.clone(), names });
            }
        }
        Ok(self)
    }

    fn not_listed(&self, config: &Config) -> FoundersError {
        let advertised = &config.initial_advertise_peer_urls;
        let why = if self.own.is_empty() {
            let names = self.names.iter().map(|name| shown(name)).collect::<Vec<_>>().join(", ");
            let wanted = advertised.iter().map(|url| format!("{}={url}", config.name));
            let (origin, wanted) = (config.origin("name"), shown(&roll_call::shown(wanted)));
            format!(
                ", which is the value of {origin}. Its members are {names}. Set --name to one of \
                them, or add {wanted} to the list"
            )
        } else {
            let (listed, advertised) = (roll_call::shown(&self.own), roll_call::shown(advertised));
            let origin = config.origin("initial-advertise-peer-urls");
            format!(
                " with the addresses of {origin}. It lists {listed} for that name, and the member \
                advertises {advertised}. Write the same URLs in both"
            )
        };
        let (origin, name) = (config.origin("initial-cluster"), shown(&config.name));
        FoundersError::NotListed { origin, name, why }
    }
}
