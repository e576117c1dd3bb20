//! Reports this member's health, and asks other members for their health.
//!
//! A healthy cluster sends these requests only before a member stops, and while many leases expire.

use super::others::{CurrentPeers, Peers};
use super::protocol::{DOWNGRADE, VITALS};
use crate::member::Member;
use bytes::Bytes;
use hyper::{Request, Response, StatusCode};
use prost::Message;
use raftwire::MemberId;
use std::time::Duration;

/// A member has half an election timeout to answer, but at least this time.
const ANSWER_TIME_MIN: Duration = Duration::from_millis(500);

/// The body of a response from [`VITALS`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Vitals {
    /// The member is not damaged, and its disk does not hang. The disk may still be slow.
    #[prost(bool, tag = "1")]
    pub(crate) is_well: bool,
    /// A high estimate of the duration of the log's next sync. Missing if the log was idle.
    #[prost(uint64, optional, tag = "2")]
    pub(crate) sync_us: Option<u64>,
    /// Whether a damaged member may fetch a copy of the database.
    #[prost(bool, tag = "3")]
    pub(crate) gives_copies: bool,
    /// Whether the disk has stalled recently. A faulty disk looks healthy between two operations.
    #[prost(bool, tag = "4")]
    pub(crate) has_stalled: bool,
    /// Whether the member's database had valid checksums at its start. Without them, damage in old revisions goes unnoticed.
    #[prost(bool, tag = "5")]
    pub(crate) is_verified: bool,
}

/// What another member has said about its health.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Report {
    Known(Vitals),
    /// The member answers, but runs etcd.
    Lacking,
    Silent,
}

impl Vitals {
    pub(super) fn of(member: &Member) -> Self {
        let (disk, condition) = (&member.health.disk, member.health.condition());
        Self {
            is_well: !condition.is_damaged() && !condition.hangs(),
            sync_us: disk.syncs().and_then(|it| it.high_estimate().as_micros().try_into().ok()),
            gives_copies: member.gives_copies,
            has_stalled: disk.has_stalled_lately(),
            is_verified: member.is_verified,
        }
    }
}

impl Report {
    /// Returns the vitals of a member that is known to be well.
    pub(crate) const fn well(self) -> Option<Vitals> {
        match self {
            Self::Known(vitals) if vitals.is_well => Some(vitals),
            _ => None,
        }
    }

    pub(crate) fn may_be_well(self) -> bool {
        self == Self::Lacking || self.well().is_some()
    }
}

impl Peers<'_> {
    /// Asks the other members for their vitals. Returns the members for which `holds` returns true.
    pub(crate) async fn with_vitals(&self, holds: impl Fn(Vitals) -> bool) -> Vec<MemberId> {
        let mut reports = self.reports(ANSWER_TIME_MIN).await;
        reports.retain(|(_, report)| matches!(report, Report::Known(vitals) if holds(*vitals)));
        reports.into_iter().map(|(id, _)| id).collect()
    }

    async fn reports(&self, time_max: Duration) -> Vec<(MemberId, Report)> {
        let read = |id, response: Response<Bytes>| match response.status() {
            StatusCode::NOT_FOUND => Some(Report::Lacking),
            StatusCode::OK if self.is_from(id, &response) => {
                Vitals::decode(response.into_body()).ok().map(Report::Known)
            }
            _ => None,
        };
        let report = |(id, answer): (_, Option<_>)| {
            (id, answer.and_then(|it| read(id, it)).unwrap_or(Report::Silent))
        };
        let answers = self.ask(Request::get(VITALS).body(Bytes::new()), time_max).await;
        answers.into_iter().map(report).collect()
    }
}

impl CurrentPeers {
    /// Returns the report of each other member.
    pub(crate) async fn reports(&self) -> Vec<(MemberId, Report)> {
        self.peers().reports(self.answer_time()).await
    }

    pub(super) async fn report(&self, id: MemberId) -> (MemberId, Report) {
        let mut peers = self.peers();
        peers.urls.retain(|other, _| *other == id);
        peers.reports(self.answer_time()).await.pop().unwrap_or((id, Report::Silent))
    }

    fn answer_time(&self) -> Duration {
        (self.member.node.config().election_timeout() / 2).max(ANSWER_TIME_MIN)
    }

    /// Waits until these members have applied all committed entries. Returns those that have done so in time.
    pub(crate) async fn await_applied(
        &self,
        ids: &[MemberId],
        time_max: Duration,
    ) -> Vec<MemberId> {
        let mut peers = self.peers();
        peers.urls.retain(|id, _| ids.contains(id));
        // etcd answers this after a linearizable read. 3.4 lacks the path.
        let answers = peers.ask(Request::get(DOWNGRADE).body(Bytes::new()), time_max).await;
        answers
            .into_iter()
            .filter_map(|(id, it)| (it?.status() == StatusCode::OK).then_some(id))
            .collect()
    }

    /// Returns the report of each other voter, and the size of a quorum.
    pub(crate) async fn reports_of_voters(&self) -> (Vec<(MemberId, Report)>, usize) {
        let (mut reports, voters) = (self.reports().await, self.member.status().voters);
        reports.retain(|(id, _)| voters.contains(&id.0));
        (reports, voters.len() / 2 + 1)
    }

    /// Returns whether the other voters need this member for a quorum, because one of them is down or sick.
    pub(crate) async fn need_this_voter(&self) -> bool {
        let (member, voters) = (&self.member, self.member.status().voters);
        // With fewer than three voters, each stop ends the quorum. Waiting would only postpone that outage.
        if voters.len() < 3 || !voters.contains(&member.id.0) || !Vitals::of(member).is_well {
            return false;
        }
        let (reports, quorum) = self.reports_of_voters().await;
        let well = reports.iter().filter(|(_, it)| it.may_be_well()).count();
        // A sick voter may still vote, so it can form a quorum with this member.
        let answering = reports.iter().filter(|(_, it)| *it != Report::Silent).count();
        well < quorum && answering + 1 >= quorum
    }
}
