//! The trait that each format implements.

use bytes::{Bytes, BytesMut};

/// Any error.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A way to turn values of type `T` into bytes and back.
///
/// [`Raw`](crate::Raw), [`Prost`](crate::Prost), `Serde` and `Postcard` are ready-made. For another format, implement this trait on a type without fields.
/// All nodes of a group must use the same format.
///
/// The network sends nothing that `decode` refuses, but it sees no loss in a format of your own. So let `encode` fail for a value that `decode` would change, and let
/// `decode` fail for an unknown field.
#[diagnostic::on_unimplemented(
    message = "the format `{Self}` cannot encode `{T}`",
    note = "`Serde` needs Serialize and Deserialize, and `Prost` needs Message and Default",
    note = "`network_with` encodes ids as `Raw`. For other ids, use `network_with_nodes`"
)]
pub trait Format<T> {
    /// Returns the bytes of `value`.
    ///
    /// # Errors
    ///
    /// The call that carries the value fails. Its error names the format and the type, but omits your text, which may quote the value.
    fn encode(value: &T) -> Result<Bytes, BoxError>;

    /// Returns the value in `bytes`, which come from the network.
    ///
    /// The value may [keep them](raftwire::buf#keeping-a-payload). A slice of them keeps all of them alive.
    ///
    /// # Errors
    ///
    /// The sender gets an error, as for [`encode`](Self::encode).
    fn decode(bytes: Bytes) -> Result<T, BoxError>;

    // Only this project's formats set the constants below. They are hidden, because a trait cannot have private items.

    /// Appends the bytes of [`encode`](Self::encode) to a buffer, if the format has to write them.
    /// The function must not reserve extra capacity. A reallocation would make the pool's byte count wrong.
    #[doc(hidden)]
    const WRITE: Option<Write<T>> = None;

    /// Appends the encoding of a value, and returns the value decoded from it.
    ///
    /// Fails if the value would arrive changed. A format needs this check only if that depends on the type's own code.
    #[doc(hidden)]
    const CHECK: Option<Check<T>> = None;

    /// Functions that skip the round-trip check for values that have already passed it. Only `Serde` has them.
    #[doc(hidden)]
    const SHORTCUTS: Option<Shortcuts<T>> = None;

    /// A cheap clone function, for types that already store their encoded bytes.
    ///
    /// If it is set, `encode` must not copy bytes either.
    #[doc(hidden)]
    const SHARE: Option<fn(&T) -> T> = None;

    /// Whether `decode` accepts every output of `encode`. The sender then skips its trial decoding.
    #[doc(hidden)]
    const ALWAYS_DECODES: bool = Self::SHARE.is_some();
}

/// A value that a ready-made format has encoded and decoded again. Applications do not need this type.
#[derive(Debug)]
pub struct RoundTrip<T> {
    pub(super) copy: T,
    /// Whether the copy is known to have the same encoding as the value.
    pub(super) is_stable: bool,
    /// How much room the check has used in the buffer, behind the encoding.
    pub(super) scratch_bytes: usize,
}

/// The functions of a format that caches the results of its round-trip check. Applications do not need this type.
#[derive(Debug)]
pub struct Shortcuts<T> {
    /// Appends a value's encoding, and fails if the value would arrive changed. Returns the size of the temporary space that it used.
    pub(super) send: fn(&T, &mut BytesMut) -> Result<usize, BoxError>,
    /// Encodes a value that was decoded from the given bytes, and returns whether the result equals those bytes.
    pub(super) echoes: fn(&T, &[u8], &mut BytesMut) -> Result<bool, BoxError>,
}

impl<T> Clone for Shortcuts<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Shortcuts<T> {}

pub(super) type Check<T> = fn(&T, &mut BytesMut) -> Result<RoundTrip<T>, BoxError>;
pub(super) type Write<T> = fn(&T, &mut BytesMut) -> Result<(), BoxError>;
