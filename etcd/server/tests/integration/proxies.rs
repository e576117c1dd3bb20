//! Members with `HTTP_PROXY` or `HTTPS_PROXY`.

#![cfg(target_os = "linux")]

use raftwire::tls::Tls;
use raftwire::transport::{BoxSocket, Dial, DialFuture, PeerUrl};
use raftwire_etcd::messages::*;
use raftwire_memberkit::{Program, Site, lead, learner_request, tls_flags, wait};
use raftwire_testkit::authority::Authority;
use raftwire_testkit::http_proxy::{HttpProxy, LOGIN, Mode};
use rustix::process::Signal;
use std::net::SocketAddr;
use tokio::net::{TcpListener, TcpStream};

/// Where members listen that only the proxy reaches.
const HIDDEN: &str = "127.0.0.2";

/// The proxy's network, in which each host is [`HIDDEN`].
struct Loopback;

impl Dial for Loopback {
    fn dial(&self, url: &PeerUrl) -> DialFuture {
        let connecting = TcpStream::connect((HIDDEN, url.port()));
        Box::pin(async {
            let socket = connecting.await?;
            socket.set_nodelay(true).map(|()| Box::new(socket) as BoxSocket)
        })
    }
}

fn start_proxy(mode: Mode) -> (HttpProxy, SocketAddr) {
    start_proxy_at("127.0.0.1:0", mode, None)
}

fn start_proxy_at(address: &str, mode: Mode, tls: Option<Tls>) -> (HttpProxy, SocketAddr) {
    let proxy = HttpProxy::new(Loopback, mode);
    wait(async {
        let (listener, serving) = (TcpListener::bind(address).await.unwrap(), proxy.clone());
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let _ = socket.set_nodelay(true);
                let (serving, tls) = (serving.clone(), tls.clone());
                tokio::spawn(async move {
                    match tls {
                        Some(tls) => serving.serve(Box::new(tls.accept(socket, None).await?)).await,
                        None => serving.serve(Box::new(socket)).await,
                    }
                });
            }
        });
        (proxy, address)
    })
}

/// Returns two founders and a third site, with their advertised URLs. They listen at `host`.
///
/// The URLs have the host `0.0.0.0`. That is no loopback address, so it may get a proxy. A direct dial leads to `127.0.0.1`.
fn sites(
    scheme: &str,
    host: &str,
    variables: &[String],
    flags: &[String],
) -> ([Site; 3], [String; 3]) {
    let mut sites = ["a", "b", "c"].map(Site::new);
    let urls = sites
        .each_ref()
        .map(|it| it.peer_address.replace("127.0.0.1", &format!("{scheme}://0.0.0.0")));
    for (at, site) in sites.iter_mut().enumerate() {
        let members = ["a", "b", "c"].iter().zip(&urls).take(at.max(1) + 1);
        let members: Vec<_> = members.map(|(name, url)| format!("{name}={url}")).collect();
        let address = site.peer_address.replace("127.0.0.1", host);
        site.flags.extend([
            format!("--listen-peer-urls={scheme}://{address}"),
            format!("--initial-advertise-peer-urls={}", urls[at]),
            format!("--initial-cluster={}", members.join(",")),
            format!("--initial-cluster-state={}", if at < 2 { "new" } else { "existing" }),
        ]);
        site.flags.extend_from_slice(flags);
        let unset = ["env", "NO_PROXY=", "no_proxy=", "HTTP_PROXY=", "HTTPS_PROXY="];
        site.wrapper = unset.map(Into::into).into();
        site.wrapper.extend(variables.iter().map(Into::into));
    }
    (sites, urls)
}

