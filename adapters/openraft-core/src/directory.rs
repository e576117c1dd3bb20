//! The addresses of the nodes that the groups of a host have named.

use crate::id::{NodeId, member};
use raftwire::raftpb::Message;
use raftwire::transport::{PeerUrl, Transport};
use raftwire::{GroupId, MemberId};
use std::any::Any;
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// How many addresses of one node are tried while groups disagree on it.
const URLS_MAX: usize = 4;

#[derive(Debug)]
pub(crate) struct Directory {
    transport: Transport<Message>,
    local: MemberId,
    has_tls: bool,
    nodes: Mutex<HashMap<MemberId, Known>>,
}

#[derive(Debug)]
struct Known {
    id: Box<dyn Any + Send>,
    /// The address that each group has for the node. `None` stands for the application.
    named: HashMap<Option<GroupId>, String>,
    urls: Vec<PeerUrl>,
    /// Why the last address cannot be used.
    fault: Option<String>,
}

/// Reads `HOST:PORT` or a URL.
pub(crate) fn parse(address: &str, has_tls: bool) -> Result<PeerUrl, String> {
    let scheme = match (address.contains("://"), has_tls) {
        (true, _) => "",
        (false, true) => "https://",
        (false, false) => "http://",
    };
    format!("{scheme}{address}").parse().map_err(|error| format!("address {address:?}: {error}"))
}

impl Directory {
    pub(crate) fn new(transport: Transport<Message>, local: MemberId, has_tls: bool) -> Self {
        Self { transport, local, has_tls, nodes: Mutex::default() }
    }

    fn nodes(&self) -> MutexGuard<'_, HashMap<MemberId, Known>> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Calls `visit` with what is known of the node, unless another node is the same member.
    fn with<I: NodeId, T>(
        &self,
        node: &I,
        visit: impl FnOnce(MemberId, &mut Known) -> Result<T, String>,
    ) -> Result<T, String> {
        let (mut nodes, member) = (self.nodes(), member(node));
        let known = nodes.entry(member).or_insert_with(|| Known {
            id: Box::new(node.clone()),
            named: HashMap::new(),
            urls: Vec::new(),
            fault: None,
        });
        // Groups may have different types for the same id.
        match known.id.downcast_ref::<I>().filter(|other| *other != node) {
            Some(other) => Err(format!(
                "the ids {other:?} and {node:?} are both member {member}: \
                 change one of them, or display them differently"
            )),
            None => visit(member, known),
        }
    }

    /// Records the address that `group` has for a node. Without `is_newer`, only the group's first address counts.
    ///
    /// A change within a group means that the node has moved. The first address of a group may be older or newer than that of
    /// the other groups, so the transport tries both.
    pub(crate) fn learn<I: NodeId>(
        &self,
        group: Option<GroupId>,
        node: &I,
        address: &str,
        is_newer: bool,
    ) -> Result<(), String> {
        self.with(node, |member, known| {
            let before = known.named.get(&group);
            if group.is_none() || before.is_none_or(|before| is_newer && before != address) {
                if known.named.insert(group, address.to_owned()).is_some() || group.is_none() {
                    known.urls.clear();
                }
                match parse(address, self.has_tls) {
                    Ok(url) if known.urls.contains(&url) => {}
                    Ok(url) => {
                        known.urls.truncate(URLS_MAX - 1);
                        known.urls.insert(0, url);
                        known.fault = None;
                    }
                    Err(fault) => known.fault = Some(fault),
                }
            }
            if self.transport.peer(member).is_some() {
                self.set_peer(member, known)
            } else {
                Ok(())
            }
        })
    }

    /// Makes a peer of a node, if it has an address.
    pub(crate) fn dial<I: NodeId>(&self, node: &I) -> Result<(), String> {
        self.with(node, |member, known| match member {
            _ if member == self.local => {
                Err(format!("the id {node:?} is member {member}, which is this host"))
            }
            _ if known.named.is_empty() => Ok(()),
            _ => self.set_peer(member, known),
        })
    }

    fn set_peer(&self, member: MemberId, known: &mut Known) -> Result<(), String> {
        if !known.urls.is_empty() {
            known.fault =
                self.transport.set_peer(member, &known.urls).err().map(|it| it.to_string());
        }
        let Some(fault) = &known.fault else { return Ok(()) };
        // The node has left its old address, even if the new one is wrong.
        let _ = self.transport.update_peer(member, &[]);
        Err(fault.clone())
    }

    /// Returns why the address of a node cannot be used.
    pub(crate) fn fault(&self, member: MemberId) -> Option<String> {
        self.nodes().get(&member)?.fault.clone()
    }

    pub(crate) fn forget(&self, group: GroupId) {
        self.nodes().values_mut().for_each(|known| drop(known.named.remove(&Some(group))));
    }
}
