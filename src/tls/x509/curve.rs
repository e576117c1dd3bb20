//! Checks that a public key is a point on its curve, as Go does when it reads a certificate.
//!
//! A provider for rustls checks that only when it verifies a signature of the key.
//!
//! `key.rs` reads the key.

use crate::buf::Reader;
use num_bigint::BigUint;
use tokio_rustls::rustls::pki_types::{AlgorithmIdentifier, alg_id};

/// The first byte of a point that is not compressed. Go reads no other form.
const UNCOMPRESSED: u8 = 4;

/// The curve y² = x³ - 3x + b modulo a prime. The numbers are hexadecimal.
pub(super) struct Curve {
    id: AlgorithmIdentifier,
    prime: &'static str,
    b: &'static str,
}

/// Source: `openssl ecparam -name NAME -param_enc explicit -text`.
static CURVES: [Curve; 3] = [
    Curve {
        id: alg_id::ECDSA_P256,
        prime: "ffffffff00000001000000000000000000000000ffffffffffffffffffffffff",
        b: "5ac635d8aa3a93e7b3ebbd55769886bc651d06b0cc53b0f63bce3c3e27d2604b",
    },
    Curve {
        id: alg_id::ECDSA_P384,
        prime: "fffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffeffffffff0000000000000000ffffffff",
        b: "b3312fa7e23ee7e4988e056be3f82d19181d9c6efe8141120314088f5013875ac656398d8a2ed19d2a85c8edd3ec2aef",
    },
    Curve {
        id: alg_id::ECDSA_P521,
        prime: "01ffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff\
                ffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff",
        b: "0051953eb9618e1c9a1f929a21a0b68540eea2da725b99b315f3b8b489918ef109\
            e156193951ec7e937b1652c0bd3bb1bf073573df883d2c34f1ef451fd46b503f00",
    },
];

impl Curve {
    /// Returns the curve that the algorithm of a key names.
    pub(super) fn of(algorithm: &[u8]) -> Option<&'static Self> {
        CURVES.iter().find(|curve| *curve.id == *algorithm)
    }

    pub(super) fn contains(&self, point: &[u8]) -> bool {
        let [UNCOMPRESSED, point @ ..] = point else { return false };
        let number = |hex: &str| BigUint::parse_bytes(hex.as_bytes(), 16);
        let (Some(prime), Some(b)) = (number(self.prime), number(self.b)) else { return false };
        // Each of the two coordinates has as many bytes as the prime.
        if point.len() != self.prime.len() {
            return false;
        }
        let mut reader = Reader::new(point);
        let Some(x) = reader.take(point.len() / 2) else { return false };
        let [x, y] = [x.rest(), reader.rest()].map(BigUint::from_bytes_be);
        x < prime && y < prime && (y.pow(2) + &x * 3u8) % &prime == (x.pow(3) + b) % &prime
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aws_lc_rs::signature::{self as lc, EcdsaKeyPair, KeyPair, ParsedPublicKey};

    #[test]
    fn accepts_the_same_points_as_aws_lc() {
        let algorithms = [
            (&lc::ECDSA_P256_SHA256_ASN1_SIGNING, &lc::ECDSA_P256_SHA256_ASN1),
            (&lc::ECDSA_P384_SHA384_ASN1_SIGNING, &lc::ECDSA_P384_SHA384_ASN1),
            (&lc::ECDSA_P521_SHA512_ASN1_SIGNING, &lc::ECDSA_P521_SHA512_ASN1),
        ];
        for (curve, (signing, verifying)) in CURVES.iter().zip(algorithms) {
            let valid = EcdsaKeyPair::generate(signing).unwrap().public_key().as_ref().to_vec();
            assert!(curve.contains(&valid));
            let half = valid.len() / 2;
            let encode = |x: &BigUint, y: &BigUint| {
                let [x, y] = [x, y].map(BigUint::to_bytes_be);
                let zeros = |it: &[u8]| vec![0; half.saturating_sub(it.len())];
                [vec![UNCOMPRESSED], zeros(&x), x, zeros(&y), y].concat()
            };
            let [x, y] = [&valid[1..=half], &valid[half + 1..]].map(BigUint::from_bytes_be);
            let prime = BigUint::parse_bytes(curve.prime.as_bytes(), 16).unwrap();
            let mut points = vec![
                encode(&x, &(&prime - &y)),
                encode(&(&x + &prime), &y),
                encode(&x, &(&y + &prime)),
                encode(&BigUint::ZERO, &BigUint::ZERO),
                [&valid[..], &[0]].concat(),
            ];
            for at in 0..valid.len() {
                let mut changed = valid.clone();
                changed[at] ^= 1;
                points.extend([changed, valid[..at].to_vec()]);
            }
            for point in points {
                let expected = ParsedPublicKey::new(verifying, &point).is_ok();
                assert_eq!(curve.contains(&point), expected, "{point:x?}");
            }
        }
    }
}
