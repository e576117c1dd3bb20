//! The method `Downgrade` of the service `Maintenance`. The leader does the rest, see `tasks::versions`.

use super::maintenance::Maintenance;
use crate::auth::Caller;
use crate::error::Error;
use crate::member::propose;
use crate::messages::{DowngradeAction, DowngradeRequest, DowngradeResponse};
use crate::state::{Cluster, ClusterVersion, Proposal};

impl Maintenance {
    pub(super) async fn downgrade(
        &self,
        _: &Caller,
        request: DowngradeRequest,
    ) -> Result<DowngradeResponse, Error> {
        let member = &self.member;
        let action = DowngradeAction::try_from(request.action).map_err(|_| Error::UnknownAction)?;
        let target =
            (action != DowngradeAction::Cancel).then(|| target(&request.version)).transpose()?;
        member.read().await?;
        let cluster = member.cluster();
        let version = cluster.decided_version().ok_or(Error::NoClusterVersion)?;
        let changes = match target {
            Some(target) => {
                check(&cluster, version, target)?;
                action == DowngradeAction::Enable
            }
            // As in etcd, it is no error to cancel nothing.
            None => cluster.downgrade.is_some() && version.knows_downgrades(),
        };
        if changes {
            propose(member, None, Proposal::downgrade(target)).await?;
        }
        Ok(DowngradeResponse { header: member.current_header(), version: version.short() })
    }
}

/// Reads a version such as `3.6` or `3.6.14`.
fn target(text: &str) -> Result<ClusterVersion, Error> {
    let numbers = text.split(['-', '+']).next().unwrap_or_default();
    let patch = numbers.splitn(3, '.').nth(2).unwrap_or("0");
    let version = ClusterVersion::parse(numbers).filter(|_| patch.parse::<u64>().is_ok());
    version.ok_or(Error::DowngradeFormat)
}

fn check(cluster: &Cluster, version: ClusterVersion, target: ClusterVersion) -> Result<(), Error> {
    if target != version.previous() {
        Err(Error::DowngradeTarget)
    } else if cluster.downgrade.is_some() {
        Err(Error::DowngradeInProgress)
    } else if !target.knows_downgrades() {
        Err(Error::DowngradeTooOld)
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_has_two_or_three_numbers() {
        for text in ["3.6", "3.6.14", "3.6.0-rc.1"] {
            assert_eq!(target(text), Ok(ClusterVersion::of_minor(6)));
        }
        for text in ["", "3", "v3.6", "3.6.", "3.6.x", "3.6.0.0"] {
            assert_eq!(target(text), Err(Error::DowngradeFormat), "{text}");
        }
    }
}
