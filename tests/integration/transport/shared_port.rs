//! Members on the port of an application's axum or tonic server, in real time.

use super::secure::exchange_and_stop;
use super::support::*;
use axum::body::Body;
use axum::extract::{ConnectInfo, Request};
use axum::{Router, routing};
use axum_server::tls_rustls::RustlsConfig;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use raftwire::tls::{KeyPairFiles, Tls, TlsConfig};
use raftwire::transport::{Cleartext, Secret, axum_server_acceptor};
use raftwire_testkit::authority::Authority;
use std::net::SocketAddr;
use std::{fs, io};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Barrier;
use tokio_rustls::rustls::pki_types::{CertificateDer, pem::PemObject};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};
use tokio_util::sync::CancellationToken;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Identity, Server, ServerTlsConfig};

#[derive(Clone, Copy, PartialEq)]
enum Framework {
    Axum,
    Tonic,
}

/// The application has a route with one of raftwire's paths. It answers with the address of its client.
fn routes() -> Router {
    let address = async |request: Request| {
        let of_axum = request.extensions().get::<ConnectInfo<SocketAddr>>().map(|it| it.0);
        of_axum.or_else(|| tonic::Request::from_http(request).remote_addr()).unwrap().to_string()
    };
    Router::new().route("/raft/snapshot", routing::post(address))
}

fn tonic_server(files: Option<&KeyPairFiles>) -> Server {
    let Some(files) = files else { return Server::builder() };
    let [certificate, key] = [&files.certificate, &files.key].map(|it| fs::read(it).unwrap());
    let tls = ServerTlsConfig::new().identity(Identity::from_pem(certificate, key));
    Server::builder().tls_config(tls).unwrap()
}

async fn serve(
    (framework, files): (Framework, Option<KeyPairFiles>),
    transport: Transport<Message>,
    listener: TcpListener,
    routes: Router,
    stop: CancellationToken,
) -> io::Result<()> {
    let app = routes.clone().into_make_service_with_connect_info::<SocketAddr>();
    let stopped = stop.cancelled_owned();
    match (framework, files) {
        (Framework::Tonic, files) => {
            let (server, incoming) = (tonic_server(files.as_ref()), transport.share(listener)?);
            server
                .serve_with_incoming_shutdown(routes, incoming, stopped)
                .await
                .map_err(io::Error::other)
        }
        #[cfg(not(feature = "axum"))]
        (Framework::Axum, None) => unreachable!("the test is ignored"),
        #[cfg(feature = "axum")]
        (Framework::Axum, None) => {
            use axum::serve::ListenerExt;
            let listener = transport.share(listener)?.tap_io(|_| ());
            axum::serve(listener, app).with_graceful_shutdown(stopped).await
        }
        (Framework::Axum, Some(files)) => {
            let tls = RustlsConfig::from_pem_file(files.certificate, files.key).await?;
            let handle = axum_server::Handle::new();
            let server =
                axum_server::from_tcp_rustls(listener.into_std()?, tls)?.handle(handle.clone());
            tokio::spawn(async move {
                stopped.await;
                handle.graceful_shutdown(None);
            });
            let peers = transport.acceptor()?;
            server.map(|tls| axum_server_acceptor!(peers, tls)).serve(app).await
        }
    }
}

async fn bind(has_tls: bool) -> (TcpListener, PeerUrl) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let scheme = if has_tls { "https" } else { "http" };
    let url = format!("{scheme}://{}", listener.local_addr().unwrap());
    (listener, url.parse().unwrap())
}

/// A test with these settings does not end if it waits for a slow connection.
fn be_patient(config: &mut TransportConfig) {
    (config.timeouts.head, config.timeouts.first_byte) = (ms(3_600_000), ms(3_600_000));
}

