//! The extensions of a certificate, and what they allow.
//!
//! The larger ones have their own files: `names.rs`, `constraints.rs` and `policies.rs`.

use super::Flaw;
use super::constraints::NameConstraints;
use super::names::AltNames;
use super::policies::Policies;
use super::schema::{
    Attribute, AuthorityKeyId, BasicConstraints, DistributionPoint, Extension, Oid, Policy,
    PolicyConstraints,
};
use asn1::{Asn1Readable, BitString, ObjectIdentifier, SequenceOf, oid, parse_single};
use std::collections::HashSet;

const ANY_PURPOSE: ObjectIdentifier = oid!(2, 5, 29, 37, 0);
/// The bit `keyCertSign`, and the number of bits in a key usage.
const SIGNS_CERTIFICATES: usize = 5;
const USAGE_BITS: usize = 9;

/// Which end of a connection a certificate is used for.
#[derive(Clone, Copy, Debug)]
pub(in crate::tls) enum Purpose {
    Client,
    Server,
}

/// The extensions that matter for trust.
#[derive(Debug, Default)]
pub(in crate::tls) struct Extensions {
    /// `None` without `basicConstraints`.
    pub(in crate::tls) is_ca: Option<bool>,
    /// How many CAs may stand below this one.
    pub(in crate::tls) path_length: Option<u32>,
    /// Whether it has key usages, and `keyCertSign` is not among them.
    pub(in crate::tls) must_not_sign: bool,
    pub(in crate::tls) has_unknown_critical: bool,
    pub(in crate::tls) names: AltNames,
    /// The ids of the own key, and of that of the issuer. They may be empty.
    pub(in crate::tls) key_id: Vec<u8>,
    pub(in crate::tls) issuer_key_id: Vec<u8>,
    /// The extended key usages. An empty list allows all.
    purposes: Vec<ObjectIdentifier>,
    constraints: Option<NameConstraints>,
    pub(super) policies: Policies,
}

impl Extensions {
    pub(super) fn new<'a>(all: impl Iterator<Item = Extension<'a>>) -> Result<Self, Flaw> {
        let (mut this, mut seen) = (Self::default(), HashSet::new());
        for Extension { id, is_critical, value } in all {
            let is_critical = is_critical == Some(true);
            let is_known = this.read(&id, is_critical, value);
            this.has_unknown_critical |=
                !is_known.ok_or(Flaw("has a malformed extension"))? && is_critical;
            if !seen.insert(id) {
                return Err(Flaw("has an extension twice"));
            }
        }
        Ok(this)
    }

    /// Reads one extension. Returns whether Go understands it, or `None` if it is malformed.
    fn read(&mut self, id: &Oid, is_critical: bool, value: &[u8]) -> Option<bool> {
        // 2.5.29 is 0x55, 0x1d in DER.
        match id.0.as_der() {
            [0x55, 0x1d, 14 | 35] if is_critical => return None,
            [0x55, 0x1d, 14] => self.key_id = one::<&[u8]>(value)?.to_vec(),
            [0x55, 0x1d, 15] => {
                let bits: BitString<'_> = one(value)?;
                self.must_not_sign = (0..USAGE_BITS).any(|bit| bits.has_bit_set(bit))
                    && !bits.has_bit_set(SIGNS_CERTIFICATES);
            }
            [0x55, 0x1d, 17] => {
                self.names = AltNames::new(value)?;
                return Some(self.names != AltNames::default());
            }
            [0x55, 0x1d, 19] => {
                let BasicConstraints { is_ca, path_length } = one(value)?;
                (self.is_ca, self.path_length) = (Some(is_ca == Some(true)), path_length);
            }
            [0x55, 0x1d, 30] => {
                let constraints = self.constraints.insert(NameConstraints::new(value)?);
                return Some(!constraints.has_unknown_kind());
            }
            [0x55, 0x1d, 31] => _ = many::<DistributionPoint<'_>>(value)?,
            [0x55, 0x1d, 32] => {
                many::<Policy<'_>>(value)?
                    .all(|it| self.policies.ids.insert(it.id))
                    .then_some(())?;
            }
            [0x55, 0x1d, 33] => self.policies.mappings = many(value)?.collect(),
            [0x55, 0x1d, 35] => {
                self.issuer_key_id = one::<AuthorityKeyId<'_>>(value)?.id.unwrap_or(&[]).to_vec();
            }
            [0x55, 0x1d, 36] => {
                let PolicyConstraints { require_explicit, inhibit_mapping } = one(value)?;
                self.policies.require_after = require_explicit;
                self.policies.map_until = inhibit_mapping;
            }
            [0x55, 0x1d, 37] => self.purposes = many::<Oid>(value)?.map(|it| it.0).collect(),
            [0x55, 0x1d, 54] => self.policies.any_until = Some(one(value)?),
            // Each entry of `authorityInfoAccess` has the form of an attribute.
            _ if id.0 == oid!(1, 3, 6, 1, 5, 5, 7, 1, 1) => {
                many::<Attribute<'_>>(value).filter(|_| !is_critical)?;
            }
            _ => return Some(false),
        }
        Some(true)
    }

    /// Returns whether the extended key usages allow this purpose.
    ///
    /// Those of a CA limit all certificates below it.
    pub(in crate::tls) fn allow_purpose(&self, purpose: Purpose) -> bool {
        let wanted = match purpose {
            Purpose::Server => oid!(1, 3, 6, 1, 5, 5, 7, 3, 1),
            Purpose::Client => oid!(1, 3, 6, 1, 5, 5, 7, 3, 2),
        };
        self.purposes.is_empty()
            || self.purposes.iter().any(|it| *it == wanted || *it == ANY_PURPOSE)
    }

    /// Returns whether the name constraints of this CA allow the names of a certificate below it.
    pub(in crate::tls) fn allow_names(&self, names: &AltNames) -> bool {
        self.constraints.as_ref().is_none_or(|it| it.allow(names))
    }
}

fn one<'a, T: Asn1Readable<'a>>(der: &'a [u8]) -> Option<T> {
    parse_single(der).ok()
}

fn many<'a, T: Asn1Readable<'a> + 'a>(der: &'a [u8]) -> Option<SequenceOf<'a, T>> {
    one(der)
}
