//! The task that owns the `RawNode`. The log keeps all entries, so there are no snapshots.

use crate::{MyRaft, file};
use raft::eraftpb::{Entry, Message};
use raft::{RawNode, storage::MemStorage};
use raftwire_raft_rs_any::Input;
use raftwire_services::raft_rs::Event as OldEvent;
use raftwire_tutorial::{Options, Result};
use std::collections::HashMap;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};
use tokio::sync::{mpsc, oneshot, watch};

pub type Events = mpsc::UnboundedSender<Event>;

pub enum Event {
    Set(String, oneshot::Sender<()>),
    Old(OldEvent),
    Input(Input<MyRaft>),
}

pub struct Node {
    raw: RawNode<MemStorage>,
    file: PathBuf,
    events: (Events, mpsc::UnboundedReceiver<Event>),
    /// The clients that wait, by the context of their entry.
    writers: HashMap<Vec<u8>, oneshot::Sender<()>>,
    pub word: watch::Sender<String>,
}

impl Node {
    pub fn open(options: &Options) -> Result<Self> {
        let log = MemStorage::new_with_conf_state((options.addresses.keys().copied(), []));
        if let Some((state, entries)) = file::load::<Option<(String, Vec<String>)>>(&options.file)?
        {
            log.wl().append(&entries.iter().map(|it| decode(it)).collect::<Result<Vec<_>>>()?)?;
            log.wl().set_hardstate(decode(&state)?);
        }
        let config = raft::Config { id: options.id, pre_vote: true, ..Default::default() };
        let raw = RawNode::new(&config, log, &slog::Logger::root(slog::Discard, slog::o!()))?;
        let (file, events) = (options.file.clone(), mpsc::unbounded_channel());
        Ok(Self { raw, file, events, writers: HashMap::new(), word: Default::default() })
    }

    pub fn events(&self) -> Events {
        self.events.0.clone()
    }

    /// Runs the node in the background. `send` gets its outgoing messages.
    pub fn spawn(mut self, mut send: impl FnMut(Vec<Message>) + Send + 'static) {
        let mut ticks = tokio::time::interval(Duration::from_millis(25));
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    _ = ticks.tick() => { self.raw.tick(); }
                    Some(event) = self.events.1.recv() => self.handle(event),
                }
                while self.raw.has_ready() {
                    self.handle_ready(&mut send);
                }
            }
        });
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Set(word, reply) => {
                let context = format!("{} {:?}", self.raw.raft.id, SystemTime::now()).into_bytes();
                if self.raw.propose(context.clone(), word.into()).is_ok() {
                    self.writers.retain(|_, writer| !writer.is_closed());
                    self.writers.insert(context, reply);
                }
            }
            Event::Old(event) => event.apply(&mut self.raw),
            Event::Input(input) => _ = input.apply(&mut self.raw),
        }
    }

    fn handle_ready(&mut self, send: &mut impl FnMut(Vec<Message>)) {
        let mut ready = self.raw.ready();
        send(ready.take_messages());
        self.raw.store().wl().append(ready.entries()).expect("the entries follow the log");
        if ready.must_sync() {
            let entries = Vec::from_iter(self.raw.raft.raft_log.all_entries().iter().map(encode));
            file::save(&self.file, &(encode(&self.raw.raft.hard_state()), entries));
        }
        // A proposal may be lost with its leader. Its client need not wait for a timeout.
        if ready.ss().is_some() {
            self.writers.clear();
        }
        self.apply(ready.committed_entries());
        send(ready.take_persisted_messages());
        let mut light = self.raw.advance(ready);
        send(light.take_messages());
        self.apply(light.committed_entries());
        self.raw.advance_apply();
    }

    fn apply(&mut self, entries: &[Entry]) {
        for entry in entries.iter().filter(|entry| !entry.context.is_empty()) {
            self.word.send_replace(String::from_utf8_lossy(&entry.data).into());
            if let Some(writer) = self.writers.remove(&entry.context[..]) {
                let _ = writer.send(());
            }
        }
    }
}

/// Returns the bytes of a protobuf message as JSON.
fn encode(message: &impl protobuf::Message) -> String {
    serde_json::json!(message.write_to_bytes().expect("no field is required")).to_string()
}

fn decode<M: protobuf::Message>(text: &str) -> Result<M> {
    Ok(M::parse_from_bytes(&serde_json::from_str::<Vec<u8>>(text)?)?)
}
