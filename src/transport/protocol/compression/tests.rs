//! The limits of the decompressors, and the back-off.

use super::*;
use crate::buf::WriteQueue;
use crate::transport::CompressionError;
use crate::transport::protocol::snapshot_part::PART_BYTES_MAX;
use bytes::Buf;
use zstd_safe::{CCtx, CParameter, InBuffer, OutBuffer};

fn random(rng: &mut fastrand::Rng, len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    rng.fill(&mut bytes);
    bytes
}

fn text(len: usize) -> Vec<u8> {
    (0..).flat_map(|at| format!("\"name\":\"web-{at}\",").into_bytes()).take(len).collect()
}

/// Compresses a batch as the writer does. Returns the sections, and how many bytes have reached the compressor.
fn compress(compressor: &mut Compressor, mut batch: &[u8]) -> (Vec<u8>, usize) {
    let (mut out, mut tried) = (WriteQueue::new(), 0);
    while !batch.is_empty() && !compressor.stores(batch.len()) {
        let len = batch.len();
        tried += compressor.compress(&mut batch, len, &mut out).unwrap();
    }
    let mut sections = out.chunk().to_vec();
    if !batch.is_empty() {
        sections.extend_from_slice(&stored_prefix(batch.len()));
        sections.extend_from_slice(batch);
    }
    (sections, tried)
}

fn decompress<'a>(
    decompressor: &mut Decompressor,
    pieces: impl IntoIterator<Item = &'a [u8]>,
    bytes_max: usize,
) -> Result<Vec<u8>, CompressionError> {
    let mut stream = Vec::new();
    for mut piece in pieces {
        while let bytes @ [_, ..] = decompressor.next(&mut piece, bytes_max)? {
            stream.extend_from_slice(bytes);
        }
        assert!(piece.is_empty());
    }
    Ok(stream)
}

/// Returns one compressed section of a sender that ignores the limits.
fn foreign_section(plain: &[u8], window_log: u32) -> Vec<u8> {
    let (mut context, mut compressed) = (CCtx::create(), Vec::with_capacity(1 << 20));
    context.set_parameter(CParameter::WindowLog(window_log)).unwrap();
    let (mut output, mut input) = (OutBuffer::around(&mut compressed), InBuffer::around(plain));
    while input.pos() < plain.len() {
        context.compress_stream(&mut output, &mut input).unwrap();
    }
    assert_eq!(context.flush_stream(&mut output), Ok(0));
    [&prefix(COMPRESSED, compressed.len())[..], &compressed].concat()
}

#[test]
fn decompresses_a_stream_however_it_is_cut() {
    let noise = random(&mut fastrand::Rng::with_seed(1), 200);
    let batches = [text(900), vec![0], noise.clone(), noise, text(3000)];
    let mut compressor = Compressor::new();
    let sections: Vec<u8> =
        batches.iter().flat_map(|batch| compress(&mut compressor, batch).0).collect();
    let cuts = (0..=sections.len()).map(|cut| <[_; 2]>::from(sections.split_at(cut)).to_vec());
    for pieces in cuts.chain([sections.chunks(1).collect()]) {
        for bytes_max in [7, 900, usize::MAX] {
            let mut decompressor = Decompressor::default();
            assert_eq!(
                decompress(&mut decompressor, pieces.clone(), bytes_max),
                Ok(batches.concat())
            );
            assert!(decompressor.is_between_sections());
        }
    }
}

#[test]
fn decompresses_the_example_of_the_documentation() {
    let sections = crate::hex_example(include_str!("mod.rs"));
    assert_eq!(decompress(&mut Decompressor::default(), [&sections[..]], 99), Ok(vec![0; 4]));
}

#[test]
fn a_batch_refers_to_earlier_ones() {
    let batch = [random(&mut fastrand::Rng::with_seed(1), 1000), text(1000)].concat();
    let mut compressor = Compressor::new();
    let [first, second] = [(); 2].map(|()| compress(&mut compressor, &batch).0.len());
    assert!(first > 1000 && second < 50, "{first}, {second}");
}

