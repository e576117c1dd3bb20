//! Reads certificates, and lists of revoked ones.
//!
//! It refuses each certificate that Go's `crypto/x509` cannot parse.
//!
//! webpki cannot stand in for Go. It keeps only the name and the key of a trusted CA, and ignores key usages. It also
//! refuses certificates that etcd's users have: those in version 1, and those with `CA:TRUE` for a client.
//!
//! `tls/chain.rs` decides whether a certificate is trusted.

#![allow(clippy::result_large_err, reason = "the error is that of the crate asn1")]

mod algorithm;
mod constraints;
mod curve;
mod extensions;
mod key;
mod list;
mod names;
mod policies;
mod schema;

pub(super) use extensions::{Extensions, Purpose};
pub(super) use key::{Algorithms, PublicKey};
pub(super) use list::List;
pub(super) use names::AltNames;
pub(super) use policies::have_valid_policies;

use asn1::{ParseError, parse_single};
use schema::{CertificateBody, Signed};
use std::ops::Range;
use tokio_rustls::rustls::pki_types::AlgorithmIdentifier;

/// A certificate, which is not verified.
#[derive(Debug)]
pub(super) struct Parsed {
    pub(super) der: Vec<u8>,
    /// The serial number, without zeros at its start.
    pub(super) serial: Vec<u8>,
    /// The names of the issuer and of the subject, in DER. Go compares their bytes.
    pub(super) issuer: Vec<u8>,
    pub(super) subject: Vec<u8>,
    /// The last common name of the subject, or an empty string.
    pub(super) common_name: String,
    /// When it is valid, in seconds since 1970.
    pub(super) validity: Range<u64>,
    pub(super) key: PublicKey,
    pub(super) is_version_3: bool,
    pub(super) extensions: Extensions,
    pub(super) signature: Signature,
}

/// The signature of a certificate or of a list.
#[derive(Debug)]
pub(super) struct Signature {
    /// The bytes that the issuer has signed.
    body: Vec<u8>,
    /// `None` if the algorithm is weak or unknown.
    pub(super) algorithm: Option<AlgorithmIdentifier>,
    value: Vec<u8>,
}

/// Why a certificate cannot be read.
///
/// The text continues a sentence that begins with the certificate.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flaw(pub(super) &'static str);

impl From<ParseError> for Flaw {
    fn from(_: ParseError) -> Self {
        Self("is not valid DER for X.509")
    }
}

impl Parsed {
    pub(super) fn new(der: &[u8]) -> Result<Self, Flaw> {
        let signed: Signed<'_> = parse_single(der)?;
        let body: CertificateBody<'_> = signed.body.parse()?;
        if body.serial.is_negative() {
            return Err(Flaw("has a negative serial number"));
        }
        // Go ignores the extensions of an older version, and so the limits in them.
        if !matches!((body.version, &body.extensions), (Some(2), _) | (None | Some(0 | 1), None)) {
            return Err(Flaw("has the wrong version of X.509"));
        }
        if body.algorithm != signed.algorithm || signed.signature.padding_bits() != 0 {
            return Err(Flaw("has a malformed signature"));
        }
        names::common_name(&body.issuer)?;
        Ok(Self {
            der: der.to_vec(),
            serial: list::magnitude(&body.serial),
            issuer: body.issuer.full_data().to_vec(),
            subject: body.subject.full_data().to_vec(),
            common_name: names::common_name(&body.subject)?,
            validity: body.validity.not_before.seconds()?..body.validity.not_after.seconds()?,
            key: PublicKey::new(&body.key)?,
            is_version_3: body.version == Some(2),
            extensions: Extensions::new(body.extensions.into_iter().flatten())?,
            signature: Signature::new(&signed)?,
        })
    }
}

impl Signature {
    fn new(signed: &Signed<'_>) -> Result<Self, Flaw> {
        Ok(Self {
            body: signed.body.full_data().to_vec(),
            algorithm: algorithm::signature_algorithm(&signed.algorithm)?,
            value: signed.signature.as_bytes().to_vec(),
        })
    }
}

/// Returns whether the bytes have the outer form of a certificate.
pub(super) fn is_signed(der: &[u8]) -> bool {
    parse_single::<Signed<'_>>(der).is_ok()
}

/// The dates and the key of a certificate. Even one with a [`Flaw`] usually has them.
pub(super) struct Outline<'a> {
    pub(super) validity: Range<u64>,
    /// The `SubjectPublicKeyInfo`, in DER.
    pub(super) key: &'a [u8],
}

impl<'a> Outline<'a> {
    pub(super) fn new(der: &'a [u8]) -> Option<Self> {
        let body: CertificateBody<'a> = parse_single::<Signed<'a>>(der).ok()?.body.parse().ok()?;
        let (begin, end) = (body.validity.not_before.seconds(), body.validity.not_after.seconds());
        Some(Self { validity: begin.ok()?..end.ok()?, key: body.key.full_data() })
    }
}
