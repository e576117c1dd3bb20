//! The fuzz target for certificates, lists of revoked ones, and the check of a chain.
//!
//! The input is a byte of options, followed by certificates and lists in DER or in PEM. The first certificate is that of
//! the other side, the last one is the CA file, and the other side has sent those between them. Properties:
//!
//! - Nothing panics, and the input bounds the memory.
//! - [`Outline`] reads each valid certificate, and agrees with [`Parsed`].
//! - An accepted certificate is valid now and not revoked. It is in the CA file, or a chain of valid CAs leads there.
//! - The other side changes nothing by sending its certificates twice.

use super::chain::{Check, Roots};
use super::lists::Lists;
use super::pem::Pem;
use super::revoked;
use super::x509::{Algorithms, Outline, Parsed, Purpose, is_signed};
use crate::fuzzing::Env;
use std::collections::VecDeque;
use std::time::Duration;
use tokio_rustls::rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, UnixTime, alg_id,
};

/// The first second of 2030, at which the seeds are valid.
const NOW_SECONDS: u64 = 1_893_456_000;

/// Accepts each signature that is not empty and does not end with a zero, because a fuzzer cannot sign.
#[derive(Debug)]
struct Lenient {
    key: AlgorithmIdentifier,
    signature: AlgorithmIdentifier,
}

impl SignatureVerificationAlgorithm for Lenient {
    fn verify_signature(&self, _: &[u8], _: &[u8], value: &[u8]) -> Result<(), InvalidSignature> {
        value.last().filter(|last| **last != 0).map(drop).ok_or(InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.key
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.signature
    }
}

const ALGORITHMS: &Algorithms = &[
    &Lenient { key: alg_id::ED25519, signature: alg_id::ED25519 },
    &Lenient { key: alg_id::ECDSA_P256, signature: alg_id::ECDSA_SHA256 },
    &Lenient { key: alg_id::RSA_ENCRYPTION, signature: alg_id::RSA_PKCS1_SHA256 },
];

pub(crate) fn certificates(input: &[u8], env: &Env) {
    let (options, file) = input.split_first().unwrap_or((&0, &[]));
    let purpose = if options & 1 == 0 { Purpose::Client } else { Purpose::Server };
    let peak = (env.peak_of)(&mut || check_file(file, purpose));
    // An object identifier of 3 bytes takes 64 in memory, and a list of them grows by doubling.
    let peak_max = 128 * file.len() + (16 << 10);
    assert!(peak <= peak_max, "{peak} bytes for {} bytes", file.len());
}

fn check_file(file: &[u8], purpose: Purpose) {
    revoked::parse(file);
    let (mut lists, mut chain) = (Lists::default(), Vec::new());
    for der in split(file) {
        lists.add(&der);
        chain.extend(parse(&der));
    }
    let (Some(own), Some(root)) = (chain.first(), chain.last()) else { return };
    let roots = Roots::new(&[Some(root.der.clone())]);
    let now = UnixTime::since_unix_epoch(Duration::from_secs(NOW_SECONDS));
    roots.faults(now, &lists, ALGORITHMS);

    let sent = chain.get(1..chain.len() - 1).unwrap_or(&[]);
    let check = Check { roots: &roots, revoked: &lists, algorithms: ALGORITHMS, purpose, now };
    let is_accepted = check.verify(own, sent).is_ok();
    let twice: Vec<_> = sent.iter().chain(sent).flat_map(|it| Parsed::new(&it.der)).collect();
    assert_eq!(check.verify(own, &twice).is_ok(), is_accepted);
    if is_accepted {
        assert!(own.validity.contains(&NOW_SECONDS) && !lists.revoke(own, &roots, ALGORITHMS));
        assert!(own.extensions.allow_purpose(purpose) && !own.extensions.has_unknown_critical);
        assert!(own.der == root.der || leads_to(root, own, sent));
    }
}

/// Returns the values of a file in DER, followed by the blocks of any PEM after them.
fn split(mut rest: &[u8]) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    // 0x30 begins a sequence. Other text could pass for a value too.
    while let ([0x30, ..], Ok((value, after))) = (rest, asn1::strip_tlv(rest)) {
        all.push(value.full_data().to_vec());
        rest = after;
    }
    all.extend(Pem::new(rest).blocks.into_iter().filter_map(|(_, der)| der));
    all
}

fn parse(der: &[u8]) -> Option<Parsed> {
    let outline = Outline::new(der);
    let parsed = Parsed::new(der).ok()?;
    let outline = outline.expect("a valid certificate has an outline");
    assert!(is_signed(der) && outline.validity == parsed.validity && outline.key == parsed.key.der);
    let names = &parsed.extensions.names;
    assert!(names.addresses.iter().all(|it| names.contain(&it.to_string())));
    for host in &names.hosts {
        names.contain(host);
    }
    Some(parsed)
}

/// Returns whether a chain of valid CAs links `own` to `root`. Ignores purposes, names and policies.
fn leads_to(root: &Parsed, own: &Parsed, sent: &[Parsed]) -> bool {
    // `below` is the number of CAs under the issuer. The search reaches each one by its shortest chain.
    let has_issued = |issuer: &Parsed, child: &Parsed, below: u32| {
        issuer.subject == child.issuer
            && issuer.key.has_made(&child.signature, ALGORITHMS) == Some(true)
            && issuer.validity.contains(&NOW_SECONDS)
            && !(issuer.extensions.must_not_sign || issuer.extensions.has_unknown_critical)
            && issuer.extensions.path_length.is_none_or(|limit| below <= limit)
    };
    let is_ca = |it: &Parsed| it.extensions.is_ca == Some(true);
    let (mut reached, mut left) = (VecDeque::from([(own, 0)]), Vec::from_iter(sent));
    while let Some((child, below)) = reached.pop_front() {
        // Certificates before X.509 version 3 have no CA flag.
        if has_issued(root, child, below) && (is_ca(root) || !root.is_version_3) {
            return true;
        }
        let issuers = left.extract_if(.., |it| is_ca(it) && has_issued(it, child, below));
        reached.extend(issuers.map(|it| (it, below + 1)));
    }
    false
}
