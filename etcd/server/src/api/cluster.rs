//! The service `Cluster`.

use super::propose::with_leader;
use super::{Api, ApiError};
use crate::messages::{
    MemberAddRequest, MemberAddResponse, MemberIdRequest, MemberListRequest, MemberUpdateRequest,
    MembersResponse,
};
use crate::program::member_id;
use bytes::Bytes;
use hyper::{Response, StatusCode};
use raftwire::MemberId;
use raftwire::transport::PeerUrl;
use raftwire_consensus::{ChangeRefused, MemberChange};
use std::sync::Arc;
use std::time::SystemTime;
use tokio::time::sleep;
use tonic::Code;

/// The path to which members forward a promotion, without the decimal id of the learner.
pub(super) const PROMOTE: &str = "/members/promote/";

impl Api {
    pub(super) async fn list_members(
        self: Arc<Self>,
        request: MemberListRequest,
    ) -> Result<MembersResponse, ApiError> {
        if request.linearizable {
            self.read().await?;
        }
        self.members()
    }

    pub(super) async fn add_member(
        self: Arc<Self>,
        request: MemberAddRequest,
    ) -> Result<MemberAddResponse, ApiError> {
        let urls = parse_urls(&request.peer_urls)?;
        self.check_addition(request.is_learner)?;
        if request.is_learner {
            self.read().await?;
            if self.status().learners.len() >= self.learners_max {
                let refused = "etcdserver: too many learner members in cluster";
                return Err(ApiError::Other(Code::FailedPrecondition, refused));
            }
        }
        #[expect(clippy::disallowed_methods, reason = "as in etcd, the time makes the id unique")]
        let time = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let id = member_id(&urls, &time.as_secs().to_string());
        self.change(match request.is_learner {
            false => MemberChange::AddVoter { id, urls },
            true => MemberChange::AddLearner { id, urls },
        })
        .await?;
        let MembersResponse { header, members } = self.members()?;
        let member = members.iter().find(|member| member.id == id.0).cloned();
        Ok(MemberAddResponse { header, member, members })
    }

    pub(super) async fn remove_member(
        self: Arc<Self>,
        request: MemberIdRequest,
    ) -> Result<MembersResponse, ApiError> {
        let id = MemberId(request.id);
        self.check_removal(id)?;
        self.change(MemberChange::Remove { id }).await?;
        self.members()
    }

    pub(super) async fn promote_member(
        self: Arc<Self>,
        request: MemberIdRequest,
    ) -> Result<MembersResponse, ApiError> {
        let id = MemberId(request.id);
        let parse = |response: Response<Bytes>| match response.status() {
            StatusCode::OK => Some(Ok(())),
            StatusCode::NOT_FOUND => Some(Err(ChangeRefused::Unknown(id).into())),
            StatusCode::PRECONDITION_FAILED => {
                let is_behind = String::from_utf8_lossy(response.body()).contains("in sync");
                let not_learner = ChangeRefused::NotLearner(id).into();
                Some(Err(if is_behind { ApiError::LearnerBehind } else { not_learner }))
            }
            _ => None,
        };
        let path = format!("{PROMOTE}{}", id.0);
        self.ask_leader(|| self.promote_here(id), (&path, Bytes::new()), parse).await?;
        // The leader may have applied the change before this member.
        self.read().await?;
        self.members()
    }

    /// Promotes a learner if this member is the leader. No other member knows whether it has caught up.
    pub(super) async fn promote_here(&self, id: MemberId) -> Result<(), ApiError> {
        self.confirm_term(self.led_term().await?).await?;
        let status = self.status();
        if status.voters.contains(&id.0) {
            return Err(ChangeRefused::NotLearner(id).into());
        }
        if !status.learners.contains(&id.0) {
            return Err(ChangeRefused::Unknown(id).into());
        }
        let node = &self.server.node;
        let is_ready = || node.with_status(|status| status.ready_learners.contains(&id.0));
        if !is_ready() {
            // The status may lack the last answer of the learner until the next heartbeat.
            sleep(node.config().tick.saturating_mul(2)).await;
        }
        if !is_ready() {
            return Err(ApiError::LearnerBehind);
        }
        self.change(MemberChange::Promote { id }).await
    }

    pub(super) async fn update_member(
        self: Arc<Self>,
        request: MemberUpdateRequest,
    ) -> Result<MembersResponse, ApiError> {
        let urls = parse_urls(&request.peer_urls)?;
        self.change(MemberChange::Update { id: MemberId(request.id), urls }).await?;
        self.members()
    }

    async fn change(&self, change: MemberChange) -> Result<(), ApiError> {
        // In the log, a change of member 0 succeeds without effect.
        if let MemberChange::Remove { id } | MemberChange::Update { id, .. } = change
            && id.0 == 0
        {
            return Err(ChangeRefused::Unknown(id).into());
        }
        let changed = with_leader(&self.server, || self.server.node.change(change.clone()));
        Ok(self.in_time(changed).await??)
    }

    /// As in etcd, the header has no revision.
    fn members(&self) -> Result<MembersResponse, ApiError> {
        let members = self.server.node.machine().members()?;
        Ok(MembersResponse { header: self.header(0), members })
    }
}

fn parse_urls(urls: &[String]) -> Result<Vec<PeerUrl>, ApiError> {
    let parsed = urls.iter().map(|url| url.parse()).collect::<Result<Vec<_>, _>>();
    let refused = "etcdserver: given member URLs are invalid";
    match parsed {
        Ok(urls) if !urls.is_empty() => Ok(urls),
        _ => Err(ApiError::Other(Code::InvalidArgument, refused)),
    }
}
