//! The JSON of requests, responses and errors. The real etcd must give the same answers.

use super::streams::check_websocket;
use super::web::{Web, start};
use prost_reflect::DescriptorPool;
use raftwire_memberkit::{ETCD_TIMING, Program, Site};
use serde_json::{Value, json};

/// A request, its body, the status, and the response without its headers. A number stands for an error with that code.
#[rustfmt::skip]
const TALK: &[(&str, &str, u16, &str)] = &[
    ("POST /v3/kv/put", r#"{"key":"YQ==","value":"+/8="}"#, 200, "{}"),
    // The other alphabet, no padding, both spellings, unknown fields, null, and text after the request.
    ("POST /v3beta/kv/put", r#" {"key":"Yg","value":"-_8","prevKv":true,"x":[{"}":"\"{"}],"lease":null} '"#, 200, "{}"),
    ("POST /v3/kv/put", r#"{"key":"Yw==","value":"QUJD\nQUJD\n"}"#, 200, "{}"),
    ("POST /v3/kv/put", r#"{"key":"YQ==","prev_kv":true}"#, 200,
        r#"{"prev_kv":{"key":"YQ==","create_revision":"2","mod_revision":"2","version":"1","value":"+/8="}}"#),
    ("POST /v3/kv/range", r#"{"key":"YQ==","rangeEnd":"AA==","limit":1,"sort_order":"DESCEND","sort_target":0}"#, 200,
        r#"{"kvs":[{"key":"Yw==","create_revision":"4","mod_revision":"4","version":"1","value":"QUJDQUJD"}],
            "more":true,"count":"3"}"#),
    ("POST /v3/kv/range", r#"{"key":"Yg==","revision":"3e0","limit":2.0,"sort_order":"SIDEWAYS"}"#, 200,
        r#"{"kvs":[{"key":"Yg==","create_revision":"3","mod_revision":"3","version":"1","value":"+/8="}],"count":"1"}"#),
    // A condition on zero has a field of a oneof with its default.
    ("POST /v3/kv/txn", r#"{"compare":[{"key":"eg==","target":"CREATE","createRevision":"0"}],
        "success":[{"requestPut":{"key":"eg=="}},{"request_txn":{"success":[{"request_delete_range":{"key":"Yg=="}}]}}]}"#, 200,
        r#"{"succeeded":true,"responses":[{"response_put":{}},
            {"response_txn":{"succeeded":true,"responses":[{"response_delete_range":{"deleted":"1"}}]}}]}"#),
    ("POST /v3/lease/grant", r#"{"ID":9223372036854775807,"TTL":"600"}"#, 200, r#"{"ID":"9223372036854775807","TTL":"600"}"#),
    ("POST /v3/kv/lease/leases", "", 200, r#"{"leases":[{"ID":"9223372036854775807"}]}"#),
    ("POST /v3/lease/keepalive", r#"{"ID":"9223372036854775807"}"#, 200, r#"{"result":{"ID":"9223372036854775807","TTL":"600"}}"#),
    ("POST /v3/lease/timetolive", r#"{"ID":5}"#, 200, r#"{"ID":"5","TTL":"-1"}"#),
    ("POST /v3/maintenance/alarm", r#"{"action":"GET"}"#, 200, "{}"),
    ("POST /v3/kv/put", "", 400, r#"{"code":3,"message":"etcdserver: key is not provided"}"#),
    ("POST /v3/lease/revoke", r#"{"ID":5}"#, 404, r#"{"code":5,"message":"etcdserver: requested lease not found"}"#),
    ("POST /v3/kv/range", r#"{"key":"YQ==","revision":99}"#, 400,
        r#"{"code":11,"message":"etcdserver: mvcc: required revision is a future revision"}"#),
    ("POST /v3/election/resign", "{}", 500, r#"{"code":2,"message":"\"leader\" field must be provided"}"#),
    ("POST /v3/kv/wings", "{}", 404, r#"{"code":5,"message":"Not Found"}"#),
    ("GET /v3/kv/range", "", 501, r#"{"code":12,"message":"Method Not Allowed"}"#),
    ("POST /v3/kv/put", r#"{"key":"YQ==""#, 400, r#"{"code":3,"message":"unexpected EOF"}"#),
    ("POST /v3/kv/put", r#"{"key":"a b!"}"#, 400, "3"),
    ("POST /v3/kv/put", r#"{"key":1}"#, 400, "3"),
    ("POST /v3/kv/put", r#"{"key":"YQ==","prev_kv":"true"}"#, 400, "3"),
    ("POST /v3/kv/put", r#"{"key":"YQ==","lease":"1.5"}"#, 400, "3"),
    ("POST /v3/kv/put", r#"{"key":"YQ==","lease":"9223372036854775808"}"#, 400, "3"),
    ("POST /v3/kv/put", r#"{"key":"YQ==",}"#, 400, "3"),
    ("POST /v3/kv/put", "key=a", 400, "3"),
    ("POST /v3/kv/put", "null", 400, "3"),
    ("POST /v3/kv/txn", r#"{"compare":[{"key":"YQ==","version":1,"value":"YQ=="}]}"#, 400, "3"),
    ("POST /v3/election/observe", "[]", 400, "3"),
];

/// Removes the headers, whose ids differ between members.
fn without_headers(json: Value) -> Value {
    match json {
        Value::Object(fields) => {
            let others = fields.into_iter().filter(|(name, _)| name != "header");
            others.map(|(name, value)| (name, without_headers(value))).collect()
        }
        Value::Array(items) => items.into_iter().map(without_headers).collect(),
        other => other,
    }
}

fn check_talk(web: &Web) {
    for (line, body, status, expected) in TALK {
        let response = web.ask(line, &[], body);
        assert_eq!(response.headers()["content-type"], "application/json");
        let [expected, json] = [*expected, response.body()].map(|it| it.parse::<Value>().unwrap());
        let found = if expected.is_number() { json["code"].clone() } else { without_headers(json) };
        assert_eq!((response.status().as_u16(), found), (*status, expected), "{line} {body}");
    }
    let header = &web.post("kv/range", r#"{"key":"YQ=="}"#).1["header"];
    assert_eq!(header["revision"], "6");
    assert!(header["member_id"].as_str().unwrap().parse::<u64>().is_ok());
    let lock = r#"{"name":"bA==","lease":"9223372036854775807"}"#;
    assert_eq!(web.post("lock/lock", lock).0, 200);
    if !web.is_http2 {
        let late = web.ask("POST /v3/lock/lock", &[("grpc-timeout", "20m")], r#"{"name":"bA=="}"#);
        assert_eq!(late.status(), 504);
    }
}

#[test]
fn requests_and_responses_have_the_json_of_etcd() {
    for version in 0..2 {
        let (_site, webs) = start(&[]);
        check_talk(&webs[version]);
    }
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn etcd_gives_the_same_answers() {
    let [site] = Site::founders(["a"], &ETCD_TIMING);
    site.serve(Program::Etcd("3.7"));
    let web = Web::of(&site);
    check_talk(&web);
    check_websocket(&web);
}

#[test]
fn the_descriptors_have_no_field_that_the_gateway_would_garble() {
    let pool = DescriptorPool::decode(raftwire_etcd::messages::DESCRIPTORS).unwrap();
    let messages = pool.all_messages().filter(|it| it.package_name() != "grpc.health.v1");
    // A long message is written field by field, which would repeat the name of a map.
    assert!(messages.into_iter().all(|message| message.fields().all(|field| !field.is_map())));
}

#[test]
fn long_requests_and_responses_pass_and_too_long_ones_are_refused() {
    let (_site, webs) = start(&["--max-request-bytes=400000"]);
    let value = "QUJD".repeat(100_000);
    for key in ["YTAx", "YTAy", "YTAz", "YTA0", "YTA1", "YTA2", "YTA3", "YTA4"] {
        let put = format!(r#"{{"key":"{key}","value":"{value}"}}"#);
        assert_eq!(webs[usize::from(key < "YTAz")].post("kv/put", &put).0, 200);
    }
    for web in &webs {
        let (status, range) = web.post("kv/range", r#"{"key":"YQ==","range_end":"Yg=="}"#);
        assert_eq!((status, &range["count"]), (200, &json!("8")));
        let pairs = range["kvs"].as_array().unwrap();
        assert_eq!(pairs.iter().filter(|pair| pair["value"] == value).count(), 8);

        let nested = r#"{"success":[{"request_txn":"#.repeat(1000) + "{}" + &"}]}".repeat(1000);
        for (route, body, status, text) in [
            ("kv/put", format!(r#"{{"key":"{}"}}"#, value.repeat(2)), 400, "request is too large"),
            ("kv/put", format!(r#"{{"key":"{}"}}"#, value.repeat(5)), 429, "larger than max"),
            ("kv/txn", format!(r#"{{"success":[{}{{}}]}}"#, "{},".repeat(40_000)), 400, "fields"),
            ("kv/txn", nested, 400, "recursion limit"),
            ("kv/put", format!(r#"{{"lease":"{}"}}"#, "x".repeat(3000)), 400, "invalid PutRequest"),
        ] {
            let (found, error) = web.post(route, &body);
            assert!(found == status && error.to_string().contains(text), "{found} {error}");
        }
    }
}
