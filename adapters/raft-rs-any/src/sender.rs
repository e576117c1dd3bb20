//! Passes the messages for one host to the transport. `Network` and `Host` both send in this way.

use crate::WireMessage;
use crate::mutex::lock;
use crate::repeats::Repeats;
use raftwire::raftpb::{Head, MessageType, RaftMessage};
use raftwire::transport::internal::Sending;
use raftwire::transport::{Burst, MessageClass, SendError, SentSnapshot, SnapshotBody, Transport};
use raftwire::{GroupId, MemberId};
use std::cell::OnceCell;
use tokio::runtime::Handle;

/// A message that the transport has not queued.
pub(crate) struct Refusal {
    pub(crate) group: GroupId,
    pub(crate) head: Head,
    pub(crate) error: SendError,
}

/// Sends messages, which must not be snapshots. If `may_wait` is true, the transport may delay the appends.
///
/// Returns the refused messages. They cannot be reported earlier, because the application must not run under a queue's lock.
#[inline]
pub(crate) fn send_to(
    burst: &Burst<'_, WireMessage>,
    repeats: &Repeats,
    host: MemberId,
    may_wait: bool,
    mut messages: impl Iterator<Item = (GroupId, WireMessage)>,
) -> Vec<Refusal> {
    let (mut refusals, mut has_leader_there) = (Vec::new(), false);
    burst.with_outlet(host, |outlet| {
        let (queued, mut locked) = (OnceCell::new(), None);
        for (group, message) in &mut messages {
            let class = MessageClass::of(message.head().message_type);
            let mut sending = Sending::in_burst(group);
            let sent = if class == MessageClass::Append {
                let locked = locked.get_or_insert_with(|| {
                    // To avoid a deadlock, take this lock only while no queue is locked.
                    outlet.unlock();
                    lock(queued.get_or_init(|| repeats.of(host, outlet)))
                });
                sending.is_deferred = may_wait && outlet.may_defer(&message);
                locked.send(repeats, outlet, &message, sending)
            } else {
                outlet.send(&message, sending)
            };
            match (sent, class) {
                (Ok(()), MessageClass::Heartbeat) => repeats.expect(),
                (Ok(()), _) => has_leader_there |= class == MessageClass::HeartbeatResponse,
                (Err(error), _) => refusals.push(Refusal { group, head: message.head(), error }),
            }
        }
        drop(locked);
        for Refusal { head, error, .. } in &refusals {
            outlet.count_refusal(MessageClass::of(head.message_type), *error);
        }
    });
    // Messages remain only if the host is unknown.
    let error = SendError::UnknownPeer;
    refusals.extend(messages.map(|(group, it)| Refusal { group, head: it.head(), error }));
    if has_leader_there {
        // raft-rs has accepted this host as its leader. A new node may not have added it as a peer yet, so open streams to it.
        let _ = burst.transport().adopt_remote(host);
    }
    refusals
}

/// Sends a snapshot, and calls `report` once with whether it has arrived. A refused snapshot is reported at once.
pub(crate) fn send_snapshot(
    transport: &Transport<WireMessage>,
    runtime: &Handle,
    group: GroupId,
    host: MemberId,
    message: &WireMessage,
    body: SnapshotBody,
    report: impl FnOnce(bool) + Send + 'static,
) -> Result<SentSnapshot, SendError> {
    let sent = transport.send_snapshot_in(group, host, message, body);
    match sent.clone() {
        Ok(sent) => drop(runtime.spawn(async move { report(sent.outcome().await.is_ok()) })),
        Err(_) => report(false),
    }
    sent
}

/// Whether both messages are successful append responses between the same nodes, and `later` makes `earlier` redundant.
#[inline]
pub(crate) fn replaces(later: &Head, earlier: &Head) -> bool {
    [later, earlier].iter().all(|it| it.message_type == MessageType::APP_RESP && !it.reject)
        && (later.from, later.to, later.term) == (earlier.from, earlier.to, earlier.term)
        && later.index >= earlier.index
}
