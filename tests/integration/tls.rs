//! Which certificates `tls` accepts, and how it follows changes of their files.

use raftwire::tls::{AllowedNames, Certificate, Tls, TlsConfig, TlsError, TlsStream, TlsVersion};
use raftwire_testkit::authority::Authority;
use rcgen::BasicConstraints::Unconstrained;
use rcgen::{CertificateParams, IsCa, SerialNumber, date_time_ymd};
use std::fs;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::io::{AsyncReadExt, AsyncWrite as _, AsyncWriteExt, DuplexStream, duplex};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ProtocolVersion::{TLSv1_2, TLSv1_3};
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, CertificateRevocationListDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, HandshakeKind, RootCertStore};

const LOCAL: &str = "127.0.0.1";

type End = io::Result<TlsStream<DuplexStream>>;

fn with(config: &TlsConfig, set: impl FnOnce(&mut TlsConfig)) -> TlsConfig {
    let mut config = config.clone();
    set(&mut config);
    config
}

/// Connects `client` to `server`. Returns both ends.
async fn connect(server: &Tls, client: &Tls, from: &str) -> [End; 2] {
    let (near, far) = duplex(64 << 10);
    let from: IpAddr = from.parse().unwrap();
    let (accepted, connected) =
        tokio::join!(server.accept(far, Some(from)), client.connect(near, LOCAL));
    [accepted, connected]
}

/// Returns why a connection failed, or an empty text.
fn reason(end: &End) -> String {
    end.as_ref().err().map(ToString::to_string).unwrap_or_default()
}

/// Sets the serial number that the tests revoke.
fn revoked(params: &mut CertificateParams) {
    params.serial_number = Some(SerialNumber::from(66));
}

fn tls(config: &TlsConfig) -> Tls {
    Tls::new(config.clone()).unwrap()
}

#[tokio::test]
async fn members_exchange_bytes() {
    let authority = Authority::new();
    let member = authority.member();
    // The second connection does not resume the session of the first one.
    assert!(connect(&member, &member, LOCAL).await.iter().all(Result::is_ok));
    let [accepted, connected] = connect(&member, &member, LOCAL).await;
    let (mut accepted, mut connected) = (accepted.unwrap(), connected.unwrap());
    assert_eq!(connected.get_ref().1.handshake_kind(), Some(HandshakeKind::Full));
    assert_eq!(connected.get_ref().1.alpn_protocol(), Some(&b"http/1.1"[..]));
    // Without this, the writer of a stream would copy all payloads.
    assert!(accepted.is_write_vectored());
    connected.write_all(b"question").await.unwrap();
    connected.flush().await.unwrap();
    let mut read = [0; 8];
    accepted.read_exact(&mut read).await.unwrap();
    assert_eq!(&read, b"question");

    // An observer sees something else.
    connected.write_all(b"question").await.unwrap();
    connected.flush().await.unwrap();
    let mut seen = [0; 100];
    let length = accepted.get_mut().0.read(&mut seen).await.unwrap();
    assert!(length > 8 && !seen.windows(8).any(|bytes| bytes == b"question"));
}

