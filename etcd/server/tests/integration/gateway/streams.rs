//! Streams, as a POST and as a WebSocket.

use super::errors::add_root;
use super::raw::Raw;
use super::web::{Fields, Web, start};
use futures_util::{SinkExt, StreamExt};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use raftwire_memberkit::{soon, until, until_true};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::Role;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tonic::body::Body;

const WATCH: &str = r#"{"create_request":{"key":"dw=="}}"#;

type Socket = WebSocketStream<TokioIo<Upgraded>>;

/// Opens a WebSocket with the example of RFC 6455.
pub(super) fn connect(web: &Web, route: &str, more: Fields<'_>) -> Socket {
    let fields = [
        ("connection", "keep-alive, Upgrade"),
        ("upgrade", "websocket"),
        ("sec-websocket-version", "13"),
        ("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ=="),
    ];
    soon(async {
        let (line, fields) = (format!("GET /v3/{route}"), [&fields, more].concat());
        let response = web.send(&line, &fields, Body::empty()).await;
        assert_eq!(response.headers()["sec-websocket-accept"], "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
        let socket = TokioIo::new(hyper::upgrade::on(response).await.unwrap());
        WebSocketStream::from_raw_socket(socket, Role::Client, None).await
    })
}

pub(super) fn exchange(socket: &mut Socket, request: &str) -> Value {
    soon(socket.send(Message::text(request))).unwrap();
    receive(socket)
}

fn receive(socket: &mut Socket) -> Value {
    soon(socket.next()).unwrap().unwrap().to_text().unwrap().parse().unwrap()
}

pub(super) fn check_websocket(web: &Web) {
    let mut socket = connect(web, "watch", &[]);
    assert_eq!(exchange(&mut socket, WATCH)["result"]["created"], true);
    for value in ["YQ==".to_owned(), "QUJD".repeat(30_000)] {
        web.post("kv/put", &json!({ "key": "dw==", "value": value }).to_string());
        assert!(receive(&mut socket)["result"]["events"][0]["kv"]["value"] == value);
    }
    soon(socket.send(Message::Ping("alive".into()))).unwrap();
    assert_eq!(soon(socket.next()).unwrap().unwrap(), Message::Pong("alive".into()));
    assert_eq!(exchange(&mut socket, r#"{"cancel_request":{}}"#)["result"]["canceled"], true);
}

#[test]
fn a_watch_ends_with_its_right() {
    let (_site, [web, _]) = start(&["--bcrypt-cost=4"]);
    let (mut socket, (_requests, mut lines)) =
        (connect(&web, "watch", &[]), web.open("watch", WATCH));
    for created in [exchange(&mut socket, WATCH), lines.next().unwrap()] {
        assert_eq!(created["result"]["created"], true);
    }
    add_root(&web, "p");
    for ended in [receive(&mut socket), lines.next().unwrap()] {
        assert_eq!(ended["error"]["message"], "etcdserver: user name is empty");
    }
}

#[test]
fn a_websocket_carries_a_call() {
    let (_site, [web, _]) = start(&[]);
    check_websocket(&web);
    let closing = |mut socket: Socket| match soon(socket.next()) {
        Some(Ok(Message::Close(Some(frame)))) => frame.code,
        other => panic!("{other:?}"),
    };
    let mut socket = connect(&web, "kv/range", &[]);
    assert_eq!(exchange(&mut socket, r#"{"key":"dw=="}"#)["count"], "1");
    assert_eq!(closing(socket), CloseCode::Normal);

    let mut socket = connect(&web, "watch", &[]);
    assert_eq!(exchange(&mut socket, r#"{"create_request":1}"#)["error"]["code"], 3);
    assert_eq!(closing(socket), CloseCode::Normal);

    // The head of a frame announces 1 MiB.
    let mut socket = connect(&web, "watch", &[]);
    let head = [0x81, 0xff, 0, 0, 0, 0, 0, 0x10, 0, 0, 1, 2, 3, 4];
    soon(socket.get_mut().write_all(&head)).unwrap();
    assert_eq!(closing(socket), CloseCode::Size);

    let incomplete = [("connection", "upgrade"), ("upgrade", "websocket")];
    assert_eq!(web.ask("GET /v3/watch", &incomplete, "").status(), 400);
}

/// Vitastor ignores an event that has several frames.
#[test]
fn each_response_of_a_watch_is_one_frame() {
    let (_site, [web, _]) = start(&[]);
    let mut raw = soon(Raw::connect(&web.address, None));
    soon(async {
        let fields = "Upgrade: websocket\r\nConnection: upgrade\r\nSec-WebSocket-Version: 13";
        let key = "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==";
        raw.write(&format!("GET /v3/watch HTTP/1.1\r\nHost: a\r\n{fields}\r\n{key}\r\n\r\n")).await;
        assert_eq!(raw.head().await.status(), 101);
        let head = [0x81, 0x80 | u8::try_from(WATCH.len()).unwrap(), 0, 0, 0, 0];
        raw.0.write_all(&head).await.unwrap();
        raw.write(WATCH).await;
    });
    let mut frame = || -> Value {
        soon(async {
            assert_eq!(raw.0.read_u8().await.unwrap(), 0x81, "a text that ends with its frame");
            let len = match raw.0.read_u8().await.unwrap() {
                126 => raw.0.read_u16().await.unwrap().into(),
                127 => raw.0.read_u64().await.unwrap(),
                len => len.into(),
            };
            let mut text = vec![0; usize::try_from(len).unwrap()];
            raw.0.read_exact(&mut text).await.unwrap();
            serde_json::from_slice(&text).unwrap()
        })
    };
    assert_eq!(frame()["result"]["created"], true);
    for value in [1, 10_000, 400_000].map(|count| "QUJD".repeat(count)) {
        web.post("kv/put", &json!({ "key": "dw==", "value": value }).to_string());
        assert!(frame()["result"]["events"][0]["kv"]["value"] == value);
    }
}

#[test]
fn a_websocket_gets_answers_to_its_pings_and_its_close_between_long_responses() {
    let (_site, [web, _]) = start(&[]);
    let (mut socket, value) = (connect(&web, "watch", &[]), "QUJD".repeat(400_000));
    exchange(&mut socket, WATCH);
    // The events fill the buffers of the connection, so that the pings arrive in the middle of a frame.
    for _ in 0..6 {
        web.post("kv/put", &json!({ "key": "dw==", "value": value }).to_string());
        soon(socket.send(Message::Ping("alive".into()))).unwrap();
    }
    let (mut events, mut pongs) = (0, 0);
    while events < 6 || pongs == 0 {
        match soon(socket.next()).unwrap().unwrap() {
            Message::Pong(_) => pongs += 1,
            message => {
                let response: Value = message.to_text().unwrap().parse().unwrap();
                events += response["result"]["events"].as_array().unwrap().len();
            }
        }
    }
    soon(socket.close(None)).unwrap();
    while !soon(socket.next()).unwrap().unwrap().is_close() {}
}

#[test]
fn pongs_do_not_pile_up_for_a_client_that_does_not_read() {
    // Their 25 MB do not fit into the buffers of the kernel.
    const PINGS: usize = 200_000;
    let (_site, [web, _]) = start(&[]);
    let (mut socket, key) = (connect(&web, "kv/put", &[]), r#"{"key":"dw=="}"#);
    let pings = [&[0x89, 0x80 | 125, 0, 0, 0, 0][..], &[0; 125]].concat().repeat(1000);
    for _ in 0..PINGS / 1000 {
        soon(socket.get_mut().write_all(&pings)).unwrap();
    }
    soon(socket.send(Message::text(key))).unwrap();
    until("the member has read the pings", || web.post("kv/range", key).1.get("kvs").map(drop));
    let mut pongs = 0;
    while soon(socket.next()).unwrap().unwrap().is_pong() {
        pongs += 1;
    }
    assert!(pongs < PINGS, "{pongs}");
}

#[test]
fn a_stream_takes_requests_while_it_answers() {
    let (_site, webs) = start(&[]);
    for web in &webs {
        let (requests, mut lines) = web.open("watch", WATCH);
        assert_eq!(lines.next().unwrap()["result"]["created"], true);
        for piece in ["\r\n{\"create_re", "quest\":{\"key\":\"eA==\",\"watch_id\":7}", "}'"] {
            requests.send(piece.to_owned()).unwrap();
        }
        assert_eq!(lines.next().unwrap()["result"]["watch_id"], "7");
        drop(requests);
        web.post("kv/put", r#"{"key":"eA=="}"#);
        web.post("kv/deleterange", r#"{"key":"eA=="}"#);
        let events = lines.flat_map(|line| line["result"]["events"].as_array().unwrap().clone());
        let kinds: Vec<_> = events.take(2).map(|event| event["type"].clone()).collect();
        assert_eq!(kinds, [Value::Null, json!("DELETE")]);

        let (_requests, lines) = web.open("lease/keepalive", r#"{"ID":1}{"ID":2} {"ID":[]}"#);
        let lines: Vec<_> = lines.collect();
        assert_eq!([&lines[0]["result"]["ID"], &lines[1]["result"]["ID"]], ["1", "2"]);
        assert_eq!((lines.len(), &lines[2]["error"]["code"]), (3, &json!(3)));
    }
}

#[test]
fn all_clients_share_the_limit_of_streams_and_a_closed_stream_frees_its_place() {
    let (_site, [web, web2]) = start(&["--max-concurrent-streams=3"]);
    let status = |limit| web.ask("POST /v3/lease/leases", &[("grpc-timeout", limit)], "").status();
    let open = |kind| -> Box<dyn std::any::Any> {
        match kind {
            0 => Box::new(web.open("watch", WATCH).1),
            1 => Box::new(web2.open("watch", WATCH).1),
            _ => {
                let mut socket = connect(&web, "watch", &[]);
                exchange(&mut socket, WATCH);
                Box::new(socket)
            }
        }
    };
    let mut streams: Vec<_> = (0..3).map(open).collect();
    for kind in 0..3 {
        assert_eq!(status("20m"), 504);
        drop(streams.remove(0));
        until_true("a place is free", || status("1S") == 200);
        streams.push(open(kind));
    }
}
