//! A network in memory with delays below a millisecond, for tests on tokio's paused clock.
//!
//! tokio's timers have whole milliseconds. So this network moves the clock itself while bytes travel.

use raftwire::transport::{
    BoxSocket, Dial, DialFuture, PeerUrl, Transport, TransportConfig, TransportMessage,
};
use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, duplex, split};
use tokio::sync::mpsc;
use tokio::time::{Instant, advance};

const SOCKET_BYTES: usize = 1 << 20;
const CLOCK_STEP: Duration = Duration::from_micros(5);

/// The nodes and their delays. The port in the address of a node is its id.
#[derive(Debug)]
pub struct Lan<M>(Mutex<HashMap<u64, (Transport<M>, Duration)>>);

struct Dialer<M>(Arc<Lan<M>>, u64);

impl<M: TransportMessage> Lan<M> {
    /// Returns a network without nodes.
    #[must_use]
    pub fn new() -> Arc<Self> {
        crate::deadline();
        Arc::new(Self(Mutex::default()))
    }

    /// Makes the transport of `node` dial through this network.
    pub fn configure(self: &Arc<Self>, node: u64, config: &mut TransportConfig) {
        config.dial = Some(Arc::new(Dialer(self.clone(), node)));
        config.trusts_network = true;
    }

    /// Passes the connections for `node` to its transport.
    pub fn plug(&self, node: u64, transport: &Transport<M>) {
        self.0.lock().unwrap().insert(node, (transport.clone(), Duration::ZERO));
    }

    /// Sets how long bytes to `node` travel. At first they take no time.
    pub fn delay(&self, node: u64, microseconds: u64) {
        self.0.lock().unwrap().get_mut(&node).unwrap().1 = Duration::from_micros(microseconds);
    }

    /// Carries one direction of a connection.
    async fn carry(
        self: Arc<Self>,
        to: u64,
        mut input: impl AsyncRead + Unpin,
        mut output: impl AsyncWrite + Unpin,
    ) {
        let (sender, mut travelling) = mpsc::channel(1024);
        let send = async move {
            let mut buffer = vec![0; SOCKET_BYTES];
            while let Ok(len @ 1..) = input.read(&mut buffer).await {
                let arrival = Instant::now() + self.0.lock().unwrap()[&to].1;
                if sender.send((arrival, buffer[..len].to_vec())).await.is_err() {
                    return;
                }
            }
        };
        let deliver = async move {
            while let Some((arrival, bytes)) = travelling.recv().await {
                while Instant::now() < arrival {
                    advance(CLOCK_STEP).await;
                }
                if output.write_all(&bytes).await.is_err() {
                    break;
                }
            }
            let _ = output.shutdown().await;
        };
        tokio::join!(send, deliver);
    }
}

impl<M: TransportMessage> Dial for Dialer<M> {
    fn dial(&self, url: &PeerUrl) -> DialFuture {
        let (lan, from, to) = (self.0.clone(), self.1, u64::from(url.port()));
        Box::pin(async move {
            let ((dialed, near), (accepted, far)) = (duplex(SOCKET_BYTES), duplex(SOCKET_BYTES));
            let node = lan.0.lock().unwrap().get(&to).cloned();
            let (transport, _) = node.ok_or(io::ErrorKind::ConnectionRefused)?;
            transport.accept(Box::new(accepted), None).map_err(io::Error::other)?;
            let ((near_input, near_output), (far_input, far_output)) = (split(near), split(far));
            tokio::spawn(lan.clone().carry(to, near_input, far_output));
            tokio::spawn(lan.carry(from, far_input, near_output));
            Ok(Box::new(dialed) as BoxSocket)
        })
    }
}
