//! Streams over TLS. Each end accepts and opens connections.

use super::member::Member;
use super::rafthttp::Rafthttp;
use super::streams::exchanges_with;
use raftwire::raftpb::Dialect;
use raftwire::tls::{Tls, TlsConfig, TlsVersion};
use raftwire_testkit::authority::Authority;
use serde_json::{Value, json};
use std::path::Path;
use std::sync::LazyLock;

/// The releases of etcd, and our dialect for each.
pub(crate) const RELEASES: [(&str, Dialect); 3] =
    [("3.5", Dialect::V3_4), ("3.6", Dialect::V3_6), ("3.7", Dialect::V3_7)];

/// The settings for TLS of both ends. By default there is none.
#[derive(Default)]
pub(crate) struct Security {
    pub(crate) ours: Option<Tls>,
    /// The key `tls` of etcd's end.
    pub(crate) etcds: Value,
}

/// A certificate that both ends use. It stays for the next run.
static FOLDER: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/exchange");
static GENERATED: LazyLock<Tls> = LazyLock::new(|| {
    Tls::new(TlsConfig::self_signed(Path::new(FOLDER), &["127.0.0.1"], 1).unwrap()).unwrap()
});

impl Security {
    /// Returns the settings for links without TLS, and for links with a generated certificate.
    pub(crate) fn each() -> [Self; 2] {
        let generated = Self { ours: Some(GENERATED.clone()), etcds: json!({"auto": FOLDER}) };
        [Self::default(), generated]
    }

    /// Starts both ends. They are not connected yet.
    pub(crate) fn start(&self, release: &str, dialect: Dialect) -> (Member, Rafthttp) {
        let etcd = Rafthttp::start(json!({"tls": self.etcds}), release);
        (Member::new(dialect, self.ours.clone()), etcd)
    }
}

fn exchanges(tls: &TlsConfig, etcds: &Value) {
    let ours = Some(Tls::new(tls.clone()).unwrap());
    let security = Security { ours, etcds: etcds.clone() };
    for (release, dialect) in RELEASES {
        exchanges_with(&security, release, dialect);
    }
}

#[test]
#[ignore = "needs the Go peers: .ci/run interop"]
fn etcd_and_we_check_each_others_certificates() {
    let authority = Authority::new();
    let etcds = authority.issue("etcd", &["127.0.0.1"]);
    let etcds = json!({
        "cert": etcds.certificate.certificate,
        "key": etcds.certificate.key,
        "ca": authority.path("ca.crt"),
    });
    let mut ours = authority.issue("ours", &["127.0.0.1"]);
    exchanges(&ours, &etcds);
    ours.version_max = TlsVersion::V1_2;
    exchanges(&ours, &etcds);
}

#[test]
#[ignore = "needs the Go peers: .ci/run interop"]
fn both_generate_their_certificates() {
    let folder = tempfile::tempdir().unwrap();
    let etcds = json!({"auto": folder.path().join("etcd")});
    let ours = TlsConfig::self_signed(&folder.path().join("ours"), &["127.0.0.1"], 1).unwrap();
    exchanges(&ours, &etcds);
    // A member may find the files of the etcd that it replaces.
    let taken = TlsConfig::self_signed(&folder.path().join("etcd"), &["127.0.0.1"], 1).unwrap();
    exchanges(&taken, &etcds);
}
