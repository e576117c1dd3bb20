//! What clients without a valid certificate cost a member: memory, CPU time, and the streams of others.
//!
//! The strangers connect from 127.0.0.2, so that they do not have the address of a member. They replay one recorded
//! `ClientHello`, which costs them nothing and the member a signature. `RAFTWIRE_STRANGERS=100000` sets how many
//! connections they make.

#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used, reason = "a test may panic")]
#![allow(clippy::disallowed_methods, reason = "a test may ask the clock")]

use raftwire::raftpb::{Message, MessageType};
use raftwire::tls::Tls;
use raftwire::transport::{Driver, Event, MessageHandler, PeerUrl, Transport, TransportConfig};
use raftwire::{ClusterId, MemberId};
use raftwire_testkit::authority::Authority;
use raftwire_testkit::tcp::{self, address_of, all_open};
use raftwire_testkit::{CountingAllocator, block_until};
use socket2::{Domain, Socket, Type};
use std::collections::VecDeque;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator::new();

/// How many connections the strangers keep open. The member must end most of them.
const HELD: usize = 500;

/// What the strangers may make the member allocate. 32 connections of one address have their buffers.
const BYTES_MAX: usize = 16 << 20;

/// Counts messages, and keeps events that are not about strangers.
#[derive(Default)]
struct Inbox {
    messages: AtomicU64,
    refusals: AtomicU64,
    events: Mutex<Vec<String>>,
}

impl MessageHandler<Message> for Inbox {
    fn message(&self, from: MemberId, _: Message) {
        assert!(from.0 < 3);
        self.messages.fetch_add(1, Ordering::Relaxed);
    }

    fn event(&self, event: &Event<'_>) {
        match event {
            Event::Refused { status: None, .. } => {
                self.refusals.fetch_add(1, Ordering::Relaxed);
            }
            _ if event.is_traffic() => {}
            _ => self.events.lock().unwrap().push(event.to_string()),
        }
    }
}

struct Member {
    driver: Driver,
    transport: Transport<Message>,
    inbox: Arc<Inbox>,
    url: PeerUrl,
}

impl Member {
    fn start(id: u64, tls: &Tls) -> Self {
        let mut config = TransportConfig::new(MemberId(id), ClusterId(7));
        config.tls = Some(tls.clone());
        let (driver, inbox) = (Driver::start().unwrap(), Arc::new(Inbox::default()));
        let (transport, url) = tcp::start(config, inbox.clone(), driver.handle());
        Self { driver, transport, inbox, url }
    }

    /// Returns the CPU time of the member's thread.
    fn cpu_time(&self) -> Duration {
        let read = async { std::fs::read_to_string("/proc/thread-self/schedstat").unwrap() };
        let stat = self.driver.handle().spawn(read);
        let stat = self.driver.handle().block_on(stat).unwrap();
        Duration::from_nanos(stat.split(' ').next().unwrap().parse().unwrap())
    }
}

fn connect(to: SocketAddr) -> TcpStream {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.bind(&"127.0.0.2:0".parse::<SocketAddr>().unwrap().into()).unwrap();
    socket.connect(&to.into()).unwrap();
    socket.into()
}

/// Returns the first bytes that a client sends.
fn client_hello(tls: &Tls, driver: &Driver) -> Vec<u8> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let tls = tls.clone();
    let connecting = driver.handle().spawn(async move {
        let socket = tokio::net::TcpStream::connect(address).await.unwrap();
        tls.connect(socket, "127.0.0.1").await.map(drop)
    });
    let mut hello = vec![0; 4 << 10];
    let read = listener.accept().unwrap().0.read(&mut hello).unwrap();
    hello.truncate(read);
    assert!(driver.handle().block_on(connecting).unwrap().is_err());
    hello
}

#[test]
fn strangers_cost_little_and_get_nothing() {
    let attempts = std::env::var("RAFTWIRE_STRANGERS");
    let attempts: usize = attempts.map_or(3000, |text| text.parse().unwrap());
    let authority = Authority::new();
    let tls = authority.member();
    let [one, two] = [1, 2].map(|id| Member::start(id, &tls));
    one.transport.add_peer(MemberId(2), std::slice::from_ref(&two.url)).unwrap();
    two.transport.add_peer(MemberId(1), std::slice::from_ref(&one.url)).unwrap();
    let is_open = || all_open(&one.transport.peer(MemberId(2)).unwrap());
    block_until("all streams", is_open);
    let hello = client_hello(&tls, &two.driver);
    let (live, cpu, start) = (ALLOCATOR.live_bytes(), one.cpu_time(), Instant::now());
    // Clear the events after `cpu_time`. That call waits for the member's thread, so no event of an opened stream comes later.
    one.inbox.events.lock().unwrap().clear();

    let request = b"GET /raft/stream/msgapp/2 HTTP/1.1\r\nX-Raft-To: 1\r\n\r\n";
    let huge = [&[0x16, 3, 1, 0x3f, 0xff, 1, 0, 0xff, 0xf0][..], &[7; 8 << 10]].concat();
    // A client may also send nothing, or a part.
    let texts = [&hello[..], &hello[..hello.len() / 2], request, &huge, b"", &hello];
    let (mut held, mut live_max, mut sent) = (VecDeque::new(), 0, 0);
    for (number, text) in texts.iter().cycle().take(attempts).enumerate() {
        let mut socket = connect(address_of(&one.url));
        let _ = socket.write_all(text);
        held.push_back(socket);
        if held.len() > HELD {
            held.pop_front();
        }
        if number % 10 == 0 {
            live_max = live_max.max(ALLOCATOR.live_bytes());
            let heartbeat = Message {
                message_type: MessageType::HEARTBEAT,
                from: MemberId(2),
                to: MemberId(1),
                ..Message::default()
            };
            two.transport.send(&heartbeat).unwrap();
            sent += 1;
        }
    }
    block_until("all messages", || one.inbox.messages.load(Ordering::Relaxed) >= sent);
    let (cpu, elapsed) = (one.cpu_time() - cpu, start.elapsed());
    let grown = live_max.saturating_sub(live);
    println!(
        "{attempts} connections in {elapsed:.1?}: {:.0} us of CPU time each, and {} KiB of memory",
        cpu.as_secs_f64() * 1e6 / attempts as f64,
        grown >> 10,
    );
    assert!(grown < BYTES_MAX, "{grown} bytes");
    assert_eq!(
        *one.inbox.events.lock().unwrap(),
        [""; 0],
        "a stranger was let in, or a stream ended"
    );
    assert!(is_open());
    assert!(one.inbox.refusals.load(Ordering::Relaxed) > 0);
    for member in [one, two] {
        member.driver.handle().block_on(member.transport.stop());
    }
}
