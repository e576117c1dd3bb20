//! Looks up host names, and chooses among their addresses.
//!
//! - A lookup has its own task, so a slow answer is not lost with the dial that has asked for it.
//! - While a lookup is slow, a dial tries the addresses of the last one.
//! - An address at which the peer was not found is tried last.

use super::first::{First, first};
use super::socket::ResolveFuture;
use crate::transport::{BoxSocket, PeerUrl};
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// How long a dial waits for a lookup before it tries the addresses of the last one.
const LOOKUP_HEAD_START: Duration = Duration::from_millis(25);

/// The pause before a dial tries those addresses again, while the lookup still runs.
const GUESS_PAUSE: Duration = Duration::from_millis(50);

/// A lookup that fails later than this has found no name server. So the addresses of the last one stay.
const LOOKUP_ANSWER_MAX: Duration = Duration::from_secs(1);

/// Ends a resolver that hangs. The one of glibc gives up after 30 s with three servers.
const LOOKUP_MAX: Duration = Duration::from_secs(60);

/// How long a dial waits for one address before it also tries the next. RFC 8305 has the same delay.
const ADDRESS_HEAD_START: Duration = Duration::from_millis(250);

/// How many names are remembered. Strangers can announce any number of them.
const NAMES_MAX: usize = 1024;

/// The names that were dialed. The one that was used last is at the end.
#[derive(Clone, Debug, Default)]
pub(crate) struct Names(Arc<Mutex<Vec<Name>>>);

/// What is known about the host name of one URL.
#[derive(Clone, Debug)]
pub(crate) struct Name(Arc<(PeerUrl, Mutex<State>)>);

#[derive(Debug, Default)]
struct State {
    addresses: Vec<SocketAddr>,
    /// The addresses at which a dial has failed, oldest failure first.
    failed: Vec<SocketAddr>,
    /// The start of the last lookup, and its outcome.
    lookup: Option<(Instant, Outcome)>,
}

type Outcome = watch::Receiver<Option<io::Result<()>>>;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Names {
    /// Returns the addresses of the last lookup of `url`, if there was one.
    pub(crate) fn addresses(&self, url: &PeerUrl) -> Vec<SocketAddr> {
        lock(&self.0).iter().rfind(|name| name.0.0 == *url).map(Name::addresses).unwrap_or_default()
    }

    pub(crate) fn of(&self, url: &PeerUrl) -> Name {
        let mut names = lock(&self.0);
        let name = match names.iter().rposition(|name| name.0.0 == *url) {
            Some(at) => names.remove(at),
            None => Name(Arc::new((url.clone(), Mutex::default()))),
        };
        if names.len() >= NAMES_MAX {
            names.remove(0);
        }
        names.push(name.clone());
        name
    }
}

