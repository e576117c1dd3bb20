//! Writes and reads through a follower of three raft-rs nodes, from threads without tokio.
//!
//! Run it with `cargo run -p raftwire-raft-rs-any --example forward`. The state is a text, and each write adds to it.
//! `Client` forwards a write to the leader, and reads linearizably from its own node.

#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "an example")]

use raft::eraftpb::Entry;
use raft::{RawNode, StateRole, storage::MemStorage};
use raftwire::transport::{Call, Driver, Transport};
use raftwire::{ClusterId, MemberId};
use raftwire_raft_rs_any::{
    Input, Network, Reply, WireMessage, answer_calls, config, declare_raft,
};
use std::collections::HashMap;
use std::error::Error;
use std::net::TcpListener;
use std::sync::mpsc;
use std::time::{Duration, Instant};

declare_raft!(MyRaft = raft, protobuf, unmodified);

const TIMEOUT: Duration = Duration::from_secs(30);
const TICK: Duration = Duration::from_millis(20);

/// What the application's threads use.
struct Client<'a> {
    id: MemberId,
    transport: Transport<WireMessage>,
    driver: &'a Driver,
}

impl Client<'_> {
    fn call(&self, to: MemberId, name: &str, request: &str) -> Result<String, Box<dyn Error>> {
        let call = self.transport.call(to, name, request.to_owned().into(), TIMEOUT);
        Ok(String::from_utf8(self.driver.handle().block_on(call)?.into())?)
    }

    /// Returns the text after the write.
    fn write(&self, text: &str) -> Result<String, Box<dyn Error>> {
        let leader = MemberId(self.call(self.id, "leader", "")?.parse()?);
        self.call(leader, "write", text)
    }

    fn read(&self) -> Result<String, Box<dyn Error>> {
        self.call(self.id, "read", "")
    }
}

enum Work {
    Raft(Box<Input<MyRaft>>),
    Call(&'static str, Call, Reply),
}

struct Node {
    raft: RawNode<MemStorage>,
    network: Network<MyRaft>,
    text: String,
    /// The callers that wait, by the context of their entry or read.
    waiting: HashMap<Vec<u8>, Reply>,
    /// The reads that wait until an index is applied.
    reads: Vec<(u64, Reply)>,
    calls: u64,
}

impl Node {
    fn answer(&mut self, name: &str, call: &Call, reply: Reply) {
        self.calls += 1;
        let raft = &self.raft.raft;
        let context = format!("{} {} {}", raft.id, raft.term, self.calls).into_bytes();
        match name {
            "leader" => return reply.send(raft.leader_id.to_string()),
            "read" => self.raft.read_index(context.clone()),
            _ if raft.state != StateRole::Leader => return reply.fail("not the leader"),
            _ => {
                if let Err(error) = self.raft.propose(context.clone(), call.request.to_vec()) {
                    return reply.fail(error);
                }
            }
        }
        self.waiting.insert(context, reply);
    }

    fn apply(&mut self, entries: &[Entry]) {
        for entry in entries {
            self.text += &String::from_utf8_lossy(&entry.data);
            if let Some(reply) = self.waiting.remove(&entry.context[..]) {
                reply.send(self.text.clone());
            }
        }
    }

    fn handle_ready(&mut self) {
        let (mut ready, log) = (self.raft.ready(), self.raft.store().clone());
        self.network.send_from(&self.raft, ready.take_messages());
        log.wl().append(ready.entries()).unwrap();
        ready.hs().inspect(|&state| log.wl().set_hardstate(state.clone()));
        self.apply(ready.committed_entries());
        for read in ready.take_read_states() {
            self.reads.extend(self.waiting.remove(&read.request_ctx).map(|it| (read.index, it)));
        }
        self.network.send_from(&self.raft, ready.take_persisted_messages());
        let mut light = self.raft.advance(ready);
        self.apply(light.committed_entries());
        self.network.send_from(&self.raft, light.take_messages());
        self.raft.advance_apply();
        let applied = self.raft.raft.raft_log.applied;
        for (_, reply) in self.reads.extract_if(.., |(index, _)| *index <= applied) {
            reply.send(self.text.clone());
        }
    }

    /// Runs until the process ends.
    fn run(mut self, work: &mpsc::Receiver<Work>) {
        let mut next_tick = Instant::now();
        loop {
            match work.recv_timeout(next_tick.saturating_duration_since(Instant::now())) {
                Ok(Work::Raft(input)) => _ = input.apply(&mut self.raft),
                Ok(Work::Call(name, call, reply)) => self.answer(name, &call, reply),
                Err(mpsc::RecvTimeoutError::Disconnected) => return,
                Err(mpsc::RecvTimeoutError::Timeout) => {}
            }
            if Instant::now() >= next_tick {
                self.raft.tick();
                next_tick = Instant::now() + TICK;
                // raft-rs may drop a proposal or a read. Its caller then times out.
                self.waiting.retain(|_, reply| !reply.is_canceled());
            }
            while self.raft.has_ready() {
                self.handle_ready();
            }
        }
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let driver = Driver::start()?;
    let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let addresses = listeners.each_ref().map(|listener| listener.local_addr().unwrap());
    let mut clients = Vec::new();
    for (id, listener) in (1..).zip(listeners) {
        let (sender, work) = mpsc::channel();
        let inputs = sender.clone();
        let deliver = move |input| drop(inputs.send(Work::Raft(Box::new(input))));
        let network = Network::start(config(MemberId(id), ClusterId(7)), driver.handle(), deliver)?;
        let transport = network.transport();
        for name in ["leader", "write", "read"] {
            let sender = sender.clone();
            answer_calls(transport, name, move |call, reply| {
                drop(sender.send(Work::Call(name, call, reply)));
            });
        }
        transport.serve(listener)?;
        for (peer, address) in (1..).zip(addresses) {
            network.set_peer(peer, address)?;
        }
        clients.push(Client { id: MemberId(id), transport: transport.clone(), driver: &driver });

        // Only node 1 campaigns soon, so that node 3 is a follower.
        let election_tick = if id == 1 { 10 } else { 10_000 };
        let config = raft::Config { id, election_tick, ..Default::default() };
        let log = MemStorage::new_with_conf_state((vec![1, 2, 3], vec![]));
        let raft = RawNode::new(&config, log, &slog::Logger::root(slog::Discard, slog::o!()))?;
        let (text, waiting, reads) = Default::default();
        let node = Node { raft, network, text, waiting, reads, calls: 0 };
        std::thread::spawn(move || node.run(&work));
    }

    let [_, two, three] = &clients[..] else { unreachable!() };
    let started = Instant::now();
    while three.call(three.id, "leader", "")? == "0" {
        assert!(started.elapsed() < TIMEOUT, "there is no leader");
        std::thread::sleep(TICK);
    }
    assert_eq!(three.write("one")?, "one");
    assert_eq!(three.write(", two")?, "one, two");
    println!("node 3 has forwarded two writes");
    assert_eq!(three.read()?, "one, two");
    println!("node 3 has read them");
    let refused = three.call(two.id, "write", "three").unwrap_err().to_string();
    assert_eq!(refused, "call \"write\" to member 2 failed: not the leader");
    println!("{refused}");
    clients.iter().for_each(|client| driver.handle().block_on(client.transport.stop()));
    Ok(())
}