#[test]
fn refuses_what_exceeds_a_limit_and_keeps_the_error() {
    assert!(zstd_safe::compress_bound(PLAIN_BYTES_MAX) <= COMPRESSED_BYTES_MAX);
    let whole_frame = PartCompressor::default().compress(&text(999)).unwrap();
    for (sections, why) in [
        (foreign_section(&vec![0; PLAIN_BYTES_MAX + 1], WINDOW_LOG), CompressionError::Expansion),
        (
            foreign_section(&text(999), WINDOW_LOG + 1),
            CompressionError::Zstandard("Frame requires too much memory for decoding"),
        ),
        (
            [&prefix(COMPRESSED, whole_frame.len())[..], &whole_frame].concat(),
            CompressionError::FrameEnded,
        ),
        (
            [&prefix(COMPRESSED, 9)[..], &[7; 9]].concat(),
            CompressionError::Zstandard("Unknown frame descriptor"),
        ),
        (prefix(STORED, 0).to_vec(), CompressionError::Length),
        (prefix(STORED, STORED_BYTES_MAX + 1).to_vec(), CompressionError::Length),
        (prefix(COMPRESSED, COMPRESSED_BYTES_MAX + 1).to_vec(), CompressionError::Length),
        (prefix(2, 1).to_vec(), CompressionError::UnknownKind),
    ] {
        let mut decompressor = Decompressor::default();
        let error = decompress(&mut decompressor, [&sections[..]], usize::MAX).unwrap_err();
        assert_eq!(error, why);
        assert_eq!(decompressor.next(&mut &[][..], 1), Err(error));
    }
}

/// zstd takes its memory from C's allocator, which the test of allocations does not see.
#[test]
fn the_contexts_keep_their_size_after_the_first_section() {
    let (mut compressor, mut decompressor, mut sizes) =
        (Compressor::new(), Decompressor::default(), Vec::new());
    for len in [200, 1 << 20, 5000, 300_000] {
        let (sections, _) = compress(&mut compressor, &text(len));
        assert!(decompress(&mut decompressor, [&sections[..]], usize::MAX) == Ok(text(len)));
        sizes.push((compressor.context.sizeof(), decompressor.context.sizeof()));
    }
    sizes.dedup();
    let [(sender, receiver)] = sizes[..] else { panic!("{sizes:?}") };
    assert!(sender < 3 << 19 && receiver + (64 << 10) < STATE_BYTES, "{sizes:?}");
}

#[test]
fn tries_less_than_a_hundredth_of_random_bytes_and_recovers() {
    let mut rng = fastrand::Rng::with_seed(1);
    for (len, count) in [(200, 5000), (4000, 2000), (1 << 20, 32)] {
        let mut compressor = Compressor::new();
        let tried: usize =
            (0..count).map(|_| compress(&mut compressor, &random(&mut rng, len)).1).sum();
        assert!(tried * 100 < len * count, "{tried} bytes in batches of {len}");
        let batch = text(len);
        let stored = (0..1000).take_while(|_| compress(&mut compressor, &batch).1 == 0).count();
        assert!(stored <= 256 && stored * len <= 4 << 20, "{stored} batches of {len}");
        assert_eq!(compress(&mut compressor, &batch).1, len);
    }
}

#[test]
fn short_batches_that_shrink_do_not_end_the_pauses() {
    let (mut compressor, mut rng, mut tried) = (Compressor::new(), fastrand::Rng::with_seed(1), 0);
    for _ in 0..2000 {
        tried += compress(&mut compressor, &random(&mut rng, 4000)).1
            + compress(&mut compressor, &text(150)).1;
    }
    assert!(tried * 100 < 4000 * 2000, "{tried}");
}

/// Checks the savings that `PLAIN_BYTES_MIN` cites, within 10 %.
#[test]
fn short_input_saves_little() {
    let heartbeats = &include_bytes!("../../../../testdata/captures/leader-message.bin")[..];
    for (len, cited) in [(64, 43), (128, 96)] {
        let (mut compressor, mut out) = (Compressor::new(), WriteQueue::new());
        for mut piece in heartbeats.chunks_exact(len) {
            compressor.compress(&mut piece, len, &mut out).unwrap();
        }
        let saved = len + PREFIX_BYTES - out.len() / (heartbeats.len() / len);
        assert!(saved.abs_diff(cited) * 10 <= cited, "{len} bytes save {saved}, not {cited}");
    }
}

#[test]
fn a_snapshot_pauses_after_random_parts_and_recovers() {
    let (mut compressor, mut rng) = (PartCompressor::default(), fastrand::Rng::with_seed(1));
    assert!((0..12).all(|_| compressor.compress(&random(&mut rng, PART_BYTES_MAX)).is_none()));
    let part = text(PART_BYTES_MAX);
    let skipped = (0..99).take_while(|_| compressor.compress(&part).is_none()).count();
    assert!((1..=16).contains(&skipped), "{skipped}");
    assert!(decompress_part(&compressor.compress(&part).unwrap()) == Some(part));
}

#[test]
fn refuses_a_part_that_expands_beyond_the_limit() {
    let bomb = PartCompressor::default().compress(&vec![0; PART_BYTES_MAX + 1]).unwrap();
    assert_eq!(decompress_part(&bomb), None);
    assert_eq!(decompress_part(b"no frame"), None);
}
