//! Causes the events of a scene.

use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;

use crate::run::{Run, SET_UP_TIME_MAX};
use crate::scene::{Cut, Event, Kind};
use crate::strace::HANG_US;
use crate::switch::Link;
use crate::{Result, lock, patiently};

/// How the two revisions of the key that gets damaged begin.
pub(crate) const SUPERSEDED: &str = "the superseded value ";
pub(crate) const CURRENT: &str = "the current value ";

/// After this time an operator goes on with the next step, although the last one has failed.
const STEP_TIME_MAX: Duration = Duration::from_secs(10);

/// Causes an event, and returns when it is over.
pub(crate) fn cause(run: &Run<'_>, event: Event) -> Result {
    let (member, length) = (&run.members[event.member], event.length);
    let needs_process = !matches!(
        event.kind,
        Kind::Cut(_) | Kind::Burst { .. } | Kind::Job(_) | Kind::Replace { .. }
    );
    let _turn = needs_process.then(|| lock(&member.turn));
    // An earlier event may have ended the process.
    let process_id =
        || -> Result<u32> { Ok(member.process_id().ok_or("the member does not run")?) };
    let delay = |files, delay_us| {
        patiently(SET_UP_TIME_MAX, || member.disk.delay(process_id()?, files, delay_us, length))
    };
    match event.kind {
        Kind::Stall(files) => delay(files, HANG_US)?,
        Kind::Slow { files, sync_ms } => delay(files, u32::try_from(sync_ms * 1000)?)?,
        Kind::FullDisk { free_bytes } => member.disk.fill(free_bytes, length)?,
        Kind::Damage { is_superseded, while_stopped } => {
            if while_stopped {
                member.stop(Signal::TERM)?;
            }
            member.disk.damage(if is_superseded { SUPERSEDED } else { CURRENT })?;
            if while_stopped {
                member.start_again()?;
            }
            sleep(length);
            compact(run);
        }
        Kind::Cut(cut) => run.switch.cut(&cut_links(cut, event.member, run.members.len()), length),
        Kind::Pause => {
            patiently(SET_UP_TIME_MAX, process_id)?;
            member.signal(Signal::STOP)?;
            sleep(length);
            member.signal(Signal::CONT)?;
        }
        Kind::Restart { is_killed } => {
            member.stop(if is_killed { Signal::KILL } else { Signal::TERM })?;
            sleep(length);
            member.start_again()?;
        }
        Kind::Burst { puts, bytes } => {
            run.order(
                &json!({"op": "burst", "client": member.name, "count": puts, "bytes": bytes}),
            )?;
            sleep(length);
        }
        Kind::Job(job) => {
            let (job, pause_ms) = (format!("{job:?}"), length.as_millis());
            run.order(
                &json!({"op": "job", "client": member.name, "job": job, "period_ms": pause_ms}),
            )?;
            sleep(length);
        }
        Kind::Join { is_learner } => {
            let request = json!({"peerURLs": [member.peer_url()], "isLearner": is_learner});
            patiently(2 * SET_UP_TIME_MAX, || {
                match run.any_serving()?.0.call("cluster/member/add", &request) {
                    // A call that has timed out may have taken effect.
                    Err(error) if error.to_string().contains("already exist") => Ok(()),
                    added => added.map(drop),
                }
            })?;
            // The new member asks any other one for the list, and exits if it is not in there.
            sleep(Duration::from_secs(1));
            member.start(run.program, &run.members, "existing")?;
        }
        Kind::Replace { members } => {
            for member in run.members.iter().cycle().skip(event.member).take(members) {
                let _turn = lock(&member.turn);
                member.stop(Signal::TERM)?;
                member.start(run.program, &run.members, "existing")?;
                // The clients' figures show a member that does not serve.
                let _ = patiently(STEP_TIME_MAX, || member.revision(false));
            }
        }
    }
    Ok(())
}

fn compact(run: &Run<'_>) {
    let compacted = patiently(STEP_TIME_MAX, || {
        let (member, revision) = run.any_serving()?;
        member.call("kv/compaction", &json!({"revision": revision}))
    });
    // The clients' figures show a cluster that does not serve.
    if let Err(error) = compacted {
        eprintln!("no compaction: {error}");
    }
}

fn cut_links(cut: Cut, member: usize, members: usize) -> Vec<Link> {
    let (incoming, outgoing) =
        ((0..members).map(|it| (it, member)), (0..members).map(|it| (member, it)));
    match cut {
        Cut::All => incoming.chain(outgoing).collect(),
        Cut::Incoming => incoming.collect(),
        Cut::Outgoing => outgoing.collect(),
        Cut::OneLink => vec![(0, member.max(1)), (member.max(1), 0)],
    }
}
