//! Simulates three members, a partition and snapshots with turmoil. A run repeats exactly from its seed.
//!
//! Run it with `cargo run --example simulation`. To run in a simulation, the transport needs:
//!
//! - a [`Dial`] that connects over the simulated network,
//! - a loop that accepts connections and passes them to `Transport::accept`, and `trusts_network` for that,
//! - `snapshot_limits.uses_threads` set to false.

use raftwire::raftpb::{Message, MessageType, Snapshot};
use raftwire::transport::{
    BoxSocket, Dial, DialFuture, Event, MessageHandler, PeerUrl, SnapshotBody, SnapshotReader,
    Transport, TransportConfig,
};
use raftwire::{ClusterId, MemberId};
use std::io::{self, Read};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tokio::runtime::Handle;
use turmoil::net::{TcpListener, TcpStream};

/// What has happened: the simulated time, the member, and a text.
type Line = (Duration, MemberId, String);

const DATABASE_BYTES: u64 = 600_000;

struct SimulatedDial;

impl Dial for SimulatedDial {
    fn dial(&self, url: &PeerUrl) -> DialFuture {
        let address = url.authority().to_owned();
        Box::pin(async { Ok(Box::new(TcpStream::connect(address).await?) as BoxSocket) })
    }
}

/// Stands for a raft, and writes down what it gets.
struct Diary(MemberId, mpsc::Sender<Line>);

impl Diary {
    fn write(&self, text: String) {
        let _ = self.1.send((turmoil::sim_elapsed().unwrap_or_default(), self.0, text));
    }
}

impl MessageHandler<Message> for Diary {
    fn message(&self, from: MemberId, message: Message) {
        if message.message_type == MessageType::HEARTBEAT {
            self.write(format!("heartbeat from {from}"));
        }
    }

    fn save_snapshot(
        &self,
        from: MemberId,
        _: &Message,
        database: &mut SnapshotReader,
    ) -> io::Result<()> {
        let bytes = io::copy(database, &mut io::sink())?;
        self.write(format!("saved {bytes} bytes from {from}"));
        Ok(())
    }

    fn event(&self, event: &Event<'_>) {
        if !event.is_traffic() {
            self.write(event.to_string());
        }
    }
}

/// Runs a member that sends heartbeats to the two others. Member 2 also sends snapshots to member 1.
async fn member(id: MemberId, lines: mpsc::Sender<Line>) -> turmoil::Result {
    let mut config = TransportConfig::new(id, ClusterId(7));
    config.dial = Some(Arc::new(SimulatedDial));
    config.snapshot_limits.uses_threads = false;
    config.trusts_network = true;
    let transport = Transport::new(config)?;
    transport.start(Arc::new(Diary(id, lines)), &Handle::current())?;
    let peers: Vec<_> = (1..=3).map(MemberId).filter(|peer| *peer != id).collect();
    for peer in &peers {
        transport.add_peer(*peer, &[format!("http://member{peer}:2380").parse()?])?;
    }
    let listener = TcpListener::bind("0.0.0.0:2380").await?;
    let accepting = transport.clone();
    tokio::spawn(async move {
        while let Ok((socket, from)) = listener.accept().await {
            let _ = accepting.accept(Box::new(socket), Some(from));
        }
    });
    loop {
        for &to in &peers {
            let message_type = MessageType::HEARTBEAT;
            let _ = transport.send(&Message { message_type, from: id, to, ..Message::default() });
        }
        if id == MemberId(2) {
            let (to, snapshot) = (MemberId(1), Some(Box::new(Snapshot::default())));
            let message = Message {
                message_type: MessageType::SNAP,
                from: id,
                to,
                snapshot,
                ..Message::default()
            };
            let database = SnapshotBody::new(io::repeat(7).take(DATABASE_BYTES), DATABASE_BYTES);
            let _ = transport.send_snapshot(&message, database);
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Cuts member 1 off from the 5th to the 15th second.
fn simulate(seed: u64) -> turmoil::Result<Vec<Line>> {
    let (lines, written) = mpsc::channel();
    let mut builder = turmoil::Builder::new();
    builder.rng_seed(seed).simulation_duration(Duration::from_secs(60));
    let mut sim = builder.tick_duration(Duration::from_millis(5)).build();
    for id in (1..=3).map(MemberId) {
        let lines = lines.clone();
        sim.host(format!("member{id}"), move || member(id, lines.clone()));
    }
    sim.client("operator", async {
        tokio::time::sleep(Duration::from_secs(5)).await;
        ["member2", "member3"].into_iter().for_each(|other| turmoil::partition("member1", other));
        tokio::time::sleep(Duration::from_secs(10)).await;
        ["member2", "member3"].into_iter().for_each(|other| turmoil::repair("member1", other));
        tokio::time::sleep(Duration::from_secs(10)).await;
        Ok(())
    });
    sim.run()?;
    Ok(written.try_iter().collect())
}

fn main() -> turmoil::Result {
    let lines = simulate(1)?;
    for (time, _, text) in lines.iter().filter(|(_, id, _)| *id == MemberId(1)) {
        if !text.starts_with("heartbeat") {
            println!("{:>6.3} s: {text}", time.as_secs_f64());
        }
    }
    for what in ["heartbeat".to_owned(), format!("saved {DATABASE_BYTES} bytes")] {
        let happens_in = |seconds: std::ops::Range<u64>| {
            let mut within = lines.iter().filter(|(time, ..)| seconds.contains(&time.as_secs()));
            within.any(|(_, id, text)| *id == MemberId(1) && text.starts_with(&what))
        };
        assert_eq!([0..5, 6..15, 20..25].map(happens_in), [true, false, true], "{what}");
    }
    assert!(lines == simulate(1)?, "the same seed gives another run");
    assert!(lines != simulate(2)?, "another seed gives the same run");
    println!("seed 1 gives the same {} events again", lines.len());
    Ok(())
}
