//! Writes the attributes of this member or the version of the cluster, in a form that all members understand.

use crate::error::Error;
use crate::member::{self, Member};
use crate::messages::ClusterMember;
use crate::peer::{Claim, CurrentPeers};
use crate::state::{
    ClusterMemberAttrSetRequest, ClusterVersion, MemberAttributes, Operation, Proposal, v2_request,
};
use std::time::Duration;

/// How often a member looks whether all others have understood its attributes.
const PERIOD: Duration = Duration::from_secs(1);

/// The form of an entry with attributes or a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// A request of the v2 API, as etcd 3.4 writes it.
    Old,
    New,
    /// The new form, changed so that etcd 3.4 skips it. No release panics at it.
    Harmless,
}

impl Form {
    pub(super) fn of(version: ClusterVersion) -> Self {
        match (version.needs_v2_requests(), version.can_return_to_3_4()) {
            (true, _) => Self::Old,
            (false, true) => Self::Harmless,
            (false, false) => Self::New,
        }
    }

    /// Returns the form for a cluster whose version is not decided.
    pub(super) fn for_members(claims: &[Claim]) -> Self {
        match claims.iter().filter_map(|claim| claim.version()).min().map_or(Self::New, Self::of) {
            Self::New if claims.contains(&Claim::Unknown) => Self::Harmless,
            form => form,
        }
    }
}

/// Tells all members the name and the addresses of this one.
pub(crate) async fn publish(
    member: &Member,
    others: &CurrentPeers,
    attributes: MemberAttributes,
) -> Result<Form, Error> {
    // A new member learns the version and the other members from the log.
    member.read().await?;
    let form = match member.cluster().decided_version() {
        Some(version) => Form::of(version),
        None => Form::for_members(&others.claims().await),
    };
    let is_known = |it: &ClusterMember| it.id == member.id.0 && !it.client_urls.is_empty();
    let is_first_start =
        !attributes.client_urls.is_empty() && !member.cluster().members().iter().any(is_known);
    let request =
        ClusterMemberAttrSetRequest { member_id: member.id.0, attributes: Some(attributes) };
    // The attributes hold for as long as this process runs, so any leader may get them.
    member::propose(member, None, proposal(member, Operation::MemberAttributes(request), form))
        .await?;
    if is_first_start {
        others.await_listed().await;
    }
    Ok(form)
}

/// Publishes the attributes again if the cluster gets the version 3.4, whose members have skipped the `form`.
pub(crate) async fn publish_again(
    member: &Member,
    others: &CurrentPeers,
    attributes: MemberAttributes,
    mut form: Form,
) {
    while form != Form::Old {
        member.pause(PERIOD).await;
        if member.cluster().version.is_some_and(ClusterVersion::needs_v2_requests) {
            form = publish(member, others, attributes.clone()).await.unwrap_or(form);
        }
    }
}

pub(super) fn proposal(member: &Member, operation: Operation, form: Form) -> Proposal {
    match (form, v2_request::old_form(&operation)) {
        (Form::Old, Some(request)) => Proposal::V2(request.into()),
        // The v2 store of a member that skips an entry would have another index.
        (Form::Harmless, Some(request)) if member.keeps_v2() => Proposal::V2(request.into()),
        (Form::Harmless, _) => Proposal::harmless_to_3_4(&operation),
        _ => operation.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_does_not_answer_may_run_any_release() {
        let (etcd, ours) = (|it| Claim::Etcd(ClusterVersion::of_minor(it)), Claim::Raftwire(None));
        for (claims, form) in [
            (&[ours, ours][..], Form::New),
            (&[ours, etcd(6)], Form::New),
            (&[ours, etcd(5), etcd(6)], Form::Harmless),
            (&[ours, etcd(4), Claim::Unknown], Form::Old),
            (&[ours, ours, Claim::Unknown], Form::Harmless),
        ] {
            assert_eq!(Form::for_members(claims), form, "{claims:?}");
        }
    }
}
