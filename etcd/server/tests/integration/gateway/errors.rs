//! Errors have the form of the cluster's version.

use super::streams::{connect, exchange};
use super::web::{Web, start};
use crate::interop::beside_etcd;
use raftwire_memberkit::until_true;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const NO_LEASE: (&str, &str) = ("lease/revoke", r#"{"ID":7}"#);

/// Returns the status and the body of each request that has no method.
fn without_method(web: &Web) -> [(u16, String); 2] {
    ["POST /v3/kv/nothing", "GET /v3/kv/range"].map(|line| {
        let response = web.ask(line, &[], "");
        (response.status().as_u16(), response.into_body())
    })
}

/// Returns the error of a stream whose token is invalid. The authentication must be on.
fn of_stream(web: &Web) -> (u16, Value) {
    let fields = [("grpc-metadata-token", "nothing")];
    let response = web.ask("POST /v3/maintenance/snapshot", &fields, "{}");
    (response.status().as_u16(), response.body().parse().unwrap())
}

/// Adds the user `root`, and turns the authentication on.
pub(crate) fn add_root(web: &Web, password: &str) {
    for (route, body) in [
        ("user/add", &*json!({ "name": "root", "password": password }).to_string()),
        ("role/add", r#"{"name":"root"}"#),
        ("user/grant", r#"{"user":"root","role":"root"}"#),
        ("enable", ""),
    ] {
        assert_eq!(web.post(&format!("auth/{route}"), body).0, 200, "{route}");
    }
}

/// Patroni reads `error`, and in a stream `grpc_code`.
#[test]
fn a_cluster_of_3_5_has_the_errors_of_that_release() {
    let (site, webs) = start(&["--enable-v2=true", "--bcrypt-cost=4"]);
    site.wait_for_version("3.5");
    let text = "etcdserver: requested lease not found";
    let error = json!({ "error": text, "code": 5, "message": text });
    assert_eq!(exchange(&mut connect(&webs[0], NO_LEASE.0, &[]), NO_LEASE.1), error);
    for web in &webs {
        assert_eq!(web.post(NO_LEASE.0, NO_LEASE.1), (404, error.clone()));
        let texts = [(404, "Not Found\n".to_owned()), (405, "Method Not Allowed\n".to_owned())];
        assert_eq!(without_method(web), texts);
        let last = web.open("lease/keepalive", r#"{"ID":1}{"ID":[]}"#).1.last().unwrap();
        assert_eq!([&last["error"]["grpc_code"], &last["error"]["http_code"]], [3, 400]);
    }
    add_root(&webs[0], "a");
    let error = json!({
        "grpc_code": 16,
        "http_code": 401,
        "http_status": "Unauthorized",
        "message": "etcdserver: invalid auth token",
    });
    assert_eq!(of_stream(&webs[0]), (401, json!({ "error": error })));
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn etcd_has_the_same_errors() {
    for release in ["3.5", "3.6"] {
        let cluster = beside_etcd(release, &["--bcrypt-cost=4"]);
        let [ours, theirs] = [1, 2].map(|number| Web::of(&cluster[number]));
        assert_eq!(ours.post(NO_LEASE.0, NO_LEASE.1), theirs.post(NO_LEASE.0, NO_LEASE.1));
        // Go's JSON has spaces at random places.
        let plain = |web| {
            without_method(web)
                .map(|(status, text)| (status, text.parse().unwrap_or_else(|_| json!(text))))
        };
        assert_eq!(plain(&ours), plain(&theirs), "{release}");
        add_root(&theirs, "a");
        until_true("the authentication is on", || {
            ours.post("kv/range", r#"{"key":"YQ=="}"#).0 != 200
        });
        // etcd 3.5 has another code for this error, so only the names of the fields are compared.
        let [ours, theirs] = [ours, theirs].map(|web| {
            let (_, body) = of_stream(&web);
            body["error"].as_object().unwrap().keys().cloned().collect::<BTreeSet<_>>()
        });
        assert_eq!(ours, theirs, "{release}");
    }
}
