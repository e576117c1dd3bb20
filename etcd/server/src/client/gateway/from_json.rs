//! Converts a request from JSON to protobuf.

use crate::error::Error;
use bytes::Bytes;
use prost::Message;
use prost_reflect::{DeserializeOptions, DynamicMessage, Kind, MessageDescriptor};
use serde_json::{Deserializer, Value};

/// As in etcd, unknown fields and unknown names of enums are ignored.
const OPTIONS: DeserializeOptions = DeserializeOptions::new().deny_unknown_fields(false);

/// How much of a parser's error is returned. It may quote a whole value.
const CAUSE_CHARS_MAX: usize = 200;

/// A float has all integers up to this size.
const EXACT_MAX: f64 = (1_u64 << 53) as f64;

/// Converts one object. `serde_json` limits its depth to 128.
pub(crate) fn from_json(message: &MessageDescriptor, text: &[u8]) -> Result<Bytes, Error> {
    let mut json = Deserializer::from_slice(text);
    let request = DynamicMessage::deserialize_with_options(message.clone(), &mut json, &OPTIONS);
    let request = request.or_else(|error| {
        let retried = serde_json::from_slice(text).and_then(|mut json| {
            normalize(&Kind::Message(message.clone()), &mut json);
            DynamicMessage::deserialize_with_options(message.clone(), json, &OPTIONS)
        });
        // Only the first error has a line and a column.
        retried.map_err(|_| error.to_string())
    });
    request.map(|request| request.encode_to_vec().into()).map_err(|cause| {
        let cause: String = cause.chars().take(CAUSE_CHARS_MAX).collect();
        Error::Malformed { cause: format!("invalid {}: {cause}", message.name()) }
    })
}

/// Rewrites what Go accepts and `prost-reflect` does not: line breaks in base64, and integers such as `"1e3"`.
fn normalize(kind: &Kind, json: &mut Value) {
    match (kind, json) {
        (_, Value::Array(items)) => items.iter_mut().for_each(|item| normalize(kind, item)),
        (Kind::Message(message), Value::Object(fields)) => {
            for (name, value) in fields {
                let field = message.get_field_by_json_name(name);
                if let Some(field) = field.or_else(|| message.get_field_by_name(name)) {
                    normalize(&field.kind(), value);
                }
            }
        }
        (Kind::Bytes, Value::String(text)) => text.retain(|it| !matches!(it, '\r' | '\n')),
        (Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64, Value::String(text)) => {
            let number = serde_json::from_str::<f64>(text).ok();
            if let Some(number) = number.filter(|it| it.fract() == 0.0 && it.abs() < EXACT_MAX) {
                *text = number.to_string();
            }
        }
        _ => {}
    }
}
