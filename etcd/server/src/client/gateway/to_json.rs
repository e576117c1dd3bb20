//! Converts responses from protobuf to JSON.
//!
//! A response may have gigabytes. So `prost-reflect` converts a long message field by field, and the writer joins the
//! results.

use crate::service::PREFIX_BYTES;
use bytes::{Buf, Bytes};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, SerializeOptions};
use serde_json::Value;

/// As in etcd, fields have the names of the `.proto` files, and those with their default are left out.
const OPTIONS: SerializeOptions = SerializeOptions::new().use_proto_field_name(true);

/// The longest message that is decoded as a whole. It may then take 100 times as much memory.
const WHOLE_BYTES_MAX: usize = 16 << 10;

/// A part ends after the field with which it reaches this length. The HTTP/2 server counts as much of a response.
///
/// In a stream it goes on to the end of its response. The services have all of such a response in memory anyway.
const PART_BYTES: usize = 2 << 20;

/// Why the output of a service is not what its descriptor says.
pub(super) type Mismatch = Box<dyn std::error::Error + Send + Sync>;

/// Converts the responses of one call.
#[derive(Debug)]
pub(crate) struct JsonWriter {
    message: MessageDescriptor,
    /// Whether each response is a line of the form `{"result":...}`.
    is_stream: bool,
    /// The bytes that were not converted. They end after a field of a response.
    pub(crate) input: Bytes,
    /// The long messages that have begun, the outermost first.
    levels: Vec<Level>,
    output: Vec<u8>,
}

/// A long message.
#[derive(Debug)]
struct Level {
    message: MessageDescriptor,
    /// The length of the fields that have not begun.
    bytes_left: usize,
    last_field: Option<FieldDescriptor>,
}

impl JsonWriter {
    pub(crate) const fn new(message: MessageDescriptor, is_stream: bool) -> Self {
        Self { message, is_stream, input: Bytes::new(), levels: Vec::new(), output: Vec::new() }
    }

    /// Returns whether all responses that have begun are complete.
    pub(super) fn is_done(&self) -> bool {
        self.input.is_empty() && self.levels.is_empty()
    }

    /// Returns whether the input is empty, or its first field is incomplete.
    pub(super) fn needs_input(&self) -> bool {
        let mut rest = &self.input[..];
        let is_cut = |(_, wire_type), mut rest: &[u8]| {
            wire_type == WireType::LengthDelimited
                && decode_varint(&mut rest).is_ok_and(|len| len > rest.len() as u64)
        };
        rest.is_empty()
            || !self.levels.is_empty() && decode_key(&mut rest).is_ok_and(|key| is_cut(key, rest))
    }

    pub(super) fn add_input(&mut self, part: Bytes) {
        self.input =
            if self.input.is_empty() { part } else { [&*self.input, &part].concat().into() };
    }

    /// Converts the input, or the beginning of a long one.
    pub(crate) fn write(&mut self) -> Result<Bytes, Mismatch> {
        while !self.input.is_empty()
            && (self.output.len() < PART_BYTES || (self.is_stream && !self.levels.is_empty()))
        {
            match self.levels.last() {
                Some(level) => self.write_field(&level.message.clone())?,
                None => self.begin_response()?,
            }
            while let Some(level) = self.levels.pop_if(|level| level.bytes_left == 0) {
                self.output.extend(level.is_in_list().then_some(b']'));
                self.output.push(b'}');
            }
            if self.is_stream && self.levels.is_empty() {
                self.output.extend(b"}\n");
            }
        }
        Ok(std::mem::take(&mut self.output).into())
    }

