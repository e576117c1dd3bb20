//! Asks name servers for PTR and SRV records.
//!
//! TLS needs all PTR records of a peer's address, to compare them with its certificate. `raftwire-etcd` needs SRV records
//! to discover members. The system's resolver returns only one PTR record, and no SRV records.
//!
//! A query consists of a header and a question. A number after a colon is the field's size in bytes.
//!
//! ```text
//! header     id: 2 | flags: 2 | questions: 2 | answers: 2 | authorities: 2 | additional records: 2
//! question   (length: 1 | label)... | 00 | type: 2 | class: 2
//! ```
//!
//! Over TCP, a length of 2 bytes comes first (RFC 1035, section 4). In this example, query 7 asks for the SRV records of `a.b`:
//!
//! ```hex
//! 0007 0100 0001 0000 0000 0000
//! 01 61 01 62 00 0021 0001
//! ```

use crate::buf::Reader;
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

/// The length of a DNS header.
const HEADER_BYTES: usize = 12;
/// Flags in the third byte of the header. A truncated answer did not fit into a datagram.
const RESPONSE: u8 = 0x80;
const TRUNCATED: u8 = 0x02;

/// Asks name servers for records. It is public only for `raftwire-etcd`.
#[derive(Debug)]
pub struct Resolver {
    servers: Vec<SocketAddr>,
    system: resolv_conf::Config,
}

impl Resolver {
    /// The port of a name server.
    pub const PORT: u16 = 53;

    /// Returns a resolver that asks these servers, with the default options.
    #[must_use]
    pub fn new(servers: Vec<SocketAddr>) -> Self {
        Self { servers, system: resolv_conf::Config::new() }
    }

    /// Follows the text of `/etc/resolv.conf`. If it names no server, the resolver asks this machine.
    #[must_use]
    pub fn from_file(text: &[u8]) -> Self {
        let (system, _) = resolv_conf::Config::parse_with_errors(text);
        let servers = system.get_nameservers_or_local().into_iter();
        Self { servers: servers.map(|ip| (IpAddr::from(ip), Self::PORT).into()).collect(), system }
    }

    /// Lets the resolver ask only the first servers, once each, and wait at most `seconds_max` for each.
    pub(super) fn limited(mut self, servers_max: usize, seconds_max: u32) -> Self {
        self.servers.truncate(servers_max);
        (self.system.attempts, self.system.timeout) = (1, self.system.timeout.min(seconds_max));
        self
    }

    /// Returns the full names that `name` may stand for, in the order of resolv.conf(5).
    fn names(&self, name: &str) -> Vec<String> {
        if let Some(rooted) = name.strip_suffix('.') {
            return vec![rooted.to_owned()];
        }
        let domains = self.system.get_last_search_or_domain().map(|it| it.trim_end_matches('.'));
        let domains = domains.filter(|domain| !domain.is_empty());
        let mut names: Vec<_> = domains.map(|domain| format!("{name}.{domain}")).collect();
        let is_full = name.matches('.').count() >= self.system.ndots as usize;
        names.insert(if is_full { 0 } else { names.len() }, name.to_owned());
        names
    }

    /// Returns the hosts and ports of a service. Returns none if there is no such name.
    ///
    /// # Errors
    ///
    /// DNS does not allow the name, or no server has sent a valid answer.
    pub async fn srv(&self, name: &str) -> io::Result<Vec<(String, u16)>> {
        let mut result = Ok(Vec::new());
        for name in self.names(name) {
            let records = self.ask_all(&name, TYPE::SRV, |record| match record {
                RData::SRV(srv) => Some((srv.target.to_string(), srv.port)),
                _ => None,
            });
            match records.await {
                Ok(records) if records.is_empty() => {}
                Ok(records) => return Ok(records),
                Err(error) => result = Err(error),
            }
        }
        result
    }

    /// Returns the names in the PTR records of `name`.
    pub(super) async fn ptr(&self, name: &str) -> io::Result<Vec<String>> {
        let names = self.ask_all(name, TYPE::PTR, |record| match record {
            RData::PTR(name) => Some(name.0.to_string()),
            _ => None,
        });
        names.await
    }

