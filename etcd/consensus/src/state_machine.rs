//! The interface between consensus and the state that it replicates.

use crate::change_rules::ChangeRules;
use crate::members_tree;
use crate::membership::Members;
use crate::request_ids::RequestIds;
use bytes::Bytes;
use std::any::Any;
use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

/// The state that a cluster replicates, such as a database.
///
/// It keeps its state in files of its own. They may lag behind the log, which is durable first.
///
/// The member calls [`apply`](Self::apply) and [`install`](Self::install) one at a time, in the
/// order of the log. Clients read the state from other threads meanwhile, so an implementation
/// needs a lock.
///
/// The member's own thread applies a few requests at a time, because it can then answer a client without
/// waking another thread. Other threads apply requests that are [slow](Self::is_slow), commit, and send and load
/// snapshots. If the clients have [their own runtime](crate::NodeConfig::clients), another thread also applies
/// large batches. The member's thread handles heartbeats and fsyncs meanwhile.
///
/// Consensus does not decode requests. [`Node::propose`](crate::Node::propose) gives each request
/// an id, which is part of the encoded request. [`apply`](Self::apply) decodes the id and answers
/// the client with it:
///
/// ```ignore
/// if answers.is_awaited(index, id) {
///     answers.push(id, outcome);
/// }
/// ```
///
/// `examples/counter.rs` of this crate is a complete example. The member ends after any error of these
/// methods, except for most errors of [`load`](Self::load).
pub trait StateMachine: Send + Sync + 'static {
    /// The result of a request, for the client that waits for it.
    type Outcome: Send + 'static;
    /// An immutable copy of the state, which followers can get.
    type Snapshot: Send + Sync + 'static;
    /// A whole state: that of a leader, ready for `install`, or an old one.
    type Loaded: Send + 'static;

    /// Applies committed entries. Each index is applied once, in order and without gaps.
    ///
    /// All members must get the same result. So return an error for a request that other members may
    /// understand, and this one does not. Such a request must not count as applied, so that
    /// [`durable_index`](Self::durable_index) stays below it.
    ///
    /// # Errors
    ///
    /// The files cannot be read or written, or a request is not understood.
    fn apply<'a>(
        &self,
        entries: impl Iterator<Item = Committed<'a>>,
        answers: &mut Answers<'_, Self::Outcome>,
    ) -> io::Result<()>;

    /// Returns whether applying `request` may take longer than a millisecond.
    ///
    /// Later requests and [`Node::read`](crate::Node::read) wait until a slow request is applied.
    fn is_slow(&self, request: &Bytes) -> bool {
        let _ = request;
        false
    }

    /// Returns whether a follower may answer `request` before the leader counts it as committed. By default it may not.
    ///
    /// That is safe unless the leader uses the result without a [`Node::read`](crate::Node::read).
    fn may_commit_early(&self, request: &Bytes) -> bool {
        let _ = request;
        false
    }

    /// Tells the state machine about an entry that this member appends as the leader, before any member can commit the entry.
    ///
    /// Raft's thread calls this method. [`apply`](Self::apply) may run at the same time, and this method must not wait for it.
    fn note_appended(&self, entry: Committed<'_>) {
        let _ = entry;
    }

    /// Returns whether a follower can apply a request that was in the files before the start.
    ///
    /// Another program may have applied it. A follower that needs an entry for which this is false
    /// gets a snapshot instead.
    fn can_replay(&self, request: &Bytes) -> bool {
        let _ = request;
        true
    }

    /// Returns about how many bytes a snapshot of the state has. It must not block. The default is 0.
    ///
    /// A follower gets entries from the log on disk while it lacks less than twice as much, plus
    /// [`catch_up_bytes`](crate::NodeConfig::catch_up_bytes).
    fn state_bytes(&self) -> u64 {
        0
    }

    /// Returns the last entry in the files. A restarted member applies only the entries after it.
    ///
    /// # Errors
    ///
    /// The files cannot be read.
    fn durable_index(&self) -> io::Result<u64>;

    /// Returns the term of the entry at [`durable_index`](Self::durable_index), if the files have it.
    ///
    /// The member ends if the cluster has committed another entry at that index.
    fn durable_term(&self) -> Option<u64> {
        None
    }

    /// Returns the rules for the next change of members.
    fn change_rules(&self) -> ChangeRules {
        ChangeRules::default()
    }

    /// Returns the members in the state, if it keeps them.
    ///
    /// After a restart they tell which learners the limit has refused. Without them, the member
    /// applies the current limit to old entries too.
    fn saved_members(&self) -> Option<Members> {
        None
    }

    /// Writes all entries to the files that were applied before the call, and makes them durable.
    ///
    /// Another thread calls this method in each tick, by default, and before each snapshot. The member
    /// then drops the entries of its log, so no call may skip the work.
    ///
    /// A call never overlaps another one, or [`install`](Self::install). But [`apply`](Self::apply) may run meanwhile.
    ///
    /// # Errors
    ///
    /// The files cannot be written.
    fn commit(&self) -> io::Result<()>;

    /// Returns in how much time a [`commit`](Self::commit) is due, or `None` if there is nothing to commit.
    ///
    /// The member asks again after that time, and after each tick, commit and applied entry. Its own thread calls this
    /// method while no entries are applied, so it must be fast.
    fn commit_delay(&self, waits: CommitWaits) -> Option<Duration> {
        waits.has_ticked.then_some(Duration::ZERO)
    }

    /// Returns whether the member must keep its log, and so writes no snapshot of its own for now.
    fn keeps_log(&self) -> bool {
        false
    }

    /// Returns the current state, for followers that are far behind.
    ///
    /// The member's own thread calls this method, so it must be fast.
    fn snapshot(&self) -> Self::Snapshot;

    /// Returns the bytes of a snapshot, and their number.
    ///
    /// # Errors
    ///
    /// The snapshot cannot be read.
    fn read_snapshot(snapshot: &Self::Snapshot) -> io::Result<(Box<dyn Read + Send>, u64)>;

    /// Opens a file with the state that a leader had at `index`. Does not change the current state.
    ///
    /// The file is durable. `apply` may run at the same time.
    ///
    /// # Errors
    ///
    /// The file cannot be read, or is not valid. The member goes on with its own state. But it ends
    /// after [`Unsupported`](io::ErrorKind::Unsupported), which means that the cluster uses something
    /// that this state machine lacks.
    fn load(&self, file: &Path, index: u64) -> io::Result<Self::Loaded>;

    /// Returns a function that encodes the data of a raft snapshot. The data must have the members, and is JSON by default.
    ///
    /// The state is exactly at the index of the snapshot during this call, so the data may describe more of it.
    /// The member's own thread calls this method, so it must be fast. Another thread may call the function later.
    ///
    /// A member saves the snapshot of a leader with the data that the leader has sent.
    fn encode_members(&self, members: &Members) -> Box<dyn FnOnce() -> Bytes + Send> {
        let data = members_tree::encode(members);
        Box::new(move || data)
    }

    /// Returns whether the function from [`encode_members`](Self::encode_members) would take long now. By default it does not.
    ///
    /// If so, a job encodes the snapshot for a follower.
    fn is_slow_to_encode(&self) -> bool {
        false
    }

    /// Reads the volatile state from the data of a raft snapshot. Does not change the current state.
    ///
    /// The volatile state is the state that is not saved in the state machine's files. A restart loads it from the newest
    /// snapshot, and then [replays](Self::replay) the log. By default there is none.
    ///
    /// # Errors
    ///
    /// The data is not valid.
    fn load_volatile(&self, data: &[u8]) -> io::Result<Box<dyn Any + Send>> {
        let _ = data;
        Ok(Box::new(()))
    }

    /// Replaces the volatile state with one that was [loaded](Self::load_volatile), and returns the old one.
    ///
    /// The member's own thread calls this method before [`review`](Self::review), so it must be fast.
    fn install_volatile(&self, loaded: Box<dyn Any + Send>) -> Box<dyn Any + Send> {
        loaded
    }

    /// Applies an entry to the volatile state only, because the files have it already.
    ///
    /// A restarted member calls it for the entries from its snapshot up to [`durable_index`](Self::durable_index).
    /// The call may come from the iterator of [`apply`](Self::apply), so it must not need a lock that `apply` holds.
    fn replay(&self, entry: Committed<'_>) {
        let _ = entry;
    }

    /// Reads the members from the data that any member has [encoded](Self::encode_members).
    ///
    /// # Errors
    ///
    /// The data is not valid.
    fn decode_members(&self, data: &[u8]) -> io::Result<Members> {
        members_tree::decode(data)
    }

    /// Lets the state correct its own list of members, after a restart and after [`install`](Self::install).
    ///
    /// `members` are those after the last applied entry. `requests` are the applied ones after the newest snapshot.
    /// There is no call if the log lacks some of them.
    fn review<'a>(&self, members: &Members, requests: impl Iterator<Item = &'a Bytes>) {
        let _ = (members, requests);
    }

    /// Replaces the current state with one that was loaded. Its file must replace the state
    /// machine's own file, durably.
    ///
    /// The member's own thread calls this method, so it must be fast. Another thread drops the old
    /// state, which is returned.
    ///
    /// # Errors
    ///
    /// The file cannot be moved.
    fn install(&self, loaded: Self::Loaded) -> io::Result<Self::Loaded>;
}

