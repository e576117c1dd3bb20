//! The process of a node of `raftwire bench embed`. All its work runs on one thread.
//!
//! It reads one request from each line of its standard input, and answers with one line of JSON.

mod bare;
mod groups;
mod grpc;
mod ledger;
mod node;
mod openraft;
mod openraft_09;
mod openraft_node;
mod packer;
mod plain;
mod raft_rs;
mod socket;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Instant;

use raftwire::transport::Driver;
use raftwire_count::allocator::{self, Counting};
use raftwire_embedded::{
    Await, BUILD, Built, Connect, Done, Kind, LEADER, Load, Network, Start, Url, Writes,
};
use rustix::time::{ClockId, clock_gettime};
use serde::Deserialize;
use serde_json::{Value, json};

use ledger::Ledger;
use node::{Node, Outcome};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "lowercase")]
enum Request {
    Built,
    Start(Start),
    Connect(Connect),
    Run(Load),
    Applied(Await),
    Usage,
    Writes,
    Stop,
}

type Nodes = BTreeMap<u64, (Arc<dyn Node>, Ledger)>;

fn main() -> Outcome<()> {
    // This holds for the whole process, so all contenders get the same settings.
    raftwire_openraft_010::raise_glibc_thresholds();
    allocator::resume();
    let (driver, mut nodes) = (Driver::start()?, Nodes::new());
    for line in io::stdin().lines() {
        let request = serde_json::from_str(&line?).map_err(Into::into);
        let stops = matches!(request, Ok(Request::Stop));
        let reply = request.and_then(|request| answer(request, &driver, &mut nodes));
        let reply = reply.unwrap_or_else(|error| json!({ "error": error.to_string() }));
        if writeln!(io::stdout(), "{reply}").is_err() || stops {
            break;
        }
    }
    Ok(())
}

fn answer(request: Request, driver: &Driver, nodes: &mut Nodes) -> Outcome<Value> {
    let node = |id| nodes.get(&id).cloned().ok_or("the node is not started");
    Ok(match request {
        Request::Built => json!(built()),
        Request::Start(Start { id, kind, advertised }) => {
            let (listener, ledger) = (TcpListener::bind("127.0.0.1:0")?, Ledger::new(id));
            let url = format!("http://{}", listener.local_addr()?);
            let advertised = advertised.unwrap_or_else(|| url.clone());
            let node = run_on(driver, start(id, kind, listener, advertised, ledger.clone()))?;
            nodes.insert(id, (node, ledger));
            json!(Url { url })
        }
        Request::Connect(Connect { id, urls }) => {
            let (node, _) = node(id)?;
            run_on(driver, async move { node.connect(urls).await })?;
            json!({})
        }
        Request::Run(load) => {
            let ((node, _), began) = (node(LEADER)?, Instant::now());
            let operations = run_on(driver, async move { node.run(load).await })?;
            json!(Done { operations, seconds: began.elapsed().as_secs_f64() })
        }
        Request::Applied(Await { id, index }) => {
            let (node, ledger) = node(id)?;
            json!(run_on(driver, async move {
                if id == LEADER {
                    node.announce_commit().await?;
                }
                Ok(ledger.reach(index).await)
            })?)
        }
        Request::Usage => {
            let (cpu, allocations) = (clock_gettime(ClockId::ProcessCPUTime), allocator::total());
            json!({
                "cpu_us": cpu.tv_sec as f64 * 1e6 + cpu.tv_nsec as f64 / 1e3,
                "allocations": allocations.count,
                "allocated_bytes": allocations.bytes,
            })
        }
        Request::Writes => {
            let streams = nodes.values().flat_map(|it| it.0.peers()).flat_map(|it| it.streams);
            let ours = streams.map(|it| Writes { calls: it.write_calls, bytes: it.written_bytes });
            json!(ours.chain([socket::writes()]).sum::<Writes>())
        }
        Request::Stop => json!({}),
    })
}

fn built() -> Built {
    let networks = [
        (Network::Tonic, env!("RAFTWIRE_TONIC"), grpc::ABOUT),
        (Network::Json, env!("RAFTWIRE_HYPER"), openraft::json::ABOUT),
        (Network::PlainSocket, env!("RAFTWIRE_TOKIO"), plain::ABOUT),
        (Network::BareSocket, env!("RAFTWIRE_TOKIO"), bare::ABOUT),
    ];
    Built {
        build: BUILD.to_owned(),
        allocator: allocator::name().to_owned(),
        libraries: concat!(env!("RAFTWIRE_OPENRAFT"), ", ", env!("RAFTWIRE_RAFT")).to_owned(),
        networks: networks.map(|(it, version, about)| (it, version.into(), about.into())).into(),
    }
}

async fn start(
    id: u64,
    kind: Kind,
    port: TcpListener,
    url: String,
    ledger: Ledger,
) -> Outcome<Arc<dyn Node>> {
    Ok(match kind {
        Kind::Openraft(network, shape) => {
            Arc::new(openraft::start(id, network, shape, port, &url, ledger).await?)
        }
        Kind::Openraft09(network, shape) => {
            Arc::new(openraft_09::start(id, network, shape, port, &url, ledger).await?)
        }
        Kind::RaftRs(network) => Arc::new(raft_rs::start(id, network, port, ledger)?),
        Kind::Groups(count) => Arc::new(groups::start(id, count, port)?),
    })
}

fn run_on<T: Send + 'static>(
    driver: &Driver,
    work: impl Future<Output = Outcome<T>> + Send + 'static,
) -> Outcome<T> {
    driver.handle().block_on(driver.handle().spawn(work))?
}
