use crate::error::Error;
use crate::state::tags::*;
use crate::state::tests::{apply, fresh, open, version};
use crate::state::txn::tests::field;
use crate::state::{Operation, State, User};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost::Message;
use raftwire_mvcc::messages::TxnRequest;
use std::cell::Cell;
use std::time::Duration;
use tempfile::TempDir;

/// A state in which `ann` may write `a` to `c`, and read `b` to `d`. The authentication is on.
struct Log {
    state: State,
    index: Cell<u64>,
    dir: TempDir,
}

/// Returns a message whose fields 1, 2 and so on have these bytes.
fn message(fields: &[&[u8]]) -> Vec<u8> {
    (1..).zip(fields).flat_map(|(tag, value)| field(tag, value)).collect()
}

fn permission(kind: u8, key: &str, end: &str) -> Vec<u8> {
    [vec![8, kind], field(2, key.as_bytes()), field(3, end.as_bytes())].concat()
}

impl Log {
    fn new() -> Self {
        let (dir, state) = fresh();
        let log = Self { state, index: Cell::new(0), dir };
        assert_eq!(log.by("", ENABLE, &[]), Err(Error::NoRootUser));
        let hash = BASE64_STANDARD.encode("hash");
        for name in [&b"root"[..], b"ann"] {
            log.by("", ADD_USER, &[name, b"", b"", hash.as_bytes()]).unwrap();
            log.by("", ADD_ROLE, &[name]).unwrap();
        }
        assert_eq!(log.by("", ENABLE, &[]), Err(Error::NoRootRole));
        log.by("", GRANT_ROLE, &[b"root", b"root"]).unwrap();
        log.by("", GRANT_ROLE, &[b"ann", b"ann"]).unwrap();
        log.by("", GRANT_PERMISSION, &[b"ann", &permission(1, "a", "c")]).unwrap();
        log.by("", GRANT_PERMISSION, &[b"ann", &permission(0, "b", "d")]).unwrap();
        log.by("", ENABLE, &[]).unwrap();
        log
    }

    fn of_version(text: &str) -> Self {
        let mut log = Self::new();
        log.state.bcrypt_cost = 4;
        log.at("", 0, &version(text), true).unwrap();
        log
    }

    fn revision(&self) -> u64 {
        self.state.cluster().auth.revision
    }

    fn by(&self, user: &str, tag: u32, fields: &[&[u8]]) -> Result<(), Error> {
        let revision = if user.is_empty() { 0 } else { self.revision() };
        self.at(user, revision, &field(tag, &message(fields)), true)
    }

    fn at(&self, user: &str, revision: u64, request: &[u8], is_awaited: bool) -> Result<(), Error> {
        let header =
            [field(2, user.as_bytes()), vec![3 << 3, revision.try_into().unwrap()]].concat();
        self.index.set(self.index.get() + 1);
        let entry = [request, &field(100, &header)].concat();
        let answer = apply(&self.state, self.index.get(), &entry, is_awaited).unwrap();
        answer.map_or(Ok(()), |(_, reply)| reply.map(drop))
    }
}

#[test]
fn the_rows_are_those_of_etcd_and_survive_a_restart() {
    let Log { state, dir, .. } = Log::new();
    let value =
        |bucket, key: &'static str| state.store.value(bucket, &key.into()).unwrap().unwrap();
    assert_eq!(value("auth", "authEnabled"), b"\x01"[..]);
    assert_eq!(value("auth", "authRevision"), 9_u64.to_be_bytes()[..]);
    assert_eq!(value("authUsers", "ann"), b"\x0a\x03ann\x12\x04hash\x1a\x03ann\x22\x00"[..]);
    let role = b"\x0a\x03ann\x12\x08\x08\x01\x12\x01a\x1a\x01c\x12\x06\x12\x01b\x1a\x01d";
    assert_eq!(value("authRoles", "ann"), role[..]);
    let cluster = state.cluster();
    state.store.commit().unwrap();
    drop(state);
    assert_eq!(open(dir.path()).cluster(), cluster);
}

