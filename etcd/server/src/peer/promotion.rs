//! Promotes a learner. Only the leader knows whether it has caught up.
//!
//! As in etcd, a follower forwards the request with the token of its client. But the leader cannot check a certificate
//! that the client has shown to the follower, and it forgets simple tokens when it restarts. Then the follower only
//! asks for the leader's consent, and proposes the change itself, as it does with all other changes of members.

use super::leader::LeaderClient;
use super::protocol::{MEMBER_ID, PROMOTABLE, PROMOTE, post};
use crate::auth::{Caller, Permission};
use crate::error::Error;
use crate::member::membership::change;
use bytes::Bytes;
use hyper::header::{AUTHORIZATION, HeaderValue};
use hyper::{Request, Response, StatusCode};
use raftwire::MemberId;
use raftwire_consensus::MemberChange;
use std::sync::{Arc, OnceLock};

impl LeaderClient {
    /// Gives a learner a vote. This member may apply the change later.
    pub(crate) async fn promote(
        self: &Arc<Self>,
        id: MemberId,
        caller: &Caller,
    ) -> Result<(), Error> {
        let (member, refusal) = (&self.member, OnceLock::new());
        let here = || async {
            self.check_promotion(id).await?;
            self.propose_promotion(id, caller).await
        };
        let there = || async {
            let response = self.forward(request(id, caller)?).await?;
            // This status stands for all other errors too.
            let may_lack_user = response.status() == StatusCode::INTERNAL_SERVER_ERROR;
            if !may_lack_user || member.state().auth_revision().is_none() {
                return parse(&response);
            }
            let request = Request::get(format!("{PROMOTABLE}{}", id.0)).body(Bytes::new()).ok()?;
            let response = self.forward(request).await?;
            if response.headers().contains_key(MEMBER_ID) {
                return Some(match parse(&response)? {
                    Ok(()) => self.propose_promotion(id, caller).await,
                    refused => refused,
                });
            }
            // The leader lacks this path. It may still accept a token, if the error had another reason.
            let error = Error::PromoteAtLeader { leader: self.describe_leader()? };
            let error = refusal.get_or_init(|| error);
            caller.token().is_none().then(|| Err(error.clone()))
        };
        match self.here_or_there(here, there).await {
            Err(Error::Timeout) => Err(refusal.into_inner().unwrap_or(Error::Timeout)),
            promoted => promoted,
        }
    }

    async fn propose_promotion(&self, id: MemberId, caller: &Caller) -> Result<(), Error> {
        // The caller was admitted before the wait for the leader, perhaps while the authentication was off.
        caller.admit(&self.member, Permission::Root).await?;
        change(&self.member, MemberChange::Promote { id }).await
    }

    /// Returns the name of the leader, and where it serves clients.
    fn describe_leader(&self) -> Option<String> {
        let id = self.other_leader()?.id;
        let leader = self.member.cluster().members().into_iter().find(|it| it.id == id.0)?;
        Some(match &leader.client_urls[..] {
            [] => format!("member {id}"),
            urls => format!("member {id} ({}) at {}", leader.name, urls.join(",")),
        })
    }
}

fn request(id: MemberId, caller: &Caller) -> Option<Request<Bytes>> {
    let mut request = post(&format!("{PROMOTE}{}", id.0), Bytes::new())?;
    if let Some(Ok(token)) = caller.token().map(HeaderValue::from_bytes) {
        request.headers_mut().insert(AUTHORIZATION, token);
    }
    Some(request)
}

/// Returns `None` if the leader must be asked again.
fn parse(response: &Response<Bytes>) -> Option<Result<(), Error>> {
    match response.status() {
        StatusCode::OK => Some(Ok(())),
        StatusCode::NOT_FOUND => Some(Err(Error::MemberNotFound)),
        StatusCode::PRECONDITION_FAILED => {
            // In etcd's protocol, only the text tells these two apart.
            let is_behind = String::from_utf8_lossy(response.body()).contains("in sync");
            Some(Err(if is_behind { Error::LearnerBehind } else { Error::NotLearner }))
        }
        _ => None,
    }
}
