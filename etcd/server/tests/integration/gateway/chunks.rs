//! Each response of a stream is one chunk of HTTP/1.1, because some clients parse each chunk by itself.

use super::raw::Raw;
use base64::prelude::{BASE64_STANDARD, Engine};
use raftwire::tls::Tls;
use raftwire_memberkit::{Program, Site, soon};
use raftwire_testkit::authority::Authority;
use serde_json::{Value, json};

/// The client port of a member, with or without TLS.
struct Port {
    address: String,
    tls: Option<Tls>,
    _site: Site,
}

impl Port {
    fn start(program: Program, authority: Option<&Authority>, flags: &[&str]) -> Self {
        let [mut site] = Site::founders(["a"], flags);
        let (address, tls) = (site.client_address.clone(), authority.map(Authority::member));
        if let Some(authority) = authority {
            site.flags.extend([
                format!("--listen-client-urls=https://{address},http://{address}"),
                format!("--cert-file={}", authority.path("member.crt").display()),
                format!("--key-file={}", authority.path("member.key").display()),
            ]);
        }
        site.serve(program);
        Self { address, tls, _site: site }
    }

    fn connect(&self) -> Raw {
        soon(Raw::connect(&self.address, self.tls.as_ref()))
    }

    fn post(&self, route: &str, body: &Value) -> Value {
        let (line, mut raw) = (format!("POST /v3/{route}"), self.connect());
        soon(raw.ask(&line, &body.to_string())).parse().unwrap()
    }

    /// Opens a stream, and returns its status and its chunks.
    fn open(&self, line: &str, body: &str) -> (u16, impl Iterator<Item = Value> + use<>) {
        let mut raw = self.connect();
        let head = soon(raw.send(line, body));
        assert_eq!(head.field("transfer-encoding"), Some("chunked"), "{line}: {head:?}");
        // Go's buffer has 2 KiB. So etcd sends the line break after a longer response by itself.
        let chunks = std::iter::from_fn(move || soon(raw.chunk())).filter(|chunk| chunk != "\n");
        let parse =
            |chunk: String| chunk.parse().unwrap_or_else(|error| panic!("{error}: {chunk:.300}"));
        (head.status(), chunks.map(parse))
    }
}

/// Removes what differs between two clusters.
fn comparable(mut chunk: Value) -> Value {
    if let Some(result) = chunk.get_mut("result").and_then(Value::as_object_mut) {
        result.remove("header");
    }
    chunk
}

/// Uses each kind of stream. Returns the status and the chunks of each, except for those of the snapshot.
///
/// One body has `requests` watches, and another one as many renewals.
fn talk(port: &Port, requests: usize) -> Vec<(u16, Vec<Value>)> {
    let mut streams = Vec::new();
    let mut record = |route: &str, body: &str, count: usize| {
        let (status, chunks) = port.open(&format!("POST /v3/{route}"), body);
        streams.push((status, chunks.take(count).map(comparable).collect::<Vec<_>>()));
    };
    let watch = |key, revision| {
        json!({ "create_request": { "key": key, "start_revision": revision, "prev_kv": true } })
            .to_string()
    };

    // The first event is ready together with the confirmation.
    port.post("kv/put", &json!({ "key": "YQ==", "value": "YQ==" }));
    record("watch", &watch("YQ==", 1), 2);
    // With its previous value, this event has more than 2 MiB.
    let long = json!({ "key": "Yg==", "value": "QUJD".repeat(450_000) });
    (0..2).for_each(|_| _ = port.post("kv/put", &long));
    record("watch", &watch("Yg==", 4), 2);
    record("watch", &watch("Yw==", 0).repeat(requests), requests);

    port.post("lease/grant", &json!({ "ID": 7, "TTL": 600 }));
    for id in [7, 8] {
        record("lease/keepalive", &json!({ "ID": id }).to_string().repeat(requests), usize::MAX);
    }

    let leader =
        port.post("election/campaign", &json!({ "name": "ZQ==", "lease": 7, "value": "YQ==" }));
    let (status, mut observed) = port.open("POST /v3/election/observe", r#"{"name":"ZQ=="}"#);
    let first = observed.next();
    for value in ["Yg==", "Yw=="] {
        port.post("election/proclaim", &json!({ "leader": leader["leader"], "value": value }));
    }
    let observed = first.into_iter().chain(observed.take(2)).map(comparable).collect();

    // The databases differ. But each chunk is a part that knows how much follows, and the last one is the hash.
    let parts: Vec<_> = port.open("POST /v3/maintenance/snapshot", "").1.collect();
    let len = |part: &Value| {
        BASE64_STANDARD.decode(part["result"]["blob"].as_str().unwrap()).unwrap().len()
    };
    let (hash, parts) = parts.split_last().unwrap();
    let mut left: usize = parts.iter().map(len).sum();
    assert!(len(hash) == 32 && left > 2_000_000);
    for part in parts {
        left -= len(part);
        assert_eq!(part["result"]["remaining_bytes"].as_str().unwrap_or("0"), left.to_string());
    }

    port.post("kv/compaction", &json!({ "revision": 4 }));
    record("watch", &watch("YQ==", 1), 2);
    port.post("auth/user/add", &json!({ "name": "root", "password": "secret" }));
    port.post("auth/user/grant", &json!({ "user": "root", "role": "root" }));
    port.post("auth/enable", &json!({}));
    record("maintenance/snapshot", "", usize::MAX);
    streams.push((status, observed));
    streams
}

#[test]
fn each_response_of_a_stream_is_one_chunk() {
    for authority in [None, Some(Authority::new())] {
        let streams =
            talk(&Port::start(Program::Raftwire, authority.as_ref(), &["--bcrypt-cost=4"]), 50);
        let counts: Vec<_> =
            streams.iter().map(|(status, chunks)| (*status, chunks.len())).collect();
        assert_eq!(
            counts,
            [(200, 2), (200, 2), (200, 50), (200, 50), (200, 50), (200, 2), (400, 1), (200, 3)]
        );
        assert!(streams[1].1[1].to_string().len() > 3_600_000);
    }
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn etcd_sends_the_same_chunks() {
    for authority in [None, Some(Authority::new())] {
        // etcd may discard the rest of a body when it begins to answer. So each body has one request.
        let [theirs, ours] = [Program::Etcd("3.7"), Program::Raftwire].map(|program| {
            talk(&Port::start(program, authority.as_ref(), &["--bcrypt-cost=4"]), 1)
        });
        for (theirs, ours) in theirs.iter().zip(&ours) {
            let texts = [theirs, ours].map(|stream| json!(stream).to_string());
            assert!(theirs == ours, "{:.1000}\n{:.1000}", texts[0], texts[1]);
        }
    }
}

#[test]
fn each_event_of_a_v2_watch_is_one_chunk() {
    let port = Port::start(Program::Raftwire, None, &["--enable-v2"]);
    let (_, events) = port.open("GET /v2/keys/a?wait=true&stream=true", "");
    let (lengths, mut raw) = ([1, 2, 1_000_000, 1_000_001, 3], port.connect());
    for len in lengths {
        soon(raw.ask("PUT /v2/keys/a", &format!("value={}", "a".repeat(len))));
    }
    let found = events.take(5).map(|event| event["node"]["value"].as_str().unwrap().len());
    assert_eq!(found.collect::<Vec<_>>(), lengths);
}
