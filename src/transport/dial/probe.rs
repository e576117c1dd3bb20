//! The prober: asks a peer for its time, to measure the round trip and the difference between the clocks.
//!
//! It also checks which process answers at the peer's address, if another one may have taken that address.
//!
//! Source: etcd 3.7.4, `rafthttp/probing_status.go:33-98`.
//!
//! Differences: the round trip is measured on a connection that stays
//! open, so it includes no dialing. The average starts with the first measurement, not with 0. A clock that is
//! behind is reported too.

use crate::transport::context::TaskContext;
use crate::transport::net::client::HttpClient;
use crate::transport::net::first::{First, first};
use crate::transport::peer::Peer;
use crate::transport::peer::contact::Reporter;
use crate::transport::protocol::request::{check_probe_response, probe_request};
use crate::transport::report::measurements::Measurement;
use crate::transport::{ConnectionError, Event, PeerUrl, TransportMessage};
use jiff::{SignedDuration, Timestamp};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

/// A larger difference between two clocks is reported, as in etcd.
const CLOCKS_DIFFER_MAX: Duration = Duration::from_secs(1);

/// Probes one peer.
pub(crate) struct Prober<M> {
    context: Arc<TaskContext<M>>,
    peer: Arc<Peer>,
    /// The connection of the last probe, and its address.
    connection: Option<(PeerUrl, HttpClient)>,
    has_reported_clock: bool,
}

impl<M: TransportMessage> Prober<M> {
    pub(crate) fn new(context: Arc<TaskContext<M>>, peer: Arc<Peer>) -> Self {
        Self { context, peer, connection: None, has_reported_clock: false }
    }

    /// Probes the peer until the task is aborted.
    pub(crate) async fn run(mut self) {
        let period = self.context.config.timeouts.probe;
        let mut next = Instant::now() + period;
        loop {
            let peer = self.peer.clone();
            let doubted = peer.until(|peer| peer.contact().take_doubt().then_some(()));
            // Do not let a running probe delay the check. The probe may hang at a dead process,
            // and the new process is refused until the check has run.
            match first(doubted, self.probe_at(next)).await {
                First::Left(()) => self.check_address().await,
                First::Right(()) => next = Instant::now() + period,
            }
        }
    }

    async fn probe_at(&mut self, time: Instant) {
        self.wait_until(time).await;
        let (peer, within) = (self.peer.clone(), self.context.config.timeouts.head);
        if peer.contact().is_unwanted() {
            self.connection = None;
            return;
        }
        let Some(url) = peer.contact().url() else { return };
        // A lookup may have ended after the dial that has started it.
        let addresses = self.context.dialer.names.addresses(&url);
        peer.contact().resolved(&url, &addresses, None);
        let Ok(probe) = peer.while_at(&url, timeout(within, self.probe(&url))).await else {
            return;
        };
        match probe.unwrap_or(Err(ConnectionError::DialTimeout(within))) {
            Ok(measurement) => self.succeeded(measurement),
            Err(error) => self.failed(&url, &error),
        }
    }

    /// Finds out on a new connection which process answers at the peer's address.
    async fn check_address(&mut self) {
        let (context, peer) = (&*self.context, &self.peer);
        let Some(url) = peer.contact().url() else { return };
        let before = peer.contact().process();
        let mut greeted = pin!(peer.while_at(&url, async {
            let mut client = context.dial(peer, &url).await.ok()?;
            let greeted = client.greet(context, &url, None).await.ok()?;
            client.check_process(peer, greeted.process()).await.ok()?;
            (greeted.member == Some(peer.id)).then_some(greeted)
        }));
        // If the peer's machine has lost power, the dial hangs for seconds. The peer's new process cannot wait that long for answers.
        let (wait_max, heard) = (context.config.redial.wait_max, peer.progress.stream_bytes());
        let round_trip = peer.probes.stats().round_trip.unwrap_or_default();
        let greeted = match timeout(wait_max / 8 + round_trip * 8, &mut greeted).await {
            Ok(greeted) => greeted,
            Err(_) => {
                if peer.progress.stream_bytes() == heard {
                    peer.contact().found_nobody();
                }
                greeted.await
            }
        };
        let process = greeted.ok().flatten().map(|it| it.process());
        process.inspect(|process| peer.contact().found(&url, *process));
        match process {
            Some(process) if process != before => self.connection = None,
            // Limit the rate of these checks. Another process with the peer's id can cause one with each request.
            _ => sleep(wait_max / 2).await,
        }
    }

    /// Waits, and notices if the peer closes the connection. Nothing else can arrive on it.
    async fn wait_until(&mut self, next: Instant) {
        if self.context.config.timeouts.probe.is_zero() {
            return std::future::pending().await;
        }
        if let Some((_, client)) = &mut self.connection
            && timeout_at(next, client.socket.read_u8()).await.is_ok()
        {
            self.connection = None;
        }
        sleep_until(next).await;
    }

    async fn probe(&mut self, url: &PeerUrl) -> Result<Measurement, ConnectionError> {
        // The peer may close the old connection at the same moment. Then a new one decides.
        if let Some((to, client)) = self.connection.take()
            && to == *url
            // Only a new connection shows that dials work again.
            && !self.peer.contact().cannot_dial()
            && let Ok(measurement) = self.request(url, client).await
        {
            return Ok(measurement);
        }
        let client = self.context.dial(&self.peer, url).await?;
        self.request(url, client).await
    }

    async fn request(
        &mut self,
        url: &PeerUrl,
        mut client: HttpClient,
    ) -> Result<Measurement, ConnectionError> {
        let start = Instant::now();
        let head = client.get(&probe_request(url)).await?;
        let (text, is_complete) = client.text(&head).await;
        let (round_trip, now) = (start.elapsed(), Timestamp::now());
        let peer_time = check_probe_response(head.status, &text)?;
        if is_complete && head.keeps_alive() {
            self.connection = Some((url.clone(), client));
        }
        // The peer read its clock about half a round trip ago.
        let half = SignedDuration::try_from(round_trip / 2).unwrap_or_default();
        let clock_ahead = now.duration_until(peer_time).saturating_add(half);
        Ok(Measurement { round_trip, clock_ahead })
    }

    fn succeeded(&mut self, measurement: Measurement) {
        let (context, peer) = (&self.context, &self.peer);
        let clock_ahead = measurement.clock_ahead;
        // The peer may have read its clock at any time of the round trip.
        let uncertainty = measurement.round_trip / 2;
        if peer.probes.add(Ok(measurement)).is_failing {
            peer.contact().succeeded(Reporter::Probe);
            // A member of another cluster answers probes too. Only an open stream shows that the peer is back.
            let (event, is_back) =
                (Event::Healthy { peer: peer.id }, peer.contact().has_dialed_stream());
            if is_back { context.emit(&event) } else { context.tell(&event) }
        }
        let differs = clock_ahead.unsigned_abs() > CLOCKS_DIFFER_MAX + uncertainty;
        if differs && !self.has_reported_clock {
            context.emit(&Event::ClocksDiffer {
                peer: peer.id,
                ahead_us: peer.probes.stats().clock_ahead_us,
            });
        }
        self.has_reported_clock = differs;
    }

    fn failed(&self, url: &PeerUrl, error: &ConnectionError) {
        let (context, peer) = (&self.context, &self.peer);
        peer.contact().unreached(error);
        peer.contact().skip(url);
        if !peer.probes.add(Err(error)).is_failing {
            let event = Event::Unhealthy { peer: peer.id, error };
            context.report(peer, Reporter::Probe, Some(url), error, &event);
        }
    }
}