/// A committed entry.
#[derive(Clone, Copy, Debug)]
pub struct Committed<'a> {
    /// The index of the entry.
    pub index: u64,
    /// The term of the leader that proposed it.
    pub term: u64,
    /// The request. Entries of consensus itself have none.
    pub request: Option<&'a Bytes>,
    /// All members after the entry, if it may have changed them.
    pub members: Option<&'a Members>,
}

/// Collects the outcomes of requests that a client of this member waits for.
#[derive(Debug)]
pub struct Answers<'a, O> {
    pub(crate) ids: &'a RequestIds,
    /// Entries up to this index were in the log when the member started.
    pub(crate) replayed: u64,
    pub(crate) outcomes: &'a mut Vec<(u64, O)>,
}

impl<O> Answers<'_, O> {
    /// Returns whether a client of this member may wait for the request `id` at `index`.
    #[must_use]
    pub fn is_awaited(&self, index: u64, id: u64) -> bool {
        index > self.replayed && self.ids.contains(id)
    }

    /// Answers the client of the request `id`.
    pub fn push(&mut self, id: u64, outcome: O) {
        self.outcomes.push((id, outcome));
    }
}

/// How long the state has been waiting for a commit. See [`StateMachine::commit_delay`].
#[derive(Clone, Copy, Debug, Default)]
pub struct CommitWaits {
    /// The time since the last commit began.
    pub since_commit: Duration,
    /// The time since the first entry after that commit was applied.
    pub since_first: Duration,
    /// The time since the last entry was applied.
    pub since_last: Duration,
    /// Whether a tick has passed since the member last asked.
    pub has_ticked: bool,
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use std::fs;
    use std::path::PathBuf;
    use std::sync::Mutex;

