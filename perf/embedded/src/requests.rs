//! Reads one request from each line of the standard input, and answers with one line of JSON.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use raftwire::transport::Driver;
use raftwire_count::allocator::{self, Counting};
use raftwire_embedded::{
    Await, BUILD, Built, Connect, Done, HYPER, LEADER, Load, Network, Start, TOKIO, TONIC, Ticks,
    Url, Writes,
};
use raftwire_services::Shared;
use rustix::time::{ClockId, clock_gettime};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::ledger::{Ledger, reach};
use crate::node::{Node, Outcome, take_latencies_us};
use crate::{bare, grpc, pauses, plain, production, socket, start, unary};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "lowercase")]
enum Request {
    Built,
    Start(Start),
    Connect(Connect),
    Run(Load),
    Ticks(Ticks),
    Applied(Await),
    Latencies,
    Usage,
    Writes,
    Stop,
}

type Nodes = BTreeMap<u64, (Arc<dyn Node>, Shared<Ledger>)>;

/// `libraries` names the rafts of this program, with their versions.
pub(super) fn serve(libraries: &str) -> Outcome<()> {
    allocator::resume();
    let (driver, mut nodes) = (Driver::start()?, Nodes::new());
    for line in io::stdin().lines() {
        let request = serde_json::from_str(&line?).map_err(Into::into);
        let stops = matches!(request, Ok(Request::Stop));
        let reply = request.and_then(|request| answer(request, libraries, &driver, &mut nodes));
        let reply = reply.unwrap_or_else(|error| json!({ "error": error.to_string() }));
        if writeln!(io::stdout(), "{reply}").is_err() || stops {
            break;
        }
    }
    Ok(())
}

fn answer(request: Request, libraries: &str, driver: &Driver, nodes: &mut Nodes) -> Outcome<Value> {
    let node = |id| nodes.get(&id).cloned().ok_or("the node is not started");
    Ok(match request {
        Request::Built => json!(built(libraries)),
        Request::Start(Start { id, kind, advertised, setup }) => {
            production::start(&setup)?;
            let listener = TcpListener::bind("127.0.0.1:0")?;
            let ledger = Shared::new(Ledger::new(id).into());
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
            // If this process has all nodes, the first one is the leader.
            let (node, _) = node(nodes.keys().next().copied().unwrap_or(LEADER))?;
            let began = Instant::now();
            let operations = run_on(driver, async move { node.run(load).await })?;
            json!(Done { operations, seconds: began.elapsed().as_secs_f64() })
        }
        Request::Ticks(ticks) => {
            nodes.values().for_each(|(node, _)| node.set_ticks(ticks));
            json!({})
        }
        Request::Applied(Await { id, index }) => {
            let (node, ledger) = node(id)?;
            json!(run_on(driver, async move {
                if id == LEADER {
                    node.announce_commit().await?;
                }
                Ok(reach(&ledger, index).await)
            })?)
        }
        Request::Latencies => json!({ "latencies_us": take_latencies_us() }),
        Request::Usage => {
            let (cpu, allocations) = (clock_gettime(ClockId::ProcessCPUTime), allocator::total());
            json!({
                "cpu_us": cpu.tv_sec as f64 * 1e6 + (cpu.tv_nsec as f64 - pauses::CPU_NS.load(Relaxed) as f64) / 1e3,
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

fn built(libraries: &str) -> Built {
    let networks = [
        (Network::Tonic, TONIC, grpc::ABOUT),
        (Network::UnaryTonic, TONIC, unary::ABOUT_TONIC),
        (Network::Json, HYPER, unary::ABOUT_JSON),
        (Network::PlainSocket, TOKIO, plain::ABOUT),
        (Network::BareSocket, TOKIO, bare::ABOUT),
    ];
    Built {
        build: BUILD.to_owned(),
        allocator: allocator::name().to_owned(),
        libraries: libraries.to_owned(),
        networks: networks.map(|(it, version, about)| (it, version.into(), about.into())).into(),
    }
}

fn run_on<T: Send + 'static>(
    driver: &Driver,
    work: impl Future<Output = Outcome<T>> + Send + 'static,
) -> Outcome<T> {
    let runtime = production::RUNTIME.get().map_or_else(|| driver.handle(), |it| it.handle());
    runtime.block_on(runtime.spawn(work))?
}
