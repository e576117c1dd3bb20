//! Looks up host names, and chooses among their addresses.
//!
//! - A lookup has its own task, so a slow answer is not lost with the dial that has asked for it.
//! - While a lookup is slow, a dial tries the addresses of the last one. It also asks again, because a query may be lost.
//! - A dial that hangs starts again if the name has moved away from its address.
//! - An address at which the peer was not found is tried last.

use super::first::{First, first};
use super::socket::ResolveFuture;
use crate::transport::{BoxSocket, PeerUrl, lock};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// How long a dial waits for a lookup before it tries the addresses of the last one.
const LOOKUP_HEAD_START: Duration = Duration::from_millis(25);

/// The pause before a dial tries those addresses again, while the lookup still runs.
///
/// The pause doubles after each error other than a refused connection, because that attempt may have cost a TLS handshake.
const GUESS_PAUSE: Duration = Duration::from_millis(50);
const GUESS_PAUSE_MAX: Duration = Duration::from_millis(400);

/// A lookup that fails later than this has found no name server. So the addresses of the last one stay.
const LOOKUP_ANSWER_MAX: Duration = Duration::from_secs(1);

/// How long a lookup runs before another one starts beside it, and how many may run for one name.
const LOOKUP_REPEAT: Duration = Duration::from_secs(2);
const LOOKUPS_MAX: usize = 4;

/// The time limit of a lookup, for a resolver that hangs. glibc's resolver gives up after 30 s with three servers.
const LOOKUP_MAX: Duration = Duration::from_secs(60);

/// The time between two lookups while a dial hangs. A dial to a frozen process hangs in the handshake, because the kernel accepts it.
const RECHECK_PERIOD: Duration = Duration::from_secs(3);

/// How long a dial waits for one address before it also tries the next. RFC 8305 has the same delay.
const ADDRESS_HEAD_START: Duration = Duration::from_millis(250);

/// The wait if a wrong member has answered at the next address. That member may answer faster than the right one.
const WRONG_HEAD_START: Duration = Duration::from_secs(1);

/// How long dials leave out an address at which a wrong member has answered. Each attempt costs that member a handshake.
const WRONG_PAUSE: Duration = Duration::from_secs(1);

/// How many names are remembered. Strangers can announce any number of them.
const NAMES_MAX: usize = 1024;

/// The names that were dialed. The one that was used last is at the end.
#[derive(Clone, Debug, Default)]
pub(crate) struct HostNames(Arc<Mutex<Vec<HostName>>>);

/// What is known about the host name of one URL.
#[derive(Clone, Debug)]
pub(crate) struct HostName(Arc<(PeerUrl, watch::Sender<Lookups>)>);

#[derive(Debug, Default)]
struct Lookups {
    /// The addresses in the order of their dials, and when another member has last answered at each.
    addresses: Vec<(SocketAddr, Option<Instant>)>,
    /// When each running lookup began, oldest first.
    running: Vec<Instant>,
    /// When the lookup began that has answered last, and its error.
    answer: Option<(Instant, Option<io::Error>)>,
    answers: u64,
}

/// Counts a lookup as running. Its task may be dropped with its runtime.
struct Running(HostName, Instant);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.change(|state| state.running.retain(|began| *began != self.1));
    }
}

impl HostNames {
    /// Returns the addresses of the last lookup of `url`, if there was one.
    pub(crate) fn addresses(&self, url: &PeerUrl) -> Vec<SocketAddr> {
        let names = lock(&self.0);
        names.iter().rfind(|name| name.0.0 == *url).map(HostName::addresses).unwrap_or_default()
    }

    /// Whether a lookup of `url` is running, and no earlier lookup has answered.
    pub(crate) fn awaits_first_lookup(&self, url: &PeerUrl) -> bool {
        let awaits = |state: &Lookups| state.answers == 0 && !state.running.is_empty();
        lock(&self.0).iter().any(|name| name.0.0 == *url && awaits(&name.state()))
    }

    pub(crate) fn of(&self, url: &PeerUrl) -> HostName {
        let mut names = lock(&self.0);
        let name = match names.iter().rposition(|name| name.0.0 == *url) {
            Some(at) => names.remove(at),
            None => HostName(Arc::new((url.clone(), watch::Sender::default()))),
        };
        if names.len() >= NAMES_MAX {
            names.remove(0);
        }
        names.push(name.clone());
        name
    }
}

