//! Drives the [`Contact`] of a peer: carries out the effects of each change, and lets tasks wait for changes.

use super::Peer;
use super::contact::{Contact, Effects};
use crate::transport::net::first::{First, first};
use crate::transport::protocol::identity::Process;
use crate::transport::{ConnectionError, PeerUrl, lock};
use std::ops::{Deref, DerefMut};
use std::sync::MutexGuard;
use std::time::Duration;
use tokio::time::timeout;

/// The locked contact of a peer. Dropping it carries out the effects, after the lock is free.
pub(crate) struct LockedContact<'a> {
    contact: MutexGuard<'a, Contact>,
    /// This field is dropped after the lock.
    pending: Pending<'a>,
}

struct Pending<'a>(&'a Peer, Effects);

impl Deref for LockedContact<'_> {
    type Target = Contact;

    fn deref(&self) -> &Contact {
        &self.contact
    }
}

impl DerefMut for LockedContact<'_> {
    fn deref_mut(&mut self) -> &mut Contact {
        &mut self.contact
    }
}

impl Drop for LockedContact<'_> {
    fn drop(&mut self) {
        self.pending.1 = self.contact.take_effects();
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        let Self(peer, effects) = *self;
        for ((queue, _), has_moved) in peer.streams.iter().zip(effects.ends_moved) {
            match effects.silence {
                _ if has_moved => queue.end_moved(),
                Some(silence) => queue.end_silent(silence),
                None => {}
            }
        }
        if effects.has_changed {
            peer.changes.announce();
        }
        if effects.old_network_changed {
            peer.detection.changed.notify_waiters();
        }
    }
}

impl Peer {
    pub(crate) fn contact(&self) -> LockedContact<'_> {
        let contact = lock(&self.contact);
        LockedContact { contact, pending: Pending(self, Effects::default()) }
    }

    /// Waits until `check` returns something. It checks first, and then whenever the peer has changed.
    pub(crate) async fn until<T>(&self, check: impl Fn(&Self) -> Option<T>) -> T {
        self.changes.until(|| check(self)).await
    }

    /// Resolves once the peer is closed.
    pub(crate) async fn closed(&self) {
        self.until(|peer| peer.is_closed().then_some(())).await;
    }

    /// Waits before a dial. A sign of life or a new address ends the wait, if it came after [`Contact::wakes`] returned `wakes`.
    pub(crate) async fn pause(&self, pause: Duration, wakes: u64) {
        let is_over = |peer: &Self| peer.is_closed() || peer.contact().wakes() != wakes;
        if !pause.is_zero() {
            let _ = timeout(pause, self.until(|peer| is_over(peer).then_some(()))).await;
        }
    }

    /// Runs `work` until `check` returns an error.
    pub(crate) async fn unless<T>(
        &self,
        check: impl Fn(&Self) -> Option<ConnectionError>,
        work: impl Future<Output = T>,
    ) -> Result<T, ConnectionError> {
        match first(self.until(check), work).await {
            First::Left(error) => Err(error),
            First::Right(done) => Ok(done),
        }
    }

    /// Runs `work` on a connection to `url`. Stops early if that is no longer an address of the peer.
    pub(crate) fn while_at<T>(
        &self,
        url: &PeerUrl,
        work: impl Future<Output = T>,
    ) -> impl Future<Output = Result<T, ConnectionError>> {
        self.unless(|peer| (!peer.contact().has_url(url)).then_some(ConnectionError::Moved), work)
    }

    /// Runs `work` on a connection to `process`. Stops early if another process takes its address.
    pub(crate) fn until_superseded<T>(
        &self,
        process: Option<Process>,
        work: impl Future<Output = T>,
    ) -> impl Future<Output = Result<T, ConnectionError>> {
        let moved = move |peer: &Self| {
            peer.contact().is_superseded(process).then_some(ConnectionError::Moved)
        };
        self.unless(moved, work)
    }

    /// Runs `work` on a connection to `url`. Stops early only if the peer [moves](Contact::move_to) away from there.
    pub(crate) fn until_moved<T>(
        &self,
        url: &PeerUrl,
        work: impl Future<Output = T>,
    ) -> impl Future<Output = Result<T, ConnectionError>> {
        self.unless(|peer| peer.contact().has_left(url).then_some(ConnectionError::Moved), work)
    }
}
