//! Finds all host names of an address, as Go does. The resolver of the system returns only the first.
//!
//! A line of the hosts file may have several names. In Kubernetes, DNS has a name for each service that selects a pod.

use super::files;
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_rustls::rustls::crypto::SecureRandom;

const PORT: u16 = 53;
/// The bit in the third byte of an answer which says that it has not fit into a datagram.
const TRUNCATED: u8 = 0x02;
/// How long a name server gets at most. Three of them then fit into the time of a handshake.
const ANSWER_SECONDS_MAX: u32 = 3;

/// Returns whether one of the names of an address is wanted. A lookup that fails finds no name.
pub(super) async fn has_name(
    address: IpAddr,
    is_wanted: impl Fn(&str) -> bool,
    random: &'static dyn SecureRandom,
) -> bool {
    let listed = listed_names(&String::from_utf8_lossy(&read("/etc/hosts").await), address);
    if listed.iter().any(|name| is_wanted(name)) {
        return true;
    }
    // The system knows whether it uses DNS at all. If it has answered from the hosts file, Go does not ask DNS either.
    let first = match spawn_blocking(move || dns_lookup::lookup_addr(&address)).await {
        Ok(Ok(first)) if first.parse::<IpAddr>().is_err() && !listed.contains(&first) => first,
        _ => return false,
    };
    is_wanted(&first)
        || ask_all(address, random).await.is_some_and(|all| all.iter().any(|it| is_wanted(it)))
}

/// Reads a file of the system. One that is missing counts as empty.
async fn read(path: &'static str) -> Vec<u8> {
    let contents = spawn_blocking(move || files::read(path.as_ref())).await;
    contents.ok().and_then(Result::ok).unwrap_or_default()
}

/// Returns the names that a hosts file has for an address.
fn listed_names(hosts: &str, address: IpAddr) -> Vec<String> {
    let lines = hosts.lines().filter_map(|line| {
        let mut words = line.split('#').next()?.split_ascii_whitespace();
        (words.next()?.parse::<IpAddr>().ok()?.to_canonical() == address).then_some(words)
    });
    lines.flatten().map(str::to_owned).collect()
}

/// Returns the PTR records of the first name server that answers.
async fn ask_all(address: IpAddr, random: &dyn SecureRandom) -> Option<Vec<String>> {
    let (system, _) = resolv_conf::Config::parse_with_errors(&read("/etc/resolv.conf").await);
    // An id that nobody can guess makes it hard to forge an answer.
    let (mut id, name) = ([0; 2], reverse_name(address));
    random.fill(&mut id).ok()?;
    let mut query = Packet::new_query(u16::from_be_bytes(id));
    query.set_flags(PacketFlag::RECURSION_DESIRED);
    let name = Name::new(&name).ok()?;
    query.questions.push(Question::new(name, TYPE::PTR.into(), CLASS::IN.into(), false));
    let query = query.build_bytes_vec().ok()?;
    let time_max = Duration::from_secs(system.timeout.clamp(1, ANSWER_SECONDS_MAX).into());
    for server in system.get_nameservers_or_local() {
        let server = SocketAddr::new(server.into(), PORT);
        if let Ok(Ok(answer)) = timeout(time_max, ask(server, &query, system.use_vc)).await
            && let Ok(answer) = Packet::parse(&answer)
            && matches!(answer.rcode(), RCODE::NoError | RCODE::NameError)
        {
            let names = answer.answers.iter().filter_map(|record| match &record.rdata {
                RData::PTR(name) => Some(name.0.to_string()),
                _ => None,
            });
            return Some(names.collect());
        }
    }
    None
}

/// Returns the name under which DNS has the PTR records of an address.
fn reverse_name(address: IpAddr) -> String {
    match address {
        IpAddr::V4(it) => {
            format!("{}.in-addr.arpa", Ipv4Addr::from_bits(it.to_bits().swap_bytes()))
        }
        IpAddr::V6(it) => {
            let digits = format!("{:032x}", it.to_bits());
            digits.chars().rev().flat_map(|digit| [digit, '.']).chain("ip6.arpa".chars()).collect()
        }
    }
}

/// Returns the answer to a query. It uses TCP if the answer is too long for a datagram.
async fn ask(server: SocketAddr, query: &[u8], only_tcp: bool) -> io::Result<Vec<u8>> {
    if !only_tcp {
        let any: IpAddr = if server.is_ipv4() {
            Ipv4Addr::UNSPECIFIED.into()
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        };
        let socket = UdpSocket::bind((any, 0)).await?;
        socket.connect(server).await?;
        socket.send(query).await?;
        let mut answer = Vec::with_capacity(u16::MAX.into());
        while answer.get(..2) != query.get(..2) {
            answer.clear();
            socket.recv_buf(&mut answer).await?;
        }
        if answer.get(2).is_some_and(|flags| flags & TRUNCATED == 0) {
            return Ok(answer);
        }
    }
    let mut socket = TcpStream::connect(server).await?;
    let length = u16::try_from(query.len()).map_err(io::Error::other)?;
    socket.write_all(&[&length.to_be_bytes(), query].concat()).await?;
    let mut answer = vec![0; socket.read_u16().await?.into()];
    socket.read_exact(&mut answer).await?;
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_each_name_of_each_line_of_the_hosts_file() {
        let hosts =
            "# 10.0.0.1 no\n10.0.0.1\ta a.test#no\r\n10.0.0.11 no\nnonsense\n\n ::ffff:10.0.0.1 b";
        assert_eq!(listed_names(hosts, [10, 0, 0, 1].into()), ["a", "a.test", "b"]);
    }
}