    /// Counts requests. A request is an id of 8 bytes and any text. One with the text `slow` is
    /// slow, and waits for the `gate`.
    ///
    /// Its file has the index and the count.
    #[derive(Debug)]
    pub(crate) struct Tally {
        file: PathBuf,
        durable_index: u64,
        pub(crate) gate: Mutex<()>,
        pub(crate) state: Mutex<TallyState>,
        pub(crate) told: Told,
        pub(crate) is_slow_to_encode: std::sync::atomic::AtomicBool,
        /// The name of the thread that has applied the last request.
        pub(crate) last_thread: Mutex<String>,
    }

    /// The values that a test sets for `durable_term`, `change_rules` and `saved_members`.
    #[derive(Clone, Debug, Default)]
    pub(crate) struct Told {
        pub(crate) durable_term: Option<u64>,
        pub(crate) rules: ChangeRules,
        pub(crate) state_bytes: u64,
        pub(crate) members: Option<Members>,
    }

    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub(crate) struct TallyState {
        /// The last index that was applied.
        pub(crate) index: u64,
        pub(crate) requests: u64,
    }

    impl TallyState {
        pub(crate) fn text(self) -> String {
            format!("{} {}", self.index, self.requests)
        }

        fn read(file: &Path) -> io::Result<Self> {
            let text = fs::read_to_string(file)?;
            let (index, requests) = text.split_once(' ').ok_or(io::ErrorKind::InvalidData)?;
            let number = |text: &str| text.parse().map_err(io::Error::other);
            Ok(Self { index: number(index)?, requests: number(requests)? })
        }
    }

