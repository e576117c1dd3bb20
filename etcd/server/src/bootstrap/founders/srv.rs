//! Finds the members in the SRV records of a domain. Each record is a member.
//!
//! Source: etcd `client/pkg/srv/srv.go`.

use super::{Founders, FoundersError, dns, hosts};
use crate::config::Config;
use raftwire::transport::PeerUrl;
use tracing::{info, warn};

pub(super) async fn find(config: &Config, domain: &str) -> Result<Founders, FoundersError> {
    let resolver = dns::resolver().map_err(|error| FoundersError::Srv(error.to_string()))?;
    let suffix = config.founding.discovery_srv_name.as_ref().map(|name| format!("-{name}"));
    let (mut founders, mut results) = (Founders::default(), Vec::new());
    for (scheme, service) in [("https", "etcd-server-ssl"), ("http", "etcd-server")] {
        let name = format!("_{service}{}._tcp.{domain}", suffix.as_deref().unwrap_or_default());
        let records = resolver.srv(&name).await;
        results.push(match &records {
            Ok(records) => format!("{name:?} has {} records", records.len()),
            Err(error) => format!("{name:?} is unknown ({error})"),
        });
        for (host, port) in records.unwrap_or_default() {
            let text = format!("{scheme}://{host}:{port}");
            match add(&mut founders, &text, &config.initial_advertise_peer_urls).await {
                Ok(()) => info!(node = text, "got bootstrap from DNS for etcd-server"),
                Err(why) => warn!(node = text, "skipped an SRV record: {why}"),
            }
        }
    }
    if founders.own.is_empty() {
        return Err(FoundersError::Srv(format!(
            "no record has the scheme, the host and the port of --initial-advertise-peer-urls. {}",
            results.join(", and ")
        )));
    }
    // Whoever can forge an answer could name a host of their own, with a certificate of a public CA.
    let trusts_system =
        config.tls.peer_cert_file.is_some() && config.tls.peer_trusted_ca_file.is_none();
    if trusts_system && founders.others.iter().flatten().any(PeerUrl::is_tls) {
        return Err(FoundersError::Srv(
            "members with https need --peer-trusted-ca-file".to_owned(),
        ));
    }
    Ok(founders)
}

/// Adds a record. As in etcd, one whose host is unknown does not count.
async fn add(
    founders: &mut Founders,
    text: &str,
    advertised: &[PeerUrl],
) -> Result<(), Box<dyn std::error::Error>> {
    let url: PeerUrl = text.parse()?;
    hosts::resolve(&url).await?;
    let mut same = Vec::new();
    for own in advertised {
        if hosts::is_same_socket(own, &url).await? {
            same.push(own);
        }
    }
    if same.is_empty() {
        // An SRV record has no name for its member, so etcd uses the position as the name.
        founders.names.push(founders.others.len().to_string());
        founders.others.push(vec![url]);
    } else if same.iter().any(|own| own.is_tls() == url.is_tls()) {
        founders.own.push(url);
    } else {
        return Err("this member has another scheme at this address".into());
    }
    Ok(())
}
