//! The demonstration: runs four nodes as processes, kills them, and checks each answer.

use crate::api::{Answer, Client, Member, Request, Status};
use crate::disk::open_private;
use raftwire_openraft::BoxError;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

pub async fn run() -> Result<(), BoxError> {
    let folder = tempfile::tempdir()?;
    let dir = folder.path();
    make_certificates(dir)?;
    let client = Client::new(dir)?;
    let mut nodes = (1..=3).map(|id| Process::start(dir, id)).collect::<Result<Vec<_>, _>>()?;
    let members = nodes.iter().map(|node| node.member.clone()).collect();
    // A node refuses a second `Init`, so this waits for the connection with a request that may be repeated.
    status(&client, &nodes[0], |_| true).await?;
    client.ask(&nodes[0].member, &Request::Init { members }).await?;

    let first = status(&client, &nodes[0], |it| it.leader.is_some()).await?.leader;
    nodes.sort_by_key(|node| Some(node.member.id) == first);
    put(&client, &nodes[0], "color", "blue").await?;
    check(&client, &nodes[1], "color", "blue").await?;

    for count in 1..=4 {
        put(&client, &nodes[0], "count", &count.to_string()).await?;
    }
    for node in &nodes {
        status(&client, node, |it| it.purged.is_some()).await?;
    }
    println!("all logs have lost their start, so a learner needs a snapshot");
    let learner = Process::start(dir, 4)?;
    join(&client, &nodes[0], &learner).await?;
    check(&client, &learner, "color", "blue").await?;

    let leader = status(&client, &nodes[0], |it| it.leader.is_some()).await?.leader;
    nodes.retain(|node| Some(node.member.id) != leader);
    let leader = leader.ok_or("no leader")?;
    println!("the leader, node {leader}, was killed");
    status(&client, &learner, |it| it.leader.is_some_and(|new| new != leader)).await?;
    put(&client, &learner, "shape", "round").await?;

    let restarted = Process::start(dir, leader)?;
    // No node knows its new port yet, so it has this from its disk.
    status(&client, &restarted, |it| it.voters == [1, 2, 3] && it.purged.is_some()).await?;
    join(&client, &nodes[0], &restarted).await?;
    check(&client, &restarted, "color", "blue").await?;
    check(&client, &restarted, "shape", "round").await?;

    ask(&client, &restarted, Request::Promote { id: 4 }, Some).await?;
    status(&client, &learner, |it| it.voters == [1, 2, 3, 4]).await?;
    println!("node 4 is a voter");
    Ok(())
}

async fn put(client: &Client, node: &Process, key: &str, value: &str) -> Result<(), BoxError> {
    // A second put of the same value does no harm, so it may be repeated after any error.
    ask(client, node, Request::Put { key: key.into(), value: value.into() }, Some).await?;
    println!("node {}: put {key} {value}", node.member.id);
    Ok(())
}

async fn check(client: &Client, node: &Process, key: &str, value: &str) -> Result<(), BoxError> {
    let answer = ask(client, node, Request::Get { key: key.into() }, Some).await?;
    println!("node {}: get {key}: {answer}", node.member.id);
    assert_eq!(answer, Answer::Value(Some(value.into())));
    Ok(())
}

async fn join(client: &Client, node: &Process, new: &Process) -> Result<(), BoxError> {
    ask(client, node, Request::Join { member: new.member.clone() }, Some).await?;
    println!("node {}: join {}={}", node.member.id, new.member.id, new.member.address);
    Ok(())
}

/// Waits for a status that meets the condition.
async fn status(
    client: &Client,
    node: &Process,
    condition: impl Fn(&Status) -> bool,
) -> Result<Status, BoxError> {
    let pick = |answer| match answer {
        Answer::Status(status) if condition(&status) => Some(status),
        _ => None,
    };
    ask(client, node, Request::Status, pick).await
}

/// Repeats a request until `pick` returns `Some` for the answer. An election can make any request fail.
async fn ask<T>(
    client: &Client,
    node: &Process,
    request: Request,
    pick: impl Fn(Answer) -> Option<T>,
) -> Result<T, BoxError> {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let answer = client.ask(&node.member, &request).await;
        let late = format!("node {} still answers {answer:?}", node.member.id);
        match answer.ok().and_then(&pick) {
            Some(picked) => return Ok(picked),
            None if Instant::now() > deadline => return Err(late.into()),
            None => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
}

/// A node in another process, which is killed when this is dropped.
struct Process {
    member: Member,
    child: Child,
}

impl Process {
    /// Starts the node at a port that the system chooses.
    fn start(dir: &Path, id: u64) -> Result<Self, BoxError> {
        let mut child = Command::new(std::env::current_exe()?)
            .args(["node", &format!("{id}=127.0.0.1:0"), "--snapshot-every", "4"])
            .current_dir(dir)
            .stdout(Stdio::piped())
            .spawn()?;
        let mut line = String::new();
        BufReader::new(child.stdout.take().ok_or("no pipe")?).read_line(&mut line)?;
        print!("{line}");
        let (_, address) = line.trim().split_once("https://").ok_or("a node did not start")?;
        Ok(Self { member: Member { id, address: address.to_owned() }, child })
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

/// Writes a CA, and one certificate for all nodes and clients.
pub fn make_certificates(dir: &Path) -> Result<(), BoxError> {
    let mut ca = CertificateParams::default();
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    ca.distinguished_name.push(DnType::CommonName, "ca");
    let ca = CertifiedIssuer::self_signed(ca, KeyPair::generate()?)?;
    let mut node = CertificateParams::new(["127.0.0.1".to_owned()])?;
    node.extended_key_usages = vec![ServerAuth, ClientAuth];
    let key = KeyPair::generate()?;
    fs::write(dir.join("ca.pem"), ca.pem())?;
    fs::write(dir.join("node.pem"), node.signed_by(&key, &ca)?.pem())?;
    Ok(open_private(&dir.join("node.key"))?.write_all(key.serialize_pem().as_bytes())?)
}
