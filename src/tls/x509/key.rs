//! The public key of a certificate.

use super::Flaw;
use super::schema::{KeyInfo, RsaKey};
use asn1::{Tlv, parse_single};
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_ASN1, ECDSA_P384_SHA384_ASN1, ECDSA_P521_SHA512_ASN1, ParsedPublicKey,
};
use tokio_rustls::rustls::pki_types::{SignatureVerificationAlgorithm, alg_id};

/// aws-lc verifies no signature of a shorter key.
const RSA_BITS_MIN: usize = 2048;
/// Go refuses a longer key.
const RSA_BITS_MAX: usize = 8192;
/// The first byte of a point that is not compressed. Go reads no other form.
const UNCOMPRESSED: u8 = 4;

/// A key of a type that both Go and rustls know.
#[derive(Debug)]
pub(in crate::tls) struct PublicKey {
    /// The `SubjectPublicKeyInfo`, in DER.
    pub(in crate::tls) der: Vec<u8>,
    /// Whether it is an RSA key that is too short to be used.
    pub(in crate::tls) is_short: bool,
    algorithm: Vec<u8>,
    key: Vec<u8>,
}

impl PublicKey {
    pub(super) fn new(der: &Tlv<'_>) -> Result<Self, Flaw> {
        let info: KeyInfo<'_> = der.parse()?;
        info.algorithm.parse::<asn1::Sequence<'_>>()?;
        let (algorithm, key) = (info.algorithm.data(), info.key.as_bytes());
        let curves = [
            (alg_id::ECDSA_P256, &ECDSA_P256_SHA256_ASN1),
            (alg_id::ECDSA_P384, &ECDSA_P384_SHA384_ASN1),
            (alg_id::ECDSA_P521, &ECDSA_P521_SHA512_ASN1),
        ];
        let mut is_short = false;
        let is_valid = if let Some((_, curve)) = curves.iter().find(|(id, _)| **id == *algorithm) {
            key.first() == Some(&UNCOMPRESSED) && ParsedPublicKey::new(*curve, key).is_ok()
        } else if *alg_id::RSA_ENCRYPTION == *algorithm {
            let RsaKey { modulus, exponent } = parse_single(key)?;
            let modulus = modulus.as_bytes();
            let zeros = modulus.first().map_or(0, |byte| byte.leading_zeros() as usize);
            let bits = 8 * modulus.len() - zeros;
            is_short = bits < RSA_BITS_MIN;
            (1..=RSA_BITS_MAX).contains(&bits) && exponent > 0
        } else {
            *alg_id::ED25519 == *algorithm && key.len() == 32
        };
        if !is_valid || info.key.padding_bits() != 0 {
            return Err(Flaw(
                "has no valid key of RSA up to 8192 bits, P-256, P-384, P-521 or Ed25519",
            ));
        }
        let (der, algorithm, key) = (der.full_data().to_vec(), algorithm.to_vec(), key.to_vec());
        Ok(Self { der, is_short, algorithm, key })
    }

    /// Verifies a signature with the first of the `algorithms` that is for this type of key.
    pub(in crate::tls) fn has_signed<'a>(
        &self,
        algorithms: impl IntoIterator<Item = &'a &'static dyn SignatureVerificationAlgorithm>,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        let found = algorithms.into_iter().find(|it| *it.public_key_alg_id() == *self.algorithm);
        found.is_some_and(|it| it.verify_signature(&self.key, message, signature).is_ok())
    }
}
