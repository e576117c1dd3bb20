//! Begins and ends each kind of event.

use std::path::PathBuf;
use std::time::Duration;

use raftwire_etcd::messages::{
    CompactionRequest, MemberAddRequest, MemberListRequest, MembersResponse,
};
use raftwire_launcher::process::Process;
use rustix::process::Signal;
use serde_json::json;
use tokio::sync::MutexGuard;
use tokio::time::{sleep, timeout};

use super::disk::{CURRENT, Disk, SUPERSEDED};
use super::error::RunError;
use super::event::Kind;
use super::strace::{self, Delay};
use super::switch::cut_links;
use super::{Runner, SET_UP_TIME_MAX, call, lacks, revision, within};
use crate::member::Member;
use crate::member::wait::make_leader;

/// How long the runner waits for a replaced member or a compaction. After this time it continues without them.
const STEP_TIME_MAX: Duration = Duration::from_secs(10);
/// A service manager kills a member that takes longer to stop.
const STOP_TIME_MAX: Duration = Duration::from_secs(15);

/// An event that has begun. Pass it to [`Runner::end`] to end it.
///
/// Dropping it ends a delay of syncs. All other faults stay in effect.
pub(crate) struct Lasting<'a> {
    member: usize,
    kind: Kind,
    _strace: Option<Process>,
    _turn: Option<MutexGuard<'a, ()>>,
}

