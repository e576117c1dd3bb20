//! Runs three hosts on loopback, each on a thread. Every group elects a leader and commits one value.

#![allow(clippy::disallowed_methods, reason = "a program with threads and a real clock")]

use raftwire_many_groups::{Groups, Raft, TICK};
use raftwire_raft_rs_any::transport::Driver;
use raftwire_raft_rs_any::{ClusterId, Host, MemberId, config};
use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpListener};
use std::process::ExitCode;
use std::sync::mpsc::{self, Sender};
use std::time::Instant;

type Outcome = Result<(), Box<dyn std::error::Error + Send + Sync>>;

fn main() -> ExitCode {
    let Err(error) = run_cluster() else { return ExitCode::SUCCESS };
    eprintln!("many-groups: {error}");
    ExitCode::FAILURE
}

fn run_cluster() -> Outcome {
    let count = std::env::args().nth(1).map_or(Ok(1000), |text| text.parse());
    let count = count.ok().filter(|count| (1..=100_000).contains(count));
    let count = count.ok_or("pass the number of groups, from 1 to 100000")?;
    let listeners = (1..=3).map(|_| TcpListener::bind("127.0.0.1:0"));
    let listeners = listeners.collect::<Result<Vec<_>, _>>()?;
    let addresses = listeners.iter().map(TcpListener::local_addr).collect::<Result<Vec<_>, _>>()?;
    let (report, reports) = mpsc::channel();
    for (id, listener) in (1..).zip(listeners) {
        let (addresses, report) = (addresses.clone(), report.clone());
        std::thread::spawn(move || report.send(run_host(id, count, listener, &addresses, &report)));
    }
    reports.iter().take(3).collect::<Outcome>()?;
    println!("all hosts have the value of each of {count} groups");
    Ok(())
}

/// Runs until the process ends. Reports once that all groups have applied their value.
fn run_host(
    id: u64,
    count: usize,
    listener: TcpListener,
    addresses: &[SocketAddr],
    report: &Sender<Outcome>,
) -> Outcome {
    let (driver, (sender, arrivals)) = (Driver::start()?, mpsc::channel());
    let config = config(MemberId(id), ClusterId(7));
    let mut host = Host::<Raft>::start(config, driver.handle(), move |it| drop(sender.send(it)))?;
    host.transport().serve(listener)?;
    for (peer, address) in (1..).zip(addresses) {
        host.set_peer(peer, address)?;
    }

    let (mut groups, mut next_tick) = (Groups::new(id, count)?, Instant::now());
    // The groups that have a new leader here, and those that have applied their value.
    let (mut elected, mut done) = (Vec::new(), BTreeSet::new());
    loop {
        let first = arrivals.recv_timeout(next_tick.saturating_duration_since(Instant::now()));
        first.into_iter().chain(arrivals.try_iter()).for_each(|arrival| groups.receive(arrival));
        if Instant::now() >= next_tick {
            next_tick = Instant::now() + TICK;
            groups.each(|node| _ = node.tick());
        }
        for group in elected.drain(..) {
            // If this node has lost its term meanwhile, the next leader proposes the value.
            let _ = groups.node(group).map(|node| node.propose(Vec::new(), b"value".to_vec()));
        }
        let mut outbox = host.outbox();
        groups.turn(
            |group, messages| outbox.send(group, messages),
            |group, node, entries| {
                for entry in entries {
                    if entry.data.is_empty() {
                        // Each term begins with an empty entry.
                        elected.extend((node.raft.leader_id == id).then_some(group));
                    } else if done.insert(group) && done.len() == count {
                        let _ = report.send(Ok(()));
                    }
                }
            },
        )?;
    }
}
