//! Builds the requests or the responses of one connection from a recipe.

use super::server::CLUSTER;
use super::{ME, PEER, WITH_GROUPS};
use crate::fuzzing::Choices;
use crate::fuzzing::http::session::chunked;
use crate::raftpb::{Dialect, Entry, Message, MessageType, Wire};

/// Returns a raw input for the target `server_connection`.
pub(super) fn requests(mut choices: Choices<'_>) -> Vec<u8> {
    let server = choices.pick(&[0, 1, 2, WITH_GROUPS]);
    let mut input = vec![server, choices.byte()];
    for _ in 0..=choices.below(4) {
        let (start, body) = match choices.below(8) {
            0..3 => ("POST /raft", Some(message(&mut choices))),
            3 => ("POST /echo", Some(payload(&mut choices))),
            4 => ("POST /raft/snapshot", Some(frame(&mut choices))),
            5 => (choices.pick(&["GET /raft/probing", "HEAD /echo"]), None),
            6 => ("GET /raft/stream/msgapp/2", None),
            _ => ("GET /raft/stream/message/2", None),
        };
        let mut head = format!(
            "{start} HTTP/1.1\r\nX-Etcd-Cluster-Id: {CLUSTER}\r\nX-Min-Cluster-Version: 3.0.0\r\n\
            X-Server-Version: 3.4.23\r\nX-Server-From: 2\r\nX-Raft-To: 1\r\n"
        );
        if server == WITH_GROUPS {
            let group = choices.number();
            head += &format!("X-Raftwire-Dialect: groups\r\nX-Raftwire-Group: {group}\r\n");
        }
        if choices.one_in(4) {
            head += choices.pick(&["Expect: 100-continue\r\n", "Connection: close\r\n"]);
        }
        input.extend(complete(&mut choices, head, body));
    }
    input
}

/// Returns a raw input for the target `client_connection`.
pub(super) fn responses(mut choices: Choices<'_>) -> Vec<u8> {
    let posts = choices.pick(&[0, 0, 1, 2, 3, 4]);
    let mut input = vec![posts, choices.byte()];
    for _ in 0..posts.max(1) {
        if choices.one_in(4) {
            input.extend(complete(&mut choices, "HTTP/1.1 100 Continue\r\n".into(), None));
        }
        let (status, body) = match choices.below(8) {
            6 => (choices.pick(&[403, 404, 410, 412, 500]), Some(payload(&mut choices))),
            7 => (
                412,
                Some(choices.pick(&["cluster ID mismatch\n", "incompatible version\n"]).into()),
            ),
            _ if posts > 0 => (204, None),
            count => (200, Some((0..count).flat_map(|_| frame(&mut choices)).collect())),
        };
        let head =
            format!("HTTP/1.1 {status} \r\nX-Server-Version: 3.6.0\r\nX-Etcd-Cluster-Id: 7\r\n");
        input.extend(complete(&mut choices, head, body));
    }
    input
}

/// Ends `head`, and adds the body with its framing. Sometimes a line or the body is damaged.
fn complete(choices: &mut Choices<'_>, mut head: String, body: Option<Vec<u8>>) -> Vec<u8> {
    let body = match body {
        None => Vec::new(),
        Some(body) if choices.one_in(2) => {
            head += "Transfer-Encoding: chunked\r\n";
            chunked(choices, &body)
        }
        Some(body) => {
            head += &format!("Content-Length: {}\r\n", body.len());
            body
        }
    };
    let mut pieces: Vec<Vec<u8>> = head.split_inclusive('\n').map(Vec::from).collect();
    pieces.extend([b"\r\n".into(), body]);
    let at = choices.below(pieces.len());
    match choices.below(16) {
        0..12 => {}
        12 => pieces[at].clear(),
        13 => pieces[at].extend_from_within(..),
        _ => choices.damage(&mut pieces[at]),
    }
    pieces.concat()
}

fn frame(choices: &mut Choices<'_>) -> Vec<u8> {
    let message = message(choices);
    [&(message.len() as u64).to_be_bytes()[..], &message].concat()
}

fn message(choices: &mut Choices<'_>) -> Vec<u8> {
    let message_type = MessageType(choices.pick(&[3, 2, 4, 8, 9, 10, 13, 18, 19]));
    let (term, index) = (choices.number(), choices.number());
    let entries = (0..choices.below(3))
        .map(|_| Entry { term, index, data: Some(payload(choices).into()), ..Entry::default() })
        .collect();
    let message = Message { message_type, from: PEER, to: ME, term, entries, ..Message::default() };
    let mut bytes = message.encode(choices.pick(&Dialect::ETCD));
    if choices.one_in(8) {
        choices.damage(&mut bytes);
    }
    bytes
}

fn payload(choices: &mut Choices<'_>) -> Vec<u8> {
    let len = choices.length(8 << 10);
    choices.payload(len)
}
