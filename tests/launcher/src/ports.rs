//! Chooses the ports of members on one machine.
//!
//! The ports are outside of the range that the system uses for outgoing connections. Otherwise, while a member
//! is down, another connection could take its port. A peer that dials the port could even connect to itself.
//!
//! Nothing holds these ports, so a cluster can store them for its next run. Tests run side by side, and so must hold
//! their ports. They use `ReservedPort` of `raftwire-testkit`.

use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use serde::{Deserialize, Serialize};

/// The lowest port to choose. Lower ports belong to well-known services.
const FIRST: u16 = 10_000;
/// The usual first port of outgoing connections, if the system does not report it.
const USUAL_OUTGOING: u16 = 32_768;
/// How many ports are tried.
const TRIES: u32 = 1000;

/// Selects the next port to try. A port that was found earlier may still be free, because its member is only
/// starting. So the process must not try it again soon.
static NEXT: LazyLock<AtomicUsize> = LazyLock::new(|| usize::from(fastrand::u16(..)).into());

/// The addresses of a member.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Addresses {
    pub peer: SocketAddr,
    pub clients: SocketAddr,
}

impl Addresses {
    /// Chooses free addresses on this machine for `members` members.
    pub fn find(members: u64) -> io::Result<Vec<Self>> {
        let ports = find(2 * members)?;
        Ok(ports.as_chunks().0.iter().map(|&[peer, clients]| Self { peer, clients }).collect())
    }
}

/// Finds `count` free ports on the loopback interface.
fn find(count: u64) -> io::Result<Vec<SocketAddr>> {
    let range = listening(fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").ok());
    let (first, ports) = (range.start, range.len());
    let mut found: Vec<TcpListener> = Vec::new();
    let mut last = None;
    for _ in 0..TRIES {
        if found.len() as u64 == count {
            break;
        }
        let port = first + u16::try_from(NEXT.fetch_add(1, Relaxed) % ports).unwrap_or_default();
        match TcpListener::bind((Ipv4Addr::LOCALHOST, port)) {
            Ok(listener) => found.push(listener),
            Err(error) => last = Some(error),
        }
    }
    match last {
        Some(error) if (found.len() as u64) < count => Err(error),
        _ => found.iter().map(TcpListener::local_addr).collect(),
    }
}

/// Returns the range to choose from. `outgoing` is the range of outgoing connections as Linux reports it.
fn listening(outgoing: Option<String>) -> Range<u16> {
    let outgoing = outgoing.and_then(|line| {
        let mut ports = line.split_whitespace().map(|port| port.parse::<u16>().ok());
        Some(ports.next()??..=ports.next()??)
    });
    let Some(outgoing) = outgoing else { return FIRST..USUAL_OUTGOING };
    // Use the larger range below or above.
    let (below, above) = (outgoing.start().saturating_sub(FIRST), u16::MAX - outgoing.end());
    match below.max(above) {
        // Outgoing connections use nearly all ports.
        0..100 => FIRST..u16::MAX,
        _ if below >= above => FIRST..*outgoing.start(),
        _ => outgoing.end() + 1..u16::MAX,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn avoids_the_ports_of_outgoing_connections() {
        let listening = |line: &str| listening(Some(line.to_owned()));
        assert_eq!(listening("32768\t60999\n"), 10_000..32_768);
        assert_eq!(listening("1024 40000"), 40_001..u16::MAX);
        assert_eq!(listening("1024 65535"), 10_000..u16::MAX);
        assert_eq!(listening("?"), 10_000..32_768);
    }

    #[test]
    fn finds_no_port_twice_although_nobody_listens_yet() {
        let mut found: Vec<_> = (0..100).flat_map(|_| find(9).unwrap()).collect();
        found.sort_unstable();
        found.dedup();
        assert_eq!(found.len(), 900);
    }
}
