//! One connection for a decoder: its settings, its bytes, and how these arrive.
//!
//! A raw input has the settings in a header, and gets all checks. A [recipe](Choices) gets the
//! cheap checks, and chooses one of the costly ones. `session/writer.rs` generates its frames.

mod text;
mod writer;

use super::choices::Choices;
use super::codecs::{Memory, Stream};
use super::decode;
use super::input::Input;
use crate::MemberId;
use crate::codec::{CodecConfig, Limits};
use crate::raftpb::Dialect;
use writer::{Scale, Writer, Written};

/// The term of each stream of etcd 2.
pub(super) const ETCD_2_TERM: u64 = 5;

/// A stream of frames, with the settings of its decoder. `Debug` prints the frames.
#[derive(Clone)]
pub struct Session {
    pub(super) format: Format,
    /// The settings, in strict mode.
    pub(super) config: CodecConfig,
    pub(super) bytes: Vec<u8>,
    /// The ways to receive the bytes, which must all have the same result. There is at least one.
    pub(super) arrivals: Vec<Arrival>,
    /// The only costly check, or `None` for all.
    check: Option<Check>,
}

/// The kind of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    MsgAppV2,
    Message,
    Groups,
    Etcd2,
}

impl From<Stream> for Format {
    fn from(stream: Stream) -> Self {
        match stream {
            Stream::MsgAppV2 => Self::MsgAppV2,
            Stream::Message => Self::Message,
        }
    }
}

/// How the bytes of a stream are received.
#[derive(Clone, Debug, Default)]
pub(super) struct Arrival {
    /// The sizes of the first reads. The last read has the rest.
    pub(super) sizes: Vec<usize>,
    pub(super) memory: Memory,
}

impl Arrival {
    /// Takes as many of these `sizes` as `len` bytes need.
    pub(super) fn new(sizes: impl Iterator<Item = usize>, mut len: usize) -> Self {
        let sizes = sizes.take_while(|size| {
            len = len.saturating_sub(*size);
            len > 0
        });
        Self { sizes: sizes.collect(), memory: Memory::default() }
    }
}

/// A check that decodes the stream at least once more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Check {
    Cuts,
    InPlace,
    Strict,
    StrictCuts,
    Encoding,
    Memory,
    RaftRs,
    OtherType,
}

impl Session {
    /// How many choices at the start of a recipe decide its cost: its scale and its check.
    pub const COST_BYTES: usize = 3;

    /// Returns the session that `input` stands for, if `target` works on sessions.
    #[must_use]
    pub fn of_target(target: &str, input: &[u8]) -> Option<Self> {
        Some(match target {
            "msgappv2_decode" => Self::read(Format::MsgAppV2, input),
            "message_decode" => Self::read(Format::Message, input),
            "groups_decode" => Self::read(Format::Groups, input),
            "msgapp_decode" => Self::read(Format::Etcd2, input),
            "framed" => Self::read_either(input),
            "msgappv2_encode" => Self::generate(&[Format::MsgAppV2], Choices::of(input)?),
            "message_encode" => Self::generate(&[Format::Message], Choices::of(input)?),
            "stream_receive" => Self::from_choices(Choices::of(input)?.0),
            _ => return None,
        })
    }

    /// Generates a session of `msgappv2`, of the message stream, or of groups. `choices` have no mark.
    #[must_use]
    pub fn from_choices(choices: &[u8]) -> Self {
        Self::generate(&[Format::MsgAppV2, Format::Message, Format::Groups], Choices(choices))
    }

    /// Reads a session of either stream of etcd. In a raw input, the first bit selects the stream.
    pub(super) fn read_either(input: &[u8]) -> Self {
        let formats = [Format::MsgAppV2, Format::Message];
        match Choices::of(input) {
            Some(choices) => Self::generate(&formats, choices),
            None => Self::read(formats[usize::from(Input(input).byte() >> 7)], input),
        }
    }

    pub(super) fn read(format: Format, input: &[u8]) -> Self {
        if let Some(choices) = Choices::of(input) {
            return Self::generate(&[format], choices);
        }
        let mut input = Input(input);
        let (config, cuts) = (decode::config(&mut input), input.sizes());
        let bytes = input.rest();
        let arrivals = vec![
            Arrival::new(cuts, bytes.len()),
            Arrival::new(Input(bytes).sizes(), bytes.len()),
            Arrival::new(std::iter::repeat(1), bytes.len()),
        ];
        Self { format, config, bytes: bytes.to_vec(), arrivals, check: None }
    }

