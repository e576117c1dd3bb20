//! The structures of RFC 5280 in DER.
//!
//! Go refuses a certificate if one of the extensions that it knows is malformed. So this file also has some whose
//! contents nobody uses.
//!
//! The other files of `x509` check the values.

#![allow(dead_code, reason = "reading a field checks its form")]

use asn1::{
    Asn1Read, Asn1Readable, BigInt, BigUint, BitString, Depth, ObjectIdentifier, ParseError,
    ParseErrorKind, ParseResult, Parser, Sequence, SequenceOf, SimpleAsn1Readable, Tag, Tlv,
    UtcTime, X509GeneralizedTime,
};
use jiff::civil::{DateTime, date};

pub(super) const INVALID: ParseError = ParseError::new(ParseErrorKind::InvalidValue);

/// A certificate, or a list of revoked ones.
#[derive(Asn1Read)]
pub(super) struct Signed<'a> {
    pub(super) body: Tlv<'a>,
    pub(super) algorithm: Tlv<'a>,
    pub(super) signature: BitString<'a>,
}

#[derive(Asn1Read)]
pub(super) struct CertificateBody<'a> {
    #[explicit(0)]
    pub(super) version: Option<u8>,
    pub(super) serial: BigInt<'a>,
    pub(super) algorithm: Tlv<'a>,
    pub(super) issuer: Tlv<'a>,
    pub(super) validity: Validity,
    pub(super) subject: Tlv<'a>,
    pub(super) key: Tlv<'a>,
    #[implicit(1)]
    issuer_id: Option<BitString<'a>>,
    #[implicit(2)]
    subject_id: Option<BitString<'a>>,
    #[explicit(3)]
    pub(super) extensions: Option<SequenceOf<'a, Extension<'a>>>,
}

#[derive(Asn1Read)]
pub(super) struct ListBody<'a> {
    pub(super) version: Option<u8>,
    pub(super) algorithm: Tlv<'a>,
    pub(super) issuer: Tlv<'a>,
    this_update: Time,
    next_update: Option<Time>,
    pub(super) entries: Option<SequenceOf<'a, ListEntry<'a>>>,
    #[explicit(0)]
    pub(super) extensions: Option<SequenceOf<'a, Extension<'a>>>,
}

#[derive(Asn1Read)]
pub(super) struct ListEntry<'a> {
    pub(super) serial: BigInt<'a>,
    time: Time,
    pub(super) extensions: Option<SequenceOf<'a, Extension<'a>>>,
}

#[derive(Asn1Read)]
pub(super) struct Algorithm<'a> {
    pub(super) id: Oid,
    pub(super) parameters: Option<Any<'a>>,
}

#[derive(Asn1Read)]
pub(super) struct PssParameters<'a> {
    #[explicit(0, required)]
    pub(super) hash: Algorithm<'a>,
    #[explicit(1, required)]
    pub(super) mask: Mask<'a>,
    #[explicit(2, required)]
    pub(super) salt_bytes: u32,
    #[explicit(3)]
    pub(super) trailer: Option<u32>,
}

#[derive(Asn1Read)]
pub(super) struct Mask<'a> {
    pub(super) id: Oid,
    pub(super) hash: Algorithm<'a>,
}

#[derive(Asn1Read)]
pub(super) struct Validity {
    pub(super) not_before: Time,
    pub(super) not_after: Time,
}

#[derive(Asn1Read)]
pub(super) enum Time {
    Short(UtcTime),
    Long(X509GeneralizedTime),
}

impl Time {
    /// Returns the seconds since 1970. Earlier times become 0.
    pub(super) fn seconds(&self) -> ParseResult<u64> {
        let it = match self {
            Self::Short(time) => time.as_datetime(),
            Self::Long(time) => time.as_datetime(),
        };
        let [month, day, hour, minute, second] =
            [it.month(), it.day(), it.hour(), it.minute(), it.second()].map(u8::cast_signed);
        let time = DateTime::new(it.year().cast_signed(), month, day, hour, minute, second, 0);
        let since = time.map_err(|_| INVALID)?.duration_since(date(1970, 1, 1).into());
        Ok(since.as_secs().try_into().unwrap_or(0))
    }
}

#[derive(Asn1Read)]
pub(super) struct Attribute<'a> {
    pub(super) id: Oid,
    pub(super) value: Any<'a>,
}

