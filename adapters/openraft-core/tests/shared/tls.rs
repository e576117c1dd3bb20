//! TLS is never silently off.

use super::cluster::{MINUTE, bind, group, settings, was_dialed};
use super::lines::Lines;
use crate::adapter::tls::{Tls, TlsConfig};
use crate::adapter::{ErrorKind, GroupId, Host, Serde};
use crate::{Network, RaftNetwork as _};
use openraft::network::RPCOption;
use openraft::raft::VoteRequest;
use openraft::{BasicNode, RaftNetworkFactory, Vote};
use std::net::TcpListener;
use tempfile::TempDir;

/// Returns settings that trust only their own certificate.
pub(super) fn trusting_itself(folder: &TempDir) -> TlsConfig {
    let mut config = TlsConfig::self_signed(folder.path(), &["127.0.0.1"], 1).unwrap();
    (config.ca, config.check_servers) = (Some(config.certificate.certificate.clone()), true);
    config
}

#[tokio::test]
async fn an_address_without_a_scheme_has_the_tls_of_the_host() {
    let folder = TempDir::new().unwrap();
    let tls = Tls::new(trusting_itself(&folder)).unwrap();
    let hosts = [0, 1].map(|id| bind(settings(id).tls(tls.clone())));
    assert!(hosts[0].url().is_tls());
    let nodes = group(&hosts, 0, 0).await;
    nodes[1].put("color", "blue").await;
    assert_eq!(nodes[1].get("color").await.unwrap(), "blue");
}

#[tokio::test]
async fn an_address_whose_scheme_does_not_fit_the_host_is_never_dialed() {
    let folder = TempDir::new().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let with_tls = settings(1).tls(Tls::new(trusting_itself(&folder)).unwrap());
    for (settings, scheme) in [(with_tls, "http"), (settings(1), "https")] {
        let url = format!("{scheme}://{}", listener.local_addr().unwrap());
        let error = Host::bind(settings.clone().address(&url), "127.0.0.1:0").unwrap_err();
        assert!(error.to_string().contains(&url), "{error}");

        Lines::collect();
        let host = bind(settings);
        let mut network: Network = host.network_with(GroupId(0), Serde);
        let mut client = network.new_client(2, &BasicNode::new(&url)).await;
        let vote = client.vote(VoteRequest::new(Vote::new(4, 1), None), RPCOption::new(MINUTE));
        let added = host.add_node(&3u64, &url).unwrap_err();
        assert_eq!(added.kind(), ErrorKind::Address);
        for (error, node) in
            [(vote.await.unwrap_err().to_string(), "node 2"), (added.to_string(), "node 3")]
        {
            assert!(error.contains(node) && error.contains(&url), "{error}");
        }
        let warnings = Lines::count("cannot use the address of a node peer=2 ", &url);
        assert_eq!(warnings, 1, "{}", Lines::text());
    }
    assert!(!was_dialed(&listener));
}

#[tokio::test]
async fn a_host_refuses_tls_that_trusts_nobody() {
    let folder = TempDir::new().unwrap();
    let mut config = trusting_itself(&folder);
    config.ca = None;
    let error = Host::bind(settings(1).tls(Tls::new(config).unwrap()), "127.0.0.1:0").unwrap_err();
    assert!(error.to_string().contains("TlsConfig::ca"), "{error}");
}
