//! An entry in buffa, with the calls that its generator writes for a view.
//!
//! The generated traits also compute the size before they write, and track limits while they read. This code skips that work.

use buffa::encoding::{Tag, WireType, check_wire_type, skip_field};
use buffa::{DecodeError, types};
use bytes::Bytes;

use super::{Entry, Library};

#[derive(Debug, Default)]
pub(in super::super) struct Buffa;

impl Library for Buffa {
    const NAME: &str = "buffa";

    #[inline]
    fn write(entry: &Entry<Bytes>, out: &mut Vec<u8>) -> Result<(), String> {
        types::put_int32_field(1, entry.entry_type, out);
        types::put_uint64_field(2, entry.term, out);
        types::put_uint64_field(3, entry.index, out);
        types::put_shared_bytes_field(4, &entry.data, out);
        Ok(())
    }

    #[inline]
    fn read(bytes: &[u8]) -> Result<Entry<&[u8]>, String> {
        view(bytes).map_err(|error| error.to_string())
    }
}

#[inline]
fn view(mut rest: &[u8]) -> Result<Entry<&[u8]>, DecodeError> {
    let mut entry = Entry::default();
    while !rest.is_empty() {
        let tag = Tag::decode(&mut rest)?;
        match tag.field_number() {
            1 => {
                check_wire_type(tag, WireType::Varint)?;
                entry.entry_type = types::decode_int32(&mut rest)?;
            }
            2 => {
                check_wire_type(tag, WireType::Varint)?;
                entry.term = types::decode_uint64(&mut rest)?;
            }
            3 => {
                check_wire_type(tag, WireType::Varint)?;
                entry.index = types::decode_uint64(&mut rest)?;
            }
            4 => {
                check_wire_type(tag, WireType::LengthDelimited)?;
                entry.data = types::borrow_bytes(&mut rest)?;
            }
            _ => skip_field(tag, &mut rest)?,
        }
    }
    Ok(entry)
}