/// Posts to the application. Returns the answer, and the address of the client.
async fn post(
    url: &PeerUrl,
    path: &str,
    tls: Option<TlsConfig>,
    is_http2: bool,
) -> (Bytes, String) {
    let socket = TcpStream::connect(address_of(url)).await.unwrap();
    let own = socket.local_addr().unwrap().to_string();
    let mut socket: BoxSocket = Box::new(socket);
    if let Some(mut tls) = tls {
        tls.protocols = vec![if is_http2 { "h2" } else { "http/1.1" }.to_owned()];
        socket = Box::new(Tls::new(tls).unwrap().connect(socket, "127.0.0.1").await.unwrap());
    }
    let socket = TokioIo::new(socket);
    let request = |target: &str| Request::post(target).body(Body::empty()).unwrap();
    let response = if is_http2 {
        let (mut client, connection) =
            http2::handshake(TokioExecutor::new(), socket).await.unwrap();
        tokio::spawn(connection);
        client.send_request(request(&format!("{url}{path}"))).await
    } else {
        let (mut client, connection) = http1::handshake(socket).await.unwrap();
        tokio::spawn(connection);
        client.send_request(request(path)).await
    };
    (axum::body::to_bytes(Body::new(response.unwrap().into_body()), 100).await.unwrap(), own)
}

async fn check(framework: Framework, has_tls: bool) {
    raftwire_testkit::deadline();
    // The application's certificates are not those of the peers.
    let (of_peers, of_application) = (Authority::new(), Authority::new());
    let tls = has_tls.then(|| of_application.issue("application", &["127.0.0.1"]));
    let members = [1, 2].map(|id| {
        Member::of(config_with(id, |config| {
            config.tls = has_tls.then(|| of_peers.member());
            config.secret = (framework == Framework::Tonic).then(|| Secret::new("a"));
            be_patient(config);
            config.timeouts.probe = ms(50);
        }))
    });
    let (stop, meeting) = (CancellationToken::new(), Arc::new(Barrier::new(2)));
    let handler = meeting.clone();
    let long = async move || {
        handler.wait().await;
        handler.wait().await;
        "done"
    };
    let routes = routes().route("/long", routing::post(long));
    let (mut urls, mut servers, mut slow) = (Vec::new(), Vec::new(), Vec::new());
    for (id, member, other) in [(1, &members[0], &members[1]), (2, &members[1], &members[0])] {
        let (listener, url) = bind(has_tls).await;
        for start in ["", "GET /raft/probing HT", "\x16\x03"] {
            slow.push(TcpStream::connect(address_of(&url)).await.unwrap());
            slow.last_mut().unwrap().write_all(start.as_bytes()).await.unwrap();
        }
        let (kind, transport) =
            ((framework, tls.clone().map(|it| it.certificate)), member.transport.clone());
        servers.push(tokio::spawn(serve(kind, transport, listener, routes.clone(), stop.clone())));
        other.transport.add_peer(MemberId(id), std::slice::from_ref(&url)).unwrap();
        urls.push(url);
    }
    wait_until("all streams", || all_open(&members[0].peer(2)) && all_open(&members[1].peer(1)))
        .await;
    for is_http2 in [true, framework == Framework::Tonic] {
        let (answer, own) = post(&urls[0], "/raft/snapshot", tls.clone(), is_http2).await;
        assert_eq!(answer, own);
    }
    exchange_and_stop(members).await;

    let stopping = async {
        meeting.wait().await;
        stop.cancel();
        servers.pop().unwrap().await.unwrap().unwrap();
        assert!(!servers[0].is_finished());
        meeting.wait().await;
    };
    assert_eq!(tokio::join!(post(&urls[0], "/long", tls, true), stopping).0.0, "done");
    servers.pop().unwrap().await.unwrap().unwrap();
}

#[tokio::test]
#[cfg_attr(not(feature = "axum"), ignore = "needs --all-features")]
async fn members_share_the_port_of_axum() {
    check(Framework::Axum, false).await;
    check(Framework::Axum, true).await;
}

#[tokio::test]
async fn members_share_the_port_of_tonic() {
    check(Framework::Tonic, false).await;
    check(Framework::Tonic, true).await;
}

