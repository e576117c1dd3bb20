//! Reads a list of revoked certificates.
//!
//! `tls/lists.rs` decides whether a list applies to a certificate, and `tls/revoked.rs` follows its file.

use super::Signature;
use super::names::common_name;
use super::schema::{AuthorityKeyId, ListBody, Signed};
use asn1::{BigInt, Enumerated, oid, parse_single};
use std::collections::HashSet;

/// A list of revoked certificates, which is not verified. As in etcd, its dates do not matter.
#[derive(Debug)]
pub(in crate::tls) struct List {
    /// The name of the issuer in DER, and the id of its key, which may be empty.
    pub(in crate::tls) issuer: Vec<u8>,
    pub(in crate::tls) issuer_key_id: Vec<u8>,
    /// The serial numbers, as [`magnitude`] returns them.
    pub(in crate::tls) serials: HashSet<Vec<u8>>,
    pub(in crate::tls) signature: Signature,
}

impl List {
    /// Reads a list in version 1 or 2. Returns `None` if it is malformed.
    pub(in crate::tls) fn new(der: &[u8]) -> Option<Self> {
        let signed: Signed<'_> = parse_single(der).ok()?;
        let body: ListBody<'_> = signed.body.parse().ok()?;
        common_name(&body.issuer).ok()?;
        let mut list = Self {
            issuer: body.issuer.full_data().to_vec(),
            issuer_key_id: Vec::new(),
            serials: HashSet::new(),
            signature: Signature::new(&signed).ok()?,
        };
        for it in body.extensions.into_iter().flatten() {
            if it.id.0 == oid!(2, 5, 29, 20) {
                parse_single::<BigInt<'_>>(it.value).ok()?;
            } else if it.id.0 == oid!(2, 5, 29, 35) {
                let key = parse_single::<AuthorityKeyId<'_>>(it.value).ok()?;
                list.issuer_key_id = key.id.unwrap_or(&[]).to_vec();
                (it.is_critical != Some(true)).then_some(())?;
            }
        }
        for entry in body.entries.into_iter().flatten() {
            for it in entry.extensions.into_iter().flatten() {
                if it.id.0 == oid!(2, 5, 29, 21) {
                    parse_single::<Enumerated>(it.value).ok()?;
                }
            }
            list.serials.insert(magnitude(&entry.serial));
        }
        (matches!(body.version, None | Some(1)) && body.algorithm == signed.algorithm)
            .then_some(list)
    }
}

/// Returns a number without its sign, and without zeros at its start.
///
/// etcd compares serial numbers in this form.
pub(super) fn magnitude(number: &BigInt<'_>) -> Vec<u8> {
    let mut bytes = number.as_bytes().to_vec();
    if number.is_negative() {
        let mut carry = true;
        for byte in bytes.iter_mut().rev() {
            (*byte, carry) = (!*byte).overflowing_add(carry.into());
        }
    }
    bytes.into_iter().skip_while(|byte| *byte == 0).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_magnitude_has_no_sign() {
        for number in -70_000i32..70_000 {
            let der = asn1::write_single(&number).unwrap();
            let expected = number.abs().to_be_bytes().into_iter().skip_while(|byte| *byte == 0);
            assert_eq!(magnitude(&parse_single(&der).unwrap()), expected.collect::<Vec<_>>());
        }
    }
}
