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
/// The question follows a header of this length.
const HEADER_BYTES: usize = 12;
/// Flags in the third byte of the header. A truncated answer did not fit into a datagram.
const RESPONSE: u8 = 0x80;
const TRUNCATED: u8 = 0x02;
/// Go and the system ignore further name servers.
const SERVERS_MAX: usize = 3;
/// How long a name server gets at most. All of them then fit into the time of a handshake.
const ANSWER_SECONDS_MAX: u32 = 3;

/// When the hosts file is consulted.
#[derive(Debug, PartialEq)]
enum HostsFile {
    BeforeDns,
    AfterDns,
    Never,
}

/// Returns whether `is_wanted` accepts a name of the address. A lookup that fails finds no name.
pub(super) async fn has_name(
    address: IpAddr,
    is_wanted: impl Fn(&str) -> bool,
    random: &'static dyn SecureRandom,
) -> bool {
    // On Windows, any user may create `\etc\hosts` or listen on port 53.
    if !cfg!(unix) {
        return first_name(address).await.is_some_and(|first| is_wanted(&first));
    }
    let order = hosts_file_order(&String::from_utf8_lossy(&read("/etc/nsswitch.conf").await));
    let listed = match order {
        HostsFile::Never => Vec::new(),
        _ => listed_names(&String::from_utf8_lossy(&read("/etc/hosts").await), address),
    };
    if order == HostsFile::BeforeDns && !listed.is_empty() {
        return listed.iter().any(|name| is_wanted(name));
    }
    // The system knows whether it uses DNS at all.
    let Some(first) = first_name(address).await else { return false };
    if is_wanted(&first) {
        return true;
    }
    let Some(records) = ask_all(address, random).await else { return false };
    let names = if records.is_empty() { listed } else { records };
    names.iter().any(|name| is_wanted(name))
}

/// Returns the name that the resolver of the system has for an address.
async fn first_name(address: IpAddr) -> Option<String> {
    let name = spawn_blocking(move || dns_lookup::lookup_addr(&address)).await.ok()?.ok()?;
    name.parse::<IpAddr>().is_err().then_some(name)
}

/// Reads the order of the sources from `nsswitch.conf`.
fn hosts_file_order(nsswitch: &str) -> HostsFile {
    let line = nsswitch.lines().find_map(|it| it.split('#').next()?.trim().strip_prefix("hosts:"));
    let sources: Vec<_> = line.unwrap_or("").split_ascii_whitespace().collect();
    let place = |name: &str| sources.iter().position(|it| *it == name);
    match (place("files"), place("dns")) {
        (Some(files), Some(dns)) if dns < files => HostsFile::AfterDns,
        // Without `dns` in the line, Go takes any other source for DNS.
        (Some(1..), None) => HostsFile::AfterDns,
        (None, _) if !sources.is_empty() => HostsFile::Never,
        _ => HostsFile::BeforeDns,
    }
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
    for server in system.get_nameservers_or_local().into_iter().take(SERVERS_MAX) {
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
        while !is_answer(&answer, query) {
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
    if is_answer(&answer, query) { Ok(answer) } else { Err(io::ErrorKind::InvalidData.into()) }
}

/// Returns whether a message is a response with the id and the question of the query.
fn is_answer(message: &[u8], query: &[u8]) -> bool {
    let questions = message.get(HEADER_BYTES..query.len()).zip(query.get(HEADER_BYTES..));
    message.get(..2) == query.get(..2)
        && message.get(2).is_some_and(|flags| flags & RESPONSE != 0)
        && questions.is_some_and(|(repeated, asked)| repeated.eq_ignore_ascii_case(asked))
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

    #[test]
    fn reads_the_order_of_the_sources() {
        for (text, order) in [
            ("", HostsFile::BeforeDns),
            ("#hosts: dns\nhosts:\tfiles", HostsFile::BeforeDns),
            ("hosts: resolve [!UNAVAIL=return] files myhostname dns", HostsFile::BeforeDns),
            ("hosts: dns files", HostsFile::AfterDns),
            ("hosts: resolve files", HostsFile::AfterDns),
            ("passwd: files\nhosts: dns # files", HostsFile::Never),
        ] {
            assert_eq!(hosts_file_order(text), order, "{text}");
        }
    }

    #[test]
    fn an_answer_repeats_the_id_and_the_question() {
        let message = |id: u8, flags: u8, rest: &str| {
            [&[0, id, flags][..], &[0; 9][..], rest.as_bytes()].concat()
        };
        let query = message(7, 0, "question");
        assert!(is_answer(&message(7, RESPONSE, "QUESTION and records"), &query));
        assert!(!is_answer(&message(8, RESPONSE, "question"), &query));
        assert!(!is_answer(&message(7, RESPONSE, "another question"), &query));
        assert!(!is_answer(&query, &query));
        assert!(!is_answer(&[], &query));
    }
}