/// The server must refuse each of these clients, and accept the first one.
#[tokio::test]
async fn refuses_clients_without_a_valid_certificate() {
    let authority = Authority::new();
    let mut server = authority.issue("server", &[LOCAL]);
    server.crl = Some(authority.revoke(&[66]));
    server.allowed = AllowedNames::Common(vec!["server".into(), "client".into()]);
    let server = tls(&server);
    let issue = |hosts: &[&str], set: fn(&mut CertificateParams)| {
        tls(&authority.issue_with("client", hosts, set))
    };
    // It trusts the CA of the server, but has a certificate of another CA.
    let stranger = Authority::new();
    let foreign =
        with(&stranger.issue("client", &[LOCAL]), |it| it.ca = Some(authority.path("ca.crt")));
    let early = issue(&[], |it| it.not_before = date_time_ymd(4000, 1, 1));
    let another = tls(&authority.issue("another", &[LOCAL]));
    let cases = [
        ("valid", issue(&[LOCAL], |_| {}), LOCAL, ""),
        ("without addresses", issue(&[], |_| {}), "10.0.0.1", ""),
        ("a host name", issue(&["localhost"], |_| {}), LOCAL, ""),
        ("another host name", issue(&["localhost"], |_| {}), "127.0.0.9", "not for 127.0.0.9"),
        ("another address", issue(&["10.0.0.1", "::1"], |_| {}), LOCAL, "not for 127.0.0.1"),
        ("expired", issue(&[], |it| it.not_after = date_time_ymd(2020, 1, 1)), LOCAL, "expired"),
        ("of tomorrow", early, LOCAL, "not valid yet"),
        ("revoked", issue(&[], revoked), LOCAL, "Revoked"),
        ("foreign", tls(&foreign), LOCAL, "BadSignature"),
        ("another name", another, LOCAL, "none of the allowed names"),
    ];
    for (name, client, from, expected) in cases {
        let [accepted, _] = connect(&server, &client, from).await;
        let reason = reason(&accepted);
        assert!(reason.contains(expected), "{name}: {reason}");
        assert_eq!(accepted.is_ok(), expected.is_empty(), "{name}: {reason}");
    }
}

/// `openssl req -x509` writes such a certificate.
#[tokio::test]
async fn a_trusted_ca_may_use_its_own_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let own_ca = |name: &str, host: &str, year| {
        let mut params = CertificateParams::new([host.to_owned()]).unwrap();
        (params.is_ca, params.not_after) = (IsCa::Ca(Unconstrained), date_time_ymd(year, 1, 1));
        let (key, path) = (rcgen::KeyPair::generate().unwrap(), dir.path().join(name));
        fs::write(&path, params.self_signed(&key).unwrap().pem()).unwrap();
        fs::write(path.with_extension("key"), key.serialize_pem()).unwrap();
        with(&TlsConfig::new(&path, path.with_extension("key")), |it| it.ca = Some(path.clone()))
    };
    let valid = own_ca("valid", LOCAL, 4000);
    let [accepted, connected] = connect(&tls(&valid), &tls(&valid), LOCAL).await;
    assert_eq!([reason(&accepted), reason(&connected)], ["", ""]);

    // This CA has the same name as the trusted one, and another key.
    let foreign = with(&own_ca("foreign", LOCAL, 4000), |it| it.ca.clone_from(&valid.ca));
    let (expired, elsewhere) =
        (own_ca("expired", LOCAL, 2020), own_ca("elsewhere", "10.0.0.1", 4000));
    let unchecked = with(&expired, |it| it.check_servers = false);
    for (server, client, side, expected) in [
        (&valid, &foreign, 0, "BadSignature"),
        (&foreign, &valid, 1, "BadSignature"),
        (&expired, &unchecked, 0, "expired"),
        (&expired, &expired, 1, "expired"),
        (&elsewhere, &elsewhere, 1, "not valid for name"),
    ] {
        let reason = reason(&connect(&tls(server), &tls(client), LOCAL).await[side]);
        assert!(reason.contains(expected), "{expected}: {reason}");
    }
}

#[tokio::test]
async fn refuses_clients_without_a_certificate() {
    let authority = Authority::new();
    let server = authority.member();
    let mut roots = RootCertStore::empty();
    let ca = fs::read(authority.path("ca.crt")).unwrap();
    roots.add(CertificateDer::from_pem_slice(&ca).unwrap()).unwrap();
    let client = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let connector = TlsConnector::from(Arc::new(client));
    let (near, far) = duplex(64 << 10);
    let name = ServerName::try_from(LOCAL).unwrap();
    let (accepted, _) = tokio::join!(server.accept(far, None), connector.connect(name, near));
    assert!(reason(&accepted).contains("no certificate"), "{}", reason(&accepted));
}

