//! One handshake: the files of a member, and the chain that the other side sends.

use super::draft::{Draft, Key, pem};
use super::own_files::OwnFiles;
use raftwire::tls::{AllowedNames, Tls, TlsConfig, TlsVersion, common_name};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use tokio::io::duplex;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// The common name of a certificate that was accepted, or why it was refused.
pub(super) type Verdict = Result<String, String>;

/// Who owns the chain. Only a peer must connect from an address in its certificate.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Role {
    Client,
    Peer,
    Server,
}

pub(super) struct Case {
    pub(super) role: Role,
    pub(super) chain: Vec<Vec<u8>>,
    pub(super) key: &'static Key,
    pub(super) own: OwnFiles,
    pub(super) ca_file: String,
    pub(super) list: Option<Vec<u8>>,
    pub(super) allowed: AllowedNames,
    /// The name by which a server is dialed.
    pub(super) host: &'static str,
    pub(super) version: TlsVersion,
}

impl Case {
    /// A draft in both lists becomes the same certificate.
    pub(super) fn new(role: Role, chain: &[&Draft], ca_file: &[&Draft]) -> Self {
        let signed: Vec<_> = chain.iter().map(|it| it.sign()).collect();
        let entry = |draft: &&Draft| match chain.iter().position(|it| std::ptr::eq(*it, *draft)) {
            Some(at) => pem("CERTIFICATE", &signed[at]),
            None => pem("CERTIFICATE", &draft.sign()),
        };
        Self {
            role,
            ca_file: ca_file.iter().map(entry).collect(),
            chain: signed,
            key: chain[0].key,
            own: OwnFiles::new(11),
            list: None,
            allowed: AllowedNames::Any,
            host: "127.0.0.1",
            version: TlsVersion::V1_3,
        }
    }

    /// Writes the files of the member, and returns its settings.
    pub(super) fn write(&self, folder: &Path) -> TlsConfig {
        let write = |name: &str, contents: &[u8]| {
            fs::write(folder.join(name), contents).unwrap();
            folder.join(name)
        };
        let mut config = TlsConfig::new(
            write("crt", self.own.certificate.as_bytes()),
            write("key", self.own.key.as_bytes()),
        );
        config.ca = Some(write("ca", self.ca_file.as_bytes()));
        config.crl = self.list.as_ref().map(|list| write("crl", list));
        (config.allowed, config.version_max) = (self.allowed.clone(), self.version);
        config.check_addresses = self.role == Role::Peer;
        config
    }

    pub(super) async fn verdict(&self) -> Verdict {
        let folder = tempfile::tempdir().unwrap();
        let member = Tls::new(self.write(folder.path())).map_err(|error| error.to_string())?;
        self.verdict_of(&member).await
    }

    pub(super) async fn verdict_of(&self, member: &Tls) -> Verdict {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let key = PrivateKeyDer::Pkcs8(self.key.pair.serialize_der().into());
        let key = provider.key_provider.load_private_key(key).unwrap();
        let chain = self.chain.iter().cloned().map(Into::into).collect();
        let chain = Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key)));
        let (near, far) = duplex(1 << 20);
        let stream = if self.role == Role::Server {
            let server = ServerConfig::builder_with_provider(provider)
                .with_safe_default_protocol_versions()
                .unwrap()
                .with_no_client_auth()
                .with_cert_resolver(chain);
            let accept = TlsAcceptor::from(Arc::new(server)).accept(far);
            tokio::join!(member.connect(near, self.host), accept).0
        } else {
            let mut roots = RootCertStore::empty();
            roots.add(self.own.draft.sign().into()).unwrap();
            let client = ClientConfig::builder_with_provider(provider)
                .with_safe_default_protocol_versions()
                .unwrap()
                .with_root_certificates(roots)
                .with_client_cert_resolver(chain);
            let name = "127.0.0.1".try_into().unwrap();
            let connect = TlsConnector::from(Arc::new(client)).connect(name, near);
            tokio::join!(member.accept(far, Some([127, 0, 0, 1].into())), connect).0
        };
        stream.map(|it| common_name(&it).unwrap()).map_err(|error| error.to_string())
    }
}
