//! The choices from which a generator builds a valid input, and then damages it slightly.
//!
//! Random bytes rarely keep lengths, checksums and indexes consistent. So an input that begins with
//! [`Choices::MARK`] is a recipe, and the target builds its bytes from that. Any other input is raw.
//!
//! A recipe that ends early yields zeros, and zero is always the plainest choice. So a shorter recipe
//! stands for a simpler input. A generator must also work well with uniformly random recipes.

use std::sync::LazyLock;

/// The rest of a recipe.
#[derive(Clone, Debug)]
pub struct Choices<'a>(pub(super) &'a [u8]);

impl<'a> Choices<'a> {
    /// The first byte of a recipe. Neither protobuf nor UTF-8 can begin with it.
    pub const MARK: u8 = 0xbe;

    /// Returns the choices of `input`, or `None` if it is raw.
    #[must_use]
    pub fn of(input: &'a [u8]) -> Option<Self> {
        input.strip_prefix(&[Self::MARK]).map(Self)
    }

    /// Returns a random recipe of up to 512 bytes, with its mark.
    #[must_use]
    pub fn recipe(seed: u64) -> Vec<u8> {
        let mut random = fastrand::Rng::with_seed(seed);
        let half = 32 << random.u8(..4);
        let mut recipe = vec![Self::MARK; half + random.usize(..=half)];
        random.fill(&mut recipe[1..]);
        recipe
    }

    /// Returns whether the recipe has ended.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns any byte.
    pub fn byte(&mut self) -> u8 {
        self.0.split_off_first().copied().unwrap_or_default()
    }

    /// Returns the next `len` bytes of the recipe, or as many as are left.
    pub fn bytes(&mut self, len: usize) -> &'a [u8] {
        self.0.split_off(..len.min(self.0.len())).unwrap_or_default()
    }

    /// Returns a number below `end`, or 0 if there is none.
    pub fn below(&mut self, end: usize) -> usize {
        if let 2..=256 = end {
            return usize::from(self.byte()) % end;
        }
        let (mut number, mut left) = (0, end.saturating_sub(1));
        while left > 0 {
            (number, left) = (number << 8 | usize::from(self.byte()), left >> 8);
        }
        number % end.max(1)
    }

    /// Returns `true` once in `times`, which is at least 2.
    pub fn one_in(&mut self, times: usize) -> bool {
        self.below(times) == times - 1
    }

    /// Returns one of `options`, which must not be empty.
    pub fn pick<T: Copy>(&mut self, options: &[T]) -> T {
        options[self.below(options.len())]
    }

    /// Returns `border`, or a number up to 2 away from it. The result may wrap.
    pub fn near(&mut self, border: u64) -> u64 {
        border.wrapping_add_signed(self.pick(&[0, -1, 1, 0, -1, 1, -2, 2]))
    }

    /// Returns any number. Most are small, or near a border of varints or of integer types.
    pub fn number(&mut self) -> u64 {
        let border = match self.below(8) {
            0 | 1 => return self.below(8) as u64,
            2 => return self.byte().into(),
            3 => {
                let len = 1 + self.below(8);
                return (0..len).fold(0, |number, _| number << 8 | u64::from(self.byte()));
            }
            4 | 5 => 128 << (7 * self.below(9)),
            6 => self.pick(&[1 << 8, 1 << 16, 1 << 31, 1 << 32, 1 << 63, u64::MAX, u64::MAX]),
            _ => (1 + self.below(4) as u64) << self.below(64),
        };
        self.near(border)
    }

    /// Returns a length or count of at most `max`. Most are small, and others are near a power of two.
    pub fn length(&mut self, max: usize) -> usize {
        let kind = self.below(16);
        let len = match kind {
            0..8 => kind,
            8..12 => self.below(64),
            _ => {
                let power = 1_usize << self.below(max.max(1).ilog2() as usize + 1);
                match kind {
                    12 | 13 => power + self.below(3) - 1,
                    // Stay slightly below the power of two, so that the length plus a header may equal it.
                    14 => power.saturating_sub(self.below(48)),
                    _ => power + self.below(power),
                }
            }
        };
        len.min(max)
    }

    /// Returns `len` bytes for one choice. Most payloads repeat after 251 bytes, so a shifted slice differs.
    pub fn payload(&mut self, len: usize) -> Vec<u8> {
        let first = self.byte();
        if matches!(first, 0 | 0x80 | 0xff) {
            return vec![first; len];
        }
        static COUNTING: LazyLock<Vec<u8>> = LazyLock::new(|| (0..=255).chain(0..=255).collect());
        let mut payload = Vec::with_capacity(len);
        payload.extend_from_slice(&COUNTING[first.into()..][..len.min(251)]);
        while payload.len() < len {
            payload.extend_from_within(..payload.len().min(len - payload.len()));
        }
        payload
    }

    /// Makes one small change to `bytes`, mostly near their start or their end.
    pub fn damage(&mut self, bytes: &mut Vec<u8>) {
        let Some(last) = bytes.len().checked_sub(1) else {
            return bytes.push(self.byte());
        };
        let at = match self.below(4) {
            0 | 1 => self.below(bytes.len().min(32)),
            2 => last - self.below(bytes.len().min(16)),
            _ => self.below(bytes.len()),
        };
        match self.below(8) {
            0 | 1 => bytes[at] ^= 1 << self.below(8),
            2 => bytes[at] = bytes[at].wrapping_add(self.pick(&[1, 0xff])),
            3 => bytes[at] = self.pick(&[0, 1, 0x7f, 0x80, 0xff]),
            4 => bytes[at] = self.byte(),
            5 => bytes.insert(at + self.below(2), self.byte()),
            6 => drop(bytes.remove(at)),
            _ => bytes.truncate(at),
        }
    }
}
