//! Sends one DNS query to one name server. The callers choose the servers and the timeouts.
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
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};

/// The length of a DNS header.
const HEADER_BYTES: usize = 12;
/// Flags in the third byte of the header. A truncated answer did not fit into a datagram.
const RESPONSE: u8 = 0x80;
const TRUNCATED: u8 = 0x02;

/// An encoded DNS query. It is public only for `raftwire-etcd`.
#[derive(Debug)]
pub struct DnsQuery(Vec<u8>);

impl DnsQuery {
    /// Encodes a query. The `id` must be random, which makes it hard to forge an answer.
    ///
    /// # Errors
    ///
    /// DNS does not allow the name.
    pub fn new(id: [u8; 2], name: &str, record_type: TYPE) -> io::Result<Self> {
        let mut query = Packet::new_query(u16::from_be_bytes(id));
        query.set_flags(PacketFlag::RECURSION_DESIRED);
        let name = Name::new(name).map_err(io::Error::other)?;
        query.questions.push(Question::new(name, record_type.into(), CLASS::IN.into(), false));
        query.build_bytes_vec().map(Self).map_err(io::Error::other)
    }

    /// Returns the records that `select` accepts. An unknown name has no records.
    ///
    /// # Errors
    ///
    /// The server is unreachable, reports a failure, or sends an invalid answer.
    pub async fn ask<T>(
        &self,
        server: SocketAddr,
        only_tcp: bool,
        select: fn(&RData<'_>) -> Option<T>,
    ) -> io::Result<Vec<T>> {
        let answer = exchange(server, &self.0, only_tcp).await?;
        let answer = Packet::parse(&answer).map_err(io::Error::other)?;
        if !matches!(answer.rcode(), RCODE::NoError | RCODE::NameError) {
            return Err(io::Error::other(format!("it answers {:?}", answer.rcode())));
        }
        Ok(answer.answers.iter().filter_map(|record| select(&record.rdata)).collect())
    }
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
        let query = DnsQuery::new([0, 7], "a.b", TYPE::SRV).unwrap();
        assert_eq!(query.0, crate::hex_example(include_str!("dns.rs")));
    }
}
