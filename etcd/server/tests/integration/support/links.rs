//! The network between members. A proxy in front of each member can delay or cut each link.
//!
//! A link is one direction between two members. The proxy reads the dialing member from the request
//! header `X-Server-From`. A stream carries messages from the accepting member to the dialing one,
//! and a POST request in the other direction.
//!
//! - A *held* link delays all bytes until it is healed.
//! - A *cut* link closes its connections and refuses new ones. Messages on their way are lost.
//!
//! Connections with TLS belong to no link, because the proxy cannot read their requests.
//!
//! The number of a member is its id, unless [`Links::name`] says otherwise.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;

/// The maximum size of a request's head, as in the transport.
const HEAD_BYTES_MAX: usize = 16 << 10;
const PUMP_BYTES: usize = 64 << 10;
/// The first byte of a TLS connection.
const TLS_HANDSHAKE: u8 = 22;

/// The sender and the receiver.
pub(crate) type Link = (u64, u64);

/// All proxies. They end when this is dropped.
pub(crate) struct Links {
    state: Arc<State>,
    /// The address of each member's proxy.
    addresses: BTreeMap<u64, SocketAddr>,
    acceptors: Vec<thread::JoinHandle<()>>,
}

#[derive(Default)]
struct State {
    shared: Mutex<Shared>,
    /// Notified when links are healed or cut.
    changed: Condvar,
}

#[derive(Default)]
struct Shared {
    is_ended: bool,
    held: BTreeSet<Link>,
    cut: BTreeSet<Link>,
    /// The addresses of closed proxies.
    closed: BTreeSet<SocketAddr>,
    /// The numbers of members with other ids.
    numbers: BTreeMap<u64, u64>,
    connections: HashMap<u64, Connection>,
    next: u64,
}

struct Connection {
    link: Link,
    proxy: SocketAddr,
    dialed: TcpStream,
    accepted: TcpStream,
}

impl Links {
    pub(crate) fn new() -> Self {
        Self { state: Arc::default(), addresses: BTreeMap::new(), acceptors: Vec::new() }
    }

    /// Returns the URL of a member's proxy. Creates the proxy on the first call. The member listens at `real`.
    pub(crate) fn url(&mut self, member: u64, real: SocketAddr) -> String {
        let state = &self.state;
        let acceptors = &mut self.acceptors;
        let address = self.addresses.entry(member).or_insert_with(|| {
            let (address, acceptor) = serve(state, member, real);
            acceptors.push(acceptor);
            address
        });
        format!("http://{address}")
    }

    /// Closes the proxy of a member, as if the member had moved. Its next URL is a new one.
    pub(crate) fn move_member(&mut self, member: u64) {
        let address = self.addresses.remove(&member).expect("the member has a proxy");
        let mut shared = self.state.lock();
        shared.closed.insert(address);
        shared.end_connections(|connection| connection.proxy == address);
        drop(shared);
        self.state.changed.notify_all();
    }

    /// Sets the number of the member with this id.
    pub(crate) fn name(&self, id: u64, number: u64) {
        self.state.lock().numbers.insert(id, number);
    }

    pub(crate) fn cut(&self, link: Link) {
        let mut shared = self.state.lock();
        shared.cut.insert(link);
        shared.end_connections(|connection| connection.link == link);
        drop(shared);
        self.state.changed.notify_all();
    }

    pub(crate) fn hold(&self, link: Link) {
        self.state.lock().held.insert(link);
    }

    /// Cuts all links between a member and the others.
    pub(crate) fn isolate(&self, member: u64, others: impl IntoIterator<Item = u64>) {
        for other in others.into_iter().filter(|other| *other != member) {
            self.cut((member, other));
            self.cut((other, member));
        }
    }

    /// Heals all links.
    pub(crate) fn heal(&self) {
        let mut shared = self.state.lock();
        shared.held.clear();
        shared.cut.clear();
        drop(shared);
        self.state.changed.notify_all();
    }
}

impl Drop for Links {
    fn drop(&mut self) {
        let mut shared = self.state.lock();
        shared.is_ended = true;
        shared.end_connections(|_| true);
        drop(shared);
        self.state.changed.notify_all();
        for acceptor in self.acceptors.drain(..) {
            let _ = acceptor.join();
        }
    }
}