impl Name {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0.1)
    }

    fn addresses(&self) -> Vec<SocketAddr> {
        self.state().addresses.clone()
    }

    /// Lets later dials try all other addresses first.
    pub(crate) fn failed(&self, address: SocketAddr) {
        let mut state = self.state();
        state.failed.retain(|it| *it != address);
        if state.addresses.contains(&address) {
            state.failed.push(address);
        }
    }

    /// Connects to one of the addresses that `resolve` finds. Returns that address too.
    pub(crate) async fn connect<F: Future<Output = io::Result<BoxSocket>>>(
        &self,
        resolve: ResolveFuture,
        dial: impl Fn(SocketAddr) -> F,
    ) -> io::Result<(BoxSocket, SocketAddr)> {
        let (began, mut outcome) = self.look_up(resolve);
        let mut answer = pin!(async move {
            match outcome.wait_for(Option::is_some).await.as_deref() {
                Ok(Some(Err(error))) => Err(io::Error::new(error.kind(), error.to_string())),
                _ => Ok(()),
            }
        });
        let known = self.addresses();
        if known.is_empty() {
            answer.await?;
        } else if let Ok(answer) = timeout_at(began + LOOKUP_HEAD_START, &mut answer).await {
            answer?;
        } else {
            loop {
                let mut guess = pin!(self.try_addresses(&dial));
                let (answer, failed) = match first(&mut answer, &mut guess).await {
                    First::Left(answer) => (answer, None),
                    First::Right(Ok(dialed)) => return Ok(dialed),
                    First::Right(Err(error)) => match timeout(GUESS_PAUSE, &mut answer).await {
                        Ok(answer) => (answer, Some(error)),
                        Err(_) => continue,
                    },
                };
                match failed {
                    _ if self.addresses() != known => break answer?,
                    Some(error) => return Err(error),
                    None => return guess.await,
                }
            }
        }
        self.try_addresses(&dial).await
    }

    /// Starts a lookup, unless one runs. Returns when it began, and its outcome.
    fn look_up(&self, resolve: ResolveFuture) -> (Instant, Outcome) {
        let mut state = self.state();
        let runs = |it: &&(Instant, Outcome)| it.1.has_changed().is_ok() && it.1.borrow().is_none();
        if let Some(running) = state.lookup.as_ref().filter(runs) {
            return running.clone();
        }
        let (name, began, (sender, outcome)) = (self.clone(), Instant::now(), watch::channel(None));
        state.lookup = Some((began, outcome.clone()));
        drop(state);
        tokio::spawn(async move {
            let late = |_| io::Error::new(ErrorKind::TimedOut, "the name server does not answer");
            let found = timeout(LOOKUP_MAX, resolve).await.map_err(late).and_then(|it| it);
            let outcome = match found {
                Err(error) if began.elapsed() > LOOKUP_ANSWER_MAX => Err(error),
                found => {
                    name.set(found.as_ref().cloned().unwrap_or_default());
                    found.map(drop)
                }
            };
            sender.send_replace(Some(outcome));
        });
        (began, outcome)
    }

    /// Keeps the order of the known addresses, so that all dials reach the same process if a name server rotates them.
    fn set(&self, mut addresses: Vec<SocketAddr>) {
        let state = &mut *self.state();
        let rank = |it: &SocketAddr| state.addresses.iter().position(|known| known == it);
        addresses.sort_by_key(|it| rank(it).unwrap_or(usize::MAX));
        addresses.dedup();
        state.failed.retain(|it| addresses.contains(it));
        state.addresses = addresses;
    }

    /// Tries all addresses. One that has failed before gets its turn only after all earlier ones have failed again.
    async fn try_addresses<F: Future<Output = io::Result<BoxSocket>>>(
        &self,
        dial: &impl Fn(SocketAddr) -> F,
    ) -> io::Result<(BoxSocket, SocketAddr)> {
        let (mut waiting, failed) = {
            let state = self.state();
            (state.addresses.clone(), state.failed.clone())
        };
        waiting.retain(|it| !failed.contains(it));
        let mut waiting = waiting.into_iter().chain(failed.iter().copied()).peekable();
        let mut error = io::Error::new(ErrorKind::NotFound, "the host name has no address");
        let (mut running, mut head_start) = (Vec::new(), pin!(sleep(ADDRESS_HEAD_START)));
        poll_fn(|cx| {
            loop {
                let mut is_due = |it: &SocketAddr| {
                    running.is_empty()
                        || (!failed.contains(it) && head_start.as_mut().poll(cx).is_ready())
                };
                if let Some(address) = waiting.next_if(&mut is_due) {
                    running.push((address, Box::pin(dial(address))));
                    head_start.as_mut().reset(Instant::now() + ADDRESS_HEAD_START);
                    continue;
                }
                let ended = running.iter_mut().enumerate().find_map(|(at, (_, dial))| {
                    let Poll::Ready(dialed) = dial.as_mut().poll(cx) else { return None };
                    Some((at, dialed))
                });
                let Some((at, dialed)) = ended else {
                    return match running.is_empty() {
                        true => {
                            Poll::Ready(Err(std::mem::replace(&mut error, ErrorKind::Other.into())))
                        }
                        false => Poll::Pending,
                    };
                };
                let (address, _) = running.remove(at);
                match dialed {
                    Ok(socket) => {
                        running.iter().take(at).for_each(|(slower, _)| self.failed(*slower));
                        return Poll::Ready(Ok((socket, address)));
                    }
                    // A fault of TLS says more than a closed port at another address.
                    Err(_) if error.kind() == ErrorKind::InvalidData => {}
                    Err(last) => error = last,
                }
                self.failed(address);
            }
        })
        .await
    }
}
