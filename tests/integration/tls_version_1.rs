//! Certificates in version 1 of X.509 pass the same checks as others.

use raftwire::tls::{AllowedNames, Certificate, Tls, TlsConfig, TlsVersion, common_name};
use raftwire_testkit::authority::Authority;
use rcgen::BasicConstraints::Unconstrained;
use rcgen::{
    CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType, IsCa, KeyIdMethod,
    KeyPair, RevokedCertParams, SigningKey, date_time_ymd,
};
use std::fs;
use std::sync::Arc;
use std::time::SystemTime;
use tokio::io::duplex;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

type Ca = CertifiedIssuer<'static, KeyPair>;

fn params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

fn ca(name: &str, parent: Option<&Ca>, is_ca: IsCa) -> Ca {
    let (mut params, key) = (params(name), KeyPair::generate().unwrap());
    params.is_ca = is_ca;
    match parent {
        Some(parent) => CertifiedIssuer::signed_by(params, key, parent),
        None => CertifiedIssuer::self_signed(params, key),
    }
    .unwrap()
}

/// Returns a certificate in version 1, which rcgen does not make.
fn issue(ca: &Ca, key: &KeyPair, set: impl FnOnce(&mut CertificateParams)) -> Vec<u8> {
    let fields = |der: &[u8]| {
        yasna::parse_der(der, |reader| reader.collect_sequence_of(|it| it.read_der())).unwrap()
    };
    let sequence = |fields: &[Vec<u8>]| {
        yasna::construct_der(|out| {
            out.write_sequence(|out| fields.iter().for_each(|it| out.next().write_der(it)));
        })
    };
    let mut params = params("client");
    set(&mut params);
    let outer = fields(params.signed_by(key, ca).unwrap().der());
    let signed = sequence(&fields(&outer[0])[1..7]);
    let bits = ca.key().sign(&signed).unwrap();
    let signature = yasna::construct_der(|out| out.write_bitvec_bytes(&bits, 8 * bits.len()));
    sequence(&[signed, outer[1].clone(), signature])
}

fn revoke(ca: &Ca, serial: u64) -> String {
    let (past, future) = (date_time_ymd(2020, 1, 1), date_time_ymd(4000, 1, 1));
    let list = CertificateRevocationListParams {
        this_update: past,
        next_update: future,
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![RevokedCertParams {
            serial_number: serial.into(),
            revocation_time: past,
            reason_code: None,
            invalidity_date: None,
        }],
        key_identifier_method: KeyIdMethod::Sha256,
    };
    list.signed_by(ca).unwrap().pem().unwrap()
}

/// Returns the name of the client, or why the server has refused it.
async fn accept(server: &TlsConfig, roots: &Authority, chain: &[Vec<u8>], key: &KeyPair) -> String {
    let (provider, mut store) = (Arc::new(aws_lc_rs::default_provider()), RootCertStore::empty());
    store.add(CertificateDer::from_pem_file(roots.path("ca.crt")).unwrap()).unwrap();
    let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    let key = provider.key_provider.load_private_key(key).unwrap();
    let certified = CertifiedKey::new(chain.iter().cloned().map(Into::into).collect(), key);
    let client = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(store)
        .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(certified)));
    let ((near, far), server) = (duplex(64 << 10), Tls::new(server.clone()).unwrap());
    let connect = TlsConnector::from(Arc::new(client)).connect("a".try_into().unwrap(), near);
    match tokio::join!(server.accept(far, Some([127, 0, 0, 1].into())), connect).0 {
        Ok(stream) => format!("accepted {}", common_name(&stream).unwrap()),
        Err(error) => error.to_string(),
    }
}

#[tokio::test]
async fn a_client_passes_all_checks_or_is_refused() {
    let (authority, root) = (Authority::new(), ca("root", None, IsCa::Ca(Unconstrained)));
    let middle = ca("middle", Some(&root), IsCa::Ca(Unconstrained));
    let no_ca = ca("no CA", Some(&root), IsCa::NoCa);
    let forger = ca("root", None, IsCa::Ca(Unconstrained));
    let mut server = authority.issue("server", &["a"]);
    (server.ca, server.crl) = (Some(authority.path("root")), Some(authority.path("crl")));
    fs::write(authority.path("root"), root.pem()).unwrap();
    fs::write(authority.path("crl"), revoke(&root, 66)).unwrap();
    server.allowed = AllowedNames::Common(vec!["client".into()]);
    let [key, other_key] = [(); 2].map(|()| KeyPair::generate().unwrap());
    let by = |ca| issue(ca, &key, |_| {});
    let with = |set: fn(&mut CertificateParams)| vec![issue(&root, &key, set)];
    let mut renamed = with(|it| it.distinguished_name.push(DnType::CommonName, "cliens"));
    let at = renamed[0].windows(6).position(|it| it == b"cliens").unwrap();
    renamed[0][at + 5] = b't';
    let cases = [
        (vec![by(&root)], "accepted client"),
        (vec![by(&middle), middle.der().to_vec()], "accepted client"),
        (vec![by(&middle)], "UnknownIssuer"),
        (vec![by(&no_ca), no_ca.der().to_vec()], "invalid peer certificate"),
        (vec![by(&forger)], "BadSignature"),
        (renamed, "BadSignature"),
        (vec![issue(&root, &other_key, |_| {})], "BadSignature"),
        (with(|it| it.not_after = date_time_ymd(2020, 1, 1)), "expired"),
        (with(|it| it.not_before = date_time_ymd(4000, 1, 1)), "not valid yet"),
        (with(|it| it.serial_number = Some(66.into())), "Revoked"),
        (with(|it| it.distinguished_name.push(DnType::CommonName, "b")), "none of the allowed"),
    ];
    for version in [TlsVersion::V1_2, TlsVersion::V1_3] {
        server.version_max = version;
        for (number, (chain, expected)) in cases.iter().enumerate() {
            let found = accept(&server, &authority, chain, &key).await;
            assert!(found.contains(expected), "{version:?}, case {number}: {found}");
        }
    }
    // Version 1 has no host names, and its common name does not count as one.
    server.allowed = AllowedNames::Hosts(vec!["client".into()]);
    assert!(accept(&server, &authority, &[by(&root)], &key).await.contains("none of the allowed"));
}

#[test]
fn the_dates_and_hosts_of_a_file_can_be_read() {
    let authority = Authority::new();
    // The two forms of a date meet in 2050.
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
