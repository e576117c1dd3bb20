//! Checks that a command arrives unchanged, before it enters a log.

use super::coder::Coder;
use super::spares::SPARES;
use super::traits::{BoxError, RoundTrip};
use crate::error::{Error, ErrorKind};
use bytes::{Bytes, BytesMut};

impl<T> Coder<T> {
    /// Returns the command as other nodes will decode it.
    ///
    /// # Errors
    ///
    /// The format cannot carry the command.
    pub(crate) fn checked(&self, command: &T) -> Result<T, Error> {
        if let Some(share) = self.share {
            return Ok(share(command));
        }
        SPARES.encoder(*self).check(command).map(|(_, it)| it.copy).map_err(cannot_encode)
    }

    /// Encodes a command for the leader, unless it would arrive changed. The bytes may occupy a spare buffer.
    pub(crate) fn for_leader(&self, command: &T) -> Result<Bytes, Error> {
        SPARES.encoder(*self).encode_checked(command).map_err(cannot_encode)
    }

    /// Runs [`for_leader`](Self::for_leader) and [`at_leader`](Self::at_leader) using a spare buffer.
    ///
    /// Returns the copy and the encoding. Returns `None` if either step fails, or if the encoding is longer than `bytes_max`.
    pub(crate) fn for_own_raft(&self, command: &T, bytes_max: usize) -> Option<(T, Bytes)> {
        if let Some(share) = self.share {
            let bytes = (self.encode)(command).ok()?;
            return (bytes.len() <= bytes_max).then(|| (share(command), bytes));
        }
        let (bytes, RoundTrip { copy, is_stable, .. }) =
            SPARES.encoder(*self).check(command).ok().filter(|it| it.0.len() <= bytes_max)?;
        Some((if is_stable { copy } else { self.at_leader(bytes.clone()).ok()? }, bytes))
    }

    /// Decodes a command at the leader, unless the followers would get another one.
    ///
    /// The sender may have checked nothing, or may have another version of the type.
    pub(crate) fn at_leader(&self, bytes: Bytes) -> Result<T, BoxError> {
        let Some(check) = self.check else { return (self.decode)(bytes) };
        let command = (self.decode)(bytes.clone())?;
        // From the same bytes, the followers decode the same command.
        let is_same = SPARES.encoder(*self).echoes(&command, &bytes)?;
        Ok(if is_same { command } else { check(&command, &mut BytesMut::new())?.copy })
    }
}

fn cannot_encode(error: BoxError) -> Error {
    Error::local(ErrorKind::Invalid, format_args!("cannot encode the command: {error}"))
}