/// Founds a cluster, and uses each kind of request between members.
fn works_fully(sites: &mut [Site; 3], third_url: &str, programs: [Program; 3]) {
    for (site, program) in sites.iter_mut().zip(programs).take(2) {
        site.flags.extend(["--snapshot-count=5".into(), "--snapshot-catchup-entries=1".into()]);
        site.start(program);
    }
    lead(&sites[..2], &sites[0]);
    let [_, follower, _] = &*sites;
    follower.put("key", vec![7; 1_400_000]);
    (0..12).for_each(|_| follower.put("key", vec![7; 10]));

    let grant = LeaseGrantRequest { id: 0, ttl: 600 };
    let id = follower.ask::<LeaseGrantResponse>("Lease/LeaseGrant", &grant).id;
    for (id, is_known) in [(id, true), (id + 1, false)] {
        let request = LeaseTimeToLiveRequest { id, keys: false };
        let lease: LeaseTimeToLiveResponse = follower.ask("Lease/LeaseTimeToLive", &request);
        assert_eq!(lease.ttl > 0, is_known);
        let renewed: LeaseKeepAliveResponse =
            follower.ask("Lease/LeaseKeepAlive", &LeaseKeepAliveRequest { id });
        assert_eq!(renewed.ttl, if is_known { 600 } else { 0 });
    }

    // The new member asks for the list of members, and gets a snapshot.
    follower.ask::<()>("Cluster/MemberAdd", &learner_request(third_url));
    (0..12).for_each(|_| follower.put("key", vec![7; 10]));
    sites[2].start(programs[2]);
    let id = sites[2].id();
    sites[1].ask::<()>("Cluster/MemberPromote", &MemberIdRequest { id });
    sites[0].end(Signal::KILL);
    sites[2].put("key", vec![7; 10]);
}

#[test]
fn members_that_only_a_proxy_reaches_work_fully() {
    let (proxy, address) = start_proxy(Mode::Closes);
    let variables = [format!("http_proxy={LOGIN}@{address}")];
    let (mut sites, urls) = sites("http", HIDDEN, &variables, &[]);
    // A firewall answers each direct dial.
    for site in &sites {
        start_proxy_at(&site.peer_address, Mode::Answers(403), None);
    }
    works_fully(&mut sites, &urls[2], [Program::Raftwire; 3]);
    let requests = proxy.requests();
    for path in ["/raft", "/raft/snapshot", "/members", "/raftwire/leases", "/leases/internal"] {
        assert!(requests.iter().any(|it| it.ends_with(path)), "{path}");
    }
    let log = sites[1].log();
    assert!(!log.contains("ann:") && !log.contains("YW5u"));
}

#[test]
fn tls_between_members_passes_through_a_tunnel() {
    let authority = Authority::new();
    authority.issue("member", &["0.0.0.0", "127.0.0.1"]);
    let flags = tls_flags(&authority, "peer-", "member");
    let of_proxy = Tls::new(authority.issue("proxy", &["127.0.0.1"])).unwrap();
    for (scheme, tls) in [("http", None), ("https", Some(of_proxy))] {
        let (proxy, address) = start_proxy_at("127.0.0.1:0", Mode::Forwards, tls);
        let variables = [format!("HTTPS_PROXY={scheme}://{LOGIN}@{address}")];
        let (mut sites, urls) = sites("https", HIDDEN, &variables, &flags);
        works_fully(&mut sites, &urls[2], [Program::Raftwire; 3]);
        assert!(proxy.requests().iter().all(|it| it.starts_with("CONNECT 0.0.0.0:")));
    }
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS"]
fn members_of_etcd_work_with_ours_through_a_proxy() {
    let (etcd, ours) = (Program::Etcd("3.6"), Program::Raftwire);
    for programs in [[etcd, ours, ours], [ours, etcd, etcd]] {
        let (_, address) = start_proxy(Mode::Forwards);
        let variables = [format!("HTTP_PROXY={LOGIN}@{address}")];
        let (mut sites, urls) = sites("http", HIDDEN, &variables, &[]);
        works_fully(&mut sites, &urls[2], programs);
    }
}

#[test]
fn members_in_no_proxy_do_not_use_the_proxy() {
    let (proxy, address) = start_proxy(Mode::Hangs);
    let variables = [
        format!("HTTP_PROXY={address}"),
        format!("HTTPS_PROXY=ftp://{LOGIN}@a"),
        "NO_PROXY=0.0.0.0".into(),
    ];
    let (sites, _) = sites("http", "127.0.0.1", &variables, &[]);
    sites[..2].iter().for_each(|site| site.start(Program::Raftwire));
    sites[1].put("key", vec![7; 10]);
    sites[0].end(Signal::KILL);
    assert_eq!(proxy.requests(), [""; 0]);
    assert!(sites[0].log().contains("ignored HTTPS_PROXY: a proxy with ftp:// is not supported"));
}