    fn begin_response(&mut self) -> Result<(), Mismatch> {
        let len = self.input.get(1..PREFIX_BYTES).ok_or("a prefix is cut off")?.get_u32();
        self.input.advance(PREFIX_BYTES);
        if self.is_stream {
            self.output.extend(br#"{"result":"#);
        }
        self.begin_message(self.message.clone(), len as usize)
    }

    fn begin_message(&mut self, message: MessageDescriptor, len: usize) -> Result<(), Mismatch> {
        if len > WHOLE_BYTES_MAX.min(self.input.len()) {
            self.output.push(b'{');
            self.levels.push(Level { message, bytes_left: len, last_field: None });
            return Ok(());
        }
        let mut json = serde_json::Serializer::new(&mut self.output);
        let whole = DynamicMessage::decode(message, self.input.split_to(len))?;
        Ok(whole.serialize_with_options(&mut json, &OPTIONS)?)
    }

    /// Converts the next field of the innermost level, or begins it if it is a long message.
    fn write_field(&mut self, message: &MessageDescriptor) -> Result<(), Mismatch> {
        let mut rest = &self.input[..];
        let (tag, wire_type) = decode_key(&mut rest)?;
        let (field, mut value) = (message.get_field(tag).ok_or("a field is unknown")?, rest);
        skip_field(wire_type, tag, &mut rest, DecodeContext::default())?;
        let field_bytes = self.input.len() - rest.len();
        let level = self.levels.last_mut().ok_or("a field is outside of a message")?;
        level.bytes_left =
            level.bytes_left.checked_sub(field_bytes).ok_or("a field is too long")?;

        if let (Kind::Message(inner), WireType::LengthDelimited) = (field.kind(), wire_type) {
            let len = usize::try_from(decode_varint(&mut value)?)?;
            self.input.advance(field_bytes - len);
            level.begin_value(&field, &mut self.output)?;
            return self.begin_message(inner, len);
        }
        let alone = DynamicMessage::decode(message.clone(), self.input.split_to(field_bytes))?;
        let mut alone = alone.serialize_with_options(serde_json::value::Serializer, &OPTIONS)?;
        let values = match alone.get_mut(field.name()).map(Value::take) {
            Some(Value::Array(values)) => values,
            value => value.into_iter().collect(),
        };
        for value in values {
            level.begin_value(&field, &mut self.output)?;
            serde_json::to_writer(&mut self.output, &value)?;
        }
        Ok(())
    }
}

impl Level {
    fn is_in_list(&self) -> bool {
        self.last_field.as_ref().is_some_and(FieldDescriptor::is_list)
    }

    /// Writes what stands before a value of a field. The services encode the items of a list in a row.
    fn begin_value(&mut self, field: &FieldDescriptor, out: &mut Vec<u8>) -> Result<(), Mismatch> {
        if field.is_list() && self.last_field.as_ref() == Some(field) {
            out.push(b',');
            return Ok(());
        }
        out.extend(self.is_in_list().then_some(b']'));
        out.extend(self.last_field.replace(field.clone()).map(|_| b','));
        serde_json::to_writer(&mut *out, field.name())?;
        out.push(b':');
        out.extend(field.is_list().then_some(b'['));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::gateway::from_json::from_json;
    use crate::messages::DESCRIPTORS;
    use prost_reflect::DescriptorPool;
    use serde_json::json;

    /// Returns the parts of the JSON for a stream that has `response` twice.
    fn parts(name: &str, response: &Value) -> Vec<Bytes> {
        let message =
            DescriptorPool::decode(DESCRIPTORS).unwrap().get_message_by_name(name).unwrap();
        let encoded = from_json(&message, response.to_string().as_bytes()).unwrap();
        let len = u32::try_from(encoded.len()).unwrap().to_be_bytes();
        let mut writer = JsonWriter::new(message, true);
        writer.input = [&[0], &len[..], &encoded].concat().repeat(2).into();
        std::iter::from_fn(|| (!writer.is_done()).then(|| writer.write().unwrap())).collect()
    }

    #[test]
    fn long_messages_have_the_json_of_short_ones() {
        for (value_bytes, count, part_count) in [(4, 2, 1), (400, 100, 1), (400_000, 3, 2)] {
            let value = "QUJD".repeat(value_bytes / 4);
            let pairs = vec![json!({ "key": "YQ==", "version": "2", "value": value }); count];
            let range = json!({ "response_range": { "kvs": pairs, "more": true, "count": "7" } });
            let nested =
                json!({ "response_txn": { "responses": [range, { "response_put": {} }] } });
            let txn = json!({ "header": { "revision": "3" }, "responses": [nested, range] });
            let lease = json!({ "TTL": "-1", "keys": vec![value; 2 * count] });
            for (name, response) in [("TxnResponse", txn), ("LeaseTimeToLiveResponse", lease)] {
                let parts = parts(&format!("etcdserverpb.{name}"), &response);
                assert!(parts.len() == part_count && parts.iter().all(|it| it.ends_with(b"}\n")));
                let text = String::from_utf8(parts.concat()).unwrap();
                let lines: Vec<Value> = text.lines().map(|it| it.parse().unwrap()).collect();
                assert!(lines == vec![json!({ "result": response }); 2], "{name} {value_bytes}");
            }
        }
    }
}