#[derive(Asn1Read)]
pub(super) struct KeyInfo<'a> {
    pub(super) algorithm: Tlv<'a>,
    pub(super) key: BitString<'a>,
}

#[derive(Asn1Read)]
pub(super) struct RsaKey<'a> {
    pub(super) modulus: BigUint<'a>,
    pub(super) exponent: i32,
}

/// DER leaves out a `false`. Many programs write it anyway, and Go reads it.
#[derive(Asn1Read)]
pub(super) struct Extension<'a> {
    pub(super) id: Oid,
    pub(super) is_critical: Option<bool>,
    pub(super) value: &'a [u8],
}

#[derive(Asn1Read)]
pub(super) struct BasicConstraints {
    pub(super) is_ca: Option<bool>,
    pub(super) path_length: Option<u32>,
}

#[derive(Asn1Read)]
pub(super) struct NameConstraints<'a> {
    #[implicit(0)]
    pub(super) permitted: Option<SequenceOf<'a, Subtree<'a>>>,
    #[implicit(1)]
    pub(super) excluded: Option<SequenceOf<'a, Subtree<'a>>>,
}

#[derive(Asn1Read)]
pub(super) struct Subtree<'a> {
    pub(super) base: Any<'a>,
    #[implicit(0)]
    minimum: Option<u64>,
    #[implicit(1)]
    maximum: Option<u64>,
}

#[derive(Asn1Read)]
pub(super) struct AuthorityKeyId<'a> {
    #[implicit(0)]
    pub(super) id: Option<&'a [u8]>,
    #[implicit(1)]
    issuer: Option<Sequence<'a>>,
    #[implicit(2)]
    serial: Option<&'a [u8]>,
}

#[derive(Asn1Read)]
pub(super) struct DistributionPoint<'a> {
    #[explicit(0)]
    name: Option<FullName<'a>>,
    #[implicit(1)]
    reasons: Option<BitString<'a>>,
    #[implicit(2)]
    issuer: Option<Sequence<'a>>,
}

/// RFC 5280 also has a relative name here, which Go refuses.
#[derive(Asn1Read)]
enum FullName<'a> {
    #[implicit(0)]
    Full(SequenceOf<'a, Any<'a>>),
}

#[derive(Asn1Read)]
pub(super) struct Policy<'a> {
    pub(super) id: ObjectIdentifier,
    qualifiers: Option<Sequence<'a>>,
}

#[derive(Asn1Read, Debug)]
pub(super) struct PolicyMapping {
    pub(super) issuer: ObjectIdentifier,
    pub(super) subject: ObjectIdentifier,
}

#[derive(Asn1Read)]
pub(super) struct PolicyConstraints {
    #[implicit(0)]
    pub(super) require_explicit: Option<i64>,
    #[implicit(1)]
    pub(super) inhibit_mapping: Option<i64>,
}

/// An object identifier whose numbers have at most 31 bits, as Go demands.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Oid(pub(super) ObjectIdentifier);

impl SimpleAsn1Readable<'_> for Oid {
    const TAG: Tag = <ObjectIdentifier as SimpleAsn1Readable<'_>>::TAG;

    fn parse_data(data: &[u8], _: Depth) -> ParseResult<Self> {
        let mut numbers = data.split_inclusive(|byte| *byte < 0x80);
        match numbers.all(|it| it.len() < 5 || matches!(it, [..=0x87, _, _, _, _])) {
            true => ObjectIdentifier::from_der(data).map(Self),
            false => Err(INVALID),
        }
    }
}

/// Any value whose tag has one byte, as Go demands.
pub(super) struct Any<'a> {
    pub(super) tag: u8,
    pub(super) data: &'a [u8],
    /// The tag, the length and the data.
    pub(super) whole: &'a [u8],
}

impl<'a> Asn1Readable<'a> for Any<'a> {
    fn parse(parser: &mut Parser<'a>) -> ParseResult<Self> {
        let value: Tlv<'a> = parser.read_element()?;
        Ok(Self {
            tag: value.tag().as_u8().ok_or(INVALID)?,
            data: value.data(),
            whole: value.full_data(),
        })
    }

    fn can_parse(_: Tag) -> bool {
        true
    }
}
