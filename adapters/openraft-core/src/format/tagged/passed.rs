//! Remembers which values have passed the check, so that a leader does not decode a command again when it sends the entry.
//!
//! The forwarder checks a command before it enters the log. But openraft passes the entry to the network without telling
//! who has written it, and the application may have called `client_write` itself. So the network can recognize a command only by
//! what it writes. That is enough, because the check depends on nothing else, unless the type's `Deserialize` has a state.
//!
//! The table is only a cache. A value that it has lost is checked again.

use super::digest::{hash, secret_hash};
use super::tags::{DEPTH_MAX, Result};
use super::write::write_to;
use bytes::BytesMut;
use serde::Serialize;
use std::mem::discriminant;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// With 256 writes under way, 3 % of them lose their slot before they are sent.
const SLOT_COUNT: usize = 4096;

static SLOTS: [AtomicU64; SLOT_COUNT] = [const { AtomicU64::new(0) }; SLOT_COUNT];

/// A hash of all that the check sees of a value, except for its bytes.
#[derive(Clone, Copy)]
pub(super) struct Kind {
    pub(super) types: u64,
    /// Two untagged variants may have the same bytes and the same types.
    variant: u64,
}

impl Kind {
    /// Appends `value` to `out`, and returns its kind. `reader` is the address of the function that decodes a `T`.
    ///
    /// That address tells the types apart. If two types share it, they also share the code that reads them.
    #[inline]
    pub(super) fn write<T: Serialize>(
        value: &T,
        reader: usize,
        out: &mut BytesMut,
    ) -> Result<Self> {
        let types = write_to(value, out, DEPTH_MAX)?.types;
        Ok(Self { types, variant: hash((reader, discriminant(value))) })
    }

    /// Records that `bytes` decode to a value of this kind, which writes the same bytes again.
    pub(super) fn remember(self, bytes: &[u8]) {
        let (slot, key) = self.slot(bytes);
        slot.store(key, Relaxed);
    }

    pub(super) fn has_passed(self, bytes: &[u8]) -> bool {
        let (slot, key) = self.slot(bytes);
        slot.load(Relaxed) == key
    }

    fn slot(self, bytes: &[u8]) -> (&'static AtomicU64, u64) {
        let key = secret_hash((self.types, self.variant, bytes));
        let index = usize::try_from(key % SLOT_COUNT as u64).unwrap_or(0);
        // An empty slot holds 0, so no key may be 0.
        (&SLOTS[index], key | 1)
    }
}

#[cfg(test)]
mod tests {
    use crate::format::{Coder, SPARES, Serde};
    use bytes::Bytes;
    use serde::de::DeserializeOwned;
    use serde::{Deserialize, Deserializer, Serialize};
    use std::cell::Cell;

    fn is_sent<T: Serialize + DeserializeOwned>(value: &T) -> bool {
        SPARES.encoder(Coder::of::<Serde>()).encode_checked(value).is_ok()
    }

    #[test]
    fn a_leader_decodes_a_command_once() {
        thread_local!(static DECODED: Cell<u32> = const { Cell::new(0) });
        fn counted<'de, D: Deserializer<'de>>(input: D) -> Result<u32, D::Error> {
            DECODED.set(DECODED.get() + 1);
            u32::deserialize(input)
        }
        #[derive(Serialize, Deserialize)]
        struct Add(#[serde(deserialize_with = "counted")] u32);

        let coder = Coder::<Add>::of::<Serde>();
        for number in 0..1000 {
            let own = coder.for_own_raft(&Add(number), usize::MAX).unwrap().0;
            let forwarded = coder.at_leader((coder.encode)(&Add(!number)).unwrap()).unwrap();
            assert!(is_sent(&own) && is_sent(&forwarded));
        }
        // Other tests share the table, and may take a few slots.
        assert!((2000..2500).contains(&DECODED.get()), "{}", DECODED.get());
    }

    #[test]
    fn a_value_does_not_pass_for_another_one_with_the_same_bytes() {
        #[derive(Serialize, Deserialize)]
        #[serde(untagged)]
        enum Twins {
            First(u32),
            Second(u32),
            Wider(u64),
        }
        fn doubled<'de, D: Deserializer<'de>>(input: D) -> Result<u32, D::Error> {
            u32::deserialize(input).map(|number| 2 * number)
        }
        #[derive(Serialize, Deserialize)]
        #[serde(transparent)]
        struct Changing(#[serde(deserialize_with = "doubled")] u32);

        assert!(is_sent(&Twins::First(1)) && is_sent(&[Twins::First(1)]) && is_sent(&1_u32));
        for _ in 0..2 {
            assert!(!is_sent(&Twins::Second(1)));
            assert!(!is_sent(&[Twins::Wider(1)]));
            assert!(!is_sent(&Changing(1)));
        }
    }

    #[test]
    fn chosen_bytes_hide_no_change_before_them() {
        fn lowered<'de, D: Deserializer<'de>>(input: D) -> Result<Bytes, D::Error> {
            let mut bytes = Vec::from(Bytes::deserialize(input)?);
            bytes[0].make_ascii_lowercase();
            Ok(bytes.into())
        }
        #[derive(Serialize, Deserialize)]
        struct Name(#[serde(deserialize_with = "lowered")] Bytes);

        // rustc-hash multiplies its state by 0 when it meets this word.
        let word = 0xa409_3822_299f_31d0_u64.to_le_bytes();
        for padding in 0..16 {
            let rest = [vec![b'-'; 16 + padding], word.repeat(16)].concat();
            let name = |first: &[u8]| Name([first, &rest].concat().into());
            assert!(is_sent(&name(b"a")) && !is_sent(&name(b"A")), "{padding}");
        }
    }
}
