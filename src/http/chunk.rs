//! Writes the framing of chunks.
//!
//! ```text
//! 3   5   CR  LF   <53 bytes>   CR  LF   ...   0  CR  LF  CR  LF
//! | chunk_head |                CHUNK_END      LAST_CHUNK
//! ```
//!
//! ```
//! use raftwire::http::{CHUNK_END, CHUNK_HEAD_BYTES_MAX, LAST_CHUNK, chunk_head};
//!
//! let (mut room, payload) = ([0; CHUNK_HEAD_BYTES_MAX], "x".repeat(53));
//! let start = chunk_head(53, &mut room);
//! let body = [&room[start..], payload.as_bytes(), CHUNK_END, LAST_CHUNK].concat();
//! assert_eq!(body, format!("35\r\n{payload}\r\n0\r\n\r\n").into_bytes());
//! ```
//!
//! A chunk holds as many frames as there are to write. `body.rs` reads chunks.

/// The length of the longest size line that [`chunk_head`] writes: eight hex digits and CRLF.
pub const CHUNK_HEAD_BYTES_MAX: usize = 10;

/// The line end that follows the bytes of a chunk.
pub const CHUNK_END: &[u8] = b"\r\n";

/// The chunk that ends a body, without trailers.
pub const LAST_CHUNK: &[u8] = b"0\r\n\r\n";

/// Writes the size line of a chunk at the end of `room`, and returns its start.
///
/// So a writer can leave [`CHUNK_HEAD_BYTES_MAX`] bytes free, write the chunk after them, and add
/// the length last. The length has lower-case digits without leading zeros, as in Go.
///
/// ```
/// use raftwire::http::{CHUNK_HEAD_BYTES_MAX, chunk_head};
///
/// let mut room = [0; CHUNK_HEAD_BYTES_MAX];
/// let start = chunk_head(2048, &mut room);
/// assert_eq!(&room[start..], b"800\r\n");
/// ```
///
/// # Panics
///
/// If `len` is 0, because an empty chunk ends the body. Use [`LAST_CHUNK`] for that.
pub fn chunk_head(len: u32, room: &mut [u8; CHUNK_HEAD_BYTES_MAX]) -> usize {
    assert!(len != 0, "an empty chunk ends the body");
    let [digits @ .., cr, lf] = room;
    (*cr, *lf) = (b'\r', b'\n');
    let mut start = digits.len();
    let mut left = len;
    for digit in digits.iter_mut().rev() {
        if left == 0 {
            break;
        }
        *digit = b"0123456789abcdef"[(left & 0xf) as usize];
        left >>= 4;
        start -= 1;
    }
    start
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_the_same_digits_as_format() {
        let edges = (0..32).flat_map(|bit| [(1 << bit) - 1, 1 << bit, (1 << bit) + 1]);
        for len in edges.chain([u32::MAX]).filter(|len| *len != 0) {
            let mut room = [b'!'; CHUNK_HEAD_BYTES_MAX];
            let start = chunk_head(len, &mut room);
            assert_eq!(room[start..], *format!("{len:x}\r\n").as_bytes());
            assert!(
                room[..start].iter().all(|byte| *byte == b'!'),
                "the bytes before the size line do not change"
            );
        }
    }

    #[test]
    #[should_panic(expected = "ends the body")]
    fn panics_for_an_empty_chunk() {
        chunk_head(0, &mut [0; CHUNK_HEAD_BYTES_MAX]);
    }
}