    /// Returns the records that `select` accepts, from the first server that answers. An unknown name has no records.
    async fn ask_all<T>(
        &self,
        name: &str,
        record_type: TYPE,
        select: fn(&RData<'_>) -> Option<T>,
    ) -> io::Result<Vec<T>> {
        // An id that nobody can predict makes it hard to forge an answer. The keys of the hash come from the system.
        let [high, low, ..] = RandomState::new().hash_one(name).to_be_bytes();
        let query = encode_query(u16::from_be_bytes([high, low]), name, record_type)?;
        let time_max = Duration::from_secs(self.system.timeout.clamp(1, 30).into());
        let mut last = io::Error::other("there is no name server");
        for server in (0..self.system.attempts.clamp(1, 5)).flat_map(|_| &self.servers) {
            let answer = timeout(time_max, exchange(*server, &query, self.system.use_vc)).await;
            let answer = answer.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
            match answer.and_then(|answer| read_records(&answer, select)) {
                Ok(records) => return Ok(records),
                Err(error) => last = io::Error::other(format!("name server {server}: {error}")),
            }
        }
        Err(last)
    }
}

fn encode_query(id: u16, name: &str, record_type: TYPE) -> io::Result<Vec<u8>> {
    let mut query = Packet::new_query(id);
    query.set_flags(PacketFlag::RECURSION_DESIRED);
    let name = Name::new(name).map_err(io::Error::other)?;
    query.questions.push(Question::new(name, record_type.into(), CLASS::IN.into(), false));
    query.build_bytes_vec().map_err(io::Error::other)
}

fn read_records<T>(answer: &[u8], select: fn(&RData<'_>) -> Option<T>) -> io::Result<Vec<T>> {
    let answer = Packet::parse(answer).map_err(io::Error::other)?;
    if !matches!(answer.rcode(), RCODE::NoError | RCODE::NameError) {
        return Err(io::Error::other(format!("it answers {:?}", answer.rcode())));
    }
    Ok(answer.answers.iter().filter_map(|record| select(&record.rdata)).collect())
}

/// Returns the answer to a query. It uses TCP if the answer is too long for a datagram.
async fn exchange(server: SocketAddr, query: &[u8], only_tcp: bool) -> io::Result<Vec<u8>> {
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
        if read_header(&answer).is_some_and(|(_, flags, _)| flags & TRUNCATED == 0) {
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
    let Some((id, flags, mut rest)) = read_header(message) else { return false };
    let Some((query_id, _, question)) = read_header(query) else { return false };
    let asked = question.rest();
    id == query_id
        && flags & RESPONSE != 0
        && rest.take(asked.len()).is_some_and(|it| it.rest().eq_ignore_ascii_case(asked))
}

/// Returns the id, the first byte of the flags, and a reader of the bytes after the header.
fn read_header(message: &[u8]) -> Option<([u8; 2], u8, Reader<'_>)> {
    let mut rest = Reader::new(message);
    let mut header = rest.take(HEADER_BYTES)?;
    Some((header.array()?, header.u8()?, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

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
        let answer = message(7, RESPONSE, "question");
        for len in 0..=answer.len() {
            assert_eq!(is_answer(answer.split_at(len).0, &query), len == answer.len());
        }
    }

    #[test]
    fn writes_the_example() {
        let query = encode_query(7, "a.b", TYPE::SRV).unwrap();
        assert_eq!(query, crate::hex_example(include_str!("dns.rs")));
    }

    #[test]
    fn follows_the_servers_and_the_search_list_of_the_system() {
        let text = b"nameserver 192.0.2.1\nnonsense\nsearch a.test b.test.\noptions ndots:3\n";
        let resolver = Resolver::from_file(text);
        assert_eq!(resolver.servers, ["192.0.2.1:53".parse().unwrap()]);
        assert_eq!(resolver.names("s.t.etcd"), ["s.t.etcd.a.test", "s.t.etcd.b.test", "s.t.etcd"]);
        assert_eq!(resolver.names("s.t.etcd.test")[0], "s.t.etcd.test");
        assert_eq!(resolver.names("s.t.etcd."), ["s.t.etcd"]);
        assert!(Resolver::from_file(b"").servers[0].ip().is_loopback());
    }
}
