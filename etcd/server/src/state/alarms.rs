//! The alarms that are raised, and what they refuse.

use super::cluster_version::ClusterVersion;
use super::request::Operation;
use crate::error::Error;
use crate::messages::{AlarmAction, AlarmMember, AlarmRequest, AlarmType};
use bytes::Bytes;
use prost::Message;
use raftwire::MemberId;
use raftwire_mvcc::Store;
use raftwire_mvcc::messages::Request;
use std::collections::BTreeSet;
use tracing::warn;

/// The key of a row is an encoded [`AlarmMember`]. The value is empty.
const BUCKET: &str = "alarm";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Alarms {
    /// The type of each alarm, and the member that it is about.
    raised: BTreeSet<(i32, u64)>,
    last: Change,
}

/// The last change of a type of alarm. etcd 3.4 and 3.5 keep it in memory, and act only on this change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Change {
    /// No type was raised or disarmed since the database was loaded. All alarms count.
    #[default]
    Loaded,
    /// The first alarm of this type was raised. Only this type counts.
    Raised(AlarmType),
    /// The last alarm of a type was disarmed. No alarm counts.
    Disarmed,
}

impl Alarms {
    pub(super) fn load(store: &Store) -> Result<Self, raftwire_mvcc::Error> {
        let decode = |key: Bytes| match AlarmMember::decode(&*key) {
            Ok(AlarmMember { alarm, member_id }) => Ok((alarm, member_id)),
            Err(_) => {
                let reason = "the key is not an alarm";
                Err(raftwire_mvcc::Error::Invalid { bucket: BUCKET, key: key[..].into(), reason })
            }
        };
        let raised = store.values(BUCKET)?.into_keys().map(decode).collect::<Result<_, _>>()?;
        Ok(Self { raised, last: Change::Loaded })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.raised.is_empty()
    }

    /// Returns whether an alarm of this type is raised for any member.
    pub(crate) fn has(&self, kind: AlarmType) -> bool {
        self.raised.iter().any(|(alarm, _)| *alarm == kind as i32)
    }

    pub(crate) fn list(&self) -> impl Iterator<Item = AlarmMember> {
        self.raised.iter().map(|&(alarm, member_id)| AlarmMember { member_id, alarm })
    }

    /// Returns whether this release acts on the alarms of a type.
    fn counts(&self, kind: AlarmType, version: ClusterVersion) -> bool {
        match self.last {
            Change::Raised(last) if version.obeys_only_last_alarm() => last == kind,
            Change::Disarmed if version.obeys_only_last_alarm() => false,
            _ => self.has(kind),
        }
    }

    /// Returns whether this release applies entries without a look at their user, because of an alarm.
    pub(super) fn suspend_rights(&self, version: ClusterVersion) -> bool {
        version.forgets_rights_at_alarm() && matches!(self.last, Change::Raised(_))
    }

    /// Fails if an alarm refuses an operation. With NOSPACE, clients can still make room.
    pub(super) fn check(
        &self,
        operation: &Operation,
        version: ClusterVersion,
    ) -> Result<(), Error> {
        let needs_room = match operation {
            Operation::Put(_) | Operation::LeaseGrant(_) => true,
            Operation::Txn(txn) if !version.counts_nested_puts() => {
                let mut ops = txn.success.iter().chain(&txn.failure);
                ops.any(|op| matches!(op.request, Some(Request::Put(_))))
            }
            Operation::Txn(txn) => txn.cost() > 0,
            Operation::DeleteRange(_) | Operation::Compaction(_) | Operation::LeaseRevoke(_) => {
                false
            }
            Operation::LeaseCheckpoint(_)
            | Operation::ClusterVersion(_)
            | Operation::MemberAttributes(_) => return Ok(()),
        };
        if self.counts(AlarmType::Corrupt, version) {
            return Err(Error::Corrupt);
        }
        let is_full = needs_room && self.counts(AlarmType::NoSpace, version);
        if is_full { Err(Error::NoSpace) } else { Ok(()) }
    }

    /// Raises or disarms an alarm.
    pub(super) fn apply(
        &mut self,
        store: &Store,
        request: AlarmRequest,
        version: ClusterVersion,
    ) -> Result<(), Error> {
        let AlarmRequest { action, member_id, alarm } = request;
        let kind = AlarmType::try_from(alarm).ok().filter(|kind| *kind != AlarmType::None);
        let had_kind = kind.is_some_and(|kind| self.has(kind));
        let is_stored = alarm != AlarmType::None as i32 || version.stores_useless_rows();
        let (value, event) = match AlarmAction::try_from(action) {
            Ok(AlarmAction::Activate) if is_stored && self.raised.insert((alarm, member_id)) => {
                (Some(Bytes::new()), "alarm raised")
            }
            Ok(AlarmAction::Deactivate) if self.raised.remove(&(alarm, member_id)) => {
                (None, "alarm disarmed")
            }
            Ok(AlarmAction::Deactivate) => return Err(Error::AlarmNotRaised),
            _ => return Ok(()),
        };
        match kind {
            Some(kind) if self.has(kind) == had_kind => {}
            Some(_) if !version.obeys_only_last_alarm() => self.last = Change::Loaded,
            Some(_) if had_kind => self.last = Change::Disarmed,
            Some(kind) => self.last = Change::Raised(kind),
            None => {}
        }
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
