//! What a [`Host`](crate::Host) passes to the application, and the limit on how much of it may wait there.

use crate::mutex::lock;
use crate::{Input, RaftCrate, Received, WireMessage};
use raftwire::{GroupId, MemberId};
use std::collections::VecDeque;
use std::fmt;
use std::marker::PhantomData;
use std::mem::take;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

/// The transport stops reading while the batches that the application holds have this many bytes, without their payloads.
const LENT_BYTES_MAX: usize = 64 << 20;

/// How many empty lists are kept. A full one has 1024 messages, and takes about 200 KiB.
const SPARE_LISTS_MAX: usize = 32;

/// If more readers wait, all are woken. That frees the wakers of connections that have ended.
const READERS_MAX: usize = 1 << 16;

type List = Vec<(GroupId, WireMessage)>;

/// What a [`Host`](crate::Host) has to tell the application.
#[derive(Debug)]
#[allow(
    clippy::exhaustive_enums,
    reason = "an application must handle each kind, and new inputs fit into a batch"
)]
pub enum Arrival<R: RaftCrate> {
    /// Inputs for some groups.
    Batch(Batch<R>),
    /// Appends or heartbeats to this host were lost, or it has no connection. Call `report_unreachable` in each group that has a node there.
    ///
    /// The next report comes only after the host has answered an append or a heartbeat again.
    Unreachable(MemberId),
}

/// Inputs that concern one host, such as the messages of one read. Each comes with its group.
///
/// [Apply](Input::apply) each one to the node of that group. If you have no such node, create it, or drop the input.
pub struct Batch<R: RaftCrate> {
    host: MemberId,
    messages: VecDeque<(GroupId, WireMessage)>,
    /// The outcome of a snapshot, or a message that was refused.
    report: Option<Box<(GroupId, Input<R>)>>,
    lender: Option<Arc<Lender>>,
}

impl<R: RaftCrate> Batch<R> {
    pub(super) fn of_messages(host: MemberId, messages: List, lender: &Arc<Lender>) -> Self {
        lock(&lender.0).bytes += bytes(messages.capacity());
        Self { host, messages: messages.into(), report: None, lender: Some(lender.clone()) }
    }

    pub(super) fn of_report(host: MemberId, group: GroupId, input: Input<R>) -> Self {
        Self {
            host,
            messages: VecDeque::new(),
            report: Some(Box::new((group, input))),
            lender: None,
        }
    }

    /// Returns the host that has sent the messages. For a report, it is the host to which something was sent.
    #[must_use]
    pub const fn host(&self) -> MemberId {
        self.host
    }
}

impl<R: RaftCrate> Iterator for Batch<R> {
    type Item = (GroupId, Input<R>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        match self.messages.pop_front() {
            Some((group, message)) => Some((group, Input::Message(Received(message, PhantomData)))),
            None => self.report.take().map(|report| *report),
        }
    }
}

impl<R: RaftCrate> Drop for Batch<R> {
    fn drop(&mut self) {
        if let Some(lender) = &self.lender {
            self.messages.clear();
            lender.take_back(take(&mut self.messages).into());
        }
    }
}

impl<R: RaftCrate> fmt::Debug for Batch<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (host, messages, report) = (&self.host, self.messages.len(), &self.report);
        let mut fields = f.debug_struct("Batch");
        fields.field("host", host).field("messages", &messages).field("report", report).finish()
    }
}

/// Counts the lists that the application has, and keeps those that it has dropped for the next batches.
#[derive(Default)]
pub(super) struct Lender(Mutex<Lent>);

#[derive(Default)]
struct Lent {
    bytes: usize,
    spare: Vec<List>,
    /// The readers that wait until `bytes` falls.
    readers: Vec<Waker>,
}

impl Lender {
    pub(super) fn empty_list(&self) -> List {
        lock(&self.0).spare.pop().unwrap_or_default()
    }

    pub(super) fn poll_ready(&self, cx: &Context<'_>) -> Poll<()> {
        let mut lent = lock(&self.0);
        if lent.bytes < LENT_BYTES_MAX {
            return Poll::Ready(());
        }
        if !lent.readers.iter().any(|reader| reader.will_wake(cx.waker())) {
            lent.readers.push(cx.waker().clone());
        }
        let evicted =
            if lent.readers.len() > READERS_MAX { take(&mut lent.readers) } else { Vec::new() };
        drop(lent);
        evicted.into_iter().for_each(Waker::wake);
        Poll::Pending
    }

    fn take_back(&self, list: List) {
        let mut lent = lock(&self.0);
        lent.bytes -= bytes(list.capacity());
        if lent.spare.len() < SPARE_LISTS_MAX {
            lent.spare.push(list);
        }
        let readers = take(&mut lent.readers);
        drop(lent);
        readers.into_iter().for_each(Waker::wake);
    }
}

const fn bytes(messages: usize) -> usize {
    messages * size_of::<(GroupId, WireMessage)>()
}
