//! Replicates a counter on three members. One of them stops, misses so many entries that it needs a snapshot, and
//! catches up.
//!
//! Run it with `cargo run -p raftwire-consensus --example counter`. The members share a process here, but each has its
//! own thread, port and directory.

use bytes::{Buf, BufMut};
use raftwire::{ClusterId, MemberId};
use raftwire_consensus::{Answers, Committed, Founder, Node, NodeConfig, StateMachine};
use raftwire_storage::disk::OsDisk;
use std::error::Error;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The index of the last applied entry, and the sum of all requests.
#[derive(Clone, Copy, Debug, Default)]
struct State {
    index: u64,
    sum: u64,
}

impl State {
    fn to_bytes(self) -> Vec<u8> {
        [self.index.to_be_bytes(), self.sum.to_be_bytes()].concat()
    }

    fn read(file: &Path) -> io::Result<Self> {
        let mut bytes = &fs::read(file)?[..];
        Ok(Self { index: bytes.try_get_u64()?, sum: bytes.try_get_u64()? })
    }
}

#[derive(Debug)]
struct Counter {
    dir: PathBuf,
    state: Mutex<State>,
    has_installed: AtomicBool,
}

impl Counter {
    fn open(dir: &Path) -> io::Result<Self> {
        let file = dir.join("counter");
        let state = if file.try_exists()? { State::read(&file)? } else { State::default() };
        Ok(Self {
            dir: dir.to_owned(),
            state: Mutex::new(state),
            has_installed: AtomicBool::new(false),
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes `file` the counter's own, durably.
    fn replace_file(&self, file: &Path) -> io::Result<()> {
        fs::rename(file, self.dir.join("counter"))?;
        File::open(&self.dir)?.sync_all()
    }
}

impl StateMachine for Counter {
    /// The sum after the request.
    type Outcome = u64;
    type Snapshot = State;
    type Loaded = (State, PathBuf);

    fn apply<'a>(
        &self,
        entries: impl Iterator<Item = Committed<'a>>,
        answers: &mut Answers<'_, u64>,
    ) -> io::Result<()> {
        let mut state = self.state();
        for Committed { index, request, .. } in entries {
            if let Some(mut request) = request.cloned() {
                let (id, amount) = (request.try_get_u64()?, request.try_get_u64()?);
                state.sum = state.sum.wrapping_add(amount);
                if answers.is_awaited(index, id) {
                    answers.push(id, state.sum);
                }
            }
            state.index = index;
        }
        Ok(())
    }

    fn durable_index(&self) -> io::Result<u64> {
        Ok(Self::open(&self.dir)?.state().index)
    }

    fn commit(&self) -> io::Result<()> {
        let (bytes, new) = (self.state().to_bytes(), self.dir.join("counter.new"));
        let mut file = File::create(&new)?;
        file.write_all(&bytes)?;
        file.sync_all()?;
        self.replace_file(&new)
    }

    fn snapshot(&self) -> State {
        *self.state()
    }

    fn read_snapshot(snapshot: &State) -> io::Result<(Box<dyn Read + Send>, u64)> {
        Ok((Box::new(io::Cursor::new(snapshot.to_bytes())), 16))
    }

    fn load(&self, file: &Path, _index: u64) -> io::Result<Self::Loaded> {
        Ok((State::read(file)?, file.to_owned()))
    }

    fn install(&self, (state, file): Self::Loaded) -> io::Result<Self::Loaded> {
        self.replace_file(&file)?;
        self.has_installed.store(true, Ordering::Relaxed);
        Ok((std::mem::replace(&mut *self.state(), state), file))
    }
}

/// Adds `amount`, and returns the sum. A request begins with the id by which `apply` answers it.
async fn add(node: &Node<Counter>, amount: u64) -> Result<u64, Box<dyn Error>> {
    let encode = |id, request: &mut bytes::BytesMut| {
        request.put_u64(id);
        request.put_u64(amount);
    };
    Ok(node.propose(8, encode).await?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let (mut listeners, mut members) = (Vec::new(), Vec::new());
    for id in (1..=3).map(MemberId) {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let urls = vec![format!("http://{}", listener.local_addr()?).parse()?];
        members.push(Founder { id, urls, is_learner: false });
        listeners.push(listener);
    }
    let start = |at: usize| -> Result<_, Box<dyn Error>> {
        let id = members[at].id;
        let mut config = NodeConfig::new(id, ClusterId(7), dir.path().join(id.to_string()));
        config.members.clone_from(&members);
        // With these small numbers, a few requests cause snapshots.
        (config.snapshot_entries, config.catch_up_bytes) = (10, 2048);
        // A slow disk must not cause an election, because this program repeats no request.
        (config.election_ticks, config.request_timeout) = (200, Duration::from_secs(30));
        Ok(Node::start(config, Counter::open, listeners[at].try_clone()?, Arc::new(OsDisk::new()))?)
    };
    let mut nodes = (0..3).map(start).collect::<Result<Vec<_>, _>>()?;
    while nodes.iter().any(|node| node.status().leader.is_none()) {
        if nodes[0].status().leader.is_none() {
            nodes[0].campaign();
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    let leader = nodes[0].status().leader;
    let follower = members.iter().position(|member| Some(member.id) != leader).unwrap_or(0);
    println!("1 added: {}", add(&nodes[0], 1).await?);

    nodes.remove(follower).stop().await;
    for amount in 2..=100 {
        add(&nodes[0], amount).await?;
    }
    let restarted = start(follower)?;
    // A read waits until the member has all that was acknowledged. It fails while the member has no leader.
    while restarted.read().await.is_err() {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let sum = restarted.machine().state().sum;
    println!("member {} has caught up: {sum}", members[follower].id);
    assert_eq!(sum, 5050);
    assert!(restarted.machine().has_installed.load(Ordering::Relaxed));
    for node in nodes.iter().chain([&restarted]) {
        node.stop().await;
    }
    Ok(())
}