#[tokio::test]
async fn a_tonic_server_without_raftwire_is_an_old_peer() {
    let authority = Authority::new();
    for tls in [None, Some(authority.member())] {
        let (listener, url) = bind(tls.is_some()).await;
        let server = tonic_server(tls.as_ref().map(|it| &it.config().certificate));
        tokio::spawn(server.serve_with_incoming(routes(), TcpIncoming::from(listener)));
        let member = Member::of(config_with(1, |config| config.tls = tls));
        member.transport.detect_old_peers();
        member.transport.add_peer(MemberId(2), &[url]).unwrap();
        wait_until("the verdict", || member.transport.is_old_peer(MemberId(2)) == Some(true)).await;
    }
}

#[tokio::test]
async fn a_stream_opens_from_single_bytes_and_outlives_the_listener() {
    raftwire_testkit::deadline();
    let member = Member::with_peer_and(be_patient);
    let (listener, url) = bind(false).await;
    let listener = member.transport.share(listener).unwrap();
    let mut socket = TcpStream::connect(address_of(&url)).await.unwrap();
    socket.set_nodelay(true).unwrap();
    let request =
        stream_request(MESSAGE, 2, 1).replacen("\r\n", "\r\nUser-Agent: raftwire/0\r\n", 1);
    for byte in request.bytes() {
        socket.write_u8(byte).await.unwrap();
        sleep(ms(1)).await;
    }
    assert!(read_head(&mut socket).await.starts_with("HTTP/1.1 200"));
    drop(listener);
    member.send_all(&[heartbeat(7)]);
    let (expected, mut received) = (frame(&heartbeat(7)), Vec::new());
    while !received.windows(expected.len()).any(|it| it == expected) {
        assert_ne!(socket.read_buf(&mut received).await.unwrap(), 0);
    }
}

#[tokio::test]
async fn the_application_gets_silent_incomplete_and_long_requests_with_all_bytes() {
    raftwire_testkit::deadline();
    let member = Member::of(config_with(1, |config| config.timeouts.head = ms(50)));
    let (listener, url) = bind(false).await;
    let mut listener = member.transport.share(listener).unwrap();
    for sent in [String::new(), "GET /raft".to_owned(), format!("GET /raft{}", "a".repeat(20_000))]
    {
        let mut client = TcpStream::connect(address_of(&url)).await.unwrap();
        client.write_all(sent.as_bytes()).await.unwrap();
        let ((mut socket, _), mut received) = (listener.accept().await.unwrap(), String::new());
        drop(client);
        socket.read_to_string(&mut received).await.unwrap();
        assert_eq!(received, sent);
    }
}

#[tokio::test]
async fn a_shared_port_with_tls_serves_no_peer_without_it() {
    let authority = Authority::new();
    for cleartext in [Cleartext::Warn, Cleartext::Refuse] {
        let two = Member::of(config_with(2, |config| {
            (config.tls, config.cleartext) = (Some(authority.member()), cleartext);
        }));
        let (listener, url) = bind(false).await;
        let _listener = two.transport.share(listener).unwrap();
        let one = Member::of(default_config(1));
        one.transport.add_peer(MemberId(2), &[url]).unwrap();
        wait_until("the refusal", || !one.recorder.events("NeedsTls").is_empty()).await;
    }
}

#[tokio::test]
async fn a_shared_port_that_allows_cleartext_serves_peers_with_and_without_tls() {
    let authority = Authority::new();
    let members = [1, 2, 3].map(|id| {
        Member::of(config_with(id, |config| {
            config.tls = (id != 1).then(|| authority.member());
            config.cleartext = Cleartext::Allow;
        }))
    });
    let (mut listeners, mut addresses) = (Vec::new(), Vec::new());
    for member in &members {
        let (listener, url) = bind(false).await;
        listeners.push(member.transport.share(listener).unwrap());
        addresses.push(address_of(&url));
    }
    let links = [(1, 2, "http"), (2, 1, "http"), (2, 3, "https"), (3, 2, "https")];
    for (from, to, scheme) in links {
        let url = format!("{scheme}://{}", addresses[to - 1]).parse().unwrap();
        members[from - 1].transport.add_peer(MemberId(to as u64), &[url]).unwrap();
    }
    let is_open = |&(from, to, _): &(usize, usize, _)| all_open(&members[from - 1].peer(to as u64));
    wait_until("all streams", || links.iter().all(is_open)).await;
}

