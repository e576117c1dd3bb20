//! The health of the member: gRPC's service `Health`, and the checks behind etcd's probes.

use super::kv::Kv;
use crate::auth::Caller;
use crate::error::Error;
use crate::messages::{AlarmType, HealthCheckRequest, HealthCheckResponse, ServingStatus};
use futures_util::{Stream, StreamExt, stream};
use raftwire_mvcc::messages::RangeRequest;

/// What a probe can ask for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Check {
    Leader,
    /// A serializable read gets an answer. A damaged member passes, because the cluster may need its vote.
    Alive,
    DataCorruption,
    Read {
        serializable: bool,
    },
    NonLearner,
}

#[derive(Debug)]
pub(super) struct Health {
    pub(super) kv: Kv,
}

impl Health {
    /// Returns the health of the whole server. As in etcd, a single service has no health.
    ///
    /// A member with a hung disk is serving. Otherwise a client that heeds this check would send it no renewals.
    pub(super) async fn check(
        &self,
        _: &Caller,
        request: HealthCheckRequest,
    ) -> Result<HealthCheckResponse, Error> {
        if !request.service.is_empty() {
            return Err(Error::UnknownService);
        }
        Ok(response(self.kv.member.check_sound().is_ok()))
    }

    /// Returns a stream that stays open and reports each change of the member's health.
    pub(super) async fn watch(
        &self,
        caller: &Caller,
        request: HealthCheckRequest,
    ) -> Result<impl Stream<Item = Result<HealthCheckResponse, Error>> + use<>, Error> {
        let unknown = HealthCheckResponse { status: ServingStatus::ServiceUnknown.into() };
        let health = self.check(caller, request).await.unwrap_or(unknown);
        let member = self.kv.member.clone();
        let changes = stream::once(async move {
            member.health.damaged().await;
            Ok(response(false))
        });
        let count = usize::from(health.status() == ServingStatus::Serving);
        Ok(stream::iter([Ok(health)]).chain(changes.take(count)).chain(stream::pending()))
    }

    /// Runs a check.
    pub(super) async fn probe(&self, check: Check) -> Result<(), Error> {
        let member = &self.kv.member;
        let condition = member.health.condition();
        match check {
            Check::Alive | Check::Read { .. } if condition.needs_restart => Err(Error::HungDisk),
            Check::Leader => member.status().leader.map(drop).ok_or(Error::NoLeader),
            Check::Alive => match self.read(true).await {
                Err(Error::Damaged) => Ok(()),
                read => read,
            },
            // While the disk hangs, a client's read keeps waiting. A health probe must not wait that long.
            Check::Read { serializable } => member.in_time(self.read(serializable)).await?,
            Check::NonLearner => member.check_not_learner(),
            Check::DataCorruption if member.cluster().alarms.has(AlarmType::Corrupt) => {
                Err(Error::Corrupt)
            }
            Check::DataCorruption => member.check_sound(),
        }
    }

    /// As in etcd, the member reads with its own rights.
    async fn read(&self, serializable: bool) -> Result<(), Error> {
        let request = RangeRequest { key: "health".into(), serializable, ..Default::default() };
        match self.kv.range_of_few(&Caller::member(&self.kv.member), request).await {
            // The users have changed during the read.
            Ok(_) | Err(Error::OldAuthRevision) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

fn response(serves: bool) -> HealthCheckResponse {
    let status = if serves { ServingStatus::Serving } else { ServingStatus::NotServing };
    HealthCheckResponse { status: status.into() }
}