impl Runner<'_> {
    /// Begins an event, and returns when the event has taken effect. `at` is the index of the member.
    pub(crate) async fn begin(&self, at: usize, kind: Kind) -> Result<Lasting<'_>, RunError> {
        let (member, mut strace) = (&self.members[at], None);
        let disk = Disk::of(member);
        let turn = match kind {
            Kind::Lead
            | Kind::Cut(_)
            | Kind::Burst { .. }
            | Kind::Job { .. }
            | Kind::Replace { .. } => None,
            _ => Some(self.turns[at].lock().await),
        };
        match kind {
            Kind::Lead => make_leader(&self.members, at).await?,
            Kind::Stall(files) => {
                strace = Some(delay(member, disk.paths(files)?, Delay::HANG).await?)
            }
            Kind::Slow { files, sync_ms, every } => {
                let slow = Delay { time: Duration::from_millis(sync_ms), every };
                strace = Some(delay(member, disk.paths(files)?, slow).await?);
            }
            Kind::FullDisk { free_bytes } => disk.shrink(free_bytes).await?,
            Kind::Damage { is_superseded, while_stopped } => {
                if while_stopped {
                    self.stop(member).await?;
                }
                disk.damage(if is_superseded { SUPERSEDED } else { CURRENT }).await?;
                if while_stopped {
                    member.start_again()?;
                }
            }
            Kind::Cut(cut) => {
                let switch = self.switch.as_ref().ok_or_else(|| lacks("a switch"))?;
                switch.cut(&cut_links(cut, at, self.members.len()));
            }
            Kind::Pause => {
                running(member).await?;
                member.with_process(|process| process.signal(Signal::STOP));
            }
            Kind::End { is_killed } => {
                member.with_process(|it| {
                    it.signal(if is_killed { Signal::KILL } else { Signal::TERM })
                });
            }
            Kind::Restart { is_killed: true } => member.kill(),
            Kind::Restart { is_killed: false } => self.stop(member).await?,
            Kind::Burst { puts, bytes } => {
                let client = client_of(at);
                self.order(
                    &json!({"op": "burst", "client": client, "count": puts, "bytes": bytes}),
                )
                .await?;
            }
            Kind::Job { job, pause } => {
                let (client, job, ms) = (client_of(at), format!("{job:?}"), pause.as_millis());
                self.order(&json!({"op": "job", "client": client, "job": job, "period_ms": ms}))
                    .await?;
            }
            Kind::Join { is_learner } => self.join(member, is_learner).await?,
            Kind::Replace { members, with_etcd } => self.replace(at, members, with_etcd).await?,
        }
        Ok(Lasting { member: at, kind, _strace: strace, _turn: turn })
    }

    pub(crate) async fn end(&self, lasting: Lasting<'_>) -> Result<(), RunError> {
        let member = &self.members[lasting.member];
        match lasting.kind {
            Kind::FullDisk { .. } => Disk::of(member).grow()?,
            Kind::Damage { .. } => self.compact().await,
            Kind::Cut(cut) => {
                let links = cut_links(cut, lasting.member, self.members.len());
                self.switch.iter().for_each(|switch| switch.mend(&links));
            }
            Kind::Pause => _ = member.with_process(|process| process.signal(Signal::CONT)),
            Kind::Restart { .. } => _ = member.start_again()?,
            _ => {}
        }
        Ok(())
    }

    async fn stop(&self, member: &Member) -> Result<(), String> {
        if !self.tolerates_exits {
            return member.stop().await;
        }
        let _ = timeout(STOP_TIME_MAX, member.stop()).await;
        member.kill();
        Ok(())
    }

    async fn replace(&self, first: usize, count: usize, with_etcd: bool) -> Result<(), RunError> {
        let program =
            if with_etcd { self.etcd.ok_or_else(|| lacks("etcd"))? } else { self.program };
        for (member, turn) in self.members.iter().zip(&self.turns).cycle().skip(first).take(count) {
            let _turn = turn.lock().await;
            self.stop(member).await?;
            member.start(program)?;
            // The caller notices a member that does not serve, or that has ended.
            let is_ready = async || match member.process_id() {
                Some(_) => revision(member, false).await.map(drop),
                None => Ok(()),
            };
            let _ = within(STEP_TIME_MAX, is_ready).await;
        }
        Ok(())
    }

    async fn join(&self, member: &Member, is_learner: bool) -> Result<(), RunError> {
        let peer_urls = vec![format!("http://{}", member.addresses.peer)];
        let request = MemberAddRequest { peer_urls, is_learner };
        let add = async || {
            let serving = self.any_serving().await?.0;
            // A failed call may still have added the member. So look for it in the list of members.
            let added = call::<()>(serving, "Cluster/MemberAdd", &request).await;
            let list: MembersResponse =
                call(serving, "Cluster/MemberList", &MemberListRequest::default()).await?;
            let listed = list.members.iter().find(|it| it.peer_urls == request.peer_urls);
            listed.map(|it| it.id).ok_or_else(|| added.err().unwrap_or_default())
        };
        member.id.set(within(2 * SET_UP_TIME_MAX, add).await?);
        // The new member asks any other one for the list, and exits if it is not in there.
        sleep(Duration::from_secs(1)).await;
        member.start(self.program)?;
        Ok(())
    }

    async fn compact(&self) {
        let compact = async || {
            let (member, revision) = self.any_serving().await?;
            call::<()>(member, "KV/Compact", &CompactionRequest { revision, physical: false }).await
        };
        // A failure needs no error here. If the cluster does not serve, the clients' figures show that.
        if let Err(error) = within(STEP_TIME_MAX, compact).await {
            eprintln!("no compaction: {error}");
        }
    }

    /// Returns a member that serves, and its revision.
    async fn any_serving(&self) -> Result<(&Member, i64), String> {
        for member in &self.members {
            if let Ok(revision) = revision(member, false).await {
                return Ok((member, revision));
            }
        }
        Err("no member serves".to_owned())
    }
}

/// Returns the name of the Go client that knows only the member with this index.
pub(crate) fn client_of(member: usize) -> String {
    format!("m{member}")
}

/// Waits for the member's process, which an earlier event may have ended. Returns its id.
async fn running(member: &Member) -> Result<u32, String> {
    let id = async || member.process_id().ok_or_else(|| "the member does not run".to_owned());
    within(SET_UP_TIME_MAX, id).await
}

async fn delay(member: &Member, paths: Vec<PathBuf>, delay: Delay) -> Result<Process, String> {
    within(SET_UP_TIME_MAX, async || strace::delay(running(member).await?, &paths, delay).await)
        .await
}
