//! Seeds for what a member reads from its clients and its operator.

use crate::{Result, Seeds};

/// Adds frames of clients that speak HTTP/2: two calls, a stream, and what else a client may send.
pub(crate) fn http2(seeds: &Seeds) -> Result<()> {
    let frame = |kind: u8, flags: u8, stream: u8, payload: &[u8]| {
        [&[0, 0, payload.len() as u8, kind, flags, 0, 0, 0, stream], payload].concat()
    };
    let settings = frame(4, 0, 0, &[0, 4, 0, 0, 0, 9]);
    // The second call refers to the path of the first one.
    let calls = [
        frame(1, 4, 1, b"\x83\x86\x44\x02/a"),
        frame(0, 1, 1, b"a message that is longer than the window"),
        frame(8, 0, 1, &[0, 0, 0, 99]),
        frame(1, 4, 3, b"\x83\x86\xbe"),
        frame(0, 8, 3, b"\x02padded\0\0"),
        frame(0, 1, 3, b""),
    ];
    let stream = [
        frame(1, 0x20, 1, b"\0\0\0\0\x01\x83\x86"),
        frame(9, 4, 1, b"\x84\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff"),
        frame(0, 0, 1, b"one"),
        frame(6, 0, 0, b"12345678"),
        frame(1, 5, 1, b"\0\x01a\x01b"),
        frame(1, 5, 3, b"\x82\x87\x84\x0f\x0d\x010"),
        frame(3, 0, 3, &[0, 0, 0, 8]),
        frame(7, 0, 0, &[0; 8]),
    ];
    seeds.write("http2_connection", "calls", &[&settings[..], &calls.concat()].concat())?;
    seeds.write("http2_connection", "stream", &[&settings[..], &stream.concat()].concat())
}

/// Adds requests to a member. Their first byte is the row of the method in the member's table.
pub(crate) fn member_requests(seeds: &Seeds) -> Result<()> {
    let field = |tag: u8, body: &[u8]| [&[tag << 3 | 2, body.len() as u8], body].concat();
    let range = [field(1, b"a"), field(2, b"b"), vec![0x18, 5]].concat();
    let ops = [1, 2, 3].map(|kind| field(2, &field(kind, &range))).concat();
    let txn = [field(1, &[8, 1, 0x1a, 1, b'a', 0x20, 3]), field(3, &field(4, &ops)), ops].concat();
    let watch = field(1, &[field(1, b"a"), field(5, &[0, 1])].concat());
    // A range of the key `a`, packed with gzip.
    let packed =
        b"\x1f\x8b\x08\0\0\0\0\0\0\x03\xe3\x62\x4c\x04\x00\x4b\x3c\x78\xd1\x03\x00\x00\x00";
    for (name, choices, message) in [
        ("range", [0, 0], range),
        ("gzip", [0, 1], packed.to_vec()),
        ("body", [2, 2], b"\0\0\0\0\x03\x0a\x01a".to_vec()),
        ("txn", [4, 0], txn),
        ("watch", [6, 0], watch),
        ("member-add", [12, 0], field(1, b"http://a:1").repeat(2)),
    ] {
        seeds.write("member_grpc", name, &[&choices[..], &message].concat())?;
    }
    let txn = r#"{"compare":[{"target":"MOD","key":"YQ==","mod_revision":"1e3"}],
        "success":[{"requestTxn":{"failure":[{"request_put":{"key":"YQ==","lease":-7}}]}}]}"#;
    for (name, method, text) in [
        ("range", 0, r#"{"key":"YQ==","range_end":"Y\ng==","sort_order":"NEW","x":[null]} {"#),
        ("txn", 4, txn),
        ("watch", 6, r#"{"create_request":{"key":"","filters":["NOPUT",1],"prev_kv":true}}"#),
        ("member-add", 12, r#"{"peerURLs":["http://a:1","\"}\u00e4"],"isLearner":true}"#),
    ] {
        seeds.write("member_json", name, &[&[method], text.as_bytes()].concat())?;
    }
    Ok(())
}

/// Adds configuration files in YAML, in JSON and in UTF-16.
pub(crate) fn member_files(seeds: &Seeds) -> Result<()> {
    let yaml = "name: 'a'\ndata-dir:\nsnapshot-count: 10000\nheartbeat-interval: 100\n\
        listen-client-urls: [http://localhost:2379, \"unix://b:1\"]\n\
        initial-cluster: a=http://localhost:2380\nauto-compaction-retention: \"1h\"\n\
        client-transport-security:\n  auto-tls: true\n  allowed-cn:\n  - c\n\
        feature-gates: InitialCorruptCheck=true\nlog-outputs: [stderr]\nother: 1 # comment\n";
    let json = r#"{"name": "a", "grpc-keepalive-timeout": 2e10, "auth-token": "simple",
        "log-rotation-config-json": "{\"maxsize\": 1}", "cors": "*", "tls-min-version": "TLS1.3"}"#;
    let utf16: Vec<u8> = "\u{feff}name: a\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    seeds.write("member_config", "yaml", yaml.as_bytes())?;
    seeds.write("member_config", "json", json.as_bytes())?;
    seeds.write("member_config", "utf-16", &utf16)
}