impl HostName {
    fn state(&self) -> watch::Ref<'_, Lookups> {
        self.0.1.borrow()
    }

    fn change(&self, change: impl FnOnce(&mut Lookups)) {
        self.0.1.send_modify(change);
    }

    /// Returns the addresses of the last lookup, sorted.
    fn addresses(&self) -> Vec<SocketAddr> {
        let mut addresses = Vec::from_iter(self.state().addresses.iter().map(|it| it.0));
        addresses.sort();
        addresses
    }

    /// Waits for a lookup that is running, and returns whether the name then still has `address`.
    pub(crate) async fn confirms(&self, address: SocketAddr) -> bool {
        let (before, mut changes) = (self.state().answers, self.0.1.subscribe());
        // The sender lives as long as this name, so there is no error.
        let _ = changes.wait_for(|it| it.answers != before || it.running.is_empty()).await;
        self.addresses().contains(&address)
    }

    /// Lets later dials try all other addresses first. `is_wrong` says that another member has answered there.
    pub(crate) fn failed(&self, address: SocketAddr, is_wrong: bool) {
        self.change(|state| {
            if let Some(at) = state.addresses.iter().position(|it| it.0 == address) {
                let (_, last_wrong) = state.addresses.remove(at);
                state.addresses.push((address, is_wrong.then(Instant::now).or(last_wrong)));
            }
        });
    }

    /// Connects to one of the addresses that `resolve` finds. Returns that address too.
    pub(crate) async fn connect<F: Future<Output = io::Result<BoxSocket>>>(
        &self,
        resolve: impl Fn() -> Option<ResolveFuture>,
        dial: impl Fn(SocketAddr) -> F,
    ) -> io::Result<(BoxSocket, SocketAddr)> {
        // Each address can restart the dial only once. So a name with rotating addresses cannot restart it forever.
        let tried = Mutex::new(Vec::new());
        let tried = || lock(&tried);
        loop {
            let dial = |address| {
                tried().push(address);
                dial(address)
            };
            let moved = async {
                loop {
                    sleep(RECHECK_PERIOD).await;
                    let has_tried = !tried().is_empty();
                    if has_tried
                        && self.next_answer(&resolve).await.is_ok()
                        && !self.addresses().iter().any(|it| tried().contains(it))
                    {
                        return;
                    }
                }
            };
            if let First::Left(dialed) = first(self.connect_once(&resolve, dial), moved).await {
                return dialed;
            }
        }
    }

    async fn connect_once<F: Future<Output = io::Result<BoxSocket>>>(
        &self,
        resolve: impl Fn() -> Option<ResolveFuture>,
        dial: impl Fn(SocketAddr) -> F,
    ) -> io::Result<(BoxSocket, SocketAddr)> {
        let began = self.state().running.first().copied().unwrap_or_else(Instant::now);
        let mut answer = pin!(self.next_answer(resolve));
        let known = self.addresses();
        if known.is_empty() {
            answer.await?;
        } else if let Ok(answer) = timeout_at(began + LOOKUP_HEAD_START, &mut answer).await {
            answer?;
        } else {
            let mut pause = GUESS_PAUSE;
            loop {
                let mut guess = pin!(self.try_addresses(&dial));
                let (answer, failed) = match first(&mut answer, &mut guess).await {
                    First::Left(answer) => (answer, None),
                    First::Right(Ok(dialed)) => return Ok(dialed),
                    First::Right(Err(error)) => match timeout(pause, &mut answer).await {
                        Ok(answer) => (answer, Some(error)),
                        Err(_) => {
                            pause = match error.kind() {
                                ErrorKind::ConnectionRefused => GUESS_PAUSE,
                                _ => GUESS_PAUSE_MAX.min(pause * 2),
                            };
                            continue;
                        }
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

    /// Waits until any lookup answers, and starts lookups meanwhile.
    async fn next_answer(&self, resolve: impl Fn() -> Option<ResolveFuture>) -> io::Result<()> {
        let (before, mut changes) = (self.state().answers, self.0.1.subscribe());
        loop {
            let (now, mut is_due) = (Instant::now(), false);
            self.change(|state| {
                let is_late = state.running.last().is_none_or(|last| now - *last >= LOOKUP_REPEAT);
                is_due = is_late && state.running.len() < LOOKUPS_MAX;
                state.running.extend(is_due.then_some(now));
            });
            if let Some((running, lookup)) = is_due.then(|| (Running(self.clone(), now), resolve()))
            {
                tokio::spawn(running.look_up(lookup.ok_or(ErrorKind::NotFound)?));
            }
            let answered = timeout(LOOKUP_REPEAT, changes.wait_for(|it| it.answers != before));
            if let Ok(Ok(state)) = answered.await {
                let error = state.answer.as_ref().and_then(|(_, error)| error.as_ref());
                return error.map_or(Ok(()), |it| Err(io::Error::new(it.kind(), it.to_string())));
            }
        }
    }

    /// Leaves out the addresses at which a wrong member has just answered, unless no other one is left.
    fn addresses_to_try(&self) -> Vec<(SocketAddr, Option<Instant>)> {
        let mut addresses = self.state().addresses.clone();
        let is_due = |(_, wrong): &(_, Option<Instant>)| {
            wrong.is_none_or(|time| time.elapsed() >= WRONG_PAUSE)
        };
        if addresses.iter().any(is_due) {
            addresses.retain(is_due);
        }
        addresses
    }

    /// Tries all addresses. Each dial starts a little later than the one before.
    ///
    /// While the first dial of an address hangs, one that has refused is tried again. The peer may be restarting there.
    async fn try_addresses<F: Future<Output = io::Result<BoxSocket>>>(
        &self,
        dial: &impl Fn(SocketAddr) -> F,
    ) -> io::Result<(BoxSocket, SocketAddr)> {
        let mut waiting = self.addresses_to_try().into_iter().peekable();
        let (mut refused, mut unfinished) = (VecDeque::new(), Vec::from_iter(waiting.clone()));
        let mut error = io::Error::new(ErrorKind::NotFound, "the host name has no address");
        let (mut running, mut head_start) = (Vec::new(), pin!(sleep(ADDRESS_HEAD_START)));
        poll_fn(|cx| {
            loop {
                // Without this check, two addresses that refuse slowly would restart each other's dials forever.
                let may_retry = !unfinished.is_empty() && !refused.is_empty();
                let is_due = (waiting.peek().is_some() || may_retry)
                    && (running.is_empty() || head_start.as_mut().poll(cx).is_ready());
                let next = || waiting.next().map(|it| it.0).or_else(|| refused.pop_front());
                if let Some(address) = is_due.then(next).flatten() {
                    running.push((address, Box::pin(dial(address))));
                    let is_wrong = waiting.peek().is_some_and(|(_, wrong)| wrong.is_some());
                    let time = if is_wrong { WRONG_HEAD_START } else { ADDRESS_HEAD_START };
                    head_start.as_mut().reset(Instant::now() + time);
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
                unfinished.retain(|it| it.0 != address);
                let last = match dialed {
                    Ok(socket) => {
                        let slower = running.iter().take(at).map(|it| &it.0);
                        refused.iter().chain(slower).for_each(|it| self.failed(*it, false));
                        return Poll::Ready(Ok((socket, address)));
                    }
                    Err(last) => last,
                };
                match last.kind() {
                    ErrorKind::ConnectionRefused => refused.push_back(address),
                    _ => self.failed(address, false),
                }
                // Prefer to report a TLS error. It is more useful than a refused connection at another address.
                if error.kind() != ErrorKind::InvalidData {
                    error = last;
                }
            }
        })
        .await
    }
}

impl Running {
    async fn look_up(self, lookup: ResolveFuture) {
        let late = |_| io::Error::new(ErrorKind::TimedOut, "the name server does not answer");
        let found = timeout(LOOKUP_MAX, lookup).await.map_err(late).and_then(|it| it);
        let Self(name, began) = &self;
        name.change(|state| {
            if state.answer.as_ref().is_some_and(|(later, _)| later > began) {
                return;
            }
            // A name server may change the order of the addresses in each answer. Keep the old order, so that all dials reach one process.
            if found.is_ok() || began.elapsed() <= LOOKUP_ANSWER_MAX {
                let addresses = found.as_deref().unwrap_or_default();
                state.addresses.retain(|(known, _)| addresses.contains(known));
                for address in addresses {
                    if state.addresses.iter().all(|(known, _)| known != address) {
                        state.addresses.push((*address, None));
                    }
                }
            }
            // An earlier lookup that still runs has lost its query. It must not hold up the next ones.
            state.running.retain(|other| other > began);
            (state.answer, state.answers) = (Some((*began, found.err())), state.answers + 1);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_dial_ends_if_all_addresses_refuse_slowly() {
        let addresses = [1, 2].map(|host| SocketAddr::from(([10, 0, 0, host], 1)));
        let resolve = || Some(Box::pin(async move { Ok(addresses.to_vec()) }) as ResolveFuture);
        let refuse = async |_| {
            sleep(ADDRESS_HEAD_START * 6 / 5).await;
            Err(ErrorKind::ConnectionRefused.into())
        };
        let name = HostNames::default().of(&PeerUrl::verbatim("http://a:1"));
        let dialed = timeout(Duration::from_secs(1), name.connect(resolve, refuse)).await;
        assert_eq!(dialed.unwrap().err().unwrap().kind(), ErrorKind::ConnectionRefused);
    }

    #[tokio::test(start_paused = true)]
    async fn a_dial_that_hangs_follows_its_name() {
        let (start, address) = (Instant::now(), |host| SocketAddr::from(([10, 0, 0, host], 1)));
        let resolve = || {
            let found = address(if start.elapsed() < RECHECK_PERIOD * 3 / 2 { 1 } else { 2 });
            Some(Box::pin(async move { Ok(vec![found]) }) as ResolveFuture)
        };
        let dial = async |to| match to == address(2) {
            true => Ok(Box::new(tokio::io::duplex(1).0) as BoxSocket),
            false => std::future::pending().await,
        };
        let name = HostNames::default().of(&PeerUrl::verbatim("http://a:1"));
        let dialed = timeout(RECHECK_PERIOD * 5 / 2, name.connect(resolve, dial)).await;
        assert_eq!(dialed.unwrap().unwrap().1, address(2));
    }
}
