//! The alarms that are raised, and what they refuse.

use super::request::Operation;
use crate::error::Error;
use crate::messages::{AlarmAction, AlarmMember, AlarmRequest, AlarmType};
use bytes::Bytes;
use prost::Message;
use raftwire::MemberId;
use raftwire_mvcc::Store;
use std::collections::BTreeSet;
use tracing::warn;

/// The key of a record is an encoded [`AlarmMember`]. The value is empty.
const BUCKET: &str = "alarm";

/// The type of each alarm, and the member that it is about.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Alarms(BTreeSet<(i32, u64)>);

impl Alarms {
    pub(super) fn load(store: &Store) -> Result<Self, raftwire_mvcc::Error> {
        let decode = |key: Bytes| match AlarmMember::decode(&*key) {
            Ok(AlarmMember { alarm, member_id }) => Ok((alarm, member_id)),
            Err(_) => {
                let reason = "the key is not an alarm";
                Err(raftwire_mvcc::Error::Invalid { bucket: BUCKET, key: key[..].into(), reason })
            }
        };
        store.values(BUCKET)?.into_keys().map(decode).collect::<Result<_, _>>().map(Self)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether an alarm of this type is raised for any member.
    pub(crate) fn has(&self, kind: AlarmType) -> bool {
        self.0.iter().any(|(alarm, _)| *alarm == kind as i32)
    }

    pub(crate) fn list(&self) -> impl Iterator<Item = AlarmMember> {
        self.0.iter().map(|&(alarm, member_id)| AlarmMember { member_id, alarm })
    }

    /// Fails if an alarm refuses an operation. With NOSPACE, clients can still make room.
    pub(super) fn check(&self, operation: &Operation) -> Result<(), Error> {
        let needs_room = match operation {
            Operation::Put(_) | Operation::LeaseGrant(_) => true,
            Operation::Txn(txn) => txn.cost() > 0,
            Operation::DeleteRange(_) | Operation::Compaction(_) | Operation::LeaseRevoke(_) => {
                false
            }
            Operation::LeaseCheckpoint(_)
            | Operation::ClusterVersion(_)
            | Operation::MemberAttributes(_) => return Ok(()),
        };
        if self.has(AlarmType::Corrupt) {
            return Err(Error::Corrupt);
        }
        if needs_room && self.has(AlarmType::NoSpace) { Err(Error::NoSpace) } else { Ok(()) }
    }

    /// Raises or disarms an alarm.
    pub(super) fn apply(&mut self, store: &Store, request: AlarmRequest) -> Result<(), Error> {
        let AlarmRequest { action, member_id, alarm } = request;
        let (value, event) = match AlarmAction::try_from(action) {
            Ok(AlarmAction::Activate)
                if alarm != AlarmType::None as i32 && self.0.insert((alarm, member_id)) =>
            {
                (Some(Bytes::new()), "alarm raised")
            }
            Ok(AlarmAction::Deactivate) if self.0.remove(&(alarm, member_id)) => {
                (None, "alarm disarmed")
            }
            Ok(AlarmAction::Deactivate) => return Err(Error::AlarmNotRaised),
            _ => return Ok(()),
        };
        store.set_value(BUCKET, AlarmMember { member_id, alarm }.encode_to_vec().into(), value);
        warn!(alarm = alarm_name(alarm), from = %MemberId(member_id), "{event}");
        Ok(())
    }
}

/// Returns etcd's name for a type of alarm.
pub(crate) fn alarm_name(kind: i32) -> &'static str {
    match AlarmType::try_from(kind) {
        Ok(AlarmType::NoSpace) => "NOSPACE",
        Ok(AlarmType::Corrupt) => "CORRUPT",
        _ => "UNKNOWN",
    }
}
