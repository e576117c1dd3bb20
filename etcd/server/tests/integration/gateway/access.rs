//! Hosts, web pages and users.

use super::errors::add_root;
use super::streams::{connect, exchange};
use super::web::start;

#[test]
fn only_listed_hosts_are_answered_and_only_listed_pages_may_read() {
    let (site, webs) =
        start(&["--host-whitelist=etcd.test, ::1,", "--cors=https://a.test,https://b.test"]);
    for web in &webs {
        for line in ["POST /v3/lease/leases", "GET /health", "OPTIONS /v3/kv/put"] {
            for (host, status) in [("etcd.test", 200), ("[::1]:1", 200), ("etcd.test.evil:1", 421)]
            {
                assert_eq!(web.ask(line, &[("host", host)], "").status(), status, "{line} {host}");
            }
            for (origin, is_allowed) in [("https://b.test", true), ("https://b.test.evil", false)] {
                let response = web.ask(line, &[("host", "etcd.test:1"), ("origin", origin)], "");
                let allowed = response.headers().get("access-control-allow-origin");
                assert_eq!(allowed.map(|it| it.to_str().unwrap()), is_allowed.then_some(origin));
            }
        }
    }
    // As in etcd, the list does not concern gRPC.
    site.put("a", "b");
}

#[test]
fn the_gateway_can_be_turned_off() {
    let (_site, [web, _]) = start(&["--enable-grpc-gateway=false"]);
    let response = web.ask("POST /v3/lease/leases", &[], "{}");
    assert!(response.status() == 404 && response.body().contains("--enable-grpc-gateway"));
    assert_eq!(web.ask("GET /health", &[], "").headers()["access-control-allow-origin"], "*");
}

#[test]
fn a_token_passes_in_each_of_its_places() {
    let (_site, webs) = start(&["--bcrypt-cost=4"]);
    let (web, login) = (&webs[0], r#"{"name":"root","password":"a"}"#);
    add_root(web, "a");
    let token = web.post("auth/authenticate", login).1["token"].as_str().unwrap().to_owned();
    let (bearer, range) = (format!("Bearer {token}"), r#"{"key":"YQ=="}"#);
    for web in &webs {
        for (field, status) in [
            (("authorization", &*token), 200),
            (("authorization", &*bearer), 200),
            (("grpc-metadata-token", &*token), 200),
            (("authorization", "guess.1"), 401),
            (("cookie", &*format!("token={token}")), 400),
        ] {
            assert_eq!(web.ask("POST /v3/kv/range", &[field], range).status(), status, "{field:?}");
        }
    }
    for (field, code) in [
        // As in etcd, these two headers name no user on a WebSocket.
        (("authorization", &*token), Some(3)),
        (("grpc-metadata-token", &*token), Some(3)),
        (("sec-websocket-protocol", &*format!("Bearer, {token}")), None),
        (("cookie", &*format!("a=b; token={token}")), None),
        (("cookie", "token=guess.1"), Some(16)),
    ] {
        let response = exchange(&mut connect(web, "kv/range", &[field]), range);
        assert_eq!(response["code"].as_u64(), code, "{field:?}");
    }
}

#[test]
fn a_web_page_cannot_call_grpc() {
    let (_site, [_, web]) = start(&[]);
    let plain = [("content-type", "text/plain")];
    let response = web.ask("POST /etcdserverpb.KV/Put", &plain, "\0\0\0\0\x03\x0a\x01a");
    assert_eq!(response.status(), 404);
}
