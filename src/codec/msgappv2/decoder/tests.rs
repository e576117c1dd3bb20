//! Tests what the decoded frames do not show: the path that a frame takes, and what the buffer learns from it.

use super::*;
use crate::buf::{Pool, PoolConfig};
use crate::raftpb::{Dialect, Entry, Message, Wire};

/// Returns an AppEntries frame that follows `index`, with data of these lengths.
///
/// An entry takes 16 bytes more than its data, and 17 from 128 bytes of data on.
fn frame_of(entry_type: EntryType, index: u64, lengths: &[usize]) -> Vec<u8> {
    let mut bytes = vec![APP_ENTRIES];
    bytes.extend((lengths.len() as u64).to_be_bytes());
    for (index, len) in (index + 1..).zip(lengths) {
        let data = Some(vec![7; *len].into());
        let entry = Entry { entry_type, term: 0, index, data }.encode(Dialect::V3_4);
        bytes.extend((entry.len() as u64).to_be_bytes());
        bytes.extend(entry);
    }
    bytes.extend(index.to_be_bytes());
    bytes
}

fn frame(index: u64, lengths: &[usize]) -> Vec<u8> {
    frame_of(EntryType::NORMAL, index, lengths)
}

struct Stream {
    decoder: Decoder<Message>,
    slicer: PayloadSlicer,
}

impl Stream {
    /// Returns a stream that has decoded entry 1, with 40 bytes of data.
    fn new() -> Self {
        let pool = Pool::new(PoolConfig { block_bytes: 4 << 10, ..PoolConfig::default() });
        let decoder = Decoder::new(CodecConfig::default());
        let mut stream = Self { decoder, slicer: PayloadSlicer::new(pool) };
        stream.decode(&frame(0, &[40])).unwrap().unwrap();
        stream
    }

    fn decode(&mut self, bytes: &[u8]) -> Decoded<Frame<Message>> {
        self.decoder.decode_from(&mut bytes.into(), &mut self.slicer)
    }
}

#[test]
fn a_frame_with_the_next_entry_takes_the_fast_path() {
    let mut stream = Stream::new();
    for (index, len) in [(1, 3), (2, 40), (3, 300)] {
        let bytes = frame(index, &[len]);
        assert!(stream.decoder.find_single(&bytes).is_some());
        let message = stream.decode(&bytes).unwrap().unwrap().message;
        assert_eq!((message.index, message.commit), (index, index));
        assert_eq!(message.entries[0].index, index + 1);
    }
}

#[test]
fn the_fast_path_is_closed_after_an_error_and_within_a_frame() {
    for before in [&[9], &frame(1, &[40])[..PREFIX_BYTES]] {
        let mut stream = Stream::new();
        let _ = stream.decode(before);
        assert_eq!(stream.decoder.find_single(&frame(1, &[])), None);
    }
}

#[test]
fn a_later_frame_may_reach_its_limit_but_not_exceed_it() {
    for lengths in [&[40][..], &[40; 3]] {
        let bytes = frame(1, lengths);
        for excess in [0, 1] {
            let mut stream = Stream::new();
            stream.decoder.config.limits.frame_bytes_max = bytes.len() as u64 - excess;
            assert_eq!(stream.decode(&bytes).is_ok(), excess == 0);
        }
    }
}

#[test]
fn skips_only_entries_that_leave_room_for_all_lengths() {
    let mut decoder = Stream::new().decoder;
    // The first entries end at bytes 65 and 121.
    let bytes = frame(1, &[40; 3]);
    for (limit, skipped) in [(121 + 24, (121, 2)), (121 + 23, (65, 1))] {
        decoder.config.limits.frame_bytes_max = limit;
        assert_eq!(decoder.skip_within_limits(&bytes, PREFIX_BYTES, 3), skipped);
    }
}

#[cfg(feature = "net")]
#[test]
fn tells_what_is_missing_of_a_frame() {
    // The entries end at bytes 65, 121 and 177.
    let bytes = frame(1, &[40; 3]);
    for (arrived, needed, predicted) in [(65, 8, 2 * 48), (80, 56, 48), (177, 8, 0), (185, 1, 0)] {
        let mut stream = Stream::new();
        // With this limit, the decoder checks each length.
        stream.decoder.config.limits.entry_bytes_max = 48;
        let decoded = stream.decode(&bytes[..arrived]).unwrap();
        assert_eq!(stream.decoder.is_within_entries(), decoded.is_none());
        assert_eq!(stream.decoder.needed(), Need::Bytes(needed));
        assert_eq!(stream.decoder.predicted_bytes(), predicted);
    }
}

#[test]
fn each_path_records_the_shared_bytes_and_the_last_large_entry() {
    for entry_type in [EntryType::NORMAL, EntryType::CONF_CHANGE] {
        let (mut stream, mut shared_bytes) = (Stream::new(), 40);
        for lengths in [&[500, 600][..], &[700], &[300, 350, 400]] {
            let bytes = frame_of(entry_type, stream.decoder.state.index, lengths);
            stream.decode(&bytes).unwrap().unwrap();
            shared_bytes += lengths.iter().sum::<usize>();
            assert_eq!(stream.slicer.shared_bytes, shared_bytes);
            assert_eq!(stream.slicer.large_item_bytes, 17 + lengths.last().unwrap());
        }
    }
}