#[test]
fn a_refused_change_leaves_the_revision() {
    let (log, long) = (Log::new(), [b'a'; 40_000]);
    for (user, tag, fields, error) in [
        ("", ADD_ROLE, &[&b"new"[..]][..], Error::UserEmpty),
        ("ann", DISABLE, &[], Error::PermissionDenied),
        ("nobody", ADD_ROLE, &[b"new"], Error::UserNotFound),
        ("root", ADD_USER, &[b""], Error::UserEmpty),
        ("root", ADD_USER, &[b"ann"], Error::UserExists),
        ("root", ADD_USER, &[&long], Error::NameTooLong { max: 32_768 }),
        ("root", ADD_USER, &[b"new", b"", b"", b"not base64"], Error::NoPasswordUser),
        ("root", DELETE_USER, &[b"root"], Error::InvalidAuthChange),
        ("root", CHANGE_PASSWORD, &[b"nobody"], Error::UserNotFound),
        ("root", GRANT_ROLE, &[b"ann", b"none"], Error::RoleNotFound),
        ("root", REVOKE_ROLE, &[b"root", b"root"], Error::InvalidAuthChange),
        ("root", REVOKE_ROLE, &[b"ann", b"root"], Error::RoleNotGranted),
        ("root", ADD_ROLE, &[b""], Error::RoleEmpty),
        ("root", ADD_ROLE, &[b"ann"], Error::RoleExists),
        ("root", DELETE_ROLE, &[b"root"], Error::InvalidAuthChange),
        ("root", GRANT_PERMISSION, &[b"ann"], Error::PermissionNotGiven),
        ("root", GRANT_PERMISSION, &[b"ann", &permission(0, "b", "a")], Error::InvalidAuthChange),
        ("root", REVOKE_PERMISSION, &[b"ann", b"a", b"d"], Error::PermissionNotGranted),
    ] {
        assert_eq!(log.by(user, tag, fields), Err(error), "{tag}");
    }
    log.by("root", GRANT_ROLE, &[b"ann", b"ann"]).unwrap();
    log.by("root", ENABLE, &[]).unwrap();
    assert_eq!(log.revision(), 9);
}

#[test]
fn each_member_checks_an_entry_whether_or_not_its_client_waits() {
    let put = |key: &str, more: &[u8]| [&field(1, key.as_bytes()), more].concat();
    let (previous, leased) = (b"\x20\x01", b"\x18\x07");
    let success = field(2, &field(2, &put("a", b"")));
    let nested =
        |op: Vec<u8>| field(6, &[&success[..], &field(3, &field(4, &field(3, &op)))].concat());
    for is_awaited in [true, false] {
        let log = Log::new();
        log.at("root", 9, &field(8, b"\x08\x64\x10\x07"), true).unwrap();
        log.at("root", 9, &field(4, &put("z", leased)), true).unwrap();
        for (user, revision, request, error) in [
            ("", 0, field(4, &put("a", b"")), Error::UserEmpty),
            ("ann", 8, field(4, &put("a", b"")), Error::OldAuthRevision),
            ("ann", 9, field(4, &put("c", b"")), Error::PermissionDenied),
            ("ann", 9, field(4, &put("a", previous)), Error::PermissionDenied),
            ("ann", 9, field(4, &put("a", leased)), Error::PermissionDenied),
            ("ann", 9, field(5, &message(&[b"a", b"\0"])), Error::PermissionDenied),
            ("ann", 9, field(9, b"\x08\x07"), Error::PermissionDenied),
            ("ann", 9, nested(field(1, &message(&[b"b", b"e"]))), Error::PermissionDenied),
        ] {
            let expected = if is_awaited { Err(error) } else { Ok(()) };
            assert_eq!(log.at(user, revision, &request, is_awaited), expected, "{request:?}");
            assert_eq!(log.state.store.revision(), 2, "{request:?}");
        }
        log.at("ann", 9, &field(4, &put("b", previous)), is_awaited).unwrap();
        log.at("ann", 9, &nested(field(1, &message(&[b"b", b"d"]))), is_awaited).unwrap();
        assert_eq!(log.state.store.revision(), 4);
    }
}

#[test]
fn a_deleted_role_takes_its_rights_along() {
    let log = Log::new();
    log.by("root", DELETE_ROLE, &[b"ann"]).unwrap();
    log.by("root", ADD_ROLE, &[b"ann"]).unwrap();
    log.by("root", GRANT_PERMISSION, &[b"ann", &permission(2, "a", "\0")]).unwrap();
    assert_eq!(log.by("ann", 4, &[b"a"]), Err(Error::PermissionDenied));
}

#[test]
fn a_token_ends_with_the_password_the_user_or_the_authentication() {
    for (tag, name) in [(CHANGE_PASSWORD, "ann"), (DELETE_USER, "ann"), (DISABLE, "")] {
        let log = Log::new();
        log.by("", LOG_IN, &[b"ann", b"", b"abcdefghijklmnop"]).unwrap();
        let token = format!("abcdefghijklmnop.{}", log.index.get());
        let user = || log.state.tokens().user(token.as_bytes(), Duration::ZERO);
        log.by("root", ADD_ROLE, &[b"other"]).unwrap();
        assert_eq!(user(), Some("ann".into()));
        log.by("root", tag, &[name.as_bytes()]).unwrap();
        assert_eq!(user(), None);
    }
}