#[tokio::test]
async fn a_client_of_a_server_that_speaks_first_waits_only_for_the_first_byte() {
    let member = Member::of(config_with(1, |config| config.timeouts.head = ms(3_600_000)));
    let (listener, url) = bind(false).await;
    let mut listener = member.transport.share(listener).unwrap();
    let mut begun = TcpStream::connect(address_of(&url)).await.unwrap();
    begun.write_all(b"GET /raft").await.unwrap();
    let silent = TcpStream::connect(address_of(&url)).await.unwrap();
    let (_, from) = timeout(ms(30_000), listener.accept()).await.unwrap().unwrap();
    assert_eq!(from, silent.local_addr().unwrap());
}

#[tokio::test]
async fn a_peer_that_was_too_slow_gets_in_when_it_dials_again() {
    let members =
        [1, 2].map(|id| Member::of(config_with(id, |config| config.timeouts.first_byte = ms(100))));
    let [(one, to_one), (two, to_two), (relay, to_relay)] =
        [bind(false).await, bind(false).await, bind(false).await];
    let _listener = members[0].transport.share(one).unwrap();
    let mut listener = members[1].transport.share(two).unwrap();
    members[0].transport.detect_old_peers();
    members[0].transport.add_peer(MemberId(2), &[to_relay]).unwrap();
    members[1].transport.add_peer(MemberId(1), &[to_one]).unwrap();
    // The relay holds back all bytes until the application has greeted a connection.
    let greeted = CancellationToken::new();
    let held = greeted.clone();
    tokio::spawn(async move {
        while let Ok((mut near, _)) = relay.accept().await {
            let (mut far, held) = (TcpStream::connect(address_of(&to_two)).await?, held.clone());
            tokio::spawn(async move {
                held.cancelled().await;
                tokio::io::copy_bidirectional(&mut near, &mut far).await
            });
        }
        io::Result::Ok(())
    });
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let _ = socket.write_all(b"220 ready\r\n").await;
            greeted.cancel();
        }
    });
    wait_until("all streams", || all_open(&members[0].peer(2)) && all_open(&members[1].peer(1)))
        .await;
    wait_until("the verdict", || members[0].transport.is_old_peer(MemberId(2)) == Some(false))
        .await;
}

/// Runs a test in a process that may open 64 files.
#[cfg(target_os = "linux")]
fn with_few_files(test: impl AsyncFnOnce(Member, raftwire::transport::SharedListener, SocketAddr)) {
    use nix::sys::resource::{Resource, setrlimit};
    raftwire_testkit::alone(|| {
        setrlimit(Resource::RLIMIT_NOFILE, 64, 64).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let (member, (listener, url)) = (Member::with_peer_and(be_patient), bind(false).await);
            let listener = member.transport.share(listener).unwrap();
            timeout(ms(60_000), test(member, listener, address_of(&url))).await.unwrap();
        });
    });
}

/// The connections of these clients wait for the server, and their own ends take no files.
#[cfg(target_os = "linux")]
fn send_and_leave(address: SocketAddr, count: usize) {
    for _ in 0..count {
        io::Write::write_all(&mut std::net::TcpStream::connect(address).unwrap(), b"x").unwrap();
    }
}

#[cfg(target_os = "linux")]
fn open_all_files() -> Vec<fs::File> {
    std::iter::from_fn(|| fs::File::open("/dev/null").ok()).collect()
}

#[test]
#[cfg(target_os = "linux")]
fn clients_that_wait_leave_the_process_its_files() {
    with_few_files(async |_member, mut listener, address| {
        let (free, mut served) = (open_all_files().len(), Vec::new());
        send_and_leave(address, 100);
        for (count, ahead_max) in [(20, 9), (free - 4, 2)] {
            while served.len() < count {
                served.push(listener.accept().await.unwrap());
            }
            sleep(ms(250)).await;
            let left = open_all_files().len();
            assert!(left + count + ahead_max >= free, "{left} of {free} with {count} clients");
        }
        for _ in served.len()..100 {
            assert_eq!(listener.accept().await.unwrap().0.read_u8().await.unwrap(), b'x');
        }
    });
}

