//! Causes one fault in a new cluster under load, and computes what its clients have noticed.

use std::cell::RefCell;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use tokio::time::sleep;

use super::fault::LeaderFault;
use crate::bench::scratch::Scratch;
use crate::member::Program;
use crate::member::wait::{leadership, make_leader, patiently, while_alive};
use crate::runner::error::RunError;
use crate::runner::load::{Load, STORED_BYTES};
use crate::runner::timeline::{MEMBERS, Put, Timeline};
use crate::runner::{Runner, check};

/// How long the load runs before the fault.
pub(super) const BEFORE: Duration = Duration::from_secs(1);
/// Puts per second of all clients together.
const RATE: u32 = 600;
/// A client waits longer than a member does. So a failed put is the member's own answer.
const PUT_TIME_MAX: Duration = Duration::from_secs(10);

/// Returns the load: three clients at each follower.
pub(super) fn load() -> Load {
    Load::new(2, RATE).waiting_for(PUT_TIME_MAX)
}

/// Returns how much a cluster stores if it is measured for this long after the fault.
pub(super) fn data_bytes(time: Duration) -> u64 {
    (BEFORE + time).as_secs() * u64::from(RATE) * STORED_BYTES * MEMBERS as u64
}

pub(super) struct Outage {
    /// From the fault until the clients begin no more puts.
    pub(super) time: Range<Duration>,
    /// All puts, in the order in which they ended.
    pub(super) puts: Vec<Put>,
}

impl Outage {
    pub(super) async fn measure(
        program: &Program,
        fault: LeaderFault,
        folder: &Path,
        time: Duration,
    ) -> Result<Self, RunError> {
        let scratch = Scratch::inside(folder)?;
        let runner = Runner::found(program, program, &scratch).await?;
        let (members, healthy, load) = (&runner.members, &runner.members[1..], load());
        let timeline = RefCell::new(Timeline::new(load.clients()));
        let disturb = async {
            sleep(BEFORE).await;
            // On a busy machine the leader may have changed.
            make_leader(members, 0).await?;
            let began = timeline.borrow().now();
            // The fault lasts until the cluster is dropped.
            let lasting = runner.begin(0, fault.event()).await?;
            let since = Some(timeline.borrow().now());
            sleep(time).await;
            let are_served = async || {
                let are_served = timeline.borrow().served.iter().all(|at| *at > since);
                are_served.then_some(()).ok_or_else(|| "no put succeeds".to_owned())
            };
            patiently("a client is not served again", are_served).await?;
            load.stop();
            Ok::<_, RunError>((began..timeline.borrow().now(), lasting))
        };
        let clients = async { Ok(load.run(healthy, &timeline).await?) };
        let run = async { tokio::try_join!(disturb, clients) };
        let ((time, _lasting), ()) = while_alive(healthy, run).await?;
        let timeline = timeline.into_inner();
        let check = async {
            // This also shows that the fault has had its effect. But a slow leader may stay.
            leadership(if fault == LeaderFault::SlowDisk { &members[..] } else { healthy }).await?;
            for member in healthy {
                check::writes(member, &timeline).await?;
            }
            check::hashes(healthy, timeline.last_revision()).await
        };
        while_alive(healthy, check).await?;
        Ok(Self { time, puts: timeline.puts })
    }

    /// Returns the puts that ended after the fault.
    fn affected(&self) -> impl Iterator<Item = &Put> {
        self.puts.iter().filter(|put| put.time.end > self.time.start)
    }

    /// Returns the longest time in which no put was acknowledged.
    pub(super) fn gap(&self) -> Duration {
        let acknowledged = self.affected().filter(|put| put.outcome.is_ok());
        let ends = acknowledged.map(|put| put.time.end.min(self.time.end)).chain([self.time.end]);
        let gaps = ends.scan(self.time.start, |last, end| Some(end - std::mem::replace(last, end)));
        gaps.max().unwrap_or_default()
    }

    /// Returns the longest time that a put has taken, whether it has failed or not.
    pub(super) fn slowest(&self) -> Duration {
        self.affected().map(|put| put.time.end - put.time.start).max().unwrap_or_default()
    }

    /// Returns the median time of the puts that ended in the last second, or later.
    pub(super) fn last_median(&self) -> Duration {
        let last =
            self.affected().filter(|put| put.time.end + Duration::from_secs(1) > self.time.end);
        let mut times: Vec<_> = last.map(|put| put.time.end - put.time.start).collect();
        times.sort_unstable();
        times.get(times.len() / 2).copied().unwrap_or_default()
    }

    pub(super) fn failed(&self) -> usize {
        self.affected().filter(|put| put.outcome.is_err()).count()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Returns an outage from 1 s to 9 s. Each put has its times in ms, and says whether it has succeeded.
    pub(in super::super) fn outage(puts: &[(Range<u64>, bool)]) -> Outage {
        let ms = Duration::from_millis;
        let put = |(time, is_ok): &(Range<u64>, bool)| Put {
            client: 0,
            time: ms(time.start)..ms(time.end),
            outcome: if *is_ok { Ok(1) } else { Err("timeout".into()) },
        };
        Outage { time: ms(1000)..ms(9000), puts: puts.iter().map(put).collect() }
    }

    #[test]
    fn only_the_last_second_counts_for_the_last_median() {
        let puts = [1000..4000, 4000..7000, 8100..8101, 8200..8203, 8900..9500];
        assert_eq!(outage(&puts.map(|time| (time, true))).last_median().as_millis(), 3);
    }

    #[test]
    fn a_failed_put_is_slow_and_ends_no_gap() {
        let figures = |puts| {
            let outage = outage(puts);
            (outage.gap().as_millis(), outage.slowest().as_millis(), outage.failed())
        };
        assert_eq!(figures(&[(0..900, false), (990..1030, true)]), (7970, 40, 0));
        assert_eq!(figures(&[(990..7990, false), (8000..8010, true)]), (7010, 7000, 1));
        assert_eq!(figures(&[(990..9500, true)]), (8000, 8510, 0));
    }
}