#[test]
fn hashes_the_plain_password_of_an_old_member() {
    let mut log = Log::new();
    log.state.bcrypt_cost = 4;
    log.by("root", CHANGE_PASSWORD, &[b"ann", b"secret"]).unwrap();
    let hash = log.state.cluster().auth.user(b"ann").unwrap().password.clone();
    assert!(hash.starts_with(b"$2a$04$"));
    assert!(bcrypt::verify("secret", str::from_utf8(&hash).unwrap()).unwrap());
}

#[test]
fn the_first_snapshot_has_the_revision() {
    let dir = tempfile::tempdir().unwrap();
    let snapshot = open(dir.path()).store.freeze().snapshot().unwrap();
    let revision = snapshot.bucket(b"auth").unwrap().unwrap().get(b"authRevision").unwrap();
    assert_eq!(revision.unwrap(), 1_u64.to_be_bytes()[..]);
}

#[test]
fn a_hash_may_have_each_form_of_base64_that_go_reads() {
    let log = Log::new();
    for (text, hash) in [("YWJj\r\nZA==\n", "abcd"), ("YR==", "a")] {
        log.by("root", CHANGE_PASSWORD, &[b"ann", b"", text.as_bytes()]).unwrap();
        assert_eq!(log.state.cluster().auth.user(b"ann").unwrap().password, hash);
    }
    assert_eq!(log.by("root", CHANGE_PASSWORD, &[b"ann", b"", b"YQ"]), Err(Error::NoPasswordUser));
}

#[test]
fn etcd_3_4_checks_only_the_outer_keys_of_an_entry_and_the_member_proposes_no_such_entry() {
    let put = |key: &[u8], more: &[u8]| field(2, &field(2, &[&field(1, key), more].concat()));
    let (previous, leased) = (b"\x20\x01", b"\x18\x07");
    let ann = User { name: "ann".into(), auth_revision: 9 };
    for (text, applied) in [("3.4.0", Ok(())), ("3.5.0", Err(Error::PermissionDenied))] {
        let log = Log::of_version(text);
        log.at("root", 9, &field(8, b"\x08\x64\x10\x07"), true).unwrap();
        log.at("root", 9, &field(6, &put(b"z", leased)), true).unwrap();
        for txn in [field(2, &field(4, &put(b"y", b""))), put(b"a", previous), put(b"a", leased)] {
            assert_eq!(log.at("ann", 9, &field(6, &txn), true), applied, "{text}: {txn:?}");
            let operation = Operation::Txn(TxnRequest::decode(&*txn).unwrap());
            let proposed = log.state.check_proposal(&operation, Some(&ann));
            assert_eq!(proposed, Err(Error::PermissionDenied), "{text}: {txn:?}");
        }
        let outer = log.at("ann", 9, &field(6, &put(b"y", b"")), true);
        assert_eq!(outer, Err(Error::PermissionDenied), "{text}");
        // The revision of the users has changed since this entry was proposed.
        let revoked = log.at("root", 8, &field(9, b"\x08\x07"), true);
        assert_eq!(revoked.is_err(), text == "3.4.0");
    }
}

#[test]
fn an_entry_is_refused_by_the_rules_of_the_patch_release() {
    let put = |key: &[u8], more: &[u8]| field(2, &field(2, &[&field(1, key), more].concat()));
    let nested = |key| field(6, &field(2, &field(4, &put(key, b""))));
    let no_keys = field(GRANT_PERMISSION, &message(&[b"ann", &permission(2, "z", "y")]));
    let previous = field(6, &put(b"a", b"\x20\x01"));
    // The user, the request, whether NOSPACE is raised, and releases that apply and that refuse the request.
    for (user, request, is_full, applying, refusing) in [
        ("ann", nested(b"y"), false, "3.4.41 3.5.27 3.6.8", "3.4.42 3.5.28 3.6.9 3.7.0"),
        ("ann", previous, false, "3.4.43 3.5.29 3.6.10", "3.4.44 3.5.30 3.6.11"),
        ("ann", nested(b"a"), true, "3.4.45 3.5.32 3.6.13 3.7.0", "3.5.33 3.6.14 3.7.1"),
        ("ann", field(5, &field(1, b"z")), true, "3.4.45 3.5.35", "3.5.36 3.6.0"),
        ("root", no_keys, false, "3.4.24 3.5.7", "3.4.25 3.5.8 3.6.0"),
    ] {
        for release in applying.split(' ').chain(refusing.split(' ')) {
            let patch = crate::state::Patch::parse(release).unwrap();
            let log = Log::of_version(&patch.version.to_string());
            log.state.set_patch(Some(patch));
            if is_full {
                log.at("root", 9, &field(10, b"\x08\x01\x18\x01"), true).unwrap();
            }
            let applies = applying.split(' ').any(|it| it == release);
            assert_eq!(log.at(user, 9, &request, true).is_ok(), applies, "{release}: {request:?}");
        }
    }
}

