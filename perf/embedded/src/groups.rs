//! One end of a connection that many groups share. Each group has a handler of its own.

use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use futures_util::future::BoxFuture;
use raftwire::raftpb::{Entry, Message, MessageType};
use raftwire::transport::{GroupRouter, PeerStats, Transport, TransportConfig};
use raftwire::{ClusterId, GroupId, MemberId};
use raftwire_embedded::{LEADER, Load};
use raftwire_services::lock;
use tokio::runtime::Handle;
use tokio::sync::Notify;

use super::node::{Node, Outcome, streams_open, value};

/// The step from one sending group to the next, modulo the number of groups.
///
/// A large step keeps consecutive messages from using groups that are adjacent in memory.
const STRIDE: u64 = 1_000_003;

pub(super) struct End(Arc<Shared>);

struct Shared {
    transport: Transport<Message>,
    peer: MemberId,
    groups: u64,
    run: Mutex<Run>,
    done: Notify,
}

/// What the leader sends.
#[derive(Default)]
struct Run {
    append: Message,
    sent: u64,
    answered: u64,
    is_over: bool,
}

pub(super) fn start(id: u64, count: u32, listener: TcpListener) -> Outcome<End> {
    let mut config = TransportConfig::new(MemberId(id), ClusterId(1));
    config.has_groups = count > 0;
    let (transport, peer) = (Transport::new(config)?, MemberId(3 - id));
    let (groups, run, done) = (count.max(1).into(), Mutex::default(), Notify::new());
    let shared = Arc::new(Shared { transport, peer, groups, run, done });
    let handler = |group| {
        let shared = shared.clone();
        Arc::new(move |_, message| shared.handle(GroupId(group), &message))
    };
    let router = Arc::new(GroupRouter::new());
    (0..groups).for_each(|group| drop(router.insert(GroupId(group), handler(group))));
    match count {
        0 => shared.transport.start(handler(0), &Handle::current())?,
        _ => shared.transport.start(router, &Handle::current())?,
    }
    shared.transport.serve(listener)?;
    Ok(End(shared))
}

impl Shared {
    /// A message that the transport refuses is never answered, so the run fails with a timeout.
    fn handle(&self, group: GroupId, message: &Message) {
        let Message { from: to, to: from, term, index, .. } = *message;
        if message.message_type == MessageType::APP {
            let message_type = MessageType::APP_RESP;
            let answer = Message { message_type, from, to, term, index, ..Message::default() };
            let _ = self.transport.send_in(group, self.peer, &answer);
            return;
        }
        let mut run = lock(&self.run);
        run.answered += 1;
        if !run.is_over {
            self.send_next(&mut run);
        } else if run.answered == run.sent {
            self.done.notify_one();
        }
    }

    fn send_next(&self, run: &mut Run) {
        run.sent += 1;
        run.append.index += 1;
        run.append.entries[0].index = run.append.index + 1;
        let group = GroupId(run.sent * STRIDE % self.groups);
        let _ = self.transport.send_in(group, self.peer, &run.append);
    }
}

impl Node for End {
    fn connect(&self, urls: Vec<String>) -> BoxFuture<'_, Outcome<()>> {
        Box::pin(async move {
            let Shared { transport, peer, .. } = &*self.0;
            transport.add_peer(*peer, &[urls[usize::from(peer.0 != LEADER)].parse()?])?;
            if peer.0 != LEADER {
                streams_open(self).await;
            }
            Ok(())
        })
    }

    fn run(&self, load: Load) -> BoxFuture<'_, Outcome<u64>> {
        Box::pin(async move {
            let (shared, end) = (&self.0, Instant::now() + load.time);
            let append = Message {
                message_type: MessageType::APP,
                from: MemberId(LEADER),
                to: shared.peer,
                term: 5,
                log_term: 5,
                entries: vec![Entry { term: 5, data: Some(value(load)), ..Entry::default() }]
                    .into(),
                ..Message::default()
            };
            *lock(&shared.run) = Run { append, ..Run::default() };
            (0..load.window).for_each(|_| shared.send_next(&mut lock(&shared.run)));
            tokio::time::sleep_until(end.into()).await;
            lock(&shared.run).is_over = true;
            shared.done.notified().await;
            Ok(lock(&shared.run).answered)
        })
    }

    fn peers(&self) -> Vec<PeerStats> {
        self.0.transport.stats()
    }
}
