//! Checks the certificate of the other side during a handshake, so that it learns of a refusal.

use super::AllowedNames;
use super::certificate::{Names, is_valid_for};
use super::version_1::{self, as_version_3, readable};
use std::sync::Arc;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{WebPkiServerVerifier, verify_server_name};
use tokio_rustls::rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use tokio_rustls::rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, ServerName, UnixTime,
};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::server::{ParsedCertificate, VerifierBuilderError, WebPkiClientVerifier};
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};

/// What certificates are checked against.
pub(super) struct Trust<'a> {
    pub(super) provider: &'a Arc<CryptoProvider>,
    pub(super) crls: &'a [CertificateRevocationListDer<'static>],
    pub(super) allowed: &'a AllowedNames,
}

/// Checks a chain with `C`, and then the names.
#[derive(Debug)]
pub(super) struct Verifier<C> {
    chain: C,
    /// The trusted CAs, which may connect with their own certificates. It is `None` if there is a revocation list,
    /// because those certificates would not be checked against it.
    roots: Option<Arc<RootCertStore>>,
    allowed: AllowedNames,
    algorithms: WebPkiSupportedAlgorithms,
}

#[derive(Debug)]
pub(super) struct ClientChain {
    version_3: Arc<dyn ClientCertVerifier>,
    version_1: Arc<dyn ClientCertVerifier>,
}

/// `None` accepts any server. The server must still have the key of its certificate.
type ServerChain = Option<Arc<WebPkiServerVerifier>>;

impl Trust<'_> {
    pub(super) fn clients(
        &self,
        roots: &Arc<RootCertStore>,
    ) -> Result<Arc<Verifier<ClientChain>>, VerifierBuilderError> {
        let build = |provider| {
            WebPkiClientVerifier::builder_with_provider(roots.clone(), provider)
                .with_crls(self.crls.to_vec())
                .allow_unknown_revocation_status()
                .build()
        };
        let mut old = CryptoProvider::clone(self.provider);
        old.signature_verification_algorithms.all = &version_1::ALGORITHMS;
        let (version_3, version_1) = (build(self.provider.clone())?, build(Arc::new(old))?);
        Ok(self.verifier(ClientChain { version_3, version_1 }, Some(roots.clone())))
    }

    /// Without `roots`, any server is accepted.
    pub(super) fn servers(
        &self,
        roots: Option<Arc<RootCertStore>>,
    ) -> Result<Arc<Verifier<ServerChain>>, VerifierBuilderError> {
        let chain = roots.clone().map(|roots| {
            WebPkiServerVerifier::builder_with_provider(roots, self.provider.clone())
                .with_crls(self.crls.to_vec())
                .allow_unknown_revocation_status()
                .build()
        });
        Ok(self.verifier(chain.transpose()?, roots))
    }

    fn verifier<C>(&self, chain: C, roots: Option<Arc<RootCertStore>>) -> Arc<Verifier<C>> {
        let roots = roots.filter(|_| self.crls.is_empty());
        let algorithms = self.provider.signature_verification_algorithms;
        Arc::new(Verifier { chain, roots, allowed: self.allowed.clone(), algorithms })
    }
}

impl<C> Verifier<C> {
    /// Returns whether webpki has refused a certificate only because it is that of a trusted CA. Go accepts it.
    ///
    /// webpki has checked the dates before. The handshake proves that the other side has the key of the CA, with
    /// which it could issue any certificate.
    fn is_trusted_ca(&self, certificate: &CertificateDer<'_>, error: &Error) -> bool {
        // rustls has no variant for this error of webpki.
        let is_ca = matches!(error, Error::InvalidCertificate(CertificateError::Other(other))
            if format!("{other:?}").contains("CaUsedAsEndEntity"));
        let (Some(roots), true) = (&self.roots, is_ca) else { return false };
        let mut own = RootCertStore::empty();
        own.add(certificate.clone()).is_ok()
            && own.roots.iter().all(|it| it.name_constraints.is_none() && roots.roots.contains(it))
    }

    /// Checks that a verified certificate has an allowed name.
    fn check_names(&self, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        let is_allowed = match &self.allowed {
            AllowedNames::Any => true,
            AllowedNames::Common(names) => {
                Names::of(certificate).is_ok_and(|found| names.contains(&found.common))
            }
            AllowedNames::Hosts(hosts) => hosts.iter().any(|host| is_valid_for(certificate, host)),
        };
        // This error sends the alert `bad_certificate`, as Go does. webpki never returns it.
        is_allowed.then_some(()).ok_or_else(|| CertificateError::NotValidForName.into())
    }
}

/// The methods that check whether the other side has the key of its certificate.
macro_rules! signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12_signature(message, &readable(certificate), signed, &self.algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, &readable(certificate), signed, &self.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}

impl ClientCertVerifier for Verifier<ClientChain> {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chain.version_3.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = match as_version_3(certificate) {
            Some(changed) => self.chain.version_1.verify_client_cert(&changed, intermediates, now),
            None => self.chain.version_3.verify_client_cert(certificate, intermediates, now),
        };
        let verified = match verified {
            Err(error) if self.is_trusted_ca(certificate, &error) => {
                ClientCertVerified::assertion()
            }
            verified => verified?,
        };
        self.check_names(certificate)?;
        Ok(verified)
    }

    signature_methods!();
}

impl ServerCertVerifier for Verifier<ServerChain> {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        // Anybody can write any name into a certificate that is not checked.
        let Some(chain) = &self.chain else { return Ok(ServerCertVerified::assertion()) };
        // Version 1 has no place for the name of a server, so Go refuses it too.
        let verified = match chain.verify_server_cert(certificate, intermediates, name, ocsp, now) {
            Err(error) if self.is_trusted_ca(certificate, &error) => {
                verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
                ServerCertVerified::assertion()
            }
            verified => verified?,
        };
        self.check_names(certificate)?;
        Ok(verified)
    }

    signature_methods!();
}