    impl Tally {
        pub(crate) fn open(dir: &Path) -> io::Result<Self> {
            let file = dir.join("tally");
            let state = if file.exists() { TallyState::read(&file)? } else { Default::default() };
            let (gate, durable_index) = (Mutex::default(), state.index);
            let (state, told, last_thread) = (Mutex::new(state), Told::default(), Mutex::default());
            let is_slow_to_encode = false.into();
            Ok(Self { file, durable_index, gate, state, told, is_slow_to_encode, last_thread })
        }
    }

    pub(crate) fn request(id: u64, text: &str) -> Bytes {
        [&id.to_be_bytes()[..], text.as_bytes()].concat().into()
    }

    impl StateMachine for Tally {
        /// The number of requests applied so far.
        type Outcome = u64;
        type Snapshot = TallyState;
        type Loaded = (TallyState, PathBuf);

        fn is_slow_to_encode(&self) -> bool {
            self.is_slow_to_encode.load(std::sync::atomic::Ordering::Relaxed)
        }

        fn apply<'a>(
            &self,
            entries: impl Iterator<Item = Committed<'a>>,
            answers: &mut Answers<'_, u64>,
        ) -> io::Result<()> {
            for Committed { index, request, .. } in entries {
                if request.is_some_and(|request| self.is_slow(request)) {
                    drop(self.gate.lock().unwrap());
                }
                let mut state = self.state.lock().unwrap();
                assert!(index > state.index, "applied {index} twice");
                state.index = index;
                let Some((id, _)) = request.and_then(|request| request.split_first_chunk()) else {
                    continue;
                };
                state.requests += 1;
                let thread = std::thread::current();
                thread.name().unwrap_or_default().clone_into(&mut self.last_thread.lock().unwrap());
                let id = u64::from_be_bytes(*id);
                if answers.is_awaited(index, id) {
                    answers.push(id, state.requests);
                }
            }
            Ok(())
        }

        fn is_slow(&self, request: &Bytes) -> bool {
            assert!(!request.is_empty(), "an entry of consensus is not a request");
            request.ends_with(b"slow")
        }

        fn durable_index(&self) -> io::Result<u64> {
            Ok(self.durable_index)
        }

        fn durable_term(&self) -> Option<u64> {
            self.told.durable_term
        }

        fn change_rules(&self) -> ChangeRules {
            self.told.rules
        }

        fn state_bytes(&self) -> u64 {
            self.told.state_bytes
        }

        fn saved_members(&self) -> Option<Members> {
            self.told.members.clone()
        }

        fn commit(&self) -> io::Result<()> {
            let state = *self.state.lock().unwrap();
            fs::write(&self.file, state.text())
        }

        fn snapshot(&self) -> TallyState {
            *self.state.lock().unwrap()
        }

        fn read_snapshot(snapshot: &TallyState) -> io::Result<(Box<dyn Read + Send>, u64)> {
            let text = snapshot.text();
            let bytes = text.len() as u64;
            Ok((Box::new(io::Cursor::new(text)), bytes))
        }

        fn load(&self, file: &Path, index: u64) -> io::Result<(TallyState, PathBuf)> {
            let state = TallyState::read(file)?;
            assert_eq!(state.index, index);
            Ok((state, file.to_owned()))
        }

        fn install(&self, (state, file): Self::Loaded) -> io::Result<Self::Loaded> {
            fs::rename(&file, &self.file)?;
            let old = std::mem::replace(&mut *self.state.lock().unwrap(), state);
            Ok((old, file))
        }
    }
}
