//! Runs one operation under valgrind's DHAT, which counts copies too.
//!
//! `perf/check-copies.sh` compares both counts.

use std::io;

use raftwire::MemberId;
use raftwire::buf::{Pool, ReceiveBuffer, Space};
use raftwire::codec::{CodecConfig, msgappv2};
use raftwire::raftpb::Message;
use raftwire_count::{contender::Codec, load::Load, ours::Ours};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use crate::bench::error::BenchError;
use crate::bench::report::row::OURS;
use crate::bench::shape::Shape;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Direction {
    #[default]
    Encode,
    Decode,
}

/// Prints how many bytes the library counted as copied, over at least `messages`.
pub(crate) fn count(shape: Shape, messages: u64, direction: Direction) -> Result<(), BenchError> {
    let load = Load::steady(shape, 1);
    let passes = messages.div_ceil(load.expected.messages);
    let counted = match direction {
        Direction::Encode => encode(&load, passes),
        Direction::Decode => decode(&load, passes),
    };
    let copied_bytes = counted.map_err(|what| BenchError::wrong(OURS, &load.input, what))?;
    let messages = passes * load.expected.messages;
    println!("{}", serde_json::json!({ "messages": messages, "copied_bytes": copied_bytes }));
    Ok(())
}

fn encode(load: &Load, passes: u64) -> Result<u64, String> {
    let mut ours = Ours::new(1);
    ours.load(load)?;
    for _ in 0..passes {
        ours.encode(0..load.lead)?;
        for batch in load.batches() {
            ours.encode(batch)?;
            ours.flush();
        }
    }
    Ok(ours.copied_bytes())
}

/// Decodes from a socket.
///
/// The kernel's copy into the buffer is not one of this process. Both ends share a thread, because the pieces that
/// are read would otherwise depend on the load of the machine, and so would the copies.
fn decode(load: &Load, passes: u64) -> Result<u64, String> {
    let failed = |error: io::Error| format!("a pair of sockets: {error}");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
    let (frames, copied) = runtime.map_err(failed)?.block_on(async {
        let (mut writer, reader) = UnixStream::pair().map_err(failed)?;
        let write = async move {
            for _ in 0..passes {
                writer.write_all(&load.stream).await.map_err(failed)?;
            }
            Ok(())
        };
        let ((), received) = tokio::try_join!(write, receive(reader))?;
        Ok::<_, String>(received)
    })?;
    let expected = passes * load.messages.len() as u64;
    if frames == expected { Ok(copied) } else { Err(format!("{frames} of {expected} frames")) }
}

/// Decodes until the stream ends. Returns the number of frames and of copied bytes.
async fn receive(mut reader: UnixStream) -> Result<(u64, u64), String> {
    let mut received = ReceiveBuffer::new(Pool::default());
    let mut decoder = msgappv2::Decoder::<Message>::new(CodecConfig::new(MemberId(2), MemberId(1)));
    let now = std::time::Instant::now();
    let mut frames = 0;
    loop {
        let space = received.space(decoder.needed(), now).map_err(|error| error.to_string())?;
        if let Space::Room(mut room) = space
            && reader.read_buf(&mut room).await.map_err(|error| error.to_string())? == 0
        {
            break;
        }
        while decoder.decode(&mut received).map_err(|error| error.to_string())?.is_some() {
            frames += 1;
        }
    }
    let stats = received.stats();
    Ok((frames, stats.moved_bytes + stats.copied_out_bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_payload_is_copied_once_and_a_large_one_never() {
        let small = Load::steady(Shape::new(2, 64), 1);
        let copied = encode(&small, 2).unwrap();
        assert!(copied >= 2 * small.expected.payload_bytes, "{copied}");
        let large = Load::steady(Shape::new(1, 64 * 1024), 1);
        assert!(encode(&large, 2).unwrap() < large.expected.payload_bytes);
    }

    #[test]
    fn decodes_from_a_socket() {
        decode(&Load::steady(Shape::new(8, 1024), 1), 3).unwrap();
    }
}
