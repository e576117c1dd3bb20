//! Gathers the commands that wait, so that a network without a `Forwarder` can pack or forward them together.

use tokio::sync::{mpsc, oneshot};

use crate::node::Outcome;

/// The limit of raftwire's packs.
const PACK_BYTES_MAX: usize = 32 << 10;

pub(super) struct Batcher<C>(mpsc::UnboundedSender<(C, oneshot::Sender<()>)>);

impl<C> Clone for Batcher<C> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<C: Send + 'static> Batcher<C> {
    /// Starts a task that passes all commands that wait to `write`.
    pub(super) fn start<F: Future<Output = Outcome<()>> + Send + 'static>(
        value_bytes: u32,
        write: impl Fn(Vec<C>) -> F + Send + 'static,
    ) -> Self {
        let (sender, mut receiver) = mpsc::unbounded_channel::<(C, oneshot::Sender<()>)>();
        tokio::spawn(async move {
            let (mut waiting, count_max) = (Vec::new(), PACK_BYTES_MAX / value_bytes as usize);
            while receiver.recv_many(&mut waiting, count_max.max(1)).await > 0 {
                let (commands, callers): (Vec<_>, Vec<_>) = waiting.drain(..).unzip();
                let written = write(commands);
                tokio::spawn(async move {
                    if written.await.is_ok() {
                        callers.into_iter().for_each(|caller| _ = caller.send(()));
                    }
                });
            }
        });
        Self(sender)
    }

    pub(super) async fn write(&self, command: C) -> Outcome<()> {
        let (caller, written) = oneshot::channel();
        self.0.send((command, caller)).map_err(|_| "the batcher has ended")?;
        Ok(written.await.map_err(|_| "raft has not committed a batch")?)
    }
}
