//! Ends the tasks and sockets of peers that get no messages, and starts them again with the next message.
//!
//! Followers never talk to each other. Without this, a cluster's sockets would grow with the square of its size.
//!
//! | step | when | what happens |
//! |---|---|---|
//! | the peer rests | it has had no message for a whole period | this member ends its streams to the peer, and dials no more |
//! | its tasks end | the peer has ended its streams too | the status becomes unknown |
//! | it wakes | this member sends it a message | the message is posted, and the streams open meanwhile |
//!
//! Only raftwire's own dialects do this. etcd counts a member without streams as inactive.

use super::{Phase, TaskState, Tasks};
use crate::transport::dial::arrival::is_awaited;
use crate::transport::peer::Peer;
use crate::transport::peer::peers::Peers;
use crate::transport::send::Close;
use crate::transport::{TransportError, TransportMessage};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::sleep;

/// A member with at most this many watched peers keeps their streams, as in a group of seven.
///
/// That costs little. Each member then knows the status of all others, and an election needs no dial.
const WATCHED_MAX: usize = 6;

/// How often the transport looks for members to forget, and for idle peers.
const CHECK_PERIOD: Duration = Duration::from_secs(5);

/// The number of checks in a minute. A member counts as unused after that time.
const CHECKS_PER_USE: u64 = 12;

/// Forgets the learned remotes and unnamed peers whose time is over. Lets idle peers rest.
pub(crate) async fn check_members<M: TransportMessage>(peers: Arc<Peers>, tasks: Weak<Tasks<M>>) {
    for check in 1.. {
        sleep(CHECK_PERIOD).await;
        let Some(tasks) = tasks.upgrade() else { return };
        tasks.end_peers(|| peers.expire(check % CHECKS_PER_USE == 0), Close::AtOnce);
        tasks.state().rest_idle_peers();
    }
}

impl<M: TransportMessage> TaskState<M> {
    /// Returns each peer, and whether it may rest.
    fn sleepers(&self) -> Vec<(Arc<Peer>, bool)> {
        let Phase::Started { context, .. } = &self.phase else { return Vec::new() };
        // During a switch, only steady dials show which network a peer needs.
        let is_allowed = context.identity.dialect.is_some() && !context.peers.detection.is_on();
        let is_watched = |peer: &Peer| !peer.rest.is_unwatched.load(SeqCst);
        let all = context.peers.all();
        let are_many = all.iter().filter(|peer| is_watched(peer)).count() > WATCHED_MAX;
        let may_rest = |peer: &Peer| is_allowed && (are_many || !is_watched(peer));
        all.iter().map(|peer| (peer.clone(), may_rest(peer))).collect()
    }

    /// Starts the tasks of the new peers. A peer that may rest is only told that this member is up.
    pub(crate) fn start_peers(&mut self) -> Result<(), TransportError> {
        for (peer, may_rest) in self.sleepers() {
            if may_rest && peer.rest_if_new() {
                self.end_tasks(&peer);
                self.spawn(|context| async move {
                    if is_awaited(&context, &peer).await {
                        context.peers.wake(&peer);
                    }
                })?;
            } else if !peer.is_resting() && !self.readers.contains_key(&peer.id) {
                self.spawn_peer(&peer)?;
            }
        }
        Ok(())
    }

    /// Takes the next step for each idle peer. The time between two calls is the period.
    fn rest_idle_peers(&mut self) {
        for (peer, may_rest) in self.sleepers() {
            if !may_rest {
                self.wake(&peer);
                continue;
            }
            let has_begun = peer.rest_if_idle();
            if !peer.is_resting() {
                continue;
            }
            peer.end_idle_calls();
            // If the peer keeps its own streams open, it dials ours again. Ending ours at each check would make it dial for ever.
            if has_begun || !peer.contact().hears() {
                peer.end_idle_streams();
            }
            if !peer.contact().hears() {
                self.end_tasks(&peer);
            }
        }
        while self.tasks.try_join_next().is_some() {}
    }

    fn end_tasks(&mut self, peer: &Peer) {
        peer.contact().forget_reach();
        self.readers.remove(&peer.id).into_iter().flatten().for_each(|task| task.abort());
        peer.end_writers();
    }

    pub(crate) fn wake(&mut self, peer: &Arc<Peer>) {
        // The id of a closed peer may belong to a new one by now.
        if !peer.is_resting() || peer.is_closed() {
            return;
        }
        if !self.readers.contains_key(&peer.id) {
            peer.contact().forget_reach();
            // If the transport has stopped, the message gets that error.
            let _ = self.spawn_peer(peer);
        }
        peer.end_rest();
    }
}
