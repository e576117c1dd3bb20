//! The nodes of many raft-rs groups in one process. `docs/tutorial-groups.md` explains them.

use raft::eraftpb::{Entry, Message};
use raft::storage::MemStorage;
use raft::{Config, RawNode};
use raftwire_raft_rs_any::{Arrival, GroupId, declare_raft};
use std::time::Duration;

declare_raft!(pub Raft = raft, protobuf, unmodified);

/// The time between two ticks. A leader sends a heartbeat at each one.
pub const TICK: Duration = Duration::from_millis(100);

pub type Node = RawNode<MemStorage>;

/// The node of each group on this host. The groups are numbered from 0.
pub struct Groups {
    nodes: Vec<Node>,
    /// The groups that may have something to do. Each is listed once.
    touched: Vec<usize>,
    is_touched: Vec<bool>,
}

impl Groups {
    /// Creates the nodes of host `id`. Each group has a node on the hosts 1, 2 and 3.
    ///
    /// # Errors
    ///
    /// raft-rs refuses the id.
    pub fn new(id: u64, count: usize) -> raft::Result<Self> {
        let config = Config {
            heartbeat_tick: 1,
            election_tick: 50,
            max_size_per_msg: 1 << 20,
            ..Config::new(id)
        };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let log = || MemStorage::new_with_conf_state((vec![1, 2, 3], vec![]));
        let nodes = (0..count).map(|_| RawNode::new(&config, log(), &logger));
        let nodes = nodes.collect::<Result<_, _>>()?;
        Ok(Self { nodes, touched: Vec::new(), is_touched: vec![false; count] })
    }

    /// Returns the node of a group, and notes that the next [`turn`](Self::turn) must look at it.
    #[inline]
    pub fn node(&mut self, group: GroupId) -> Option<&mut Node> {
        let at = usize::try_from(group.0).ok()?;
        if !std::mem::replace(self.is_touched.get_mut(at)?, true) {
            self.touched.push(at);
        }
        self.nodes.get_mut(at)
    }

    /// Calls `act` with each node.
    pub fn each(&mut self, mut act: impl FnMut(&mut Node)) {
        for group in 0..self.nodes.len() as u64 {
            self.node(GroupId(group)).map(&mut act);
        }
    }

    /// Passes what the network has brought to the nodes.
    pub fn receive(&mut self, arrival: Arrival<Raft>) {
        match arrival {
            Arrival::Batch(batch) => {
                for (group, input) in batch {
                    if let Some(node) = self.node(group) {
                        // An error means that raft-rs ignores the message.
                        let _ = input.apply(node);
                    }
                }
            }
            Arrival::Unreachable(host) => self.each(|node| node.report_unreachable(host.0)),
        }
    }

    /// Handles the `Ready` of each node that has work: saves its entries, sends its messages, and applies its commits.
    ///
    /// # Errors
    ///
    /// A log has failed.
    pub fn turn(
        &mut self,
        mut send: impl FnMut(GroupId, Vec<Message>),
        mut apply: impl FnMut(GroupId, &Node, &[Entry]),
    ) -> raft::Result<()> {
        for at in self.touched.drain(..) {
            let (group, node) = (GroupId(at as u64), &mut self.nodes[at]);
            self.is_touched[at] = false;
            while node.has_ready() {
                let mut ready = node.ready();
                send(group, ready.take_messages());
                if !ready.entries().is_empty() {
                    node.store().wl().append(ready.entries())?;
                }
                if let Some(state) = ready.hs() {
                    node.store().wl().set_hardstate(state.clone());
                }
                send(group, ready.take_persisted_messages());
                apply(group, node, ready.committed_entries());
                let mut light = node.advance(ready);
                send(group, light.take_messages());
                apply(group, node, light.committed_entries());
                node.advance_apply();
            }
        }
        Ok(())
    }
}

impl std::fmt::Debug for Groups {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Groups").field("count", &self.nodes.len()).finish_non_exhaustive()
    }
}
