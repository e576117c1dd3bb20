//! HPACK: how header fields are compressed (RFC 7541).
//!
//! Clients send most fields of a call as one byte, which is an index into the table of earlier fields. This server
//! sends all fields as text, without a table.

use crate::huffman;
use bytes::{BufMut, Bytes, BytesMut};
use std::collections::VecDeque;

/// How many bytes the table of a client may have. This is the default of HTTP/2.
pub(crate) const TABLE_BYTES_MAX: usize = 4096;

/// Sets the size of this server's table to zero, which each client accepts. It must precede the fields.
pub(crate) const NO_TABLE: &[u8] = &[0x20];

/// How many bytes each field counts besides its name and value.
const FIELD_BYTES: usize = 32;

/// How many bytes the fields of a request may have. Each field counts as in the table.
///
/// Each open request may hold that much. The longest usual field is a JWT of a few KiB.
pub(crate) const LIST_BYTES_MAX: usize = 64 << 10;

/// The fields that both sides know from the start. The first has index 1.
#[rustfmt::skip]
const STATIC: [(&str, &str); 61] = [
    (":authority", ""), (":method", "GET"), (":method", "POST"), (":path", "/"), (":path", "/index.html"),
    (":scheme", "http"), (":scheme", "https"), (":status", "200"), (":status", "204"), (":status", "206"),
    (":status", "304"), (":status", "400"), (":status", "404"), (":status", "500"), ("accept-charset", ""),
    ("accept-encoding", "gzip, deflate"), ("accept-language", ""), ("accept-ranges", ""), ("accept", ""),
    ("access-control-allow-origin", ""), ("age", ""), ("allow", ""), ("authorization", ""), ("cache-control", ""),
    ("content-disposition", ""), ("content-encoding", ""), ("content-language", ""), ("content-length", ""),
    ("content-location", ""), ("content-range", ""), ("content-type", ""), ("cookie", ""), ("date", ""), ("etag", ""),
    ("expect", ""), ("expires", ""), ("from", ""), ("host", ""), ("if-match", ""), ("if-modified-since", ""),
    ("if-none-match", ""), ("if-range", ""), ("if-unmodified-since", ""), ("last-modified", ""), ("link", ""),
    ("location", ""), ("max-forwards", ""), ("proxy-authenticate", ""), ("proxy-authorization", ""), ("range", ""),
    ("referer", ""), ("refresh", ""), ("retry-after", ""), ("server", ""), ("set-cookie", ""),
    ("strict-transport-security", ""), ("transfer-encoding", ""), ("user-agent", ""), ("vary", ""), ("via", ""),
    ("www-authenticate", ""),
];

/// A header field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    /// The name, in lower case.
    pub name: Bytes,
    /// The value.
    pub value: Bytes,
}

impl Field {
    fn bytes(&self) -> usize {
        self.name.len() + self.value.len() + FIELD_BYTES
    }
}

/// Why header fields cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FieldsError {
    Invalid,
    TooLong,
}

/// Decodes the header fields of a connection.
#[derive(Debug)]
pub(crate) struct Decoder {
    /// The fields that the client has added to the table, the newest first.
    table: VecDeque<Field>,
    table_bytes: usize,
    table_bytes_max: usize,
}

impl Decoder {
    pub(crate) fn new() -> Self {
        Self { table: VecDeque::new(), table_bytes: 0, table_bytes_max: TABLE_BYTES_MAX }
    }

    /// Decodes the fields of one request, and adds them to `fields`, which is empty. Returns how many bytes they take.
    ///
    /// After an error, the table differs from the client's.
    pub(crate) fn decode(
        &mut self,
        mut input: &[u8],
        fields: &mut Vec<Field>,
    ) -> Result<usize, FieldsError> {
        let mut bytes = 0;
        while let Some(first) = input.first() {
            let field = match first {
                0x80.. => {
                    let index = take_integer(&mut input, 7)?;
                    self.get(index)?
                }
                0x40.. => {
                    let field = self.take_field(&mut input, 6)?;
                    self.insert(field.clone());
                    field
                }
                0x20.. => {
                    let bytes_max = take_integer(&mut input, 5)?;
                    if bytes_max > TABLE_BYTES_MAX || !fields.is_empty() {
                        return Err(FieldsError::Invalid);
                    }
                    self.table_bytes_max = bytes_max;
                    self.shrink(bytes_max);
                    continue;
                }
                _ => self.take_field(&mut input, 4)?,
            };
            bytes += field.bytes();
            if bytes > LIST_BYTES_MAX {
                return Err(FieldsError::TooLong);
            }
            fields.push(field);
        }
        Ok(bytes)
    }

    fn get(&self, index: usize) -> Result<Field, FieldsError> {
        let position = index.checked_sub(1).ok_or(FieldsError::Invalid)?;
        if let Some((name, value)) = STATIC.get(position) {
            let [name, value] = [name, value].map(|text| Bytes::from_static(text.as_bytes()));
            return Ok(Field { name, value });
        }
        self.table.get(position - STATIC.len()).cloned().ok_or(FieldsError::Invalid)
    }

    /// Takes a field whose value is text. The name may be an index of `prefix` bits.
    fn take_field(&self, input: &mut &[u8], prefix: u32) -> Result<Field, FieldsError> {
        let name = match take_integer(input, prefix)? {
            0 => take_string(input)?,
            index => self.get(index)?.name,
        };
        Ok(Field { name, value: take_string(input)? })
    }

    fn insert(&mut self, field: Field) {
        let bytes = field.bytes();
        self.shrink(self.table_bytes_max.saturating_sub(bytes));
        if bytes <= self.table_bytes_max {
            self.table_bytes += bytes;
            self.table.push_front(field);
        }
    }

