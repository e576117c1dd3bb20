//! Lets the commands of a batch share entries of the log.

use std::fmt;

/// The maximum total size of the commands that share one entry.
pub(super) const PACK_BYTES_MAX: usize = 32 << 10;

/// A command above this size is not packed, because packing would copy and check it a second time.
pub(super) const PACKED_BYTES_MAX: usize = PACK_BYTES_MAX / 8;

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
    pub(super) pack: fn(Vec<C>) -> C,
    pub(super) unpack: fn(T, usize) -> Vec<T>,
    /// Whether a command may join a pack.
    pub(crate) takes: fn(&C) -> bool,
    /// Counts commands and responses, if both are lists. Their lengths must then agree, also outside a pack.
    pub(crate) lengths: Option<Lengths<C, T>>,
}

/// The functions that count the commands of a write, and its responses.
type Lengths<C, T> = (fn(&C) -> usize, fn(&T) -> usize);

impl<C, T> Packing<C, T> {
    /// `pack` makes one command of two or more. `unpack` gets the response to that command and their number.
    /// It must return one response per command, in order. Otherwise the callers get an error, although their commands were applied.
    #[must_use]
    pub const fn new(pack: fn(Vec<C>) -> C, unpack: fn(T, usize) -> Vec<T>) -> Self {
        Self { pack, unpack, takes: |_| true, lengths: None }
    }
}

/// Returns how many of the commands with these lengths go into the next entry.
pub(super) fn pack_length(lengths: impl Iterator<Item = usize>) -> usize {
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
