//! Simulates three members and a partition with turmoil. A run repeats exactly from its seed.
//!
//! Run it with `cargo run --example simulation`. The transport needs two things for that: a [`Dial`] that uses the
//! simulated network, and a loop that passes it the accepted connections. Snapshots use real threads, so a run with
//! snapshots does not repeat exactly.

use raftwire::raftpb::{Message, MessageType};
use raftwire::transport::{
    BoxSocket, Dial, DialFuture, Event, MessageHandler, PeerUrl, Transport, TransportConfig,
};
use raftwire::{ClusterId, MemberId};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tokio::runtime::Handle;
use turmoil::net::{TcpListener, TcpStream};

/// What has happened: the simulated time, the member, and a text.
type Line = (Duration, MemberId, String);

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
    fn message(&self, from: MemberId, _: Message) {
        self.write(format!("heartbeat from {from}"));
    }

    fn event(&self, event: &Event<'_>) {
        if !event.is_traffic() {
            self.write(event.to_string());
        }
    }
}

/// Runs a member that sends heartbeats to the two others.
async fn member(id: MemberId, lines: mpsc::Sender<Line>) -> turmoil::Result {
    let mut config = TransportConfig::new(id, ClusterId(7));
    config.dial = Some(Arc::new(SimulatedDial));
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
    let hears_in = |seconds: std::ops::Range<u64>| {
        let mut within = lines.iter().filter(|(time, ..)| seconds.contains(&time.as_secs()));
        within.any(|(_, id, text)| *id == MemberId(1) && text.starts_with("heartbeat"))
    };
    assert_eq!([0..5, 6..15, 20..25].map(hears_in), [true, false, true]);
    assert!(lines == simulate(1)?, "the same seed gives another run");
    assert!(lines != simulate(2)?, "another seed gives the same run");
    println!("seed 1 gives the same {} events again", lines.len());
    Ok(())
}