    /// Removes the oldest fields until the rest has at most `bytes_max`.
    fn shrink(&mut self, bytes_max: usize) {
        while self.table_bytes > bytes_max
            && let Some(oldest) = self.table.pop_back()
        {
            self.table_bytes -= oldest.bytes();
        }
    }
}

/// Takes an integer, which begins in the last `prefix` bits of the first byte.
fn take_integer(input: &mut &[u8], prefix: u32) -> Result<usize, FieldsError> {
    let mask = (1 << prefix) - 1;
    let mut value = usize::from(take_byte(input)?) & mask;
    if value < mask {
        return Ok(value);
    }
    for shift in [0, 7, 14, 21] {
        let byte = take_byte(input)?;
        value += usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(FieldsError::Invalid)
}

fn take_byte(input: &mut &[u8]) -> Result<u8, FieldsError> {
    input.split_off_first().copied().ok_or(FieldsError::Invalid)
}

fn take_string(input: &mut &[u8]) -> Result<Bytes, FieldsError> {
    let is_compressed = input.first().is_some_and(|first| *first >= 0x80);
    let len = take_integer(input, 7)?;
    let text = input.split_off(..len).ok_or(FieldsError::Invalid)?;
    if is_compressed {
        return huffman::decode(text).map(Bytes::from).ok_or(FieldsError::Invalid);
    }
    Ok(Bytes::copy_from_slice(text))
}

/// Writes a field as text.
pub(crate) fn write_field(out: &mut BytesMut, name: &[u8], value: &[u8]) {
    out.put_u8(0);
    for text in [name, value] {
        write_length(out, text.len());
        out.put_slice(text);
    }
}

/// Writes an integer with a prefix of 7 bits, after a zero.
fn write_length(out: &mut BytesMut, len: usize) {
    let Some(mut rest) = len.checked_sub(0x7f) else {
        out.put_u8(low_bits(len));
        return;
    };
    out.put_u8(0x7f);
    while rest >= 0x80 {
        out.put_u8(low_bits(rest) | 0x80);
        rest >>= 7;
    }
    out.put_u8(low_bits(rest));
}

fn low_bits(number: usize) -> u8 {
    number.to_le_bytes()[0] & 0x7f
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn decode(decoder: &mut Decoder, input: &[u8]) -> Result<Vec<(String, String)>, FieldsError> {
        let mut fields = Vec::new();
        decoder.decode(input, &mut fields)?;
        let text = |bytes: Bytes| String::from_utf8(bytes.to_vec()).unwrap();
        Ok(fields.into_iter().map(|field| (text(field.name), text(field.value))).collect())
    }

    fn pairs(fields: &[(&str, &str)]) -> Vec<(String, String)> {
        fields.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    /// The three requests of appendix C.4, which share a table.
    #[test]
    fn decodes_the_requests_of_the_rfc() {
        let mut decoder = Decoder::new();
        let mut start = vec![
            (":method", "GET"),
            (":scheme", "http"),
            (":path", "/"),
            (":authority", "www.example.com"),
        ];
        let first = b"\x82\x86\x84\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff";
        assert_eq!(decode(&mut decoder, first), Ok(pairs(&start)));
        start.push(("cache-control", "no-cache"));
        let second = b"\x82\x86\x84\xbe\x58\x86\xa8\xeb\x10\x64\x9c\xbf";
        assert_eq!(decode(&mut decoder, second), Ok(pairs(&start)));
        let third = b"\x82\x87\x85\xbf\x40\x88\x25\xa8\x49\xe9\x5b\xa9\x7d\x7f\x89\x25\xa8\x49\xe9\x5b\xb8\xe8\xb4\xbf";
        let expected = [
            (":method", "GET"),
            (":scheme", "https"),
            (":path", "/index.html"),
            (":authority", "www.example.com"),
            ("custom-key", "custom-value"),
        ];
        assert_eq!(decode(&mut decoder, third), Ok(pairs(&expected)));
        assert_eq!(decoder.table_bytes, 164);
    }

    #[test]
    fn the_table_and_the_list_have_limits() {
        let mut decoder = Decoder::new();
        let mut input = BytesMut::from(&b"\x40\x01a"[..]);
        write_length(&mut input, 4000);
        input.put_slice(&[b'x'; 4000]);
        decode(&mut decoder, &input).unwrap();
        decode(&mut decoder, &input).unwrap();
        assert_eq!((decoder.table.len(), decoder.table_bytes), (1, 4033));
        // One byte each is enough to repeat the field.
        assert_eq!(decode(&mut decoder, &[0xbe; 17]), Err(FieldsError::TooLong));
        decode(&mut decoder, b"\x3f\x01").unwrap();
        assert_eq!((decoder.table.len(), decoder.table_bytes), (0, 0));
        for invalid in [
            &b"\xbe"[..],
            b"\x80",
            b"\x82\x20",
            b"\x3f\xe2\x1f",
            b"\x00\x05a",
            b"\x7f\xff\xff\xff\xff\x01",
        ] {
            assert_eq!(decode(&mut decoder, invalid), Err(FieldsError::Invalid), "{invalid:x?}");
        }
    }

    proptest! {
        #[test]
        fn decodes_what_was_written(
            fields in prop::collection::vec(("[a-z-]{0,300}", "[ -~]{0,300}"), 0..5),
        ) {
            let mut out = BytesMut::new();
            for (name, value) in &fields {
                write_field(&mut out, name.as_bytes(), value.as_bytes());
            }
            prop_assert_eq!(decode(&mut Decoder::new(), &out), Ok(fields));
        }

        #[test]
        fn never_panics(inputs in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..60), 1..4)) {
            let mut decoder = Decoder::new();
            for input in inputs {
                let _ = decoder.decode(&input, &mut Vec::new());
            }
        }
    }
}
