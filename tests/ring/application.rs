//! An application that has rustls with ring, and raftwire with the feature `tls-no-provider`.
//!
//! `.ci/run provider` builds it outside the workspace, whose tests have aws-lc-rs.

use raftwire::raftpb::{Message, MessageType};
use raftwire::tls::{Tls, TlsError};
use raftwire::transport::{Cleartext, Driver, PeerUrl, Transport, TransportConfig};
use raftwire::{ClusterId, MemberId};
use raftwire_testkit::authority::Authority;
use std::assert_matches;
use std::net::TcpListener;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

struct Member {
    id: MemberId,
    url: PeerUrl,
    transport: Transport<Message>,
    senders: mpsc::Receiver<MemberId>,
}

impl Member {
    fn start(id: MemberId, tls: Tls, driver: &Driver) -> Result<Self> {
        let mut config = TransportConfig::new(id, ClusterId(7));
        (config.tls, config.cleartext) = (Some(tls), Cleartext::Refuse);
        let (transport, (sender, senders)) = (Transport::new(config)?, mpsc::channel());
        transport
            .start(Arc::new(move |from, _: Message| _ = sender.send(from)), driver.handle())?;
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let url = format!("https://{}", listener.local_addr()?).parse()?;
        transport.serve(listener)?;
        Ok(Self { id, url, transport, senders })
    }

    /// Sends heartbeats until one arrives.
    fn reach(&self, other: &Self) -> Result<()> {
        self.transport.add_peer(other.id, std::slice::from_ref(&other.url))?;
        let (message_type, from, to) = (MessageType::HEARTBEAT, self.id, other.id);
        let begin = Instant::now();
        while other.senders.recv_timeout(Duration::from_millis(20)) != Ok(from) {
            let sent = self.transport.send(&Message {
                message_type,
                from,
                to,
                term: 1,
                ..Message::default()
            });
            assert!(begin.elapsed() < Duration::from_secs(60), "no heartbeat arrives: {sent:?}");
        }
        Ok(())
    }
}

#[allow(deprecated, reason = "applications use ring and the default of the process")]
fn main() -> Result<()> {
    let authority = Authority::new();
    let [one, two] = ["one", "two"].map(|name| authority.issue(name, &["127.0.0.1"]));
    assert_matches!(Tls::new(one.clone()), Err(TlsError::NoProvider));
    let passed = Tls::with_provider(one, rustls::crypto::ring::default_provider())?;
    assert!(rustls::crypto::CryptoProvider::get_default().is_none());

    // This panics if rustls has two providers. Otherwise it makes ring the default of the process.
    rustls::ClientConfig::builder();
    let default = Tls::new(two)?;

    let driver = Driver::start()?;
    let one = Member::start(MemberId(1), passed.clone(), &driver)?;
    let two = Member::start(MemberId(2), default, &driver)?;
    one.reach(&two)?;
    two.reach(&one)?;

    // This client trusts the server, but its certificate is of another CA.
    let other = Authority::new();
    let mut foreign = other.issue("foreign", &["127.0.0.1"]);
    foreign.ca = Some(authority.path("ca.crt"));
    let (foreign, (near, far)) = (Tls::new(foreign)?, tokio::io::duplex(64 << 10));
    let handshake =
        async { tokio::join!(passed.accept(far, None), foreign.connect(near, "127.0.0.1")) };
    let refusal = driver.handle().block_on(handshake).0.unwrap_err().to_string();
    assert!(refusal.contains("BadSignature"), "{refusal}");
    println!("two members talk with mutual TLS, and refuse a foreign certificate");
    Ok(())
}
