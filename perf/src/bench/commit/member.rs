//! A member of raftwire's cluster.
//!
//! Each member is a process, so that its consumption can be measured.

use std::collections::HashMap;
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use raftwire::transport::PeerUrl;
use raftwire::{ClusterId, MemberId};
use raftwire_consensus::trace::{FollowerTimes, LeaderTimes, Trace as Recorded};
use raftwire_consensus::{Founder, Node, NodeConfig, Role};
use raftwire_etcd::parts::{Applier, start_node};
use raftwire_mvcc::messages::RangeRequest;
use raftwire_storage::disk::OsDisk;

use super::proposers::{self, Sampled};
use super::protocol::{Checked, Connect, Elected, Sample, Start, Usage};
use super::trace::{Append, Proposal, Trace};
use crate::bench::process::{Request, Url, serve, write};

const CAMPAIGN_TIME_MAX: Duration = Duration::from_secs(30);
/// How often the member campaigns, and how often it looks at the result.
const CAMPAIGN_PAUSE: Duration = Duration::from_secs(1);
const LOOK_PAUSE: Duration = Duration::from_millis(2);

/// Two streams in each direction.
const STREAMS_PER_PEER: usize = 4;

/// Answers requests until there are no more.
pub(crate) fn run() -> ExitCode {
    let mut member = Member::default();
    serve(|request, reply| member.answer(request, reply))
}

#[derive(Debug, Default)]
struct Member {
    /// Until the cluster is founded.
    started: Option<(Start, TcpListener)>,
    node: Option<Node<Applier>>,
    members: usize,
    sampled: Vec<Sampled>,
}

impl Member {
    fn answer(&mut self, request: Request<'_>, reply: &mut Vec<u8>) -> Result<(), String> {
        match request.op {
            "start" => write(reply, self.start(request.body()?)?),
            "connect" => self.connect(&request.body()?),
            "campaign" => write(reply, self.campaign()?),
            "run" => {
                let ran = proposers::run(self.node()?, request.body()?);
                let (ran, sampled) = ran.map_err(|error| self.reason(error))?;
                self.sampled.extend(sampled);
                write(reply, ran)
            }
            "usage" => {
                let node = self.node()?;
                let usage = Usage {
                    consumed: request.consumed,
                    fsyncs: node.syncs(),
                    applied: node.status().applied,
                };
                write(reply, usage)
            }
            "check" => write(reply, self.check()?),
            "sample" => {
                self.node()?.sample(request.body::<Sample>()?.every);
                self.sampled.clear();
                Ok(())
            }
            "trace" => write(reply, self.trace()?),
            "stop" => {
                if let Some(node) = self.node.take() {
                    node.handle().block_on(node.stop());
                }
                Ok(())
            }
            _ => request.unknown(),
        }
    }

    fn node(&self) -> Result<&Node<Applier>, String> {
        self.node.as_ref().ok_or_else(|| "the cluster is not founded".to_owned())
    }

    fn start(&mut self, start: Start) -> Result<Url, String> {
        if self.started.is_some() || self.node.is_some() {
            return Err("already started".to_owned());
        }
        let listener = TcpListener::bind("127.0.0.1:0").map_err(|error| error.to_string())?;
        let address = listener.local_addr().map_err(|error| error.to_string())?;
        self.started = Some((start, listener));
        Ok(Url { url: format!("http://{address}") })
    }

    fn connect(&mut self, connect: &Connect) -> Result<(), String> {
        let Some((start, listener)) = self.started.take() else {
            return Err("not started, or already connected".to_owned());
        };
        let config = config(&start, connect)?;
        self.members = config.members.len();
        let node = start_node(config, listener, Arc::new(OsDisk::new()));
        self.node = Some(node.map_err(|error| error.to_string())?);
        Ok(())
    }

    /// Campaigns until this member leads and has committed an entry of its term.
    fn campaign(&self) -> Result<Elected, String> {
        let node = self.node()?;
        let began = Instant::now();
        let mut campaigned: Option<Instant> = None;
        while began.elapsed() < CAMPAIGN_TIME_MAX {
            let status = node.status();
            let can_ask_for_votes = node.open_streams() >= STREAMS_PER_PEER * (self.members - 1);
            if can_ask_for_votes && status.role == Role::Leader {
                // The leader answers a read only after it has committed an entry of its term.
                let read = node.handle().block_on(node.read());
                read.map_err(|error| self.reason(error.to_string()))?;
                return Ok(Elected { term: status.term });
            }
            if can_ask_for_votes && campaigned.is_none_or(|at| at.elapsed() >= CAMPAIGN_PAUSE) {
                match status.leader {
                    Some(_) => node.transfer_leader(status.id),
                    None => node.campaign(),
                }
                campaigned = Some(Instant::now());
            }
            thread::sleep(LOOK_PAUSE);
        }
        let (status, streams) = (node.status(), node.open_streams());
        let reason =
            format!("not elected in {CAMPAIGN_TIME_MAX:?}: {status:?}, {streams} open streams");
        Err(self.reason(reason))
    }

