//! What both releases of openraft share. Their modules implement openraft's traits for these types.

use crate::disk::Disk;
use crate::{Shared, State, copy, lock};
use std::io;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::RwLock;

/// A state that applies entries of the type `E`, also the blank ones and the memberships.
pub trait Applies<E>: State {
    type Response;

    fn apply(&mut self, entry: E) -> Self::Response;
}

/// Delays a [`Machine`]. With `()`, nothing waits.
pub trait Pace: Clone + Send + Sync + 'static {
    fn before_apply(&self) -> impl Future<Output = ()> + Send {
        async {}
    }

    fn before_install(&self) -> impl Future<Output = ()> + Send {
        async {}
    }
}

impl Pace for () {}

/// Installing a snapshot takes this long.
impl Pace for Duration {
    async fn before_install(&self) {
        tokio::time::sleep(*self).await;
    }
}

/// The state does not change while a test holds the write lock.
pub type Gate = Arc<RwLock<()>>;

impl Pace for Gate {
    async fn before_apply(&self) {
        drop(self.read().await);
    }

    async fn before_install(&self) {
        drop(self.read().await);
    }
}

/// A state machine in memory: its state and its [`Pace`]. All clones are the same machine.
///
/// `M` is the `SnapshotMeta` of the types `C`. The module of each release has an alias that fills it in.
#[derive(Clone, Default)]
pub struct Machine<C, M, S, P>(pub Shared<S>, pub P, Shared<Progress<M, S>>, PhantomData<C>);

#[derive(Clone, Default)]
struct Progress<M, S> {
    /// The last entry and the last membership that were applied.
    applied: M,
    /// It is encoded on demand, because a state may pad its snapshots.
    snapshot: Option<(M, S)>,
}

impl<C, M: Clone + Default, S: State, P: Pace> Machine<C, M, S, P> {
    pub fn new(state: Shared<S>, pace: P) -> Self {
        let progress = Progress { applied: M::default(), snapshot: None };
        Self(state, pace, Arc::new(progress.into()), PhantomData)
    }

    /// Returns the machine of a process that starts with this one's disk.
    pub fn after_restart(&self) -> Self {
        Self(copy(&self.0), self.1.clone(), copy(&self.2), PhantomData)
    }

    /// Holds both locks, so that a snapshot finds the state and its last entry in step.
    pub(crate) fn locked<T>(&self, access: impl FnOnce(&mut S, &mut M) -> T) -> T {
        access(&mut lock(&self.0), &mut lock(&self.2).applied)
    }

    pub(crate) fn take_snapshot(&self) {
        let (state, progress) = (lock(&self.0), &mut *lock(&self.2));
        progress.snapshot = Some((progress.applied.clone(), state.clone()));
    }

    pub(crate) fn last_snapshot(&self) -> Option<(M, Vec<u8>)> {
        lock(&self.2).snapshot.as_ref().map(|(meta, state)| (meta.clone(), state.to_snapshot()))
    }

    pub(crate) async fn install(&self, meta: &M, data: &[u8]) {
        self.1.before_install().await;
        self.locked(|state, applied| {
            state.restore(data);
            applied.clone_from(meta);
        });
        self.take_snapshot();
    }
}

/// A log whose writes count once its [`Disk`] has synced them. Without a disk, they count at once.
pub struct Synced<L, D>(pub L, pub Option<D>);

impl<L, D> Synced<L, D> {
    /// Waits for the sync of a vote or a truncation.
    pub(crate) async fn sync<E>(&self) -> io::Result<()>
    where
        D: Disk<E>,
    {
        let Some(disk) = &self.1 else { return Ok(()) };
        disk.write(Vec::new()).await
    }
}
