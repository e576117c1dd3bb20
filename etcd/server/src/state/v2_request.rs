//! The requests of etcd's old API, in which etcd 3.4 and 3.5 write versions and attributes.

use super::request::{ClusterMemberAttrSetRequest, ClusterVersionSetRequest, Operation};
use super::unsupported::{Unsupported, check_version};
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
    /// Go's strings need not be UTF-8.
    #[prost(bytes = "vec", tag = "3")]
    path: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    value: Vec<u8>,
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
        Some(Self { id: 0, method: PUT.to_owned(), path: path.into(), value: value.into() })
    }

    /// Decodes the data of an entry if it has the old format.
    pub(super) fn read(data: &[u8]) -> Option<Self> {
        // The first byte is the protobuf tag of the id. So a new request is not decoded twice.
        const ID: u8 = 1 << 3;
        let request = data.starts_with(&[ID]).then(|| Self::decode(data))?;
        // In a new request, field 2 is a whole old request instead of a word.
        let is_word =
            |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_uppercase());
        request.ok().filter(|request| is_word(&request.method))
    }

    /// Returns the operation, or `None` if the request changes nothing. This member has no keys of the old API.
    pub(super) fn operation(self) -> Result<Option<Operation>, Unsupported> {
        let path = String::from_utf8_lossy(&self.path);
        let member = path.strip_prefix(MEMBERS).and_then(|rest| rest.strip_suffix(ATTRIBUTES));
        let value = String::from_utf8_lossy(&self.value);
        let operation = match (self.method.as_str(), member) {
            // Without keys, there is none to delete or to expire.
            ("QGET" | "SYNC" | "DELETE", _) => return Ok(None),
            (PUT, Some(id)) => {
                let MemberId(member_id) = id.parse().map_err(|_| Unsupported::Malformed)?;
                let attributes =
                    serde_json::from_str(&value).map_err(|_| Unsupported::Malformed)?;
                Operation::MemberAttributes(ClusterMemberAttrSetRequest { member_id, attributes })
            }
            (PUT, None) if path == VERSION => {
                check_version(&self.value)?;
                Operation::ClusterVersion(ClusterVersionSetRequest { version: value.into_owned() })
            }
            (PUT | "POST", _) => return Err(Unsupported::V2),
            _ => return Err(Unsupported::Malformed),
        };
        Ok(Some(operation))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::entry::{Meaning, read};

    #[test]
    fn reads_and_writes_the_old_format() {
        for data in [
            &b"\x08\x07\x12\x03PUT\x1a\x0a/0/version\x22\x053.4.0"[..],
            b"\x08\x07\x12\x03PUT\x1a\x18/0/members/1f/attributes\x22\x1f{\"name\":\"a\",\"clientURLs\":[\"b\"]}",
        ] {
            let Ok(Meaning::Operation(id, operation)) = read(&data.into(), 1) else { panic!() };
            assert_eq!(V2Request { id, ..V2Request::new(&operation).unwrap() }.encode_to_vec(), data);
        }
    }

    #[test]
    fn an_old_value_is_never_taken_for_a_new_put() {
        // Field 4 is the value in the old format, and a `PutRequest` in the new one.
        let data = &b"\x08\x07\x12\x03PUT\x1a\x04/1/a\x22\x03\x0a\x01k"[..];
        assert_eq!(read(&data.into(), 1), Err(Unsupported::V2));
    }

    #[test]
    fn refuses_only_requests_that_add_keys() {
        for method in ["QGET", "SYNC", "DELETE", "PUT", "POST"] {
            let (path, value) = (b"/1/\xff".into(), b"\xff".into());
            let data = V2Request { id: 7, method: method.into(), path, value }.encode_to_vec();
            let adds = method.starts_with('P');
            let expected = if adds { Err(Unsupported::V2) } else { Ok(Meaning::Nothing) };
            assert_eq!(read(&data.into(), 1), expected, "{method}");
        }
    }
}
