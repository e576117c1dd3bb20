//! Sends the same requests to real etcd servers and to our transport, and compares the responses.
//!
//! The client is no member of the cluster, except where a request names one. `RAFTWIRE_PEERS` has the programs
//! `member-3.4` to `member-3.7`. `.ci/steps/interop` makes them.

#![allow(clippy::disallowed_methods, reason = "a test may start threads and ask the clock")]

use raftwire::buf::{Pool, ReceiveBuffer};
use raftwire::codec::{CodecConfig, message, msgappv2};
use raftwire::http::StreamRequest;
use raftwire::raftpb::{Dialect, Message, MessageType, Wire};
use raftwire::tls::{Tls, TlsConfig};
use raftwire::transport::{
    BoxSocket, Driver, HttpHandler, HttpRequest, HttpResponse, PeerUrl, ResponseFuture, Transport,
    TransportConfig,
};
use raftwire::{ClusterId, MemberId};
use raftwire_testkit::authority::Authority;
use raftwire_testkit::block_until;
use raftwire_testkit::port::ReservedPort;
use raftwire_testkit::process;
use raftwire_testkit::tcp::{address_of, all_open, start};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::thread;
use std::time::{Duration, Instant};
use std::{io, iter};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::Builder;
use tokio::time::timeout;

/// A response. The date and the time in the body of `/raft/probing` are left out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Response {
    status: String,
    headers: BTreeMap<String, String>,
    body: String,
    /// The connection ended before the end of the response.
    is_cut: bool,
}

/// The longest time after which etcd closes a connection on which it cannot answer.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(12);

/// Sends a request, and reads one response.
fn exchange(to: SocketAddr, tls: Option<&Tls>, request: &str) -> Response {
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(exchange_on(to, tls, request)).unwrap_or_default()
}

async fn exchange_on(to: SocketAddr, tls: Option<&Tls>, request: &str) -> io::Result<Response> {
    let mut socket: BoxSocket = Box::new(TcpStream::connect(to).await?);
    if let Some(tls) = tls {
        socket = Box::new(tls.connect(socket, "127.0.0.1").await?);
    }
    socket.write_all(request.as_bytes()).await?;
    socket.flush().await?;
    let mut text = String::new();
    let mut response = Response::default();
    let mut bytes = [0; 4096];
    loop {
        if let Some((head, body)) = text.split_once("\r\n\r\n") {
            let mut lines = head.lines();
            lines.next().unwrap().clone_into(&mut response.status);
            response.headers = lines
                .map(|line| line.split_once(": ").unwrap())
                .filter(|(name, _)| *name != "Date")
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect();
            body.clone_into(&mut response.body);
            let is_whole = match response.headers.get("Content-Length") {
                Some(length) => length.parse() == Ok(body.len()),
                // A stream has no end.
                None if response.status.contains("200") => true,
                None if response.headers.contains_key("Transfer-Encoding") => {
                    body.ends_with("0\r\n\r\n")
                }
                None => true,
            };
            if is_whole {
                break;
            }
        }
        let read = timeout(CLOSE_TIME_MAX, socket.read(&mut bytes)).await;
        let read = read.map_or(0, |read| read.unwrap_or(0));
        if read == 0 {
            response.is_cut = true;
            break;
        }
        text.push_str(std::str::from_utf8(&bytes[..read]).unwrap());
    }
    if response.headers.contains_key("Transfer-Encoding") && response.status.contains("200") {
        response.body.clear();
    }
    if let Some((start, _)) = response.body.split_once(r#""Now":"#) {
        response.body = start.to_owned();
        // The time has no trailing zeros.
        response.headers.remove("Content-Length");
    }
    Ok(response)
}

/// A real etcd server with one member.
struct Etcd {
    _child: process::Killed,
    _data: TempDir,
    _ports: [ReservedPort; 2],
    peers: SocketAddr,
    clients: SocketAddr,
}