#[tokio::test]
async fn refuses_servers_without_a_valid_certificate() {
    let authority = Authority::new();
    let mut client = authority.issue("client", &[]);
    client.crl = Some(authority.revoke(&[66]));
    let named = with(&client, |it| it.server_name = Some("etcd.local".into()));
    let hosts = AllowedNames::Hosts(vec!["10.0.0.7".into(), "a.local".into()]);
    let allowed = with(&client, |it| it.allowed = hosts);
    let unchecked = with(&client, |it| it.check_servers = false);
    let without_ca = with(&client, |it| (it.ca, it.crl) = (None, None));
    let system = with(&without_ca, |it| it.server_ca = Some(authority.path("ca.crt")));
    let issue = |hosts: &[&str], set: fn(&mut CertificateParams)| {
        tls(&authority.issue_with("server", hosts, set))
    };
    let stranger = Authority::new();
    let foreign = with(&stranger.issue("server", &[LOCAL]), |it| it.ca = None);
    let cases = [
        ("valid", issue(&[LOCAL], |_| {}), &client, ""),
        ("another host", issue(&["10.0.0.1"], |_| {}), &client, "not valid for name"),
        ("revoked", issue(&[LOCAL], revoked), &client, "Revoked"),
        ("foreign", tls(&foreign), &client, "BadSignature"),
        ("valid, but there is no CA", issue(&[LOCAL], |_| {}), &without_ca, "there is no CA"),
        ("valid for the CA of servers", issue(&[LOCAL], |_| {}), &system, ""),
        ("foreign for the CA of servers", tls(&foreign), &system, "BadSignature"),
        ("foreign, but unchecked", tls(&foreign), &unchecked, ""),
        ("the expected name", issue(&["etcd.local"], |_| {}), &named, ""),
        ("another name", issue(&[LOCAL], |_| {}), &named, "not valid for name"),
        ("an allowed name", issue(&[LOCAL, "a.local"], |_| {}), &allowed, ""),
        ("no allowed name", issue(&[LOCAL, "b.local"], |_| {}), &allowed, "none of the allowed"),
    ];
    for (name, server, client, expected) in cases {
        let [_, connected] = connect(&server, &tls(client), LOCAL).await;
        let reason = reason(&connected);
        assert!(reason.contains(expected), "{name}: {reason}");
        assert_eq!(connected.is_ok(), expected.is_empty(), "{name}: {reason}");
    }
}

#[tokio::test]
async fn the_other_side_learns_that_its_name_is_not_allowed() {
    let authority = Authority::new();
    let member = authority.issue("member", &[LOCAL]);
    let client = with(&member, |it| it.allowed = AllowedNames::Common(vec!["other".into()]));
    let [accepted, connected] = connect(&tls(&member), &tls(&client), LOCAL).await;
    assert_eq!(reason(&accepted), "remote error: tls: bad certificate");
    assert!(reason(&connected).starts_with("client certificate authentication failed"));
}

#[tokio::test(start_paused = true)]
async fn follows_changes_of_the_files() {
    let authority = Authority::new();
    let mut config = authority.issue("member", &[LOCAL]);
    config.crl = Some(authority.revoke(&[]));
    let client = authority.issue_with("client", &[LOCAL], revoked);
    let server = tls(&config);
    let accepts = async |client: &TlsConfig| {
        tokio::time::advance(Duration::from_millis(1001)).await;
        let [accepted, _] = connect(&server, &tls(client), LOCAL).await;
        accepted.map(drop).map_err(|error| error.get_ref().is_some_and(|it| it.is::<TlsError>()))
    };
    assert_eq!(accepts(&client).await, Ok(()));

    // An invalid file costs one connection, and then the last valid one is used.
    let valid = fs::read(&config.certificate.certificate).unwrap();
    fs::write(&config.certificate.certificate, "garbage").unwrap();
    assert_eq!(accepts(&client).await, Err(true));
    assert_eq!(accepts(&client).await, Ok(()));
    fs::remove_file(&config.certificate.certificate).unwrap();
    assert_eq!(accepts(&client).await, Err(true));
    assert_eq!(accepts(&client).await, Ok(()));
    fs::write(&config.certificate.certificate, valid).unwrap();

    // The client's certificate is revoked, by a list in DER as etcd has it.
    let list = fs::read(authority.revoke(&[66])).unwrap();
    let list = CertificateRevocationListDer::from_pem_slice(&list).unwrap();
    fs::write(authority.path("crl"), list).unwrap();
    assert_eq!(accepts(&client).await, Err(false));

    // The certificate, its key and the CA are replaced.
    let new = Authority::new();
    let other = new.issue("member", &[LOCAL]);
    for (from, to) in [
        (&other.certificate.certificate, &config.certificate.certificate),
        (&other.certificate.key, &config.certificate.key),
        (&new.path("ca.crt"), &authority.path("ca.crt")),
        (&new.revoke(&[]), &authority.path("crl")),
    ] {
        fs::copy(from, to).unwrap();
    }
    assert_eq!(accepts(&new.issue("client", &[LOCAL])).await, Ok(()));
    let old = with(&client, |it| it.ca = Some(new.path("ca.crt")));
    assert_eq!(accepts(&old).await, Err(false));
}

