//! The algorithm of a signature. Go reads several spellings of each, and rustls knows one.
//!
//! This file maps each encoding that Go accepts to the one that rustls knows. `key.rs` reads the public key.

use super::schema::{Algorithm, Any, PssParameters};
use asn1::{ParseResult, Tlv, oid};
use tokio_rustls::rustls::pki_types::{AlgorithmIdentifier, alg_id};

/// Returns the algorithm as rustls spells it, or `None` if it is weak or unknown.
pub(super) fn signature_algorithm(der: &Tlv<'_>) -> ParseResult<Option<AlgorithmIdentifier>> {
    let Algorithm { id, parameters } = der.parse()?;
    // Go ignores the parameters of these. Java up to 11 writes a NULL for ECDSA.
    let plain = [
        (oid!(1, 2, 840, 10045, 4, 3, 2), alg_id::ECDSA_SHA256),
        (oid!(1, 2, 840, 10045, 4, 3, 3), alg_id::ECDSA_SHA384),
        (oid!(1, 2, 840, 10045, 4, 3, 4), alg_id::ECDSA_SHA512),
        (oid!(1, 2, 840, 113549, 1, 1, 11), alg_id::RSA_PKCS1_SHA256),
        (oid!(1, 2, 840, 113549, 1, 1, 12), alg_id::RSA_PKCS1_SHA384),
        (oid!(1, 2, 840, 113549, 1, 1, 13), alg_id::RSA_PKCS1_SHA512),
    ];
    Ok(match parameters {
        None if id.0 == oid!(1, 3, 101, 112) => Some(alg_id::ED25519),
        Some(Any { whole, .. }) if id.0 == oid!(1, 2, 840, 113549, 1, 1, 10) => pss(whole),
        _ => plain.into_iter().find_map(|(known, algorithm)| (known == id.0).then_some(algorithm)),
    })
}

/// Reads the parameters of RSA-PSS. The mask must use the same hash, and the salt must be as long as it.
fn pss(der: &[u8]) -> Option<AlgorithmIdentifier> {
    let PssParameters { hash, mask, salt_bytes, trailer } = asn1::parse_single(der).ok()?;
    let is_bare = |it: &Algorithm<'_>| it.parameters.as_ref().is_none_or(|it| it.whole == [5, 0]);
    let is_usual = mask.id.0 == oid!(1, 2, 840, 113549, 1, 1, 8)
        && mask.hash.id == hash.id
        && is_bare(&hash)
        && is_bare(&mask.hash)
        && trailer.unwrap_or(1) == 1;
    let (wanted, algorithm) = match salt_bytes {
        32 => (oid!(2, 16, 840, 1, 101, 3, 4, 2, 1), alg_id::RSA_PSS_SHA256),
        48 => (oid!(2, 16, 840, 1, 101, 3, 4, 2, 2), alg_id::RSA_PSS_SHA384),
        64 => (oid!(2, 16, 840, 1, 101, 3, 4, 2, 3), alg_id::RSA_PSS_SHA512),
        _ => return None,
    };
    (is_usual && hash.id.0 == wanted).then_some(algorithm)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(contents: &[u8]) -> Option<AlgorithmIdentifier> {
        let der = [&[0x30, u8::try_from(contents.len()).unwrap()], contents].concat();
        signature_algorithm(&asn1::parse_single(&der).unwrap()).unwrap()
    }

    #[test]
    fn reads_pss_with_and_without_nulls() {
        for known in [alg_id::RSA_PSS_SHA256, alg_id::RSA_PSS_SHA384, alg_id::RSA_PSS_SHA512] {
            assert_eq!(read(&known), Some(known));
        }
        let bare = "06092a864886f70d01010a3030a00d300b0609608648016503040201\
            a11a301806092a864886f70d010108300b0609608648016503040201a2030201";
        let with_salt = |salt| read(&const_hex::decode(format!("{bare}{salt}")).unwrap());
        assert_eq!([with_salt("20"), with_salt("30")], [Some(alg_id::RSA_PSS_SHA256), None]);
    }
}