impl Etcd {
    fn start(release: &str, scheme: &str, options: &[&str]) -> Self {
        let folder = std::env::var_os("RAFTWIRE_PEERS").expect("use .ci/run interop");
        let program = Path::new(&folder).join(format!("member-{release}"));
        let ports = [(); 2].map(|()| ReservedPort::new());
        let [peers, clients] = ports.each_ref().map(ReservedPort::address);
        let data = tempfile::tempdir().unwrap();
        let child = process::command(&program)
            .args(["etcd", "--name", "a", "--data-dir"])
            .arg(data.path())
            .args(["--initial-cluster", &format!("a={scheme}://{peers}")])
            .args(["--listen-peer-urls", &format!("{scheme}://{peers}")])
            .args(["--initial-advertise-peer-urls", &format!("{scheme}://{peers}")])
            .args(["--listen-client-urls", &format!("http://{clients}")])
            .args(["--advertise-client-urls", &format!("http://{clients}")])
            .args(options)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap_or_else(|error| panic!("{}: {error}", program.display()));
        let started =
            Self { _child: process::Killed(child), _data: data, _ports: ports, peers, clients };
        let deadline = Instant::now() + Duration::from_secs(60);
        let is_ready =
            || exchange(clients, None, &get("/version")).body.contains(r#"etcdcluster":"3"#);
        while !is_ready() {
            assert!(Instant::now() < deadline, "etcd {release} does not start");
            thread::sleep(Duration::from_millis(50));
        }
        started
    }

    /// Calls the JSON interface for clients.
    fn call(&self, method: &str, body: &Value) -> Value {
        let body = body.to_string();
        let request = format!(
            "POST /v3/{method} HTTP/1.1\r\nHost: a\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let response = exchange(self.clients, None, &request);
        assert!(response.status.contains("200"), "{method}: {response:?}");
        serde_json::from_str(&response.body).unwrap()
    }

    /// Changes the members, once raft accepts another change.
    ///
    /// etcd 3.4 and 3.5 answer a change before raft counts it as applied. Until then raft drops the next
    /// change, whose client gets no answer. A linearizable read needs a later `Ready` of raft, so it ends after that.
    fn change_members(&self, method: &str, body: &Value) -> Value {
        self.call("kv/range", &json!({"key": "YQ=="}));
        self.call(&format!("cluster/member/{method}"), body)
    }

    /// Returns the ids of the cluster and of this server.
    fn ids(&self) -> (ClusterId, MemberId) {
        let header = &self.call("cluster/member/list", &json!({}))["header"];
        let id = |name: &str| header[name].as_str().unwrap().parse().unwrap();
        (ClusterId(id("cluster_id")), MemberId(id("member_id")))
    }

    /// Adds a member without a vote, which listens at `url`.
    fn add_learner(&self, url: &str) -> MemberId {
        let urls = [url];
        let added = self.change_members("add", &json!({"peerURLs": urls, "isLearner": true}));
        MemberId(added["member"]["ID"].as_str().unwrap().parse().unwrap())
    }
}

fn get(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: a\r\n\r\n")
}

/// Answers like the embedder should. The bodies are those of etcd, so only the heads are compared.
struct Embedder(Vec<(&'static str, Response)>);

impl HttpHandler for Embedder {
    fn answer(&self, request: HttpRequest) -> ResponseFuture {
        let path = &request.head.target;
        let response = match self.0.iter().find(|(known, _)| known == path) {
            Some((_, etcds)) => {
                let mut response = HttpResponse::new(200, etcds.body.clone());
                for name in ["Content-Type", "X-Etcd-Cluster-Id"] {
                    if let Some(value) = etcds.headers.get(name) {
                        response = response.with(name, value);
                    }
                }
                response
            }
            None => HttpResponse::error(404, "404 page not found"),
        };
        Box::pin(async { response })
    }
}

/// Joins a real cluster over TLS, until its leader has sent us the log.
fn joins_over_tls(release: &str, options: &[&str], tls: TlsConfig) {
    let etcd = Etcd::start(release, "https", options);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url: PeerUrl = format!("https://{}", listener.local_addr().unwrap()).parse().unwrap();
    let learner = etcd.add_learner(&url.to_string());
    let (cluster, server) = etcd.ids();

    let mut config = TransportConfig::new(learner, cluster);
    config.codec.dialect = if release == "3.7" { Dialect::V3_7 } else { Dialect::V3_4 };
    config.urls = vec![url];
    config.tls = Some(Tls::new(tls).unwrap());
    let driver = Driver::start().unwrap();
    let transport = Transport::new(config).unwrap();
    let (sender, messages) = channel();
    let notify = move |_, message: Message| _ = sender.send(message);
    transport.start(Arc::new(notify), driver.handle()).unwrap();
    transport.serve(listener).unwrap();
    let peers = format!("https://{}", etcd.peers).parse().unwrap();
    transport.add_peer(server, &[peers]).unwrap();

    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        let message = messages.recv_timeout(deadline - Instant::now()).unwrap();
        if message.entries.iter().any(|entry| entry.index == 1) {
            break;
        }
        // An answer shows the leader that we are there. A refusal shows it that our log is empty.
        let message_type = match message.message_type {
            MessageType::HEARTBEAT => MessageType::HEARTBEAT_RESP,
            MessageType::APP => MessageType::APP_RESP,
            _ => continue,
        };
        let answer = Message {
            message_type,
            from: learner,
            to: server,
            term: message.term,
            index: message.index,
            reject: message_type == MessageType::APP_RESP,
            ..Message::default()
        };
        let _ = transport.send(&answer);
    }
    block_until("all streams", || all_open(&transport.peer(server).unwrap()));
    driver.handle().block_on(transport.stop());
}

const RELEASES: [&str; 4] = ["3.4", "3.5", "3.6", "3.7"];

#[test]
#[ignore = "needs etcd: .ci/run interop"]
fn blocking_sockets_read_both_streams_of_etcd() {
    for release in RELEASES {
        let (etcd, unused) = (Etcd::start(release, "http", &[]), ReservedPort::new());
        let to = etcd.add_learner(&format!("http://{}", unused.address()));
        let (cluster, from) = etcd.ids();
        let connect = || {
            let socket = std::net::TcpStream::connect(etcd.peers).unwrap();
            socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
            socket
        };
        let mut appends = StreamRequest::msgappv2(cluster, to, from).open(connect()).unwrap();
        let append = thread::spawn(move || {
            let mut decoder = msgappv2::Decoder::<Message>::new(CodecConfig::default());
            let mut received = ReceiveBuffer::new(Pool::default());
            let mut frames = iter::from_fn(|| decoder.read(&mut received, &mut appends).unwrap());
            frames.find(|it| !it.is_link_heartbeat()).unwrap().message
        });
        let mut others = StreamRequest::message(cluster, to, from).open(connect()).unwrap();
        let mut decoder = message::Decoder::<Message>::new(CodecConfig::default());
        let mut received = ReceiveBuffer::new(Pool::default());
        let deadline = Instant::now() + Duration::from_secs(60);
        // The leader repeats its append when a heartbeat is answered.
        while !append.is_finished() {
            assert!(Instant::now() < deadline, "etcd {release} sends no append");
            let term = decoder.read(&mut received, &mut others).unwrap().unwrap().message.term;
            let message_type = MessageType::HEARTBEAT_RESP;
            let answer = Message { message_type, from: to, to: from, term, ..Message::default() };
            let (body, mut socket) = (answer.encode(Dialect::V3_4), connect());
            let head = format!(
                "POST /raft HTTP/1.0\r\nX-Etcd-Cluster-Id: {cluster}\r\nX-Server-Version: 3.7.0\r\n\
                 X-Min-Cluster-Version: 3.0.0\r\nContent-Length: {}\r\n\r\n",
                body.len()
            );
            io::Write::write_all(&mut socket, &[head.as_bytes(), &body].concat()).unwrap();
            assert!(io::read_to_string(socket).unwrap().contains(" 204 "));
        }
        let append = append.join().unwrap();
        assert_eq!((append.message_type, append.from, append.to), (MessageType::APP, from, to));
    }
}

#[test]
#[ignore = "needs etcd: .ci/run interop"]
fn joins_a_cluster_that_checks_certificates() {
    let authority = Authority::new();
    let etcds = authority.issue("etcd", &["127.0.0.1"]).certificate;
    let ca = authority.path("ca.crt");
    let options = [
        "--peer-client-cert-auth",
        "--peer-cert-file",
        etcds.certificate.to_str().unwrap(),
        "--peer-key-file",
        etcds.key.to_str().unwrap(),
        "--peer-trusted-ca-file",
        ca.to_str().unwrap(),
    ];
    for release in RELEASES {
        joins_over_tls(release, &options, authority.issue("ours", &["127.0.0.1"]));
    }
}

#[test]
#[ignore = "needs etcd: .ci/run interop"]
fn joins_a_cluster_with_generated_certificates() {
    let folder = tempfile::tempdir().unwrap();
    let ours = TlsConfig::self_signed(folder.path(), &["127.0.0.1"], 1).unwrap();
    for release in RELEASES {
        joins_over_tls(release, &["--peer-auto-tls"], ours.clone());
    }
}

/// The members that requests name.
struct Members {
    cluster: ClusterId,
    server: MemberId,
    learner: MemberId,
    removed: MemberId,
}

/// Returns a name and the text of each request.
fn requests(version: &str, members: &Members) -> Vec<(&'static str, String)> {
    let Members { cluster, server, learner, removed } = members;
    let with = |line: &str, headers: &[(&str, &str)], body: &str| {
        let mut text = format!("{line} HTTP/1.1\r\nHost: a\r\n");
        if !body.is_empty() || line.starts_with("POST") {
            text += &format!("Content-Length: {}\r\n", body.len());
        }
        for (name, value) in headers {
            text += &format!("{name}: {value}\r\n");
        }
        text + "\r\n" + body
    };
    let (cluster, server) = (cluster.to_string(), server.to_string());
    let known = [
        ("X-Etcd-Cluster-Id", &*cluster),
        ("X-Min-Cluster-Version", "3.0.0"),
        ("X-Raft-To", &*server),
        ("X-Server-Version", version),
    ];
    let but = |name: &str, value: &'static str| {
        known.map(|header| if header.0 == name { (header.0, value) } else { header })
    };
    let stream = |kind: &str, id: &str| format!("GET /raft/stream/{kind}/{id}");
    let learners = stream("msgapp", &learner.to_string());
    vec![
        ("probing", get("/raft/probing")),
        ("probing by POST", with("POST /raft/probing", &[], "")),
        ("version", get("/version")),
        ("members", get("/members")),
        ("another path", get("/nothing")),
        ("raft by GET", get("/raft")),
        ("raft without headers", with("POST /raft", &[], "")),
        ("raft of another cluster", with("POST /raft", &but("X-Etcd-Cluster-Id", "1"), "")),
        ("raft of an old version", with("POST /raft", &but("X-Server-Version", "2.3.0"), "")),
        ("raft of a new version", with("POST /raft", &but("X-Min-Cluster-Version", "4.0.0"), "")),
        ("raft with a wrong version", with("POST /raft", &but("X-Server-Version", "x"), "")),
        ("raft with garbage", with("POST /raft", &known, "garbage")),
        ("raft with an empty message", with("POST /raft", &known, "")),
        ("snapshot by GET", get("/raft/snapshot")),
        (
            "snapshot of another cluster",
            with("POST /raft/snapshot", &but("X-Etcd-Cluster-Id", "1"), ""),
        ),
        ("snapshot without a body", with("POST /raft/snapshot", &known, "")),
        ("snapshot with half a length", with("POST /raft/snapshot", &known, "\0\0\0\0")),
        ("snapshot with garbage", with("POST /raft/snapshot", &known, "\0\0\0\0\0\0\0\x07garbage")),
        ("snapshot with a huge length", with("POST /raft/snapshot", &known, "\x7f\0\0\0\0\0\0\0")),
        (
            "snapshot with another message",
            with("POST /raft/snapshot", &known, "\0\0\0\0\0\0\0\x02\x08\x03"),
        ),
        ("stream by POST", with("POST /raft/stream/msgapp/1", &known, "")),
        ("stream without a path", with("GET /raft/stream", &known, "")),
        ("stream without a kind", with("GET /raft/stream/1", &known, "")),
        ("stream with an unclean path", with("GET /raft//stream/msgapp/1", &known, "")),
        ("stream of no id", with(&stream("message", "x"), &known, "")),
        ("stream of an unknown member", with(&stream("message", "abc"), &known, "")),
        ("stream of a removed member", with(&stream("msgapp", &removed.to_string()), &known, "")),
        ("stream of another cluster", with(&learners, &but("X-Etcd-Cluster-Id", "1"), "")),
        ("stream of an old version", with(&learners, &but("X-Server-Version", "2.3.0"), "")),
        ("stream to another member", with(&learners, &but("X-Raft-To", "1"), "")),
        ("stream with a wrong version", with(&learners, &but("X-Server-Version", "x"), "")),
        ("stream of a member", with(&learners, &known, "")),
    ]
}

const PANICS: &str = "etcd's handler panics, and the client gets no response";
const NEWER: &[&str] = &["3.5", "3.6", "3.7"];

/// The requests that we answer differently, from which releases, and why.
const DIFFERENCES: [(&str, &[&str], &str); 8] = [
    ("raft with a wrong version", &RELEASES, PANICS),
    ("stream with a wrong version", &RELEASES, PANICS),
    ("raft with an empty message", NEWER, "etcd cuts its response off"),
    (
        "raft with an empty message",
        &["3.4"],
        "etcd 3.4.23 does not check the receiver of a message",
    ),
    ("snapshot with garbage", &RELEASES, "the text is that of the protobuf library"),
    ("snapshot with a huge length", &["3.4"], "etcd 3.4 tries to allocate that much, and panics"),
    ("stream without a path", NEWER, "Go 1.26 redirects with 307, and older ones with 301"),
    ("stream with an unclean path", NEWER, "Go 1.26 redirects with 307, and older ones with 301"),
];

/// Compares responses without TLS, and over TLS with generated certificates.
fn compare(release: &str) {
    let folder = tempfile::tempdir().unwrap();
    let tls = TlsConfig::self_signed(folder.path(), &["127.0.0.1"], 1).unwrap();
    let tls = Tls::new(tls).unwrap();
    thread::scope(|scope| {
        for tls in [None, Some(&tls)] {
            scope.spawn(move || compare_over(tls, release));
        }
    });
}

fn compare_over(tls: Option<&Tls>, release: &str) {
    let etcd = match tls {
        Some(_) => Etcd::start(release, "https", &["--peer-auto-tls"]),
        None => Etcd::start(release, "http", &[]),
    };
    // etcd accepts one learner at a time.
    let removed = etcd.add_learner("http://127.0.0.1:1");
    etcd.change_members("remove", &json!({"ID": removed.0.to_string()}));
    let learner = etcd.add_learner("http://127.0.0.1:2");
    let embedded =
        ["/version", "/members"].map(|path| (path, exchange(etcd.peers, tls, &get(path))));
    let version: Value = serde_json::from_str(&embedded[0].1.body).unwrap();
    let version = version["etcdserver"].as_str().unwrap();
    let list: Value = serde_json::from_str(&embedded[1].1.body).unwrap();
    let server = list.as_array().unwrap().iter().find(|member| member["name"] == "a").unwrap();
    let cluster = embedded[1].1.headers["X-Etcd-Cluster-Id"].parse().unwrap();
    let members =
        Members { cluster, server: MemberId(server["id"].as_u64().unwrap()), learner, removed };

    let mut config = TransportConfig::new(members.server, cluster);
    config.version = version.parse().unwrap();
    config.tls = tls.cloned();
    config.http_handler = Some(Arc::new(Embedder(embedded.to_vec())));
    let driver = Driver::start().unwrap();
    let (transport, url) = start(config, Arc::new(|_, _: Message| {}), driver.handle());
    let scheme = if tls.is_some() { "https" } else { "http" };
    let dead: PeerUrl = format!("{scheme}://127.0.0.1:1").parse().unwrap();
    transport.add_peer(learner, std::slice::from_ref(&dead)).unwrap();
    transport.remove_peer(removed);
    let ours = address_of(&url);

    // etcd needs seconds to close a connection, so all requests are sent at the same time.
    let requests = requests(version, &members);
    let answers: Vec<_> = thread::scope(|scope| {
        let sent = requests.iter().map(|(name, text)| {
            let answers = [etcd.peers, ours].map(|to| scope.spawn(move || exchange(to, tls, text)));
            (*name, answers)
        });
        let sent: Vec<_> = sent.collect();
        sent.into_iter().map(|(name, both)| (name, both.map(|one| one.join().unwrap()))).collect()
    });
    let mut unexpected = 0;
    for (name, [etcds, ours]) in &answers {
        let differs = DIFFERENCES
            .iter()
            .any(|(different, releases, _)| different == name && releases.contains(&release));
        if (etcds == ours) == differs {
            println!("etcd {version}, {name}:\n  {etcds:?}\n  {ours:?}");
            unexpected += 1;
        }
    }
    assert_eq!(unexpected, 0, "unexpected answers of {}", answers.len());
    let medium = if tls.is_some() { "with TLS" } else { "without TLS" };
    println!("etcd {version}: compared {} responses {medium}", answers.len());
    driver.handle().block_on(transport.stop());
}

#[test]
#[ignore = "needs etcd: .ci/run interop"]
fn answers_like_etcd_3_4() {
    compare("3.4");
}

#[test]
#[ignore = "needs etcd: .ci/run interop"]
fn answers_like_etcd_3_5() {
    compare("3.5");
}

#[test]
#[ignore = "needs etcd: .ci/run interop"]
fn answers_like_etcd_3_6() {
    compare("3.6");
}

#[test]
#[ignore = "needs etcd: .ci/run interop"]
fn answers_like_etcd_3_7() {
    compare("3.7");
}
