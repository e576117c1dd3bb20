//! Waits for the members of a cluster: for an answer, and for a leader.

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use raftwire_etcd::messages::{MoveLeaderRequest, StatusRequest, StatusResponse};
use raftwire_launcher::leader::{self, View};
use raftwire_launcher::log::printable;
use tokio::time::{sleep, timeout};

use super::Member;
use crate::grpc::{Channel, Target};

/// How long a member may take to start, to stop, or to answer.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
/// The pause before a question is asked again.
pub(crate) const PAUSE: Duration = Duration::from_millis(10);
const ALIVE_PAUSE: Duration = Duration::from_millis(100);

/// Connects to a member, and returns its status too.
pub(crate) async fn status(target: Target) -> Result<(Channel, StatusResponse), String> {
    let channel = Channel::connect(target).await?;
    let status = channel.ask("Maintenance/Status", &StatusRequest {}).await?;
    Ok((channel, status))
}

/// Runs `work`, but fails as soon as a member dies.
pub(crate) async fn while_alive<T, E: From<String>>(
    members: &[Member],
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let mut work = std::pin::pin!(work);
    loop {
        let done = timeout(ALIVE_PAUSE, &mut work).await;
        members.iter().try_for_each(Member::expect_alive)?;
        if let Ok(done) = done {
            return done;
        }
    }
}

/// Repeats `attempt` until it succeeds. After [`PATIENCE`], the error begins with `failure`.
pub(crate) async fn patiently<T>(
    failure: &str,
    attempt: impl AsyncFn() -> Result<T, String>,
) -> Result<T, String> {
    let done = repeat(PATIENCE, PAUSE, attempt).await;
    done.map_err(|reason| format!("{failure} after {PATIENCE:?}: {reason}"))
}

/// Repeats `attempt` with pauses until it succeeds. Returns its last error when the time is up.
pub(crate) async fn repeat<T>(
    time: Duration,
    pause: Duration,
    attempt: impl AsyncFn() -> Result<T, String>,
) -> Result<T, String> {
    let (deadline, mut reason) = (Instant::now() + time, "no answer".to_owned());
    while Instant::now() < deadline {
        match tokio::time::timeout_at(deadline.into(), attempt()).await {
            Ok(Ok(done)) => return Ok(done),
            Ok(Err(error)) => reason = printable(&error),
            Err(_) => break,
        }
        sleep(pause).await;
    }
    Err(reason)
}

/// The member that leads, as an index, and its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leadership {
    pub(crate) leader: usize,
    pub(crate) term: u64,
}

/// Waits until all members serve clients and name the same leader.
pub(crate) async fn leadership(members: &[Member]) -> Result<Leadership, String> {
    patiently("the members agree on no leader", async || Ok(agreed(members).await?.0)).await
}

/// Asks once who leads. Returns a connection to each member too.
pub(crate) async fn agreed(members: &[Member]) -> Result<(Leadership, Vec<Channel>), String> {
    let all = try_join_all(members.iter().map(Member::connect)).await?;
    let view = |(member, (_, status)): (&Member, &(Channel, StatusResponse))| View {
        id: member.id.get(),
        term: status.raft_term,
        leader: status.leader,
    };
    let views: Vec<_> = members.iter().zip(&all).map(view).collect();
    let leader = leader::agreed(&views)?;
    let term = views[leader].term;
    Ok((Leadership { leader, term }, all.into_iter().map(|(channel, _)| channel).collect()))
}

/// Moves the leadership to a member, as `etcdctl move-leader` does.
pub(crate) async fn make_leader(members: &[Member], wanted: usize) -> Result<(), String> {
    let request = MoveLeaderRequest { target_id: members[wanted].id.get() };
    let attempt = async || {
        let (Leadership { leader, .. }, channels) = agreed(members).await?;
        if leader == wanted {
            return Ok(());
        }
        channels[leader].ask("Maintenance/MoveLeader", &request).await
    };
    patiently(&format!("member {} does not lead", members[wanted].number), attempt).await
}