impl State {
    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap()
    }

    /// Waits while the link is held. Returns false if it is cut.
    fn passes(&self, link: Link) -> bool {
        let blocks = |shared: &mut Shared| {
            shared.held.contains(&link) && !shared.cut.contains(&link) && !shared.is_ended
        };
        let shared = self.changed.wait_while(self.lock(), blocks).unwrap();
        !shared.is_ended && !shared.cut.contains(&link)
    }
}

impl Shared {
    fn is_over(&self, proxy: SocketAddr) -> bool {
        self.is_ended || self.closed.contains(&proxy)
    }

    fn end_connections(&self, ends: impl Fn(&Connection) -> bool) {
        for connection in self.connections.values().filter(|connection| ends(connection)) {
            // The connection may be closed already.
            let _ = connection.dialed.shutdown(Shutdown::Both);
            let _ = connection.accepted.shutdown(Shutdown::Both);
        }
    }
}

/// Starts the proxy of a member.
fn serve(
    state: &Arc<State>,
    member: u64,
    real: SocketAddr,
) -> (SocketAddr, thread::JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    // The thread must notice its end without a new connection.
    listener.set_nonblocking(true).unwrap();
    let state = Arc::clone(state);
    let acceptor = thread::spawn(move || {
        while !state.lock().is_over(address) {
            let Ok((dialed, _)) = listener.accept() else {
                thread::sleep(super::POLL);
                continue;
            };
            let state = Arc::clone(&state);
            // The thread ends with its connection.
            thread::spawn(move || forward(&state, member, [address, real], dialed));
        }
    });
    (address, acceptor)
}

fn forward(
    state: &State,
    member: u64,
    [proxy, real]: [SocketAddr; 2],
    mut dialed: TcpStream,
) -> io::Result<()> {
    dialed.set_nonblocking(false)?;
    dialed.set_nodelay(true)?;
    let head = head(&mut dialed)?;
    // A request without a sender belongs to no link.
    let from = sender(&head).map_or(0, |id| *state.lock().numbers.get(&id).unwrap_or(&id));
    let is_stream = head.starts_with(b"GET /raft/stream");
    let link = if is_stream { (member, from) } else { (from, member) };

    let mut accepted = TcpStream::connect(real)?;
    accepted.set_nodelay(true)?;
    let number = {
        let mut shared = state.lock();
        if shared.cut.contains(&link) || shared.is_over(proxy) {
            return Ok(());
        }
        shared.next += 1;
        let number = shared.next;
        let (dialed, accepted) = (dialed.try_clone()?, accepted.try_clone()?);
        shared.connections.insert(number, Connection { link, proxy, dialed, accepted });
        number
    };
    let forwarded = accepted.write_all(&head).map(|()| {
        thread::scope(|scope| {
            scope.spawn(|| pump(state, link, &dialed, &accepted));
            pump(state, link, &accepted, &dialed);
        });
    });
    state.lock().connections.remove(&number);
    forwarded
}

/// Copies bytes until one side closes the connection, and then closes both.
fn pump(state: &State, link: Link, mut from: &TcpStream, mut to: &TcpStream) {
    let mut bytes = vec![0; PUMP_BYTES];
    loop {
        match from.read(&mut bytes) {
            Ok(count) if count > 0 => {
                if !state.passes(link) || to.write_all(&bytes[..count]).is_err() {
                    break;
                }
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            _ => break,
        }
    }
    let _ = from.shutdown(Shutdown::Both);
    let _ = to.shutdown(Shutdown::Both);
}

/// Reads at least the head of a request, or some bytes of a TLS handshake.
fn head(dialed: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    let mut bytes = [0; 1024];
    while !head.starts_with(&[TLS_HANDSHAKE])
        && !head.windows(4).any(|window| window == b"\r\n\r\n")
    {
        let count = dialed.read(&mut bytes)?;
        if count == 0 || head.len() > HEAD_BYTES_MAX {
            return Err(io::ErrorKind::InvalidData.into());
        }
        head.extend_from_slice(&bytes[..count]);
    }
    Ok(head)
}

/// Returns the member that sent a request.
fn sender(head: &[u8]) -> Option<u64> {
    let head = String::from_utf8_lossy(head);
    let value = head.lines().find_map(|line| {
        let (name, value) = line.split_once(':')?;
        name.eq_ignore_ascii_case("X-Server-From").then(|| value.trim().to_owned())
    })?;
    u64::from_str_radix(&value, 16).ok()
}