#[test]
#[cfg(target_os = "linux")]
fn a_peer_passes_the_clients_that_wait() {
    with_few_files(async |_member, _listener, address| {
        send_and_leave(address, 8);
        let mut socket = TcpStream::connect(address).await.unwrap();
        let request =
            stream_request(MESSAGE, 2, 1).replacen("\r\n", "\r\nUser-Agent: raftwire/0\r\n", 1);
        socket.write_all(request.as_bytes()).await.unwrap();
        assert!(read_head(&mut socket).await.starts_with("HTTP/1.1 200"));
    });
}

#[test]
#[cfg(target_os = "linux")]
fn silent_clients_do_not_block_a_port_with_few_files() {
    with_few_files(async |_member, mut listener, address| {
        let _silent = [(); 30].map(|()| std::net::TcpStream::connect(address).unwrap());
        send_and_leave(address, 1);
        while listener.accept().await.unwrap().0.into_std().unwrap().peek(&mut [0]).is_err() {}
    });
}

#[test]
#[cfg(target_os = "linux")]
fn a_shared_port_waits_until_there_are_files_again() {
    with_few_files(async |member, mut listener, address| {
        send_and_leave(address, 1);
        let (files, began) = (open_all_files(), Instant::now());
        wait_until("three errors", || member.recorder.events("cannot accept").len() >= 3).await;
        assert!(began.elapsed() >= ms(200));
        drop(files);
        listener.accept().await.unwrap();
    });
}

#[tokio::test]
async fn a_connection_that_ends_within_its_request_is_not_held() {
    raftwire_testkit::deadline();
    let member = Member::of(config_with(1, be_patient));
    let (listener, url) = bind(false).await;
    let mut listener = member.transport.share(listener).unwrap();
    TcpStream::connect(address_of(&url)).await.unwrap().write_u8(b'G').await.unwrap();
    assert_eq!(listener.accept().await.unwrap().0.read_u8().await.unwrap(), b'G');
}

#[tokio::test]
async fn members_use_the_applications_own_configurations_of_rustls() {
    let authority = Authority::new();
    let TlsConfig { certificate: files, ca, .. } = authority.issue("application", &["127.0.0.1"]);
    let server = RustlsConfig::from_pem_file(files.certificate, files.key).await.unwrap();
    let start = |id, roots| {
        let mut client =
            ClientConfig::builder_with_provider(server.get_inner().crypto_provider().clone())
                .with_safe_default_protocol_versions()
                .unwrap()
                .with_root_certificates(roots)
                .with_no_client_auth();
        client.alpn_protocols = vec![b"h2".to_vec()];
        Member::of(config_with(id, |config| {
            config.tls = Some(Tls::from_rustls(server.get_inner(), client));
            (config.secret, config.timeouts.probe) = (Some(Secret::new("a")), ms(50));
        }))
    };
    let mut roots = RootCertStore::empty();
    let distrusting = start(3, roots.clone());
    roots.add(CertificateDer::from_pem_file(ca.unwrap()).unwrap()).unwrap();
    let (members, mut listeners) = ([1, 2].map(|id| start(id, roots.clone())), Vec::new());
    for (id, member, other) in [(1, &members[0], &members[1]), (2, &members[1], &members[0])] {
        let (listener, url) = bind(true).await;
        listeners.push(member.transport.share(listener).unwrap());
        for dialing in [other, &distrusting] {
            dialing.transport.add_peer(MemberId(id), std::slice::from_ref(&url)).unwrap();
        }
    }
    wait_until("a refusal", || !distrusting.recorder.events("UnknownIssuer").is_empty()).await;
    wait_until("all streams", || all_open(&members[0].peer(2)) && all_open(&members[1].peer(1)))
        .await;
    exchange_and_stop(members).await;
}
