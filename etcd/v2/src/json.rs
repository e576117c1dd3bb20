//! Writes JSON with the same bytes as Go. `serde_json` takes only UTF-8, and recurses into nested values.

use bytes::Bytes;
use jiff::Timestamp;
use std::fmt::Display;
use std::io::Write;

/// Writes the name of a field, with a comma unless it is the first one.
pub(crate) fn field<'a>(out: &'a mut Vec<u8>, name: &str) -> &'a mut Vec<u8> {
    if out.last() != Some(&b'{') {
        out.push(b',');
    }
    for part in [b"\"", name.as_bytes(), b"\":"] {
        out.extend_from_slice(part);
    }
    out
}

/// Writes a number or a switch.
pub(crate) fn plain(out: &mut Vec<u8>, value: impl Display) {
    // Writing to a vector cannot fail.
    let _ = write!(out, "{value}");
}

pub(crate) fn time(out: &mut Vec<u8>, nanos: i64) {
    let time = Timestamp::from_nanosecond(nanos.into()).unwrap_or_default();
    plain(out, format_args!("\"{time}\""));
}

pub(crate) fn text(out: &mut Vec<u8>, text: &[u8]) {
    out.push(b'"');
    if is_plain(text) {
        out.extend_from_slice(text);
    } else {
        escape(out, text);
    }
    out.push(b'"');
}

fn escape(out: &mut Vec<u8>, text: &[u8]) {
    for chunk in text.utf8_chunks() {
        for char in chunk.valid().chars() {
            match char {
                '"' | '\\' => out.extend([b'\\', char as u8]),
                '\u{8}' => out.extend(b"\\b"),
                '\u{c}' => out.extend(b"\\f"),
                '\n' => out.extend(b"\\n"),
                '\r' => out.extend(b"\\r"),
                '\t' => out.extend(b"\\t"),
                ..' ' | '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => {
                    plain(out, format_args!("\\u{:04x}", u32::from(char)));
                }
                _ => out.extend_from_slice(char.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
        chunk.invalid().iter().for_each(|_| out.extend(b"\\ufffd"));
    }
}

/// Returns an upper bound for the length of a text in JSON, without the quotes.
pub(crate) fn text_bytes(text: &[u8]) -> usize {
    if is_plain(text) {
        return text.len();
    }
    let escaped = |byte: &u8| match byte {
        b'"' | b'\\' | b'\n' | b'\r' | b'\t' => 2,
        ..b' ' | b'<' | b'>' | b'&' => 6,
        // The two line separators of Unicode begin with this byte.
        0xe2 => 4,
        _ => 1,
    };
    let chunks = text.utf8_chunks();
    chunks
        .map(|it| it.valid().as_bytes().iter().map(escaped).sum::<usize>() + 6 * it.invalid().len())
        .sum()
}

fn is_plain(text: &[u8]) -> bool {
    // Without a branch or an early exit, the compiler checks many bytes at once.
    let is_special = |byte: u8| {
        let is_markup = (byte == b'<') | (byte == b'>') | (byte == b'&');
        (byte.cast_signed() < 0x20) | (byte == b'"') | (byte == b'\\') | is_markup
    };
    text.iter().fold(0, |found, byte| found | u8::from(is_special(*byte))) == 0
}

/// Returns a text as a dump keeps it. Each byte that is not UTF-8 becomes U+FFFD.
#[must_use]
pub fn to_utf8(text: Bytes) -> Bytes {
    if str::from_utf8(&text).is_ok() {
        return text;
    }
    let mut valid = String::new();
    for chunk in text.utf8_chunks() {
        valid.push_str(chunk.valid());
        valid.extend(chunk.invalid().iter().map(|_| char::REPLACEMENT_CHARACTER));
    }
    valid.into()
}
