//! A cache of the values that have passed the round-trip check.
//!
//! The forwarder checks a command before the command enters the log. Later, openraft passes the entry to the network.
//! The network cannot tell whether the forwarder has checked that entry, because the application may also call `client_write`.
//! So the network looks the command up here, by its encoded bytes and its types. If it finds the command, it skips the check.
//!
//! The result of the check depends only on those bytes and types, unless the type's `Deserialize` has a state.
//! A new value may replace an older one in the cache. The older value is then checked again.

use super::digest::{hash, secret_hash};
use super::tags::{DEPTH_MAX, Result};
use super::write::write_to;
use bytes::BytesMut;
use serde::Serialize;
use std::mem::discriminant;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The size of the cache. With 256 concurrent writes, about 3 % of the commands are replaced before they are sent.
const SLOT_COUNT: usize = 4096;

static SLOTS: [AtomicU64; SLOT_COUNT] = [const { AtomicU64::new(0) }; SLOT_COUNT];

/// The hashes of a value's types and variant. Together with the encoded bytes, they form the key of the cache.
#[derive(Clone, Copy)]
pub(super) struct Kind {
    pub(super) types: u64,
    /// The key needs the variant, because two untagged variants may have the same bytes and the same types.
    variant: u64,
}

impl Kind {
    /// Appends `value` to `out`, and returns its kind. `reader` is the address of the function that decodes a `T`.
    ///
    /// The address serves as the id of `T`. If the compiler gives two types the same function, they also decode in the same way.
    #[inline]
    pub(super) fn write<T: Serialize>(
        value: &T,
        reader: usize,
        out: &mut BytesMut,
    ) -> Result<Self> {
        let types = write_to(value, out, DEPTH_MAX)?.types;
        Ok(Self { types, variant: hash((reader, discriminant(value))) })
    }

    /// Marks a value as checked. The value must have been decoded from `bytes`, and must encode to `bytes` again.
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
        // Other tests use the same cache, and may replace a few of these values.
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

        // These 8 bytes reset the state of rustc-hash to 0, so earlier bytes no longer affect its result.
        let word = 0xa409_3822_299f_31d0_u64.to_le_bytes();
        for padding in 0..16 {
            let rest = [vec![b'-'; 16 + padding], word.repeat(16)].concat();
            let name = |first: &[u8]| Name([first, &rest].concat().into());
            assert!(is_sent(&name(b"a")) && !is_sent(&name(b"A")), "{padding}");
        }
    }
}
