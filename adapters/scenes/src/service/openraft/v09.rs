//! What is special to openraft 0.9.

#[path = "node.rs"]
pub(crate) mod node;

use crate::service::grpc::Client;
use crate::service::state::State;
use crate::service::{Command, Filler};
use adapter::{GroupId, Host, Network, Serde};
use openraft::{AsyncRuntime, Entry, EntryPayload, TokioRuntime};
use openraft_09 as openraft;
use raftwire_openraft_09 as adapter;
use raftwire_services::openraft::Applies;
use raftwire_services::openraft_09 as release;
use rand_08::{SeedableRng, rngs::StdRng};
use std::io::Cursor;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::{task, time};

openraft::declare_raft_types!(Types: D = Command, R = Filler, AsyncRuntime = Seeded);

type Raft = openraft::Raft<Types>;
type Log = adapter::MemoryLog<Types>;
type Store = release::Machine<Types, State, Duration>;

fn empty_log() -> Log {
    Log::new()
}

fn network(host: &Host, group: GroupId, _: Duration) -> Network<Types> {
    host.network_with(group, Serde)
}

/// The scenes delay the reading of a snapshot only with 0.10.
const fn link(client: Client, _: Duration) -> Client {
    client
}

/// `ForwardToLeader` may also mean that a new leader has the entry.
const fn is_in_no_log<E>(_: &E) -> bool {
    false
}

fn leader_and_term(raft: &Raft) -> (Option<u64>, u64) {
    let metrics = raft.metrics();
    let metrics = metrics.borrow();
    (metrics.current_leader, metrics.current_term)
}

impl Applies<Entry<Types>> for State {
    type Response = Filler;

    fn apply(&mut self, entry: Entry<Types>) -> Filler {
        self.terms.insert(entry.log_id.leader_id.term);
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(command) => return self.run(command),
            EntryPayload::Membership(members) => {
                self.voters = members.voter_ids().collect();
                self.learners = members.learner_ids().collect();
                self.is_joint = members.get_joint_config().len() > 1;
            }
        }
        Filler(0)
    }
}

/// tokio, with election timeouts from the seed. rand 0.8 asks the kernel directly.
#[derive(Debug, Default, PartialEq, Eq)]
struct Seeded;

impl AsyncRuntime for Seeded {
    type JoinError = task::JoinError;
    type JoinHandle<T: Send + 'static> = task::JoinHandle<T>;
    type Sleep = time::Sleep;
    type Instant = time::Instant;
    type TimeoutError = time::error::Elapsed;
    type Timeout<R, T: Future<Output = R> + Send> = time::Timeout<T>;
    type ThreadLocalRng = StdRng;
    type OneshotSender<T: Send> = <TokioRuntime as AsyncRuntime>::OneshotSender<T>;
    type OneshotReceiver<T: Send> = oneshot::Receiver<T>;
    type OneshotReceiverError = oneshot::error::RecvError;

    fn spawn<T: Future<Output: Send> + Send + 'static>(future: T) -> Self::JoinHandle<T::Output> {
        tokio::spawn(future)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        time::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        time::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + Send>(time: Duration, future: F) -> Self::Timeout<R, F> {
        time::timeout(time, future)
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        time::timeout_at(deadline, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        error.is_panic()
    }

    fn thread_rng() -> StdRng {
        StdRng::seed_from_u64(fastrand::u64(..))
    }

    fn oneshot<T: Send>() -> (Self::OneshotSender<T>, Self::OneshotReceiver<T>) {
        TokioRuntime::oneshot()
    }
}
