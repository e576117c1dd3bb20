//! Makes sure that the other members know when one has started, also after they were killed.
//!
//! A member with an empty directory asks the others whether it has run before. They list it with
//! client URLs once they have applied the entry that publishes them. Two gaps remain after that:
//!
//! | gap | closed by |
//! |---|---|
//! | a killed member has the entry, but neither its database nor its commit index on disk covers it | [`ListingHandler`] also lists what the log has |
//! | a quorum has committed the entry, and another member lacks it | [`Others::await_listed`] waits for the others |

use super::protocol::MEMBERS;
use super::{Others, PeerHandler};
use crate::member::Member;
use crate::state::{MemberAttributes, go_json};
use bytes::Bytes;
use raftwire::transport::{HttpHandler, HttpRequest, HttpResponse, ResponseFuture};
use raftwire_consensus::json::MemberJson;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

/// How long a list of members waits for the replay of the log. The member that asks waits for 1 s.
const REPLAY_TIME_MAX: Duration = Duration::from_millis(500);
/// How long a new member waits until the others list it.
const LISTING_TIME_MAX: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(5);

/// What the log had at the start, beyond the database.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unapplied {
    /// The members that have published themselves. Such an entry proves a start even if it is not committed.
    pub(crate) started: BTreeMap<u64, MemberAttributes>,
    /// The index of the last committed change of members.
    pub(crate) last_change: u64,
}

/// A [`PeerHandler`] whose list of members forgets nothing in a restart.
#[derive(Clone, Debug)]
pub(crate) struct ListingHandler {
    inner: PeerHandler,
    member: Arc<OnceLock<Weak<Member>>>,
    unapplied: Arc<Unapplied>,
}

impl ListingHandler {
    pub(crate) fn new(inner: PeerHandler, unapplied: Unapplied) -> Self {
        Self { inner, member: Arc::default(), unapplied: Arc::new(unapplied) }
    }

    /// Lets `member` answer from now on. Only the first call counts.
    pub(crate) fn attach(&self, member: &Arc<Member>) {
        let _ = self.member.set(Arc::downgrade(member));
        self.inner.attach(member);
    }

    async fn list(self, request: HttpRequest) -> HttpResponse {
        let has_replayed = || {
            let member = self.member.get().and_then(Weak::upgrade);
            member.is_none_or(|it| it.server.node.status().applied >= self.unapplied.last_change)
        };
        let replayed = async {
            while !has_replayed() {
                sleep(PAUSE).await;
            }
        };
        if timeout(REPLAY_TIME_MAX, replayed).await.is_err() {
            return HttpResponse::error(503, "the member is starting");
        }
        let mut response = self.inner.answer(request).await;
        if let Some(completed) = complete(&response.body, &self.unapplied.started) {
            response.body = completed;
        }
        response
    }
}

impl HttpHandler for ListingHandler {
    fn answer(&self, request: HttpRequest) -> ResponseFuture {
        match request.head.target.split('?').next() == Some(MEMBERS) {
            true => Box::pin(self.clone().list(request)),
            false => self.inner.answer(request),
        }
    }

    fn runtime(&self, target: &str) -> Option<Handle> {
        self.inner.runtime(target)
    }
}

/// Adds the attributes that a list of members lacks. Returns `None` if it lacks none.
fn complete(list: &[u8], started: &BTreeMap<u64, MemberAttributes>) -> Option<Bytes> {
    let mut members: Vec<MemberJson> = serde_json::from_slice(list).ok()?;
    let mut has_changed = false;
    for member in members.iter_mut().filter(|member| !member.has_started()) {
        if let Some(MemberAttributes { name, client_urls }) = started.get(&member.id).cloned() {
            (member.name, member.client_urls) = (name, client_urls);
            has_changed = true;
        }
    }
    has_changed.then(|| (go_json(&members) + "\n").into())
}

impl Others {
    /// Waits until each member that answers lists this one as started, but only for a moment.
    pub(crate) async fn await_listed(&self) {
        let is_this = |it: &MemberJson| it.id == self.member.id.0 && it.has_started();
        let listed = async {
            while !self.lists().await.iter().all(|(_, list)| list.iter().any(is_this)) {
                sleep(PAUSE).await;
            }
        };
        // A quorum is enough to serve.
        let _ = timeout(LISTING_TIME_MAX, listed).await;
    }
}
