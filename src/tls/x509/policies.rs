//! The policies of a certificate, and whether those of a chain fit together.
//!
//! Source: RFC 5280, section 6.1, and Go `crypto/x509/verify.go` (`policiesValid`). etcd asks for no particular policy.
//! So the last level of the RFC's tree is enough: the chain is valid if that level is not empty, or if no policy is required.
//!
//! `tls/chain.rs` finds the chain.

use super::Parsed;
use super::schema::PolicyMapping;
use asn1::{ObjectIdentifier, oid};
use std::collections::HashSet;

const ANY_POLICY: ObjectIdentifier = oid!(2, 5, 29, 32, 0);

/// What the extensions of one certificate say about policies.
#[derive(Debug, Default)]
pub(super) struct Policies {
    pub(super) ids: HashSet<ObjectIdentifier>,
    pub(super) mappings: Vec<PolicyMapping>,
    /// After how many further certificates a policy is required, mappings end, and `anyPolicy` no longer counts.
    pub(super) require_after: Option<i64>,
    pub(super) map_until: Option<i64>,
    pub(super) any_until: Option<i64>,
}

/// Returns whether the policies of a chain are valid. Its last certificate is the root, whose policies do not count.
pub(in crate::tls) fn have_valid_policies(chain: &[&Parsed]) -> bool {
    let [own, cas @ .., _] = chain else { return true };
    let [mut require_after, mut map_until, mut any_until] = [chain.len(); 3];
    // The policies that the next certificate may continue. `None` after a certificate without policies.
    let mut expected = Some(HashSet::from([&ANY_POLICY]));
    for ca in cas.iter().rev() {
        let (policies, is_self_issued) = (&ca.extensions.policies, ca.subject == ca.issuer);
        expected = expected.and_then(|it| policies.continued(it, any_until > 0 || is_self_issued));
        if let Some(valid) = &mut expected
            && !policies.map(valid, map_until > 0)
        {
            return false;
        }
        for (left, limit) in [
            (&mut require_after, policies.require_after),
            (&mut map_until, policies.map_until),
            (&mut any_until, policies.any_until),
        ] {
            // Go ignores a negative limit.
            let limit = limit.and_then(|it| it.try_into().ok()).unwrap_or(usize::MAX);
            *left = left.saturating_sub((!is_self_issued).into()).min(limit);
        }
    }
    let policies = &own.extensions.policies;
    let valid = expected.and_then(|it| policies.continued(it, any_until > 0));
    let is_required = require_after <= 1 || policies.require_after == Some(0);
    !is_required || valid.is_some_and(|it| !it.is_empty())
}

impl Policies {
    /// Returns the policies that are valid down to this certificate, or `None` if it names none.
    fn continued<'a>(
        &'a self,
        expected: HashSet<&'a ObjectIdentifier>,
        allows_any: bool,
    ) -> Option<HashSet<&'a ObjectIdentifier>> {
        let is_expected =
            |id: &ObjectIdentifier| expected.contains(id) || expected.contains(&ANY_POLICY);
        let mut valid: HashSet<_> =
            self.ids.iter().filter(|id| **id != ANY_POLICY && is_expected(id)).collect();
        if allows_any && self.ids.contains(&ANY_POLICY) {
            valid.extend(expected);
        }
        (!self.ids.is_empty()).then_some(valid)
    }

    /// Replaces the `valid` policies that this CA maps, or drops them if it may not map.
    ///
    /// Returns `false` if a mapping is invalid.
    fn map<'a>(&'a self, valid: &mut HashSet<&'a ObjectIdentifier>, may_map: bool) -> bool {
        let all = || self.mappings.iter().filter(|_| may_map);
        let has_any = valid.contains(&ANY_POLICY);
        let used: Vec<_> = all().filter(|it| has_any || valid.contains(&it.issuer)).collect();
        for it in &self.mappings {
            valid.remove(&it.issuer);
        }
        valid.extend(used.into_iter().map(|it| &it.subject));
        all().all(|it| it.issuer != ANY_POLICY && it.subject != ANY_POLICY)
    }
}