#[tokio::test(start_paused = true)]
async fn simultaneous_handshakes_follow_changes_too() {
    let authority = Authority::new();
    let server = tls(&authority.issue("member", &[LOCAL]));
    let client = authority.issue("client", &[LOCAL]);
    let client = tls(&with(&client, |it| it.check_servers = false));
    assert!(connect(&server, &client, LOCAL).await[0].is_ok());
    fs::copy(Authority::new().path("ca.crt"), authority.path("ca.crt")).unwrap();
    tokio::time::advance(Duration::from_millis(1001)).await;
    let connect = || connect(&server, &client, LOCAL);
    let ([first, _], [second, _]) = tokio::join!(connect(), connect());
    for accepted in [first, second] {
        assert!(reason(&accepted).contains("invalid peer certificate"), "{accepted:?}");
    }
}

#[tokio::test]
async fn limits_versions_and_cipher_suites() {
    let authority = Authority::new();
    let member = authority.issue("member", &[LOCAL]);
    let old = with(&member, |it| it.version_max = TlsVersion::V1_2);
    let new = with(&member, |it| it.version_min = TlsVersion::V1_3);
    let suite = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305";
    let one_suite = with(&member, |it| it.cipher_suites = vec![suite.into()]);
    let connects = async |server: &TlsConfig, client: &TlsConfig| {
        let [accepted, _] = connect(&tls(server), &tls(client), LOCAL).await;
        accepted.ok().map(|stream| {
            let connection = stream.get_ref().1;
            let suite = connection.negotiated_cipher_suite().unwrap().suite();
            (connection.protocol_version().unwrap(), format!("{suite:?}"))
        })
    };
    assert_eq!(connects(&member, &member).await.unwrap().0, TLSv1_3);
    assert_eq!(connects(&old, &member).await.unwrap().0, TLSv1_2);
    assert_eq!(connects(&old, &new).await, None);
    assert_eq!(connects(&one_suite, &new).await.unwrap().0, TLSv1_3);
    assert_eq!(connects(&one_suite, &old).await, Some((TLSv1_2, format!("{suite}_SHA256"))));

    let names = [suite, "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", "TLS_AES_256_GCM_SHA384"];
    let several = with(&member, |it| it.cipher_suites = names.map(String::from).into());
    assert_eq!(connects(&several, &old).await, Some((TLSv1_2, names[1].into())));
    let only_new = with(&member, |it| it.cipher_suites = vec![names[2].into()]);
    assert_eq!(connects(&only_new, &member).await.unwrap().0, TLSv1_3);
    assert_eq!(connects(&only_new, &old).await, None);

    let refused = |config| Tls::new(config).unwrap_err().to_string();
    let weak = with(&member, |it| it.cipher_suites = vec!["TLS_RSA_WITH_RC4_128_SHA".into()]);
    assert!(refused(weak).contains("TLS_RSA_WITH_RC4_128_SHA"));
    assert!(refused(with(&only_new, |it| it.version_max = TlsVersion::V1_2)).contains("TLS 1.2"));
    let none = with(&new, |it| it.version_max = TlsVersion::V1_2);
    assert!(refused(none).contains("lowest TLS version"));
}

