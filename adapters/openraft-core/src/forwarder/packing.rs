//! Lets the commands of a batch share entries of the log.

use super::intake::{Owner, Remote};
use super::line::Checked;
use super::{NotWritten, Shared, Written, catch_panic};
use crate::wire::release::Release;
use bytes::Bytes;
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

/// The maximum total size of the commands that share one entry.
const PACK_BYTES_MAX: usize = 32 << 10;

/// A command above this size is not packed, because packing would copy and check it a second time.
const PACKED_BYTES_MAX: usize = PACK_BYTES_MAX / 8;

/// How commands of type `C` share one entry, and how their responses of type `T` are told apart.
///
/// openraft's work for an entry hardly depends on its size, and openraft 0.9 syncs its log once for each entry.
/// So with many writers of small commands, packing saves most of that work.
/// Give your command a variant that holds a list of commands, and let the state machine apply them in their order:
///
/// ```
/// # use raftwire_openraft_core::Packing;
/// enum Command { Add(u64), Many(Vec<Command>) }
/// enum Response { Sum(u64), Many(Vec<Response>) }
///
/// fn apply(sum: &mut u64, command: Command) -> Response {
///     match command {
///         Command::Add(number) => Response::Sum({ *sum += number; *sum }),
///         Command::Many(all) => Response::Many(all.into_iter().map(|it| apply(sum, it)).collect()),
///     }
/// }
///
/// const PACKING: Packing<Command, Response> = Packing::new(Command::Many, |response, _count| match response {
///     Response::Many(all) => all,
///     other => vec![other],
/// });
/// ```
///
/// Then pass it to `Forwarder::set_packing`. With [`Commands`](crate::Commands), your types need no such variants.
///
/// Apply a pack as one step. A snapshot that has the entry's log id but only some of its commands loses the others.
pub struct Packing<C, T> {
    pack: fn(Vec<C>) -> C,
    unpack: fn(T, usize) -> Vec<T>,
    /// Whether a command may join a pack.
    pub(crate) takes: fn(&C) -> bool,
}

impl<C, T> Packing<C, T> {
    /// `pack` makes one command of two or more. `unpack` gets the response to that command and their number.
    /// It must return one response per command, in order. Otherwise the callers get an error, although their commands were applied.
    #[must_use]
    pub const fn new(pack: fn(Vec<C>) -> C, unpack: fn(T, usize) -> Vec<T>) -> Self {
        Self { pack, unpack, takes: |_| true }
    }
}

/// The callers of a batch of entries.
pub(super) struct Owners<R: Release, T> {
    packing: Option<Packing<R::Command, T>>,
    /// Each caller, with the number of commands in its entry.
    all: VecDeque<(Owner<R>, usize)>,
}

impl<R: Release, T: Send + 'static> Shared<R, T> {
    /// Returns the entries for these commands, in their order.
    pub(super) fn pack(
        self: &Arc<Self>,
        packing: Option<Packing<R::Command, T>>,
        commands: Vec<(Owner<R>, Checked<R>)>,
    ) -> (Vec<R::Command>, Owners<R, T>) {
        let (mut entries, mut all) =
            (Vec::with_capacity(commands.len()), VecDeque::with_capacity(commands.len()));
        let mut commands = commands.into_iter();
        while commands.len() > 0 {
            let count = packing.map_or(1, |packing| {
                let next = commands.as_slice().iter().map(|(_, checked)| checked);
                pack_length(next.take_while(|it| (packing.takes)(&it.0)).map(|it| it.1))
            });
            let taken = commands.by_ref().take(count).map(|(owner, (command, _))| {
                all.push_back((owner, count));
                command
            });
            let Some(packing) = packing.filter(|_| count > 1) else {
                entries.extend(taken);
                continue;
            };
            let (taken, coder) = (Vec::from_iter(taken), &self.link.codec.commands);
            // Commands that pass the check alone may fail together, for example because the pack is nested deeper.
            match catch_panic(|| Ok(coder.for_own_raft(&(packing.pack)(taken), usize::MAX))) {
                Ok(Some((pack, _))) => entries.push(pack),
                _ => {
                    let owners = all.split_off(all.len() - count).into_iter();
                    for (owner, (command, _)) in owners.filter_map(|it| self.copy(it.0)) {
                        entries.push(command);
                        all.push_back((owner, 1));
                    }
                }
            }
        }
        // The requests are no longer needed, and the commit may take long.
        for (owner, _) in &mut all {
            if let Owner::Remote(Remote { call: Some(call), .. }) = owner {
                call.request = Bytes::new();
            }
        }
        (entries, Owners { packing, all })
    }
}

impl<R: Release, T> Owners<R, T> {
    /// Splits the result of the next entry, and calls `reply` once for each of its commands.
    pub(super) fn share(
        &mut self,
        written: Written<R::LogId, T>,
        mut reply: impl FnMut(Owner<R>, Written<R::LogId, T>),
    ) {
        let count = self.all.front().map_or(0, |it| it.1);
        let mut reply = |written| self.all.pop_front().map(|it| reply(it.0, written)).unwrap_or(());
        let error = match (written, self.packing.filter(|_| count > 1)) {
            (written, None) => return reply(written),
            (Err(error), _) => error,
            (Ok((log_id, response)), Some(packing)) => {
                NotWritten::Unknown(match catch_panic(|| Ok((packing.unpack)(response, count))) {
                    Ok(all) if all.len() == count => {
                        return all.into_iter().for_each(|it| reply(Ok((log_id.clone(), it))));
                    }
                    Ok(all) => format!(
                        "its state machine or Packing has returned {} responses for {count} commands",
                        all.len()
                    ),
                    Err(_) => "its Packing has panicked".to_owned(),
                })
            }
        };
        (0..count).for_each(|_| reply(Err(error.clone())));
    }
}

/// Returns how many of the commands with these lengths go into the next entry.
fn pack_length(lengths: impl Iterator<Item = usize>) -> usize {
    let mut sum = 0;
    let packed = lengths.take_while(|length| {
        sum += length;
        *length <= PACKED_BYTES_MAX && sum <= PACK_BYTES_MAX
    });
    packed.count().max(1)
}

impl<C, T> Clone for Packing<C, T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<C, T> Copy for Packing<C, T> {}

impl<C, T> fmt::Debug for Packing<C, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Packing").finish_non_exhaustive()
    }
}
