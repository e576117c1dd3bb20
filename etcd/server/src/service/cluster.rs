//! The service `Cluster`.

use crate::auth::Caller;
use crate::error::Error;
use crate::member::membership::change;
use crate::member::{Member, quorum};
use crate::messages::{
    MemberAddRequest, MemberAddResponse, MemberIdRequest, MemberListRequest, MemberUpdateRequest,
    MembersResponse,
};
use crate::peer::LeaderClient;
use crate::state::member_id;
use raftwire::MemberId;
use raftwire::transport::PeerUrl;
use raftwire_consensus::MemberChange;
use std::sync::Arc;
use std::time::SystemTime;

#[derive(Debug)]
pub(super) struct Cluster {
    pub(super) member: Arc<Member>,
    pub(super) leader: Arc<LeaderClient>,
}

impl Cluster {
    pub(super) async fn list(
        &self,
        _: &Caller,
        request: MemberListRequest,
    ) -> Result<MembersResponse, Error> {
        if request.linearizable {
            self.member.read().await?;
        }
        Ok(self.members())
    }

    pub(super) async fn add(
        &self,
        _: &Caller,
        request: MemberAddRequest,
    ) -> Result<MemberAddResponse, Error> {
        let urls = parse_urls(&request.peer_urls)?;
        quorum::check_addition(&self.member, request.is_learner)?;
        if request.is_learner {
            self.member.read().await?;
            // Each member checks this again when it applies the entry, but perhaps by another setting.
            let cluster = self.member.cluster();
            let max =
                cluster.change_rules().learners_max.unwrap_or(self.member.config.learners_max);
            let members = cluster.members();
            // A client that repeats this call must learn that its first attempt has added the learner.
            let mut taken = members.iter().flat_map(|member| &member.peer_urls);
            if taken.any(|text| text.parse().is_ok_and(|url: PeerUrl| urls.contains(&url))) {
                return Err(Error::UrlsExist);
            }
            if members.iter().filter(|member| member.is_learner).count() >= max {
                return Err(Error::TooManyLearners);
            }
        }
        #[expect(clippy::disallowed_methods, reason = "as in etcd, the time makes the id unique")]
        let time = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let id = member_id(&urls, &time.as_secs().to_string());
        let addition = match request.is_learner {
            false => MemberChange::AddVoter { id, urls },
            true => MemberChange::AddLearner { id, urls },
        };
        change(&self.member, addition).await?;
        let MembersResponse { header, members } = self.members();
        let member = members.iter().find(|member| member.id == id.0).cloned();
        Ok(MemberAddResponse { header, member, members })
    }

    pub(super) async fn remove(
        &self,
        _: &Caller,
        request: MemberIdRequest,
    ) -> Result<MembersResponse, Error> {
        let id = MemberId(request.id);
        quorum::check_removal(&self.member, id)?;
        change(&self.member, MemberChange::Remove { id }).await?;
        Ok(self.members())
    }

    pub(super) async fn promote(
        &self,
        caller: &Caller,
        request: MemberIdRequest,
    ) -> Result<MembersResponse, Error> {
        self.leader.promote(MemberId(request.id), caller).await?;
        // The leader may have applied the change before this member.
        self.member.read().await?;
        Ok(self.members())
    }

    pub(super) async fn update(
        &self,
        _: &Caller,
        request: MemberUpdateRequest,
    ) -> Result<MembersResponse, Error> {
        let (id, urls) = (MemberId(request.id), parse_urls(&request.peer_urls)?);
        change(&self.member, MemberChange::Update { id, urls }).await?;
        Ok(self.members())
    }

    /// As in etcd, the header has no revision.
    fn members(&self) -> MembersResponse {
        MembersResponse { header: self.member.header(0), members: self.member.cluster().members() }
    }
}

fn parse_urls(urls: &[String]) -> Result<Vec<PeerUrl>, Error> {
    // As in etcd, the spaces around a URL and the case of its scheme mean nothing.
    let parse = |url: &String| {
        let (scheme, rest) = url.trim().split_once(':').unwrap_or_default();
        format!("{}:{rest}", scheme.to_ascii_lowercase()).parse()
    };
    let parsed = urls.iter().map(parse).collect::<Result<Vec<_>, _>>();
    let mut urls = parsed.ok().filter(|urls| !urls.is_empty()).ok_or(Error::InvalidUrls)?;
    // etcd lists them in this order.
    urls.sort();
    Ok(urls)
}
