//! An entry in quick-protobuf, with the calls that its generator pb-rs writes.

use bytes::Bytes;
use quick_protobuf::{BytesReader, MessageRead, MessageWrite, Writer, WriterBackend};

use super::{Entry, Library};

#[derive(Debug, Default)]
pub(in super::super) struct Quick;

impl Library for Quick {
    const NAME: &str = "quick-protobuf";

    #[inline]
    fn write(entry: &Entry<Bytes>, out: &mut Vec<u8>) -> Result<(), String> {
        entry.write_message(&mut Writer::new(out)).map_err(|error| error.to_string())
    }

    #[inline]
    fn read(bytes: &[u8]) -> Result<Entry<&[u8]>, String> {
        let reader = &mut BytesReader::from_bytes(bytes);
        Entry::from_reader(reader, bytes).map_err(|error| error.to_string())
    }
}

impl<'a> MessageRead<'a> for Entry<&'a [u8]> {
    fn from_reader(reader: &mut BytesReader, bytes: &'a [u8]) -> quick_protobuf::Result<Self> {
        let mut entry = Self::default();
        while !reader.is_eof() {
            match reader.next_tag(bytes)? {
                0x08 => entry.entry_type = reader.read_int32(bytes)?,
                0x10 => entry.term = reader.read_uint64(bytes)?,
                0x18 => entry.index = reader.read_uint64(bytes)?,
                0x22 => entry.data = reader.read_bytes(bytes)?,
                tag => reader.read_unknown(bytes, tag)?,
            }
        }
        Ok(entry)
    }
}

impl MessageWrite for Entry<Bytes> {
    fn write_message<W: WriterBackend>(&self, out: &mut Writer<W>) -> quick_protobuf::Result<()> {
        out.write_with_tag(0x08, |out| out.write_enum(self.entry_type))?;
        out.write_with_tag(0x10, |out| out.write_uint64(self.term))?;
        out.write_with_tag(0x18, |out| out.write_uint64(self.index))?;
        out.write_with_tag(0x22, |out| out.write_bytes(&self.data))
    }
}
