//! Prints a session as frames. It uses the naive decoder, because the real one may have just failed.

use super::Session;
use crate::codec::{CodecConfig, FrameKind, Limits};
use crate::fuzzing::naive::{self, End};
use crate::raftpb::{Entry, Message};
use std::fmt::{self, Debug, Formatter};

/// How many entries of a frame, and how many sizes of reads are printed.
const ITEMS_MAX: usize = 8;

/// How many bytes of a frame are printed.
const BYTES_MAX: usize = 96;

impl Debug for Session {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { format, config, bytes, .. } = self;
        writeln!(f, "session: {format:?}, {} bytes\n{config:?}", bytes.len())?;
        for arrival in &self.arrivals {
            let (count, first) = (arrival.sizes.len() + 1, arrival.sizes.iter().take(ITEMS_MAX));
            writeln!(
                f,
                "reads: {count}, beginning with {:?}; {:?}",
                Vec::from_iter(first),
                arrival.memory
            )?;
        }
        // A frame above the limits of the session is printed too.
        let config = CodecConfig { limits: Limits::default(), ..config.clone() };
        let naive::Decoded { frames, end, .. } = naive::frames(*format, &config, bytes);
        let mut rest = &bytes[..];
        for (position, (group, frame)) in frames.iter().enumerate() {
            write!(f, "frame {position} at byte {}: {}", frame.offset, frame.kind)?;
            if group.0 != 0 {
                write!(f, " of group {}", group.0)?;
            }
            if !frame.deviations.is_empty() {
                write!(f, ", deviations {:?}", frame.deviations)?;
            }
            writeln!(f)?;
            let own;
            (own, rest) = rest.split_at(usize::try_from(frame.len).map_err(|_| fmt::Error)?);
            if frame.kind != FrameKind::LinkHeartbeat {
                write_message(f, &frame.message)?;
                write_bytes(f, own)?;
            }
        }
        writeln!(f, "end at byte {}: {end:?}", bytes.len() - rest.len())?;
        if end == End::Clean { Ok(()) } else { write_bytes(f, rest) }
    }
}

fn write_message(f: &mut Formatter<'_>, message: &Message) -> fmt::Result {
    let Message { message_type, from, to, term, log_term, index, commit, entries, .. } = message;
    write!(f, "  {message_type} from {from} to {to}, term {term}, log term {log_term}, ")?;
    write!(f, "index {index}, commit {commit}")?;
    let others = [
        ("entries", entries.len() as u64),
        ("reject", message.reject.into()),
        ("reject hint", message.reject_hint),
        ("vote", message.vote.0),
        ("context bytes", message.context.as_ref().map_or(0, |context| context.len() as u64)),
        ("snapshot", message.snapshot.is_some().into()),
        ("responses", message.responses.len() as u64),
    ];
    for (name, value) in others.iter().filter(|(_, value)| *value != 0) {
        write!(f, ", {name} {value}")?;
    }
    writeln!(f)?;
    for Entry { entry_type, term, index, data } in entries.iter().take(ITEMS_MAX) {
        let size = data
            .as_ref()
            .map_or_else(|| "no".to_owned(), |data| format!("{} bytes of", data.len()));
        writeln!(f, "  {entry_type}: term {term}, index {index}, {size} data")?;
    }
    Ok(())
}

fn write_bytes(f: &mut Formatter<'_>, bytes: &[u8]) -> fmt::Result {
    write!(f, "  {} bytes: ", bytes.len())?;
    bytes.iter().take(BYTES_MAX).try_for_each(|byte| write!(f, "{byte:02x}"))?;
    writeln!(f, "{}", if bytes.len() > BYTES_MAX { "..." } else { "" })
}
