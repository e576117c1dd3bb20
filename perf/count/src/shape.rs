//! The shape of a message, `entries x bytes`.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;

/// Term and index of the first entry, as in a cluster that is some hours old. They have the usual
/// length on the wire. etcd's programs use the same.
pub const TERM: u64 = 5;
pub const FIRST_INDEX: u64 = 1_000_000;

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

/// The shapes that etcd's own codec was measured with.
pub const CODEC_GRID: [Shape; 7] = [
    Shape::new(1, 64),
    Shape::new(1, KIB),
    Shape::new(1, 64 * KIB),
    Shape::new(8, KIB),
    Shape::new(64, 64),
    Shape::new(64, KIB),
    Shape::new(64, 64 * KIB),
];

/// The shapes that etcd's own transport was measured with.
pub const STREAM_GRID: [Shape; 7] = [
    Shape::new(1, 64),
    Shape::new(1, 256),
    Shape::new(1, KIB),
    Shape::new(8, KIB),
    Shape::new(64, KIB),
    Shape::new(1, 64 * KIB),
    Shape::new(1, MIB),
];

/// A pass holds several messages, so a typing error must not ask for too much memory.
const MESSAGE_BYTES_MAX: usize = 64 * MIB;
const ENTRIES_MAX: usize = 65_536;

/// How many entries an AppEntries carries, and how many bytes of data each of them has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape {
    pub entries: usize,
    pub bytes: usize,
}

impl Shape {
    pub const fn new(entries: usize, bytes: usize) -> Self {
        Self { entries, bytes }
    }

    /// Returns the data of a message's entries. Every message of a load uses the same data.
    pub fn payloads(self, seed: u64) -> Vec<Bytes> {
        let mut rng = fastrand::Rng::with_seed(seed);
        let data = |_| std::iter::repeat_with(|| rng.u8(..)).take(self.bytes).collect();
        (0..self.entries).map(data).collect()
    }

    pub fn payload_bytes(self) -> usize {
        self.entries * self.bytes
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { entries, bytes } = *self;
        match bytes {
            _ if bytes >= MIB && bytes % MIB == 0 => write!(f, "{entries}x{}MiB", bytes / MIB),
            _ if bytes >= KIB && bytes % KIB == 0 => write!(f, "{entries}x{}KiB", bytes / KIB),
            _ => write!(f, "{entries}x{bytes}"),
        }
    }
}

impl FromStr for Shape {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let form = || "expected ENTRIESxBYTES in B, KiB or MiB, such as 64x1KiB".to_owned();
        let (entries, size) = text.trim().split_once(['x', 'X']).ok_or_else(form)?;
        let digits = size.find(|c: char| !c.is_ascii_digit()).unwrap_or(size.len());
        let (number, unit) = size.split_at(digits);
        let scale = match unit.to_ascii_lowercase().as_str() {
            "" | "b" => 1,
            "k" | "kib" => KIB,
            "m" | "mib" => MIB,
            _ => return Err(form()),
        };
        let entries: usize = entries.parse().map_err(|_| form())?;
        let number: usize = number.parse().map_err(|_| form())?;
        if !(1..=ENTRIES_MAX).contains(&entries) {
            return Err(format!("the number of entries is not in 1..={ENTRIES_MAX}"));
        }
        let bytes = number.saturating_mul(scale);
        if bytes.saturating_mul(entries) > MESSAGE_BYTES_MAX {
            return Err(format!("more than {} MiB in a message", MESSAGE_BYTES_MAX / MIB));
        }
        Ok(Self { entries, bytes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_what_it_prints() {
        let others = [Shape::new(3, 0), Shape::new(1, 1500)];
        for shape in CODEC_GRID.into_iter().chain(STREAM_GRID).chain(others) {
            assert_eq!(shape.to_string().parse(), Ok(shape));
        }
        for text in ["8x1k", "8X1KIB", "8x1024B"] {
            assert_eq!(text.parse(), Ok(Shape::new(8, 1024)));
        }
    }

    #[test]
    fn refuses_invalid_shapes() {
        for (text, reason) in [
            ("", "expected"),
            ("64", "expected"),
            ("x1", "expected"),
            ("1x1KB", "B, KiB or MiB"),
            ("1x-1", "expected"),
            ("1x1x1", "expected"),
            ("0x64", "number of entries"),
            ("99999999x1", "number of entries"),
            ("64x2MiB", "more than 64 MiB"),
            ("1x99999999999999999MiB", "more than 64 MiB"),
        ] {
            let error = text.parse::<Shape>().unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