    fn generate(formats: &[Format], mut choices: Choices<'_>) -> Self {
        let scale = Scale::of(choices.below(1 << 16));
        let check = match choices.byte() {
            0..72 => Check::Cuts,
            72..96 => Check::InPlace,
            96..192 => Check::Strict,
            192..224 => Check::StrictCuts,
            224..232 => Check::Encoding,
            232..240 => Check::Memory,
            240..248 => Check::RaftRs,
            248.. => Check::OtherType,
        };
        let format = choices.pick(formats);
        let [local, remote] =
            if choices.one_in(8) { [choices.number(), choices.number()] } else { [1, 2] };
        let mut config = CodecConfig::new(MemberId(local), MemberId(remote));
        config.dialect = choices.pick(&Dialect::ETCD);
        config.check_entry_terms = !choices.one_in(4);
        // These choices depend on the frames, which may use up the recipe.
        let mut later = Choices(choices.bytes(20));
        let mut written = Writer::write(format, &config, scale, choices);
        config.limits = limits(&mut later, &written);
        if later.one_in(8) {
            written.bytes.truncate(near_border(&mut later, &written.borders));
        }
        let arrivals = vec![arrival(&mut later, &written)];
        Self { format, config, bytes: written.bytes, arrivals, check: Some(check) }
    }

    /// Returns whether this session gets `check`.
    pub(super) fn gets(&self, check: Check) -> bool {
        self.check.is_none_or(|chosen| chosen == check)
    }

    /// Returns the arrival in one read. A generated stream also lies in one block, so each fast path sees whole frames.
    pub(super) fn whole(&self) -> Arrival {
        let mut whole = Arrival::default();
        if self.check.is_some() {
            whole.memory.block_bytes += self.bytes.len();
        }
        whole
    }

    /// Returns which of etcd's streams carries the session.
    pub(super) fn stream(&self) -> Stream {
        if self.format == Format::Message { Stream::Message } else { Stream::MsgAppV2 }
    }
}

/// Returns limits that the stream just meets or just exceeds. Each limit is chosen independently.
fn limits(choices: &mut Choices<'_>, written: &Written) -> Limits {
    let mut limits = Limits::default();
    for _ in 0..choices.pick(&[0, 0, 0, 0, 1, 1, 1, 2]) {
        let (limit, sizes) = match choices.below(6) {
            0 | 1 => (&mut limits.entry_bytes_max, &written.entry_sizes),
            2 | 3 => (&mut limits.frame_bytes_max, &written.frame_sizes),
            4 => (&mut limits.message_bytes_max, &written.message_sizes),
            _ => (&mut limits.entries_max, &written.counts),
        };
        // If the limit is near the largest size, the decoder accepts all frames before the largest one.
        let largest = sizes.iter().copied().max().unwrap_or_default();
        *limit = match choices.below(8) {
            0..5 => choices.near(largest),
            5 => largest.saturating_sub(choices.below(32) as u64),
            6 => sizes.get(choices.below(sizes.len())).map_or(0, |size| choices.near(*size)),
            // A small limit may be reached by the fixed fields of a frame.
            _ if choices.one_in(2) => choices.below(48) as u64,
            _ => choices.number(),
        };
    }
    limits
}

fn arrival(choices: &mut Choices<'_>, written: &Written) -> Arrival {
    let memory = Memory {
        block_bytes: choices.pick(&[4 << 10, 4 << 10, 4 << 10, 5000, 16 << 10, 256 << 10]),
        spare_bytes: choices.one_in(4).then(|| choices.pick(&[0, 0, 4 << 10, 20 << 10])),
    };
    let ends = match choices.below(16) {
        0 | 1 => Vec::new(),
        2..5 => written.frame_ends.clone(),
        5..13 => ends_near(choices, &written.borders),
        13 => (near_border(choices, &written.borders)..).take(24).collect(),
        14 => {
            let early = choices.pick(&[0, 0, 1, 7]);
            written.borders.iter().take(64).map(|border| border.saturating_sub(early)).collect()
        }
        _ => (0..written.bytes.len()).step_by(written.bytes.len() / 16 + 1).collect(),
    };
    Arrival { sizes: sizes_between(ends), memory }
}

/// Returns up to three offsets, each at or near one of the `borders`.
pub(super) fn ends_near(choices: &mut Choices<'_>, borders: &[usize]) -> Vec<usize> {
    (0..=choices.below(3)).map(|_| near_border(choices, borders)).collect()
}

/// Returns the sizes of the reads that end at these offsets.
pub(super) fn sizes_between(mut ends: Vec<usize>) -> Vec<usize> {
    ends.sort_unstable();
    let mut start = 0;
    let sizes = ends.into_iter().map(|end| end - std::mem::replace(&mut start, end));
    sizes.filter(|size| *size > 0).collect()
}

/// Returns an offset at or near one of the `borders`.
fn near_border(choices: &mut Choices<'_>, borders: &[usize]) -> usize {
    let border = choices.pick(borders);
    border.saturating_add_signed(
        choices.pick(&[0, 0, 0, 0, 0, -1, -1, 1, 1, -2, 2, 3, -4, -7, 9, 19]),
    )
}
