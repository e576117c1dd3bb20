//! Certificates in version 1 of X.509, as from `openssl x509 -req` without extensions.
//!
//! Go accepts them, and webpki reads only version 3. A certificate in version 1 means the same as one in
//! version 3 without extensions. So [`as_version_3`] inserts the version, and webpki makes all its checks on
//! the result. The signature of the CA covers the original bytes. So the verifiers in [`ALGORITHMS`] take the inserted
//! version out before they check that signature.
//!
//! These bytes come from anybody, so this file does not use yasna, which overflows on huge lengths.

use std::sync::LazyLock;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};

const SEQUENCE: u8 = 0x30;
const INTEGER: u8 = 0x02;
/// The first field of a certificate in version 3. Version 1 leaves it out.
const VERSION_3: &[u8] = &[0xa0, 3, INTEGER, 1, 2];

/// The algorithms for the chain of a certificate from [`as_version_3`].
pub(super) static ALGORITHMS: LazyLock<Vec<&dyn SignatureVerificationAlgorithm>> =
    LazyLock::new(|| {
        WRAPPED.iter().map(|it| -> &dyn SignatureVerificationAlgorithm { it }).collect()
    });

static WRAPPED: LazyLock<Vec<OverOriginal>> = LazyLock::new(|| {
    let all = aws_lc_rs::default_provider().signature_verification_algorithms.all;
    all.iter().copied().map(OverOriginal).collect()
});

/// Returns the certificate with the number of version 3, or `None` if it is not in version 1.
pub(super) fn as_version_3(certificate: &[u8]) -> Option<CertificateDer<'static>> {
    let (SEQUENCE, fields, signature) = split(contents(certificate)?)? else { return None };
    let signed = sequence(&[VERSION_3, version_1(fields)?])?;
    Some(sequence(&[&signed, signature])?.into())
}

/// Returns the certificate in the form that webpki reads.
pub(super) fn readable(certificate: &[u8]) -> CertificateDer<'_> {
    as_version_3(certificate).unwrap_or_else(|| certificate.into())
}

/// Verifies a signature over the bytes that [`as_version_3`] has received.
#[derive(Debug)]
struct OverOriginal(&'static dyn SignatureVerificationAlgorithm);

impl SignatureVerificationAlgorithm for OverOriginal {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        // An intermediate CA has extensions, and a list of revoked certificates begins differently.
        let fields = contents(message).and_then(|it| version_1(it.strip_prefix(VERSION_3)?));
        let original = fields.and_then(|fields| sequence(&[fields]));
        self.0.verify_signature(public_key, original.as_deref().unwrap_or(message), signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0.signature_alg_id()
    }
}

/// Returns `fields` if they are exactly the serial number, algorithm, issuer, validity, subject and key.
fn version_1(fields: &[u8]) -> Option<&[u8]> {
    let mut rest = fields;
    for expected in [INTEGER, SEQUENCE, SEQUENCE, SEQUENCE, SEQUENCE, SEQUENCE] {
        (_, _, rest) = split(rest).filter(|(tag, ..)| *tag == expected)?;
    }
    rest.is_empty().then_some(fields)
}

/// Returns the contents of `der` if it is one sequence.
fn contents(der: &[u8]) -> Option<&[u8]> {
    match split(der)? {
        (SEQUENCE, contents, []) => Some(contents),
        _ => None,
    }
}

/// Returns the tag and the contents of the first value in DER, and what follows it.
fn split(der: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (tag, length, rest) = match der {
        [tag, length @ 0..=0x7f, rest @ ..] | [tag, 0x81, length @ 0x80..=0xff, rest @ ..] => {
            (tag, u16::from(*length), rest)
        }
        [tag, 0x82, high @ 1..=0xff, low, rest @ ..] => {
            (tag, u16::from_be_bytes([*high, *low]), rest)
        }
        _ => return None,
    };
    let (contents, rest) = rest.split_at_checked(length.into())?;
    Some((*tag, contents, rest))
}

/// Returns a sequence in DER, or `None` if it is longer than webpki allows.
fn sequence(parts: &[&[u8]]) -> Option<Vec<u8>> {
    let contents = parts.concat();
    let head = match u16::try_from(contents.len()).ok()?.to_be_bytes() {
        [0, low @ 0..=0x7f] => vec![SEQUENCE, low],
        [0, low] => vec![SEQUENCE, 0x81, low],
        [high, low] => vec![SEQUENCE, 0x82, high, low],
    };
    Some([head, contents].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn certificate(key_bytes: usize, more: &[u8]) -> Vec<u8> {
        let (empty, key) = (sequence(&[]).unwrap(), sequence(&[&vec![7; key_bytes]]).unwrap());
        let signed = sequence(&[&[INTEGER, 1, 9], &empty.repeat(4), &key, more]).unwrap();
        sequence(&[&signed, &empty, &[3, 1, 0]]).unwrap()
    }

    #[test]
    fn only_a_whole_certificate_without_extensions_is_changed() {
        for key_bytes in 0..300 {
            let original = certificate(key_bytes, &[]);
            let changed = as_version_3(&original).unwrap();
            let fields = |der: &[u8]| split(contents(der).unwrap()).unwrap().1.to_vec();
            assert_eq!(fields(&changed), [VERSION_3, &fields(&original)].concat());
            assert_eq!(as_version_3(&changed), None);
            assert_eq!(as_version_3(&certificate(key_bytes, &[0xa3, 2, SEQUENCE, 0])), None);
            assert!((0..original.len()).all(|len| as_version_3(&original[..len]).is_none()));
        }
        assert_eq!(as_version_3(&[&[SEQUENCE, 0x88][..], &[0xff; 9]].concat()), None);
    }
}
