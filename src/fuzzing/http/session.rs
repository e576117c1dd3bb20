//! Builds HTTP heads and chunked bodies from a recipe.

use crate::fuzzing::Choices;
use crate::http::{HeadLimits, SIZE_LINE_BYTES_MAX, TRAILERS_BYTES_MAX};

pub(super) fn request_line(choices: &mut Choices<'_>) -> String {
    let method = choices.pick(&["GET", "POST", "HEAD", "M-SEARCH"]);
    let target = choices.pick(&["/raft", "/?a=%20", "*", "http://a:1/"]);
    format!("{method} {target}{} {}", word(choices), version(choices))
}

pub(super) fn status_line(choices: &mut Choices<'_>) -> String {
    let status = choices.pick(&[200, 204, 304, 100, 999]);
    let reason = choices.pick(&[" OK", " No\tContent ", " ", ""]);
    format!("{} {:03}{reason}", version(choices), choices.near(status))
}

fn version(choices: &mut Choices<'_>) -> &'static str {
    if choices.one_in(4) { "HTTP/1.0" } else { "HTTP/1.1" }
}

fn word(choices: &mut Choices<'_>) -> String {
    choices.pick(&["a", "Z", "0", "~", "!"]).repeat(choices.length(1 << 10))
}

/// Returns a head that begins with `start`, and limits that are often near its size.
pub(super) fn head(start: String, choices: &mut Choices<'_>) -> (HeadLimits, Vec<u8>) {
    let mut lines = vec![start];
    lines.extend((0..choices.below(5)).map(|_| header(choices)));
    lines.extend(vec!["a:".to_owned(); choices.length(70)]);
    let count = lines.len() - 1;
    lines.push(String::new());
    let mut lines: Vec<_> = lines.into_iter().map(|line| (line + "\r\n").into_bytes()).collect();
    if choices.one_in(3) {
        let at = choices.below(lines.len());
        choices.damage(&mut lines[at]);
    }
    let (mut limits, mut bytes) = (HeadLimits::default(), lines.concat());
    for (limit, used) in [(&mut limits.bytes_max, bytes.len()), (&mut limits.headers_max, count)] {
        if choices.one_in(4) {
            *limit = (used + choices.below(3)).saturating_sub(1);
        }
    }
    bytes.extend(choices.bytes(4));
    (limits, bytes)
}

fn header(choices: &mut Choices<'_>) -> String {
    let (name, value) = match choices.below(5) {
        0 => ("Host", word(choices)),
        1 => ("Content-Length", choices.pick(&["5", "05", "+5", "5, 5"]).into()),
        2 => ("content-length", (u128::from(choices.number()) + 1).to_string()),
        3 => ("Transfer-Encoding", choices.pick(&["chunked", "CHUNKED", "gzip, chunked"]).into()),
        _ => ("Connection", choices.pick(&["close", "Keep-Alive", "keep-alive , Close"]).into()),
    };
    let (before, after) = choices.pick(&[(" ", ""), ("", ""), ("\t ", " \t")]);
    format!("{name}:{before}{value}{after}")
}

/// Returns `payload` as a valid chunked body.
#[cfg(feature = "net")]
pub(in crate::fuzzing) fn chunked(choices: &mut Choices<'_>, payload: &[u8]) -> Vec<u8> {
    chunks(choices, payload).concat()
}

/// Returns `payload` as a chunked body that may have a flaw, and perhaps the sizes of its first reads.
///
/// Each read is one chunk, or the reads end near the size lines and the ends of chunks.
#[cfg(feature = "net")]
pub(in crate::fuzzing) fn chunked_in_reads(
    choices: &mut Choices<'_>,
    payload: &[u8],
) -> (Vec<u8>, Option<Vec<usize>>) {
    use crate::fuzzing::session::{ends_near, sizes_between};
    let mut pieces = chunks(choices, payload);
    if choices.one_in(3) {
        add_flaw(choices, &mut pieces);
    }
    let (mut body, mut borders, mut chunk_ends) = (Vec::new(), Vec::new(), Vec::new());
    for piece in pieces {
        let line_bytes = piece.iter().position(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        let ends = [line_bytes, piece.len().saturating_sub("\r\n".len()), piece.len()];
        borders.extend(ends.map(|end| body.len() + end));
        body.extend(piece);
        chunk_ends.push(body.len());
    }
    let ends = match choices.below(3) {
        0 => None,
        1 => Some(ends_near(choices, &borders)),
        _ => Some(chunk_ends),
    };
    (body, ends.map(sizes_between))
}

/// Returns a raw input for the target `http_body`.
pub(super) fn body(mut choices: Choices<'_>) -> Vec<u8> {
    let header = vec![0, choices.byte()];
    let len = choices.length(8 << 10);
    let payload = choices.payload(len);
    let mut pieces = chunks(&mut choices, &payload);
    add_flaw(&mut choices, &mut pieces);
    [header, pieces.concat(), choices.bytes(4).into()].concat()
}

/// Inserts a size line, or damages one of the `pieces`. A quarter of the calls change nothing.
fn add_flaw(choices: &mut Choices<'_>, pieces: &mut Vec<Vec<u8>>) {
    let at = choices.below(pieces.len());
    match choices.below(4) {
        0 => {}
        1 => {
            let size = u128::from(choices.number()) + 1;
            pieces.insert(at, format!("{size:x}\r\n").into());
        }
        _ => choices.damage(&mut pieces[at]),
    }
}

/// Returns each chunk, and then the trailers. Some size lines and trailers are as long as their limits allow.
fn chunks(choices: &mut Choices<'_>, mut payload: &[u8]) -> Vec<Vec<u8>> {
    let mut pieces = Vec::new();
    while !payload.is_empty() {
        let size = match choices.length(payload.len()) {
            0 => payload.len(),
            size => size,
        };
        pieces.push([size_line(choices, size).as_bytes(), &payload[..size], b"\r\n"].concat());
        payload = &payload[size..];
    }
    pieces.push(size_line(choices, 0).into());
    let mut trailers = choices.pick(&["", "", "a:\r\n", "Sum: 1\t2\r\nb: \u{e9}\r\n"]).to_owned();
    if choices.one_in(32) {
        let room = TRAILERS_BYTES_MAX as usize - trailers.len() - "a:\r\n".len();
        trailers = format!("a:{}\r\n{trailers}", "b".repeat(room - choices.below(2)));
    }
    pieces.push((trailers + "\r\n").into());
    pieces
}

fn size_line(choices: &mut Choices<'_>, size: usize) -> String {
    let mut line = match choices.below(8) {
        0..4 => return format!("{size:x}\r\n"),
        4 => format!("{size:016x}"),
        5 => format!("{size:x} \t"),
        6 => format!("{size:x};a=\"b\""),
        _ => format!("{size:X}"),
    };
    if choices.one_in(32) {
        line += &" ".repeat(SIZE_LINE_BYTES_MAX as usize - line.len() - choices.below(2));
    }
    line + "\r\n"
}
