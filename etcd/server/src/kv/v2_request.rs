//! The requests of etcd's old API, in which etcd 3.4 and 3.5 write versions and attributes.

use super::request::{ClusterMemberAttrSetRequest, ClusterVersionSetRequest, Operation};
use prost::Message;
use raftwire::MemberId;

const PUT: &str = "PUT";
const VERSION: &str = "/0/version";
const MEMBERS: &str = "/0/members/";
const ATTRIBUTES: &str = "/attributes";

/// The data of a log entry in the old format.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct V2Request {
    #[prost(uint64, tag = "1")]
    pub(crate) id: u64,
    #[prost(string, tag = "2")]
    method: String,
    #[prost(string, tag = "3")]
    path: String,
    #[prost(string, tag = "4")]
    value: String,
}

impl V2Request {
    /// Returns the old form of an operation, if it has one.
    pub(crate) fn new(operation: &Operation) -> Option<Self> {
        let (path, value) = match operation {
            Operation::ClusterVersion(set) => (VERSION.to_owned(), set.version.clone()),
            Operation::MemberAttributes(set) => {
                let path = format!("{MEMBERS}{}{ATTRIBUTES}", MemberId(set.member_id));
                (path, serde_json::to_string(set.attributes.as_ref()?).ok()?)
            }
            _ => return None,
        };
        Some(Self { id: 0, method: PUT.to_owned(), path, value })
    }

    /// Decodes the data of an entry if it has the old format.
    pub(super) fn read(data: &[u8]) -> Option<Self> {
        // The first byte is the protobuf tag of the id. So a new request is not decoded twice.
        const ID: u8 = 1 << 3;
        let request = data.starts_with(&[ID]).then(|| Self::decode(data))?;
        request.ok().filter(|request| !request.method.is_empty())
    }

    /// Returns the operation. Requests for the keys of the old API have none.
    pub(super) fn operation(self) -> Option<Operation> {
        if self.method != PUT {
            return None;
        }
        if self.path == VERSION {
            return Some(Operation::ClusterVersion(ClusterVersionSetRequest {
                version: self.value,
            }));
        }
        let id = self.path.strip_prefix(MEMBERS)?.strip_suffix(ATTRIBUTES)?;
        let MemberId(member_id) = id.parse().ok()?;
        let attributes = Some(serde_json::from_str(&self.value).ok()?);
        Some(Operation::MemberAttributes(ClusterMemberAttrSetRequest { member_id, attributes }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::request::decode;

    #[test]
    fn reads_and_writes_the_old_format() {
        for data in [
            &b"\x08\x07\x12\x03PUT\x1a\x0a/0/version\x22\x053.4.0"[..],
            b"\x08\x07\x12\x03PUT\x1a\x18/0/members/1f/attributes\x22\x1f{\"name\":\"a\",\"clientURLs\":[\"b\"]}",
        ] {
            let (id, operation) = decode(&data.into()).unwrap();
            assert_eq!(V2Request { id, ..V2Request::new(&operation).unwrap() }.encode_to_vec(), data);
        }
    }

    #[test]
    fn an_old_value_is_never_taken_for_a_new_put() {
        // Field 4 is the value in the old format, and a `PutRequest` in the new one.
        let data = &b"\x08\x07\x12\x03PUT\x1a\x04/1/a\x22\x03\x0a\x01k"[..];
        assert_eq!(decode(&data.into()), None);
    }
}
