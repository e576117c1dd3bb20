//! The requests of the v2 API in the log. etcd 3.4 and 3.5 write versions and attributes in this form too.

use super::go_json;
use super::request::{ClusterMemberAttrSetRequest, ClusterVersionSetRequest, Operation};
use super::unsupported::{Unsupported, check_version};
use super::v2_members::{ATTRIBUTES, MEMBERS, VERSION, member_path};
use super::wire::{fields, last_number};
use bytes::Bytes;
use prost::Message;
use raftwire::MemberId;
use raftwire_v2::{Method, Request, path};

/// Returns the old form of an operation, if it has one.
pub(crate) fn old_form(operation: &Operation) -> Option<Request> {
    Some(match operation {
        Operation::ClusterVersion(set) => Request::put(VERSION, set.version.clone()),
        Operation::MemberAttributes(set) => {
            let attributes = go_json(&set.attributes.clone().unwrap_or_default());
            Request::put(member_path(MemberId(set.member_id), ATTRIBUTES), attributes)
        }
        _ => return None,
    })
}

/// Decodes the data of an entry if it has the old format.
pub(super) fn read(data: &Bytes) -> Option<Request> {
    // The first byte is the protobuf tag of the id. So a new request is not decoded twice.
    const ID: u8 = 1 << 3;
    let request = data.starts_with(&[ID]).then(|| Request::decode(data.clone()))?;
    // In a new request, field 2 is a whole old request instead of a word.
    let is_word = |text: &[u8]| !text.is_empty() && text.iter().all(u8::is_ascii_uppercase);
    request.ok().filter(|request| is_word(&request.word))
}

/// Returns whether an entry in the old format may remove many keys, or check the rights of all watchers.
pub(super) fn is_slow(data: &[u8]) -> bool {
    // The method follows the id.
    let word = fields(data).flatten().nth(1).and_then(|field| field.bytes);
    let is = |method: Method| word == Some(method.word().as_bytes());
    let path = fields(data).flatten().nth(2).and_then(|field| field.bytes);
    let is_about_users = path.is_some_and(|path| path.starts_with(raftwire_v2::AUTH.as_bytes()));
    is(Method::Sync) || is_about_users || (is(Method::Delete) && last_number(data, 12) != Ok(0))
}

/// Returns whether etcd takes a request for the attributes of a member.
///
/// etcd looks for `/0/members/ID/attributes` anywhere in the path, also in the key of a client.
pub(crate) fn sets_attributes(request: &Request) -> bool {
    let follows_id = |rest: &[u8]| {
        let digits = rest.iter().take_while(|byte| byte.is_ascii_hexdigit()).count();
        let name = rest[digits..].strip_prefix(b"/");
        (1..=16).contains(&digits) && name.is_some_and(|it| it.starts_with(ATTRIBUTES.as_bytes()))
    };
    let mut rests = (0..request.path.len()).map(|at| &request.path[at..]);
    let names_member =
        |rest: &[u8]| rest.strip_prefix(MEMBERS.as_bytes())?.strip_prefix(b"/").map(follows_id);
    request.is_set() && rests.any(|rest| names_member(rest) == Some(true))
}

/// Returns the operation that a request stands for, or `None` if it concerns only the v2 store.
pub(super) fn operation(request: &Request) -> Result<Option<Operation>, Unsupported> {
    request.method().ok_or(Unsupported::Malformed)?;
    let value = || String::from_utf8_lossy(&request.value);
    if sets_attributes(request) {
        let path = String::from_utf8_lossy(&request.path);
        let id = path.rsplit('/').nth(1).and_then(|id| id.parse().ok());
        let MemberId(member_id) = id.ok_or(Unsupported::Malformed)?;
        let attributes = serde_json::from_str(&value()).map_err(|_| Unsupported::Malformed)?;
        let set = ClusterMemberAttrSetRequest { member_id, attributes };
        return Ok(Some(Operation::MemberAttributes(set)));
    }
    if request.is_set() && request.path == VERSION {
        check_version(&request.value)?;
        let set = ClusterVersionSetRequest { version: value().into_owned() };
        return Ok(Some(Operation::ClusterVersion(set)));
    }
    match path::levels(&request.path) {
        levels if levels > path::LEVELS_MAX && request.may_create() => {
            Err(Unsupported::KeyDepth(levels))
        }
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::entry::{LoggedRequest, read};

    #[test]
    fn reads_and_writes_the_old_format() {
        let empty_fields =
            b"\x28\0\x32\0\x38\0\x48\0\x50\0\x58\0\x60\0\x68\0\x70\0\x78\0\x80\x01\0";
        for data in [
            &b"\x08\x07\x12\x03PUT\x1a\x0a/0/version\x22\x053.4.0"[..],
            b"\x08\x07\x12\x03PUT\x1a\x18/0/members/1f/attributes\x22\x1f{\"name\":\"a\",\"clientURLs\":[\"b\"]}",
        ] {
            let Ok((id, LoggedRequest::Operation(operation))) = read(&data.into(), 1) else { panic!() };
            let written = Request { id, ..old_form(&operation).unwrap() }.encode_to_vec();
            assert_eq!(written, [data, empty_fields].concat());
        }
    }

    #[test]
    fn an_old_value_is_never_taken_for_a_new_put() {
        // Field 4 is the value in the old format, and a `PutRequest` in the new one.
        let data = &b"\x08\x07\x12\x03PUT\x1a\x04/1/a\x22\x03\x0a\x01k"[..];
        let expected = Request { id: 7, ..Request::put("/1/a", "\x0a\x01k") };
        assert_eq!(read(&data.into(), 1), Ok((7, LoggedRequest::V2(Box::new(expected)))));
    }

    #[test]
    fn refuses_only_a_new_key_that_is_too_deep() {
        for method in [Method::QuorumGet, Method::Sync, Method::Delete, Method::Put, Method::Post] {
            for levels in [path::LEVELS_MAX, path::LEVELS_MAX + 1] {
                let request = Request::new(method, b"/\xff".repeat(levels));
                let is_refused = method.word().starts_with('P') && levels > path::LEVELS_MAX;
                let meaning = read(&request.encode_to_vec().into(), 1);
                assert_eq!(meaning.err(), is_refused.then_some(Unsupported::KeyDepth(levels)));
            }
        }
    }
}
