//! The packing that an application writes for itself, for the networks that have no `Forwarder`.

use tokio::sync::{mpsc, oneshot};

use crate::node::Outcome;

/// The limit of raftwire's packs.
const PACK_BYTES_MAX: usize = 32 << 10;

#[derive(Clone)]
pub(super) struct Packer<C>(mpsc::UnboundedSender<(C, oneshot::Sender<()>)>);

impl<C: Send + 'static> Packer<C> {
    /// Starts a task that makes one command of all that wait, and writes it. `write` returns whether it has succeeded.
    pub(super) fn start<F: Future<Output = bool> + Send + 'static>(
        value_bytes: u32,
        pack: fn(Vec<C>) -> C,
        write: impl Fn(C) -> F + Send + 'static,
    ) -> Self {
        let (sender, mut receiver) = mpsc::unbounded_channel::<(C, oneshot::Sender<()>)>();
        tokio::spawn(async move {
            let (mut waiting, count_max) = (Vec::new(), PACK_BYTES_MAX / value_bytes as usize);
            while receiver.recv_many(&mut waiting, count_max.max(1)).await > 0 {
                let (mut commands, callers): (Vec<_>, Vec<_>) = waiting.drain(..).unzip();
                let written =
                    write(if commands.len() == 1 { commands.remove(0) } else { pack(commands) });
                tokio::spawn(async move {
                    if written.await {
                        callers.into_iter().for_each(|caller| _ = caller.send(()));
                    }
                });
            }
        });
        Self(sender)
    }

    pub(super) async fn write(&self, command: C) -> Outcome<()> {
        let (caller, written) = oneshot::channel();
        self.0.send((command, caller)).map_err(|_| "the packer has ended")?;
        Ok(written.await.map_err(|_| "raft has not committed a pack")?)
    }
}
