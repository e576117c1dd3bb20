//! Seeds at the limits of lengths and memory. They stay in the corpora although they cover no code of their own.

use crate::{Result, Seeds};

/// Adds many small items that take more memory than bytes. The vectors lack them, and fuzzers
/// create short inputs.
pub(crate) fn crowds(seeds: &Seeds) -> Result<()> {
    const COUNT: usize = 1500;
    let field = |number: u8, body: &[u8]| {
        let len = [body.len() as u8 | 0x80, (body.len() >> 7) as u8];
        [&[number << 3 | 2], &len[..], body].concat()
    };
    let conf_state = |ids: &[u8]| field(9, &field(2, &field(1, ids)));
    for (name, body) in [
        ("entries", [0x3a, 0].repeat(COUNT)),
        ("responses", [0x72, 0].repeat(COUNT)),
        ("responses-with-entries", [0x72, 2, 0x3a, 0].repeat(COUNT / 2)),
        ("packed-voters", conf_state(&field(1, &[1; COUNT]))),
        ("learners", conf_state(&[0x10, 1].repeat(COUNT))),
    ] {
        seeds.stream("message", name, 1, [0, 0], &framed(&body))?;
        seeds.stream("msgappv2", name, 1, [0, 0], &[vec![2], framed(&body)].concat())?;
    }
    let entries = [&[1], &(COUNT as u64).to_be_bytes()[..], &vec![0; 8 * COUNT], &[0; 8]].concat();
    seeds.stream("msgappv2", "empty-entries", 1, [0, 0], &entries)
}

/// Adds values just beyond a limit. They cover no code of their own.
pub(crate) fn brinks(seeds: &Seeds) -> Result<()> {
    let app_entries =
        |entry: &[u8]| [&[1], &1_u64.to_be_bytes()[..], &framed(entry), &[0; 8]].concat();
    // A MsgApp at the last possible index, followed by an entry.
    let last = [&[8, 3, 0x20, 1, 0x28, 1, 0x30], &[0xff; 9][..], &[1]].concat();
    let wrap = [&[2], &framed(&last)[..], &app_entries(&[0x10, 1])].concat();
    seeds.stream("msgappv2", "index-wrap", 0, [2, 1], &wrap)?;
    // A snapshot at the last level. Its encoding is too deep.
    let nest = |body: Vec<u8>, _| {
        [&[0x72, body.len() as u8 | 0x80, (body.len() >> 7) as u8], &body[..]].concat()
    };
    seeds.write("raftpb_message", "deep-snapshot", &(0..99).fold(vec![0x4a, 0], nest))?;
    // Terms of 64, 65 and 67 bits, and of eleven bytes.
    for (name, end) in [("64", &[1][..]), ("65", &[2]), ("67", &[8]), ("more", &[0x81, 0])] {
        let name = format!("varint-of-{name}-bits");
        let entry = [&[0x18, 1, 0x10], &[0xff; 9][..], end].concat();
        let message = [&[8, 3, 0x20], &[0xff; 9][..], end].concat();
        seeds.write("raftpb_entry", &name, &entry)?;
        seeds.write("raftpb_message", &name, &message)?;
        seeds.stream("msgappv2", &name, 0, [2, 1], &app_entries(&entry))?;
        seeds.stream("message", &name, 0, [2, 1], &framed(&message))?;
    }
    Ok(())
}

/// Adds HTTP lengths that are just within their limits, and just above.
pub(crate) fn http_brinks(seeds: &Seeds) -> Result<()> {
    for more in [0, 1] {
        let name = |what: &str| format!("{what}-{more}");
        let digits = "f".repeat(16 + more);
        seeds.http("http_body", &name("size"), 0, format!("{digits}\r\nhello"))?;
        let extension = "x".repeat(4096 - 2 + more);
        seeds.http("http_body", &name("extension"), 0, format!("0;{extension}\r\n\r\n"))?;
        let trailer = "x".repeat((16 << 10) - 4 + more);
        seeds.http("http_body", &name("trailer"), 0, format!("0\r\na:{trailer}\r\n\r\n"))?;
        let length = u64::MAX as u128 + more as u128;
        let rest = format!("Content-Length: {length}\r\n\r\n");
        seeds.http("http_request", &name("length"), 0, format!("POST / HTTP/1.1\r\n{rest}"))?;
        seeds.http("http_response", &name("length"), 0, format!("HTTP/1.1 200 \r\n{rest}"))?;
        // The second choice of limits: 64 bytes, two headers.
        for (target, start) in
            [("http_request", "GET / HTTP/1.1\r\n"), ("http_response", "HTTP/1.1 200 \r\n")]
        {
            let value = "x".repeat(64 - start.len() - "a:\r\n\r\n".len() + more);
            seeds.http(target, &name("long"), 1, format!("{start}a:{value}\r\n\r\n"))?;
            let headers = "a:\r\n".repeat(2 + more);
            seeds.http(target, &name("many"), 1, format!("{start}{headers}\r\n"))?;
        }
    }
    Ok(())
}

/// Adds requests to a member and files that take the most memory for their length.
pub(crate) fn member_crowds(seeds: &Seeds) -> Result<()> {
    let filters = [&[6, 0, 0x0a, 0x83, 0x10, 0x2a, 0x80, 0x10][..], &[1; 2048]].concat();
    seeds.write("member_grpc", "many-filters", &filters)?;
    seeds.write("member_grpc", "many-ops", &[vec![4, 0], [0x12, 0].repeat(1025)].concat())?;
    seeds.write("member_grpc", "many-urls", &[vec![12, 0], [0x0a, 0].repeat(2000)].concat())?;
    for (name, op) in [("ops", "{}"), ("puts", r#"{"request_put":{"lease":"1e1"}}"#)] {
        let text = format!("\x04{{\"success\":[{}]}}", vec![op; 129].join(","));
        seeds.write("member_json", &format!("many-{name}"), text.as_bytes())?;
    }
    let above = format!("{{{}: ", "k".repeat(100)).repeat(7);
    let keys: String = (0..500).map(|key| format!("{key:x}: 1,")).collect();
    let text = format!("{above}{{{keys}{}", "}".repeat(8));
    seeds.write("member_config", "many-keys", text.as_bytes())
}

/// Prefixes a body with its length, as in a stream.
fn framed(body: &[u8]) -> Vec<u8> {
    [&(body.len() as u64).to_be_bytes(), body].concat()
}
