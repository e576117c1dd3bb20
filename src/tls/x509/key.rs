//! The public key of a certificate.
//!
//! The limits in this file hold for each provider of cryptography. They are those of aws-lc and Go.
//!
//! `curve.rs` checks the point of an elliptic key.

use super::curve::Curve;
use super::schema::{KeyInfo, RsaKey};
use super::{Flaw, Signature};
use asn1::{Tlv, parse_single};
use tokio_rustls::rustls::pki_types::{
    AlgorithmIdentifier, SignatureVerificationAlgorithm, alg_id,
};

/// aws-lc verifies no signature of a shorter key.
const RSA_BITS_MIN: usize = 2048;
/// Go refuses a longer key.
const RSA_BITS_MAX: usize = 8192;

const ECDSA_SIGNATURES: &[AlgorithmIdentifier] =
    &[alg_id::ECDSA_SHA256, alg_id::ECDSA_SHA384, alg_id::ECDSA_SHA512];
const RSA_SIGNATURES: &[AlgorithmIdentifier] = &[
    alg_id::RSA_PKCS1_SHA256,
    alg_id::RSA_PKCS1_SHA384,
    alg_id::RSA_PKCS1_SHA512,
    alg_id::RSA_PSS_SHA256,
    alg_id::RSA_PSS_SHA384,
    alg_id::RSA_PSS_SHA512,
];

/// The signatures that the provider can verify.
pub(in crate::tls) type Algorithms = [&'static dyn SignatureVerificationAlgorithm];

/// A key of a type that both Go and rustls know.
#[derive(Debug)]
pub(in crate::tls) struct PublicKey {
    /// The `SubjectPublicKeyInfo`, in DER.
    pub(in crate::tls) der: Vec<u8>,
    /// Whether it is an RSA key that is too short to be used.
    pub(in crate::tls) is_short: bool,
    /// The signatures that count for this key. A weak key has none.
    signatures: &'static [AlgorithmIdentifier],
    algorithm: Vec<u8>,
    key: Vec<u8>,
}

impl PublicKey {
    pub(super) fn new(der: &Tlv<'_>) -> Result<Self, Flaw> {
        let info: KeyInfo<'_> = der.parse()?;
        info.algorithm.parse::<asn1::Sequence<'_>>()?;
        let (algorithm, key) = (info.algorithm.data(), info.key.as_bytes());
        let mut is_short = false;
        let (is_valid, signatures) = if let Some(curve) = Curve::of(algorithm) {
            (curve.contains(key), ECDSA_SIGNATURES)
        } else if *alg_id::RSA_ENCRYPTION == *algorithm {
            let RsaKey { modulus, exponent } = parse_single(key)?;
            let modulus = modulus.as_bytes();
            let zeros = modulus.first().map_or(0, |byte| byte.leading_zeros() as usize);
            let bits = 8 * modulus.len() - zeros;
            is_short = bits < RSA_BITS_MIN;
            let is_odd = exponent % 2 == 1 && modulus.last().is_some_and(|byte| byte % 2 == 1);
            let signatures = if is_odd && exponent > 1 && !is_short { RSA_SIGNATURES } else { &[] };
            ((1..=RSA_BITS_MAX).contains(&bits) && exponent > 0, signatures)
        } else {
            (*alg_id::ED25519 == *algorithm && key.len() == 32, &[alg_id::ED25519][..])
        };
        if !is_valid || info.key.padding_bits() != 0 {
            return Err(Flaw(
                "has no valid key of RSA up to 8192 bits, P-256, P-384, P-521 or Ed25519",
            ));
        }
        let (der, algorithm, key) = (der.full_data().to_vec(), algorithm.to_vec(), key.to_vec());
        Ok(Self { der, is_short, signatures, algorithm, key })
    }

    /// Returns whether all signatures of this key are refused.
    pub(in crate::tls) const fn is_weak(&self) -> bool {
        self.signatures.is_empty()
    }

    /// Returns whether this key can make such a signature, and none of the `algorithms` can verify it.
    pub(in crate::tls) fn needs_other(
        &self,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
        signature: AlgorithmIdentifier,
    ) -> bool {
        self.signatures.contains(&signature)
            && !algorithms.iter().any(|it| it.signature_alg_id() == signature && self.fits(*it))
    }

    fn fits(&self, algorithm: &dyn SignatureVerificationAlgorithm) -> bool {
        *algorithm.public_key_alg_id() == *self.algorithm
            && self.signatures.contains(&algorithm.signature_alg_id())
    }

    /// Returns whether this key has made a signature, or `None` if the `algorithms` cannot tell.
    pub(in crate::tls) fn has_made(&self, it: &Signature, algorithms: &Algorithms) -> Option<bool> {
        let id = it.algorithm.filter(|id| !self.is_short && !self.needs_other(algorithms, *id))?;
        let algorithms = algorithms.iter().filter(|it| it.signature_alg_id() == id);
        Some(self.has_signed(algorithms, &it.body, &it.value))
    }

    /// Verifies a signature with the first of the `algorithms` that is for this type of key.
    pub(in crate::tls) fn has_signed<'a>(
        &self,
        algorithms: impl IntoIterator<Item = &'a &'static dyn SignatureVerificationAlgorithm>,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        let found = algorithms.into_iter().find(|it| self.fits(**it));
        found.is_some_and(|it| it.verify_signature(&self.key, message, signature).is_ok())
    }
}
