//! A listener that yields only the application's connections.
//!
//! `acceptor.rs` passes the other connections to the transport.

use super::Acceptor;
use super::pending::{PendingConnections, PendingGuard, can_spare_file};
use crate::transport::accept::{ERROR_PAUSE, concerns_one_connection};
use crate::transport::{Transport, TransportMessage};
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

/// How many connections may wait for the application. Linux has the same limit for a listener.
const BACKLOG: usize = 4096;

type AcceptedTcp = (TcpStream, SocketAddr);

/// The application's part of a port that it shares with the transport. [`Transport::share`] creates it.
///
/// | server | call |
/// |---|---|
/// | tonic, also with TLS | `serve_with_incoming(listener)`, because this is a `Stream` |
/// | axum 0.8, with the feature `axum` | `axum::serve(listener, app)`. For `ConnectInfo`, pass `listener.tap_io(\|_\| ())` |
/// | any other | [`accept`](Self::accept) |
///
/// The sockets have `TCP_NODELAY`.
///
/// The listener accepts ahead of the application, so that peers can pass the clients that wait. It uses about an eighth of the
/// files that the process may open, and only two if three quarters are open. Further clients and peers wait in the system's
/// queue, as with a plain listener. If 4096 accepted sockets wait for the application, further ones are closed.
/// While the listener has no room for more, a silent connection goes to the application after 100 ms.
///
/// Dropping this closes the port. The open connections of peers go on until the transport stops. So raft still commits
/// during a graceful shutdown. A snapshot or a first call to this member needs a new connection, and fails.
#[derive(Debug)]
pub struct SharedListener {
    /// The task has a weak reference, so that the port closes without waiting for the task.
    listener: Arc<TcpListener>,
    accepted: mpsc::Receiver<(AcceptedTcp, PendingGuard)>,
    task: AbortHandle,
}

impl<M: TransportMessage> Transport<M> {
    /// Takes the connections of peers from the listener of your own server, and returns a listener for all others.
    ///
    /// Peers can connect at once, also before your server runs. Their streams cost the same as on [a port of the
    /// transport](Self::serve). [`Acceptor`] tells how they are recognised.
    ///
    /// # Errors
    ///
    /// Fails outside of a tokio runtime, and as [`acceptor`](Self::acceptor) does.
    pub fn share(&self, listener: TcpListener) -> io::Result<SharedListener> {
        let (listener, (sender, accepted)) = (Arc::new(listener), mpsc::channel(BACKLOG));
        let accepting = accept_all(Arc::downgrade(&listener), self.acceptor()?, sender);
        let task = Handle::try_current().map_err(io::Error::other)?.spawn(accepting).abort_handle();
        Ok(SharedListener { listener, accepted, task })
    }
}

async fn accept_all(
    listener: Weak<TcpListener>,
    acceptor: Acceptor,
    sender: mpsc::Sender<(AcceptedTcp, PendingGuard)>,
) {
    let (mut undecided, waiting) = (JoinSet::new(), Arc::<PendingConnections>::default());
    loop {
        let has_room = |count| listener.upgrade().is_some_and(|it| can_spare_file(&*it, count));
        waiting.wait_for_room(has_room).await;
        // Without the listener, this task is about to be aborted.
        match poll_fn(|cx| listener.upgrade().map_or(Poll::Pending, |it| it.poll_accept(cx))).await
        {
            Ok((socket, from)) => {
                while undecided.try_join_next().is_some() {}
                let (acceptor, sender, guard) = (acceptor.clone(), sender.clone(), waiting.enter());
                undecided.spawn(async move {
                    if let Some(socket) = acceptor.filter_until(socket, guard.deadline()).await {
                        // tonic sets this by default, but only on a listener that it has bound itself.
                        let _ = socket.set_nodelay(true);
                        let _ = sender.try_send(((socket, from), guard));
                    }
                });
            }
            Err(error) if concerns_one_connection(&error) => {}
            Err(error) => {
                acceptor.report(&error);
                sleep(ERROR_PAUSE).await;
            }
        }
    }
}

impl SharedListener {
    /// Waits for a connection that does not come from a peer. Dropping the future loses none.
    ///
    /// # Errors
    ///
    /// Fails only if the runtime in which the listener was created has ended. Errors of the system become
    /// [`Event::NotAccepted`](crate::transport::Event::NotAccepted), and the listener tries again.
    pub async fn accept(&mut self) -> io::Result<(TcpStream, SocketAddr)> {
        let accepted = self.accepted.recv().await.map(|(accepted, _)| accepted);
        accepted.ok_or_else(|| io::Error::other("the listener's runtime has ended"))
    }

    /// Returns the address of the port.
    ///
    /// # Errors
    ///
    /// Fails if the system does.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

impl Drop for SharedListener {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl futures_core::Stream for SharedListener {
    type Item = io::Result<TcpStream>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.accepted.poll_recv(cx).map(|next| next.map(|((socket, _), _)| Ok(socket)))
    }
}

#[cfg(feature = "axum")]
impl axum::serve::Listener for SharedListener {
    type Io = TcpStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> AcceptedTcp {
        match self.accepted.recv().await {
            Some((accepted, _)) => accepted,
            // axum's listeners have no way to end.
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}
