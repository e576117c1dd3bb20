//! Founders find each other in the DNS, or at another cluster.

use super::{command, host, member_id, port, serve};
use crate::gateway::errors::add_root;
use crate::gateway::web::Web;
use raftwire_memberkit::{Process, Site, wait};
use raftwire_testkit::authority::Authority;
use raftwire_testkit::port::ReservedPort;
use simple_dns::rdata::{RData, SRV};
use simple_dns::{CLASS, Name, Packet, PacketFlag, RCODE, ResourceRecord};
use std::net::SocketAddr;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, UdpSocket};
use tokio::task::JoinSet;

/// Starts a name server with one service on 127.0.0.1. Its records come only over TCP.
async fn name_server(service: &'static str, ports: Vec<u16>) -> (SocketAddr, JoinSet<()>) {
    let (tcp, udp) = loop {
        let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
        if let Ok(udp) = UdpSocket::bind(tcp.local_addr().unwrap()).await {
            break (tcp, udp);
        }
    };
    let (address, mut tasks) = (tcp.local_addr().unwrap(), JoinSet::new());
    tasks.spawn(async move {
        let mut buffer = [0; 512];
        while let Ok((length, from)) = udp.recv_from(&mut buffer).await {
            let mut reply = Packet::parse(&buffer[..length]).unwrap().into_reply();
            // An answer to another question comes first.
            let stray = Packet::new_reply(!reply.id()).build_bytes_vec().unwrap();
            udp.send_to(&stray, from).await.unwrap();
            match reply.questions[0].qname.to_string() == service {
                true => reply.set_flags(PacketFlag::TRUNCATION),
                false => *reply.rcode_mut() = RCODE::NameError,
            }
            udp.send_to(&reply.build_bytes_vec().unwrap(), from).await.unwrap();
        }
    });
    tasks.spawn(async move {
        while let Ok((mut socket, _)) = tcp.accept().await {
            let mut query = vec![0; socket.read_u16().await.unwrap().into()];
            socket.read_exact(&mut query).await.unwrap();
            let mut reply = Packet::parse(&query).unwrap().into_reply();
            for &port in &ports {
                let srv =
                    SRV { priority: 0, weight: 0, port, target: Name::new_unchecked("localhost") };
                let name = Name::new_unchecked(service);
                reply.answers.push(ResourceRecord::new(name, CLASS::IN, 0, RData::SRV(srv)));
            }
            let reply = reply.build_bytes_vec_compressed().unwrap();
            socket.write_u16(reply.len().try_into().unwrap()).await.unwrap();
            socket.write_all(&reply).await.unwrap();
        }
    });
    (address, tasks)
}

#[test]
fn founders_find_each_other_in_srv_records() {
    let (hosts, stranger) = ([host(), host()], host());
    let ports = hosts.iter().map(|host| port(&host.peer_address)).collect();
    let (server, _tasks) = wait(name_server("_etcd-server-blue._tcp.etcd.test", ports));
    let start = |host: &Site| {
        let mut command =
            command(host, &["--discovery-srv=etcd.test", "--discovery-srv-name=blue"]);
        Process::new(command.env("RAFTWIRE_DNS_SERVERS", server.to_string()))
    };
    let _members = hosts.each_ref().map(start).map(Process::ready);
    let urls: Vec<_> =
        hosts[0].members(true).into_iter().flat_map(|member| member.peer_urls).collect();
    let is_listed = |host: &Site| urls.contains(&host.peer_url().replace("127.0.0.1", "localhost"));
    assert!(urls.len() == 2 && hosts.iter().all(is_listed), "{urls:?}");
    start(&stranger).fails("no record has the scheme, the host and the port");
}

#[test]
fn the_first_members_that_register_found_the_cluster() {
    let (service, dead, secure) = (host(), ReservedPort::new(), ReservedPort::new());
    let authority = Authority::new();
    let files = authority.issue("service", &["127.0.0.1"]).certificate;
    let (plain, secure) = (service.client_address.clone(), format!("https://{}", secure.address()));
    let mut secured = command(&service, &[]);
    secured.arg("--cert-file").arg(files.certificate).arg("--key-file").arg(files.key);
    secured.arg(format!("--listen-client-urls=http://{plain},{secure}"));
    let _service = Process::new(&mut secured).ready();
    let start = |host: &Site, endpoints: &str, more: &[&str]| {
        let mut command =
            command(host, &["--discovery-token=t0ken", "--discovery-endpoints", endpoints]);
        Process::new(command.args(more))
    };
    let [a, b, late] = [host(), host(), host()];
    start(&a, &plain, &[]).fails("size key not found");
    service.put("/_etcd/registry/t0ken/_config/size", "2");

    // A CA that has not signed the certificate of the service.
    let other = Authority::new();
    let [wrong, right] = [&other, &authority]
        .map(|authority| format!("--discovery-cacert={}", authority.path("ca.crt").display()));
    start(&late, &secure, &[&wrong]).wait_for_log("invalid peer certificate");

    let first = start(&a, &format!("{},{plain}", dead.address()), &[]);
    first.wait_for_log("waiting for peers");
    let second = start(&b, &secure, &[&right]).ready();
    let first = first.ready();
    let mut ids = [&a, &b].map(|host| member_id(&[host.peer_url().parse().unwrap()], "t0ken").0);
    ids.sort_unstable();
    assert_eq!(a.members(true).iter().map(|member| member.id).collect::<Vec<_>>(), ids);
    let full = start(&late, &plain, &[]).fails("cluster is full");
    for log in [first.log(), second.log(), full] {
        assert!(!log.contains("t0ken"), "{log}");
    }
}

#[test]
fn logs_in_at_the_discovery_service_and_logs_no_password() {
    let (service, host) = (host(), host());
    let _service = serve(&service, &["--bcrypt-cost=4"]);
    service.put("/_etcd/registry/t/_config/size", "1");
    add_root(&Web::of(&service), "s3same");
    let start = |flags: &[&str]| {
        let mut command = command(&host, &["--discovery-token=t", "--log-level=debug"]);
        command.arg(format!("--discovery-endpoints={}", service.client_address));
        Process::new(command.args(flags))
    };
    for log in [
        start(&[]).fails("user name is empty"),
        start(&["--discovery-user=root:s3same-not"]).fails("authentication failed"),
        start(&["--discovery-user=root", "--discovery-password=s3same"]).ready().log(),
    ] {
        assert!(!log.contains("s3same"), "{log}");
    }
}