#[test]
fn names_the_invalid_file() {
    let authority = Authority::new();
    let member = authority.issue("member", &[LOCAL]);
    let other_key = authority.issue("other", &[LOCAL]).certificate.key;
    let ca = authority.path("ca.crt");
    let key = &member.certificate.key;
    for (config, file, what) in [
        (with(&member, |it| it.certificate.key = "missing".into()), "missing", "No such file"),
        (with(&member, |it| it.certificate.key = ca), "ca.crt", "private key"),
        (with(&member, |it| it.certificate.key = other_key), "other.key", "not the key of"),
        (with(&member, |it| it.ca = Some(key.clone())), "member.key", ""),
        (with(&member, |it| it.crl = Some(key.clone())), "member.key", ""),
    ] {
        let error = Tls::new(config).unwrap_err().to_string();
        assert!(error.contains(file) && error.contains(what), "{file}: {error}");
    }
}

#[test]
fn repeats_no_key_that_stands_in_the_place_of_its_file() {
    let member = Authority::new().issue("member", &[LOCAL]);
    let pem = rcgen::KeyPair::generate().unwrap().serialize_pem();
    let lines: Vec<_> = pem.lines().filter(|line| !line.starts_with('-')).collect();
    for secret in [pem.clone(), pem.replace('\n', " "), lines.concat()] {
        let config = with(&member, |it| {
            (it.certificate.certificate, it.certificate.key) =
                (secret.clone().into(), secret.into())
        });
        let error = Tls::new(config).unwrap_err().to_string();
        assert!(error.contains("Give its path") && !error.contains(lines[1]), "{error}");
    }
}

#[tokio::test]
async fn generates_a_certificate_once() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().join("fixtures/peer");
    let config = TlsConfig::self_signed(&folder, &[LOCAL, "a.local"], 1).unwrap();
    let key = fs::read(&config.certificate.key).unwrap();
    let again = TlsConfig::self_signed(&folder, &["other"], 1).unwrap();
    assert_eq!((key, &config), (fs::read(&again.certificate.key).unwrap(), &again));
    let member = tls(&config);
    let [accepted, connected] = connect(&member, &member, "10.0.0.1").await;
    assert_eq!((reason(&accepted), reason(&connected)), (String::new(), String::new()));
    #[cfg(unix)]
    {
        let mode = fs::metadata(&config.certificate.key).unwrap();
        assert_eq!(std::os::unix::fs::PermissionsExt::mode(&mode.permissions()) & 0o777, 0o600);
    }
}

#[tokio::test(start_paused = true)]
async fn a_handshake_has_a_deadline() {
    let authority = Authority::new();
    let member = authority.member();
    let start = tokio::time::Instant::now();
    let (_near, far) = duplex(1);
    assert_eq!(member.accept(far, None).await.unwrap_err().kind(), io::ErrorKind::TimedOut);
    let (near, _far) = duplex(1);
    assert_eq!(member.connect(near, LOCAL).await.unwrap_err().kind(), io::ErrorKind::TimedOut);
    assert_eq!(start.elapsed().as_secs(), 2 * 10);
}

#[tokio::test]
async fn tells_if_the_other_side_does_not_use_tls() {
    let tls = tls(&Authority::new().issue("member", &[LOCAL]));
    let [(client, mut far_client), (server, mut far_server)] = [(); 2].map(|()| duplex(64 << 10));
    far_client.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    far_server.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.unwrap();
    for end in [tls.accept(client, None).await, tls.connect(server, LOCAL).await] {
        assert_eq!(reason(&end), "the other side does not use TLS");
    }
}

#[test]
fn the_dates_and_hosts_of_a_file_can_be_read() {
    let authority = Authority::new();
    // X.509 encodes dates as `UTCTime` until 2049, and as `GeneralizedTime` from 2050.
    for (begin, end) in [(1999, 2049), (2050, 9999)] {
        let (begin, end) = (date_time_ymd(begin, 1, 2), date_time_ymd(end, 12, 31));
        let set = |it: &mut CertificateParams| (it.not_before, it.not_after) = (begin, end);
        let path = authority.issue_with("a", &["*.b.c", "::1"], set).certificate.certificate;
        let certificate = Certificate::read_all(&path).unwrap().remove(0);
        assert_eq!(*certificate.validity(), SystemTime::from(begin)..=SystemTime::from(end));
        let hosts = ["a.b.c", "::1", "a"].map(|host| certificate.is_valid_for(host));
        assert_eq!(hosts, [true, true, false]);
    }
}
