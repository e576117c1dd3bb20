//! Finds damage in this member, and then keeps it away from the clients and from the other members.
//!
//! ```text
//! scrub     reads the file slowly, so that the checksum of each page is compared
//! compare   asks the other members whether they have the same data
//! ```
//!
//! Each member judges only itself. It raises no alarm, because that would stop all members.

mod compare;
mod scrub;

use crate::member::health::{Condition, Sickness};
use crate::member::{Member, run_blocking};
use crate::peer::{CurrentPeers, Reason};
use crate::world::Incident;
use raftwire_consensus::Role;
use std::time::Duration;
use tokio::time::sleep;
use tracing::{error, warn};

/// How often the member looks whether a read has found damage. That read has failed already.
const POLL: Duration = Duration::from_secs(1);

pub(super) async fn run(member: &Member, others: &CurrentPeers) {
    let (cause, is_outvoted) = tokio::select! {
        cause = found_by_checksum(member) => (cause, false),
        never = scrub::run(member) => match never {},
        revision = compare::until_outvoted(member, others) => {
            (format!("the majority of the members has other data at revision {revision}"), true)
        }
    };
    error!(
        cause = Sickness::Damaged.name(),
        "this member is damaged, and stops serving clients: {cause}. {}",
        advice(member)
    );
    member.world.observe(Incident::Damaged);
    member.health.advance(Condition::after_damage);
    member.store().wake_watches();
    // The checksums of such a file are right, so the next start would not notice anything.
    let mark = async {
        if is_outvoted {
            condemn(member).await;
        }
    };
    tokio::join!(mark, never_lead(member, others));
}

async fn found_by_checksum(member: &Member) -> String {
    loop {
        member.pause(POLL).await;
        member.await_unlocked().await;
        if let Some(damage) = member.store().damage() {
            return damage.to_string();
        }
    }
}

fn advice(member: &Member) -> String {
    if member.status().voters == [member.id.0] {
        return "This is the only member: stop it, keep the directory, and run `raftwire-etcd check`. \
            That command says whether you need a backup. See docs/damage.md"
            .to_owned();
    }
    format!(
        "Keep it running while the others need its vote. If they have a quorum without it, and it does not mend \
        itself, replace it: stop it, run `etcdctl member remove {}` at another member, and go on with 'Replacing a member' in docs/operating.md",
        member.id
    )
}

async fn condemn(member: &Member) {
    let store = member.store().clone();
    if let Ok(Err(error)) = run_blocking(move || store.condemn()).await {
        warn!("cannot mark the database as damaged, so do not restart this member: {error}");
    }
}

/// Hands the leadership over whenever this member gets it. The member still votes and keeps its log.
async fn never_lead(member: &Member, others: &CurrentPeers) {
    let node = &member.node;
    loop {
        node.wait_for(|status| status.role == Role::Leader).await;
        others.hand_over(Reason::Damage).await;
        sleep(node.config().tick).await;
    }
}