    /// Summarises the state. No proposer may run meanwhile.
    fn check(&self) -> Result<Checked, String> {
        let machine = self.node()?.machine();
        let (applied, store) = (machine.applied_index(), machine.store());
        let hash = format!("{:016x}", store.running_hash(store.revision()).unwrap_or_default());
        let (key, range_end) = ("\0".into(), "\0".into());
        let all = RangeRequest { key, range_end, count_only: true, ..Default::default() };
        let keys = store.range(&all).map_err(|error| error.to_string())?.count.unsigned_abs();
        Ok(Checked { applied, keys, hash })
    }

    fn trace(&mut self) -> Result<Trace, String> {
        let Recorded { led, followed, lost, .. } = self.node()?.take_trace();
        if lost > 0 {
            return Err(format!("{lost} sampled entries were lost"));
        }
        let sampled: HashMap<u64, Sampled> =
            self.sampled.drain(..).map(|sampled| (sampled.index, sampled)).collect();
        // An entry of an election has no proposer here.
        let proposals =
            led.into_iter().filter_map(|led| Some(proposal(*sampled.get(&led.index)?, led)));
        Ok(Trace {
            proposals: proposals.collect(),
            appends: followed.into_iter().map(append).collect(),
        })
    }

    /// Adds why the member ended, if it did.
    fn reason(&self, error: String) -> String {
        let Some(node) = &self.node else { return error };
        let ended = async {
            // It may be about to end.
            tokio::time::timeout(Duration::from_millis(100), node.ended()).await.ok().flatten()
        };
        match node.handle().block_on(ended) {
            Some(ended) => format!("{error}; the member ended: {ended}"),
            None => error,
        }
    }
}

fn config(start: &Start, connect: &Connect) -> Result<NodeConfig, String> {
    let cluster: ClusterId =
        start.cluster.parse().map_err(|error| format!("cluster {}: {error}", start.cluster))?;
    let founder = |founder: &super::protocol::Founder| {
        let url: PeerUrl =
            founder.url.parse().map_err(|error| format!("{}: {error}", founder.url))?;
        Ok(Founder { id: MemberId(founder.id), urls: vec![url], is_learner: false })
    };
    let mut config = NodeConfig::new(MemberId(start.id), cluster, PathBuf::from(&start.dir));
    config.members = connect.members.iter().map(founder).collect::<Result<_, String>>()?;
    config.snapshot_entries = start.snapshot_entries;
    config.catch_up_entries = start.catch_up_entries;
    // A slow disk must not cause an election, because member 1 has to lead in every trial.
    (config.election_ticks, config.request_timeout) = (200, Duration::from_secs(30));
    if !config.members.iter().any(|founder| founder.id == config.id) {
        return Err(format!("member {} is not among the founders", start.id));
    }
    Ok(config)
}

fn proposal(sampled: Sampled, led: LeaderTimes) -> Proposal {
    let by_member = |moments: Vec<(MemberId, u64)>| {
        moments.into_iter().map(|(member, moment)| (member.0, moment)).collect()
    };
    Proposal {
        index: led.index,
        called: sampled.called_ns,
        proposed: led.proposed_ns,
        taken: led.taken_ns,
        encoded: led.encoded_ns,
        written: by_member(led.written_ns),
        wal_begin: led.wal_begin_ns,
        fsync_begin: led.fsync_begin_ns,
        fsync_end: led.fsync_end_ns,
        acked: by_member(led.acked_ns),
        applied: led.applied_ns,
        answered: led.answered_ns,
        returned: sampled.returned_ns,
    }
}

fn append(followed: FollowerTimes) -> Append {
    Append {
        index: followed.index,
        received: followed.received_ns,
        decoded: followed.decoded_ns,
        wal_begin: followed.wal_begin_ns,
        fsync_begin: followed.fsync_begin_ns,
        fsync_end: followed.fsync_end_ns,
        ack_written: followed.ack_written_ns,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::process::reply_to;

    fn answer(member: &mut Member, line: &str) -> String {
        let mut reply = Vec::new();
        reply_to(line, &mut |request, reply| member.answer(request, reply), &mut reply);
        String::from_utf8(reply).unwrap()
    }

    #[test]
    fn refuses_requests_before_the_cluster_is_founded() {
        let mut member = Member::default();
        for op in ["campaign", "usage", "check", "trace", "dance"] {
            let reply = answer(&mut member, &format!(r#"{{"op":"{op}"}}"#));
            assert!(reply.starts_with(r#"{"error":"#), "{op}: {reply}");
        }
        assert_eq!(answer(&mut member, r#"{"op":"stop"}"#), "{}");
    }

    #[test]
    fn listens_before_it_is_connected() {
        let mut member = Member::default();
        let start = r#"{"op":"start","id":1,"cluster":"cdf8","dir":"/nowhere",
            "snapshot_entries":1,"catch_up_entries":1}"#;
        let reply = answer(&mut member, start);
        assert!(reply.starts_with(r#"{"url":"http://127.0.0.1:"#), "{reply}");
        assert!(answer(&mut member, start).contains("already started"));
        let others = r#"{"op":"connect","members":[{"id":2,"url":"http://127.0.0.1:1"}]}"#;
        assert!(answer(&mut member, others).contains("not among the founders"));
    }
}
