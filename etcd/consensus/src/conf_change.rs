//! Log entries with membership changes.
//!
//! A joint change is a `ConfChangeV2`. Servers of etcd 3.4 to 3.7 end when they apply one. So use
//! joint changes only in clusters without etcd. All other changes are `ConfChange`s, as in etcd.

use crate::json::{MemberJson, go_json};
use crate::membership::{ChangeKind, MemberChange};
use bytes::Bytes;
use raftwire::MemberId;
use raftwire::error::DecodeError;
use raftwire::raftpb::{
    ConfChange, ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, Dialect,
    Entry, EntryType, Wire as _,
};
use raftwire::transport::PeerUrl;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Why an entry is not a valid membership change.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ChangeError {
    /// The entry is not the expected protobuf message.
    #[error("malformed: {0}")]
    Malformed(#[source] DecodeError),
    /// The type of the change is unknown.
    #[error("unknown type {0}")]
    Kind(i32),
    /// The context is not the expected JSON.
    #[error("invalid context: {0}")]
    Context(String),
    /// A joint change is part of another one.
    #[error("a joint change cannot contain another one")]
    Nested,
}

/// A committed membership change.
#[derive(Debug)]
pub(crate) struct CommittedChange {
    /// The id of the client's request.
    pub(crate) request: u64,
    /// The change for raft.
    pub(crate) conf_change: ConfChangeV2,
    /// The changes of single members.
    pub(crate) changes: Vec<MemberChange>,
    /// The context of a change of one member.
    context: Option<Bytes>,
}

/// The context of a joint change. `members` has the same order as the changes. etcd has no such
/// context.
#[derive(Debug, Default, Serialize, Deserialize)]
struct JointJson {
    #[serde(default)]
    request: u64,
    #[serde(default)]
    members: Vec<MemberJson>,
}

/// Returns the entry that proposes `change` for the client's `request`.
pub(crate) fn propose(request: u64, change: &MemberChange) -> Result<Entry, ChangeError> {
    propose_with(request, change, MemberJson::default())
}

/// Returns an entry like [`propose`], which also has the name and the role of the `known` member.
///
/// etcd names only its founders. Old releases take the role from an update too, and would forget a learner without it.
pub(crate) fn propose_with(
    request: u64,
    change: &MemberChange,
    known: MemberJson,
) -> Result<Entry, ChangeError> {
    let (entry_type, data) = match change {
        MemberChange::Joint(_) | MemberChange::LeaveJoint => {
            (EntryType::CONF_CHANGE_V2, joint(request, change)?.encode(Dialect::V3_6))
        }
        _ => {
            let (single, member) = single(change)?;
            let is_learner = known.is_learner || member.is_learner;
            let member = MemberJson { name: known.name, is_learner, ..member };
            let has_context = !matches!(change, MemberChange::Remove { .. });
            let context = has_context.then(|| go_json(&member).into());
            let ConfChangeSingle { change_type, node_id } = single;
            let change = ConfChange { id: request, change_type, node_id, context };
            (EntryType::CONF_CHANGE, change.encode(Dialect::V3_6))
        }
    };
    Ok(Entry { entry_type, data: Some(data.into()), ..Entry::default() })
}

impl CommittedChange {
    /// Reads the change from a committed entry.
    pub(crate) fn read(entry: &Entry) -> Result<Self, ChangeError> {
        let data = entry.data.clone().unwrap_or_default();
        if entry.entry_type == EntryType::CONF_CHANGE {
            let ConfChange { id, change_type, node_id, context } =
                ConfChange::decode(&data).map_err(ChangeError::Malformed)?;
            let member: Option<MemberJson> = match context.as_deref() {
                None | Some([]) => None,
                // etcd does not read the context of a removal.
                Some(_) if change_type == ConfChangeType::REMOVE_NODE => None,
                Some(context) => Some(parse(context)?),
            };
            let change = member_change(change_type, node_id, member.as_ref())?;
            let conf_change = ConfChangeV2 {
                changes: vec![ConfChangeSingle { change_type, node_id }],
                ..ConfChangeV2::default()
            };
            let changes = change.into_iter().collect();
            return Ok(Self { request: id, conf_change, changes, context });
        }
        let conf_change = ConfChangeV2::decode(&data).map_err(ChangeError::Malformed)?;
        let context: JointJson = match conf_change.context.as_deref() {
            None | Some([]) => JointJson::default(),
            Some(context) => parse(context)?,
        };
        let mut changes = Vec::new();
        for (position, single) in conf_change.changes.iter().enumerate() {
            let ConfChangeSingle { change_type, node_id } = *single;
            let member = context.members.get(position).filter(|member| member.id == node_id.0);
            changes.extend(member_change(change_type, node_id, member)?);
        }
        Ok(Self { request: context.request, conf_change, changes, context: None })
    }

    pub(crate) fn kind(&self) -> ChangeKind {
        let ConfChangeV2 { transition, changes, .. } = &self.conf_change;
        match *transition == ConfChangeTransition::AUTO && changes.len() <= 1 {
            true => ChangeKind::Simple,
            false => ChangeKind::Joint,
        }
    }

    /// Returns whether the context calls the member a learner.
    pub(crate) fn names_learner(&self) -> bool {
        let member = self.context.as_deref().and_then(|it| parse::<MemberJson>(it).ok());
        member.is_some_and(|member| member.is_learner)
    }

    /// Returns the member that the change adds, and the context that describes it.
    pub(crate) fn addition(&self) -> Option<(MemberId, Bytes)> {
        match self.changes[..] {
            [MemberChange::AddVoter { id, .. } | MemberChange::AddLearner { id, .. }] => {
                Some((id, self.context.clone()?))
            }
            _ => None,
        }
    }
}

fn single(change: &MemberChange) -> Result<(ConfChangeSingle, MemberJson), ChangeError> {
    let (change_type, id, urls) = match change {
        MemberChange::AddVoter { id, urls } => (ConfChangeType::ADD_NODE, id, Some(urls)),
        MemberChange::AddLearner { id, urls } => (ConfChangeType::ADD_LEARNER_NODE, id, Some(urls)),
        MemberChange::Promote { id } => (ConfChangeType::ADD_NODE, id, None),
        MemberChange::Update { id, urls } => (ConfChangeType::UPDATE_NODE, id, Some(urls)),
        MemberChange::Remove { id } => (ConfChangeType::REMOVE_NODE, id, None),
        MemberChange::Joint(_) | MemberChange::LeaveJoint => return Err(ChangeError::Nested),
    };
    let member = MemberJson {
        id: id.0,
        peer_urls: urls.map(|urls| urls.iter().map(PeerUrl::to_string).collect()),
        is_learner: matches!(change, MemberChange::AddLearner { .. }),
        is_promote: matches!(change, MemberChange::Promote { .. }),
        ..MemberJson::default()
    };
    Ok((ConfChangeSingle { change_type, node_id: *id }, member))
}

fn joint(request: u64, change: &MemberChange) -> Result<ConfChangeV2, ChangeError> {
    let changes = match change {
        MemberChange::Joint(changes) => &changes[..],
        _ => &[],
    };
    let parts = changes.iter().map(single).collect::<Result<Vec<_>, _>>()?;
    let (changes, members): (Vec<_>, _) = parts.into_iter().unzip();
    let transition = match changes.len() {
        0 => ConfChangeTransition::AUTO,
        _ => ConfChangeTransition::JOINT_EXPLICIT,
    };
    let context = Some(go_json(&JointJson { request, members }).into());
    Ok(ConfChangeV2 { transition, changes, context })
}

/// Reads the change of one member. Returns `None` for member 0, which etcd uses for changes without
/// effect.
fn member_change(
    kind: ConfChangeType,
    id: MemberId,
    member: Option<&MemberJson>,
) -> Result<Option<MemberChange>, ChangeError> {
    if id.0 == 0 {
        return Ok(None);
    }
    let urls = member.and_then(|member| member.peer_urls.as_deref()).unwrap_or_default();
    let urls = urls.iter().map(|url| PeerUrl::verbatim(url)).collect();
    Ok(Some(match kind {
        ConfChangeType::ADD_NODE if member.is_some_and(|member| member.is_promote) => {
            MemberChange::Promote { id }
        }
        ConfChangeType::ADD_NODE => MemberChange::AddVoter { id, urls },
        ConfChangeType::ADD_LEARNER_NODE => MemberChange::AddLearner { id, urls },
        ConfChangeType::UPDATE_NODE => MemberChange::Update { id, urls },
        ConfChangeType::REMOVE_NODE => MemberChange::Remove { id },
        other => return Err(ChangeError::Kind(other.0)),
    }))
}

fn parse<'a, T: Deserialize<'a>>(context: &'a [u8]) -> Result<T, ChangeError> {
    serde_json::from_slice(context).map_err(|error| ChangeError::Context(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    fn urls() -> Vec<PeerUrl> {
        vec!["http://127.0.0.1:2380".parse().unwrap()]
    }

    fn all() -> Vec<MemberChange> {
        let (id, urls) = (MemberId(u64::MAX - 1), urls());
        vec![
            MemberChange::AddVoter { id, urls: urls.clone() },
            MemberChange::AddLearner { id, urls: urls.clone() },
            MemberChange::Promote { id },
            MemberChange::Update { id, urls },
            MemberChange::Remove { id },
        ]
    }

    #[test]
    fn reads_what_it_proposes() {
        for change in all() {
            let committed = CommittedChange::read(&propose(7, &change).unwrap()).unwrap();
            assert_eq!((committed.request, committed.changes), (7, vec![change]));
        }
        let joint = MemberChange::Joint(all());
        let committed = CommittedChange::read(&propose(7, &joint).unwrap()).unwrap();
        assert_eq!((committed.request, &committed.changes), (7, &all()));
        let ConfChangeV2 { transition, changes, .. } = committed.conf_change;
        assert_eq!((transition, changes.len()), (ConfChangeTransition::JOINT_EXPLICIT, 5));
        let leave = propose(8, &MemberChange::LeaveJoint).unwrap();
        let committed = CommittedChange::read(&leave).unwrap();
        assert!(committed.conf_change.changes.is_empty() && committed.changes.is_empty());
    }

    #[test]
    fn writes_etcds_contexts() {
        let id = MemberId(5);
        for (change, number, context) in [
            (
                MemberChange::AddLearner { id, urls: urls() },
                3,
                r#"{"id":5,"peerURLs":["http://127.0.0.1:2380"],"isLearner":true}"#,
            ),
            (MemberChange::Promote { id }, 0, r#"{"id":5,"peerURLs":null,"isPromote":true}"#),
        ] {
            let entry = propose(1, &change).unwrap();
            let written = ConfChange::decode(&entry.data.unwrap()).unwrap();
            assert_eq!((written.change_type.0, written.node_id), (number, id));
            assert_eq!(written.context.as_deref(), Some(context.as_bytes()));
        }
    }

    #[test]
    fn names_a_founder_as_etcd_does() {
        let change = MemberChange::AddVoter { id: MemberId(5), urls: urls() };
        let named = MemberJson { name: "a&b".into(), ..MemberJson::default() };
        let committed = CommittedChange::read(&propose_with(0, &change, named).unwrap()).unwrap();
        let context = r#"{"id":5,"peerURLs":["http://127.0.0.1:2380"],"name":"a\u0026b"}"#;
        assert_eq!(committed.addition(), Some((MemberId(5), context.into())));
    }

    #[test]
    fn keeps_an_address_that_only_etcd_can_dial() {
        let urls = vec![PeerUrl::verbatim("unix://a:1")];
        let change = MemberChange::AddVoter { id: MemberId(5), urls };
        assert_eq!(CommittedChange::read(&propose(7, &change).unwrap()).unwrap().changes, [change]);
    }

    #[test]
    fn refuses_invalid_changes() {
        let mut entry = Entry { entry_type: EntryType::CONF_CHANGE, ..Entry::default() };
        let node_id = MemberId(1);
        for (change, expected) in [
            (ConfChange { change_type: ConfChangeType(9), node_id, ..Default::default() }, "9"),
            (
                ConfChange { node_id, context: Some("{".into()), ..Default::default() },
                "invalid context",
            ),
        ] {
            entry.data = Some(change.encode(Dialect::V3_6).into());
            let error = CommittedChange::read(&entry).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
        entry.data = Some(Bytes::from_static(&[0xff]));
        assert_matches!(CommittedChange::read(&entry), Err(ChangeError::Malformed(_)));
        let nested = MemberChange::Joint(vec![MemberChange::LeaveJoint]);
        assert_matches!(propose(1, &nested), Err(ChangeError::Nested));
    }
}
