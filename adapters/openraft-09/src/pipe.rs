//! Passes the data of a snapshot from a task to the thread on which the transport reads it.

use raftwire::transport::SnapshotBody;
use std::io::{self, Cursor, Read};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::mpsc;

/// The size of one piece of snapshot data. It matches the transport's read size.
const PIECE_BYTES: usize = 256 << 10;
const WAITING_PIECES_MAX: usize = 2;

/// Returns a body with the next `bytes` of `data`, and the future that fills it. The body fails if that future ends early.
pub(crate) fn body(
    mut data: impl AsyncRead + Unpin,
    bytes: u64,
) -> (SnapshotBody, impl Future<Output = io::Result<()>>) {
    let (sender, pieces) = mpsc::channel(WAITING_PIECES_MAX);
    let fill = async move {
        let mut left = bytes;
        while left > 0
            && let Ok(place) = sender.reserve().await
        {
            let mut piece = vec![0; usize::try_from(left).unwrap_or(usize::MAX).min(PIECE_BYTES)];
            left -= data.read_exact(&mut piece).await? as u64;
            place.send(piece);
        }
        Ok(())
    };
    (SnapshotBody::new(Reader { pieces, current: Cursor::default() }, bytes), fill)
}

struct Reader {
    pieces: mpsc::Receiver<Vec<u8>>,
    current: Cursor<Vec<u8>>,
}

impl Read for Reader {
    fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
        if self.current.position() == self.current.get_ref().len() as u64 {
            self.current = Cursor::new(self.pieces.blocking_recv().unwrap_or_default());
        }
        Read::read(&mut self.current, room)
    }
}
