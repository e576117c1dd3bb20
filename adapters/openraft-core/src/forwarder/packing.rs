//! Lets the commands of a batch share entries of the log.

use super::{Answers, NotWritten, Shared, Written};
use crate::wire::id::member;
use crate::wire::release::Release;
use std::fmt;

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
/// Then pass it to `Forwarder::set_packing`.
///
/// Apply a pack as one step. A snapshot that has the entry's log id but only some of its commands loses the others.
pub struct Packing<C, T> {
    pack: fn(Vec<C>) -> C,
    unpack: fn(T, usize) -> Vec<T>,
}

impl<C, T> Packing<C, T> {
    /// `pack` makes one command of two or more. `unpack` gets the response to that command and their number.
    /// It must return one response per command, in order. Otherwise the callers get an error, although their commands were applied.
    #[must_use]
    pub const fn new(pack: fn(Vec<C>) -> C, unpack: fn(T, usize) -> Vec<T>) -> Self {
        Self { pack, unpack }
    }

    /// Splits the result of an entry with `count` commands, and calls `answer` once for each command.
    fn share<L: Clone>(self, written: Written<L, T>, count: usize, answer: Answers<'_, L, T>) {
        let error = match written {
            Ok((log_id, response)) if count > 1 => match (self.unpack)(response, count) {
                all if all.len() == count => {
                    return all.into_iter().for_each(|it| answer(Ok((log_id.clone(), it))));
                }
                all => NotWritten::Unknown(format!(
                    "its Packing has returned {} responses for {count} commands",
                    all.len()
                )),
            },
            Ok(single) => return answer(Ok(single)),
            Err(error) => error,
        };
        (0..count).for_each(|_| answer(Err(error.clone())));
    }
}

impl<R: Release, T: Send + 'static> Shared<R, T> {
    /// Writes checked commands, each with its encoded length, to the raft of this node. Answers them in their order.
    pub(super) async fn write_packed(
        &self,
        commands: Vec<(R::Command, usize)>,
        answer: Answers<'_, R::LogId, T>,
    ) {
        let packing = *super::lock(&self.packing);
        // Only the leader gathers commands. A follower must refuse them at once, even if its disk hangs.
        let leads = || self.local.current_leader().is_some_and(|it| member(&it) == self.link.own());
        if R::SYNCS_EACH_ENTRY && packing.is_some() && leads() {
            self.write_gathered(commands, answer).await;
        } else {
            self.write_now(packing, commands, answer).await;
        }
    }

    pub(super) async fn write_now(
        &self,
        packing: Option<Packing<R::Command, T>>,
        commands: Vec<(R::Command, usize)>,
        answer: Answers<'_, R::LogId, T>,
    ) {
        let Some(packing) = packing else {
            return self
                .local
                .write_all(commands.into_iter().map(|it| it.0).collect(), answer)
                .await;
        };
        let (mut commands, mut entries, mut counts) =
            (commands.into_iter(), Vec::new(), Vec::new());
        let mut refused = 0;
        while commands.len() > 0 {
            let count = pack_length(commands.as_slice().iter().map(|it| it.1));
            let mut taken = commands.by_ref().take(count).map(|it| it.0);
            let entry = if count == 1 {
                taken.next()
            } else {
                // Commands that pass the check alone may fail together, for example because the pack is nested deeper.
                let pack = (packing.pack)(taken.collect());
                self.link.codec.commands.for_own_raft(&pack, usize::MAX).map(|it| it.0)
            };
            let Some(entry) = entry else {
                refused = count + commands.len();
                break;
            };
            entries.push(entry);
            counts.push(count);
        }
        drop(commands);
        let mut counts = counts.into_iter();
        let mut share = |written| packing.share(written, counts.next().unwrap_or(1), answer);
        if !entries.is_empty() {
            self.local.write_all(entries, &mut share).await;
        }
        // Their callers send each of these commands again, in an entry of its own.
        let refusal = NotWritten::Refused("the format cannot carry the pack".to_owned());
        (0..refused).for_each(|_| answer(Err(refusal.clone())));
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
