//! Says again and again which members are missing, while this one waits for them.

use crate::member::{Member, leadership};
use crate::peer::PeerClient;
use futures_util::future::join_all;
use raftwire::MemberId;
use raftwire::transport::PeerUrl;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tracing::warn;

/// Members seldom start at the same moment, so a wait of 5 election timeouts, or of this time, is normal.
const PATIENCE_MAX: Duration = Duration::from_secs(5);
/// How long a member may take to answer.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);

/// Says when a wait needs a warning.
#[derive(Debug)]
pub(crate) struct Reminder {
    patience: Duration,
    next: Instant,
}

impl Reminder {
    /// Begins a wait.
    pub(crate) fn new(election_timeout: Duration) -> Self {
        let patience = election_timeout.saturating_mul(5).min(PATIENCE_MAX);
        Self { patience, next: Instant::now() + patience }
    }

    /// Returns whether to warn now. By default that is after 5 s, and then every 10 s.
    pub(crate) fn is_due(&mut self) -> bool {
        let is_due = Instant::now() >= self.next;
        if is_due {
            self.next = Instant::now() + 2 * self.patience;
        }
        is_due
    }
}

/// Warns about each member without a connection, while there is no leader. It never returns.
pub(super) async fn run(member: &Member) {
    let node = &member.node;
    let period = node.config().election_timeout();
    let mut reminder = Reminder::new(period);
    loop {
        member.pause(period).await;
        if leadership::has_leader(member) {
            reminder = Reminder::new(period);
        } else if reminder.is_due() {
            let (others, client) = (member.cluster().others(member.id), PeerClient::of(member));
            let absent = others.into_iter().filter(|(id, _)| node.connected_for(*id).is_none());
            let report = async |(id, urls): (MemberId, Vec<_>)| {
                let error = why_absent(&urls, &client).await;
                warn!(member = %id, error, "there is no leader, and a member is missing");
            };
            join_all(absent.map(report)).await;
        }
    }
}

/// Returns what happens at each address. The transport reports each of its errors only once.
async fn why_absent(urls: &[PeerUrl], client: &PeerClient) -> String {
    let ask =
        async |url: &PeerUrl| match timeout(ANSWER_TIME_MAX, client.get(url, "/version")).await {
            Ok(Ok(answer)) => format!("{url}: it answers {}, but opens no stream", answer.status()),
            Ok(Err(error)) => format!("{url}: {error}"),
            Err(_) => format!("{url}: no answer within {ANSWER_TIME_MAX:?}"),
        };
    join_all(urls.iter().map(ask)).await.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn reminds_after_5_seconds_and_then_every_10() {
        for election_seconds in [1, 50] {
            let mut reminder = Reminder::new(Duration::from_secs(election_seconds));
            let mut due = Vec::new();
            for second in 0..30 {
                due.extend(reminder.is_due().then_some(second));
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            assert_eq!(due, [5, 15, 25]);
        }
    }
}
