//! Runs a key-value store in three processes, kills the leader, and goes on with the other two.
//!
//! Run it with `cargo run -p raftwire-openraft --example openraft_kv`. The program starts itself three times. Each node
//! prints its address, and then answers the commands on its standard input:
//!
//! | command | answer |
//! |---|---|
//! | `init ADDRESS...` | founds a cluster of the nodes 1, 2, ... |
//! | `put KEY=VALUE` | `ok`, from the leader |
//! | `get KEY` | the value, from the leader |

mod store;

use openraft::{BasicNode, Config, Raft, ReadPolicy};
use raftwire_openraft::{ClusterId, GroupId, Host, MemoryLog, Payload};
use std::collections::BTreeMap;
use std::error::Error;
use std::io::{BufRead, BufReader, Lines, Write, stdin};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use store::{Store, Types};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

async fn run_node(id: u64) -> Result<()> {
    let (election_timeout_min, election_timeout_max) = (500, 1000);
    let config = Config { election_timeout_min, election_timeout_max, ..Config::default() };
    let (config, store) = (Arc::new(config), Store::default());

    // These four lines are the whole network.
    let host = Host::listen(id, ClusterId(7), "127.0.0.1:0")?;
    let network = host.network(GroupId(0));
    let raft = Raft::new(id, config, network.clone(), MemoryLog::new(), store.clone()).await?;
    network.serve(&raft);

    println!("{}", host.url());
    // This blocks only the main thread. Raft runs on the others.
    for line in stdin().lines() {
        match answer(&line?, &raft, &store).await {
            Ok(answer) => println!("{answer}"),
            Err(error) => println!("error: {}", error.to_string().escape_debug()),
        }
    }
    Ok(())
}

async fn answer(command: &str, raft: &Raft<Types, Store>, store: &Store) -> Result<String> {
    match command.split_once(' ') {
        Some(("init", addresses)) => {
            let nodes = (1..).zip(addresses.split(' ').map(BasicNode::new));
            raft.initialize(nodes.collect::<BTreeMap<_, _>>()).await?;
        }
        Some(("put", pair)) => drop(raft.client_write(Payload(pair.to_owned().into())).await?),
        Some(("get", key)) => {
            raft.ensure_linearizable(ReadPolicy::ReadIndex).await?;
            let state = store.0.lock().map_err(|_| "the store has panicked")?;
            return Ok(state.pairs.get(key).cloned().unwrap_or_default());
        }
        _ => return Err("the commands are init, put and get".into()),
    }
    Ok("ok".to_owned())
}

/// A node in another process, which is killed when this is dropped.
struct Process(Child, Lines<BufReader<ChildStdout>>);

impl Process {
    fn start(id: u64) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        let mut child =
            command.arg(id.to_string()).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let lines = BufReader::new(child.stdout.take().ok_or("no pipe")?).lines();
        Ok(Self(child, lines))
    }

    fn read_line(&mut self) -> Result<String> {
        Ok(self.1.next().ok_or("the node has ended")??)
    }

    fn ask(&mut self, command: &str) -> Result<String> {
        writeln!(self.0.stdin.as_mut().ok_or("no pipe")?, "{command}")?;
        self.read_line()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Asks one node after the other until the leader answers. Returns its id and its answer.
async fn ask_leader(nodes: &mut BTreeMap<u64, Process>, command: &str) -> Result<(u64, String)> {
    loop {
        for (id, node) in &mut *nodes {
            let answer = node.ask(command)?;
            if !answer.starts_with("error") {
                println!("node {id}: {command}: {answer}");
                return Ok((*id, answer));
            }
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    if let Some(id) = std::env::args().nth(1) {
        return run_node(id.parse()?).await;
    }
    let nodes = (1..=3).map(|id| Ok((id, Process::start(id)?)));
    let mut nodes = nodes.collect::<Result<BTreeMap<_, _>>>()?;
    let addresses = nodes.values_mut().map(Process::read_line).collect::<Result<Vec<_>>>()?;
    ask_leader(&mut nodes, &format!("init {}", addresses.join(" "))).await?;
    let (leader, _) = ask_leader(&mut nodes, "put color=blue").await?;
    nodes.remove(&leader);
    println!("node {leader} was killed");
    ask_leader(&mut nodes, "put shape=round").await?;
    assert_eq!(ask_leader(&mut nodes, "get color").await?.1, "blue");
    assert_eq!(ask_leader(&mut nodes, "get shape").await?.1, "round");
    Ok(())
}