#[test]
fn a_request_that_looks_at_each_key_of_a_large_lease_is_slow() {
    let log = Log::new();
    let by =
        |user: &str, request: Vec<u8>| [request, field(100, &field(2, user.as_bytes()))].concat();
    let (put, revoke) = (field(4, b"\x0a\x01a\x18\x07"), field(9, b"\x08\x07"));
    let requests = [by("root", put.clone()), by("ann", put), by("root", revoke)];
    assert_eq!(requests.each_ref().map(|it| log.state.is_slow(it)), [false; 3]);
    log.at("root", 9, &field(8, b"\x08\x64\x10\x07"), true).unwrap();
    for key in 0..5000 {
        let (key, lease) = (key.to_string().into(), 7);
        let put = raftwire_mvcc::messages::PutRequest { key, lease, ..Default::default() };
        log.state.store.put(&put).unwrap();
    }
    assert_eq!(requests.map(|it| log.state.is_slow(&it)), [false, true, true]);
}

#[test]
fn etcd_3_4_checks_no_rights_under_an_alarm() {
    for (text, expected) in [("3.4.0", Ok(())), ("3.5.0", Err(Error::PermissionDenied))] {
        let log = Log::of_version(text);
        log.at("root", 9, &field(10, b"\x08\x01\x18\x01"), true).unwrap();
        assert_eq!(log.by("ann", 5, &[b"z"]), expected, "{text}");
        assert_eq!(log.by("ann", ADD_ROLE, &[b"new"]), expected, "{text}");
        log.at("root", 9, &field(10, b"\x08\x02\x18\x01"), true).unwrap();
        assert_eq!(log.by("ann", 5, &[b"z"]), Err(Error::PermissionDenied), "{text}");
    }
}

#[test]
fn etcd_3_4_stores_each_password_and_each_permission() {
    for (text, is_stored) in [("3.4.0", true), ("3.5.0", false)] {
        let log = Log::of_version(text);
        log.by("root", CHANGE_PASSWORD, &[b"ann", b""]).unwrap();
        log.by("root", ADD_USER, &[b"certified", b"", b"\x08\x01"]).unwrap();
        log.by("root", CHANGE_PASSWORD, &[b"certified", b"secret"]).unwrap();
        for name in [&b"ann"[..], b"certified"] {
            let hash = log.state.cluster().auth.user(name).unwrap().password.clone();
            assert_eq!(hash.starts_with(b"$2a$04$"), is_stored, "{text}");
        }
        let granted = log.by("root", GRANT_PERMISSION, &[b"ann", &permission(2, "z", "y")]);
        assert_eq!(granted.is_ok(), is_stored, "{text}");
        assert_eq!(log.by("ann", 4, &[b"z"]), Err(Error::PermissionDenied), "{text}");
    }
}

#[test]
fn a_range_that_runs_backwards_needs_a_permission_that_etcd_finds() {
    let log = Log::new();
    log.by("root", GRANT_PERMISSION, &[b"ann", &permission(1, "x", "z")]).unwrap();
    assert_eq!(log.by("ann", 5, &[b"y", b"b"]), Ok(()));
    assert_eq!(log.by("ann", 5, &[b"y", b"a"]), Err(Error::PermissionDenied));
}

#[test]
fn before_3_7_a_member_without_the_client_needs_no_right_for_an_outer_range() {
    let txn = [field(2, &field(1, &field(1, b"z"))), field(2, &field(2, &field(1, b"a")))].concat();
    for (text, revision) in [("3.6.0", 2), ("3.7.0", 1)] {
        let log = Log::of_version(text);
        assert_eq!(log.at("ann", 9, &field(6, &txn), true), Err(Error::PermissionDenied));
        log.at("ann", 9, &field(6, &txn), false).unwrap();
        assert_eq!(log.state.store.revision(), revision, "{text}");
    }
}
