//! Finds a valid chain from a certificate to an entry of the CA file, by Go's rules.
//!
//! Source: Go `crypto/x509/verify.go`. An entry of the CA file is checked like each other certificate of the chain.
//!
//! `x509` parses the certificates, and `lists.rs` decides which are revoked.

use super::lists::Lists;
use super::x509::{Algorithms, Extensions, Flaw, Parsed, Purpose, have_valid_policies};
use jiff::Timestamp;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tokio_rustls::rustls::pki_types::UnixTime;
use tokio_rustls::rustls::{CertificateError, OtherError};

/// How many issuers are tried for one handshake, as in Go.
const ISSUERS_MAX: usize = 100;
/// How many characters of a common name an error repeats. RFC 5280 allows no longer name.
const NAME_CHARS_MAX: usize = 64;

/// The entries of a CA file.
#[derive(Debug, Default)]
pub(super) struct Roots {
    /// Each entry that can be read, with its place in the file. The first place is 1.
    entries: Vec<(usize, Parsed)>,
    /// The other entries. They count for nothing.
    flawed: Vec<(usize, Flaw)>,
}

impl Roots {
    /// `None` stands for a broken block of PEM.
    pub(super) fn new(certificates: &[Option<Vec<u8>>]) -> Self {
        let (mut roots, mut seen) = (Self::default(), HashSet::new());
        for (place, der) in
            (1..).zip(certificates).filter(|(_, der)| der.is_none() || seen.insert(*der))
        {
            match der.as_deref().map_or(Err(Flaw("is a broken block of PEM")), Parsed::new) {
                Ok(parsed) => roots.entries.push((place, parsed)),
                Err(flaw) => roots.flawed.push((place, flaw)),
            }
        }
        roots
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Parsed> {
        self.entries.iter().map(|(_, parsed)| parsed)
    }

    /// Returns the place of each entry that needs a warning, and a text that continues a sentence about the entry.
    pub(super) fn faults(
        &self,
        now: UnixTime,
        revoked: &Lists,
        algorithms: &Algorithms,
    ) -> Vec<(usize, String)> {
        const CANNOT: &str = "cannot issue certificates";
        const SHARES: &str = "shares its serial number with a revoked certificate, so clients that send it are refused, as in etcd";
        let flawed =
            self.flawed.iter().map(|(place, Flaw(text))| (*place, format!("{CANNOT}: it {text}")));
        let faults = self.entries.iter().filter_map(|(place, it)| {
            let is_revoked = revoked.revoke_ca(it, self, algorithms);
            let text = match own_fault(it, now, is_revoked).or_else(|| issuer_fault(it)) {
                Some(fault) => format!("{CANNOT}: {} {fault}", name(it)),
                None if revoked.have_number_of(it) => {
                    format!("{SHARES}. If {} itself is revoked, remove it from the file", name(it))
                }
                None => return None,
            };
            Some((*place, text))
        });
        let mut all: Vec<_> = flawed.chain(faults).collect();
        all.sort();
        all
    }
}

/// What the certificates of one handshake are checked against.
pub(super) struct Check<'a> {
    pub(super) roots: &'a Roots,
    pub(super) revoked: &'a Lists,
    pub(super) algorithms: &'a Algorithms,
    pub(super) purpose: Purpose,
    pub(super) now: UnixTime,
}

/// The state of the search for a chain.
struct Search<'a> {
    /// The certificates that the other side has sent after its own.
    sent: Vec<&'a Parsed>,
    /// The other side's certificate, and the issuers that were found so far.
    chain: Vec<&'a Parsed>,
    tried: usize,
    /// Why the first matching issuer was refused.
    reason: Option<CertificateError>,
    has_seen_name: bool,
}

impl<'a> Check<'a> {
    /// Checks the certificate of the other side, and the `others` that it has sent.
    pub(super) fn verify(
        &self,
        own: &'a Parsed,
        others: &'a [Parsed],
    ) -> Result<(), CertificateError> {
        let is_revoked = match self.purpose {
            // etcd refuses a number of any list, even in a certificate that the chain does not need.
            Purpose::Client => others.iter().chain([own]).any(|it| self.revoked.have_number_of(it)),
            Purpose::Server => self.revoked.revoke(own, self.roots, self.algorithms),
        };
        if is_revoked {
            return Err(CertificateError::Revoked);
        }
        let at = |seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        let (time, not_before, not_after) =
            (self.now, at(own.validity.start), at(own.validity.end));
        if time < not_before {
            return Err(CertificateError::NotValidYetContext { time, not_before });
        } else if time >= not_after {
            return Err(CertificateError::ExpiredContext { time, not_after });
        } else if let Some(fault) = own_fault(own, self.now, false) {
            return Err(refusal(format!("{} {fault}", name(own))));
        }
        // A certificate in the CA file needs no issuer.
        if self.roots.iter().any(|root| root.der == own.der) {
            return self.check_whole(&[own]);
        }
        let mut seen = HashSet::new();
        let sent = others.iter().filter(|it| seen.insert(&it.der)).collect();
        let mut search =
            Search { sent, chain: vec![own], tried: 0, reason: None, has_seen_name: false };
        match (self.extend(own, &mut search), search.reason) {
            (true, _) => Ok(()),
            (false, Some(reason)) => Err(reason),
            (false, None) if search.has_seen_name => Err(CertificateError::BadSignature),
            (false, None) => Err(CertificateError::UnknownIssuer),
        }
    }

    /// Returns whether the chain, which ends with `child`, can be continued to a root.
    fn extend(&self, child: &'a Parsed, search: &mut Search<'a>) -> bool {
        let roots = candidates(child, self.roots.iter()).map(|it| (it, true));
        let sent = candidates(child, search.sent.iter().copied()).map(|it| (it, false));
        for (issuer, is_root) in roots.chain(sent).collect::<Vec<_>>() {
            search.tried += 1;
            if search.tried > ISSUERS_MAX {
                search.reason = Some(refusal("there are too many CAs with the same name".into()));
                return false;
            }
            if search.chain.iter().any(|it| is_same_entity(it, issuer)) {
                continue;
            }
            let checked = self.check_link(child, issuer, is_root, search.chain.len() - 1);
            search.chain.push(issuer);
            match checked
                .and_then(|()| if is_root { self.check_whole(&search.chain) } else { Ok(()) })
            {
                Ok(()) if is_root || self.extend(issuer, search) => return true,
                Ok(()) => {}
                Err(CertificateError::BadSignature) => search.has_seen_name = true,
                Err(reason) => _ = search.reason.get_or_insert(reason),
            }
            search.chain.pop();
        }
        false
    }

    /// Checks that `issuer` has signed `child` and was allowed to.
    ///
    /// `below` is the number of CAs under `issuer`.
    fn check_link(
        &self,
        child: &Parsed,
        issuer: &Parsed,
        is_root: bool,
        below: usize,
    ) -> Result<(), CertificateError> {
        let Some(algorithm) = child.signature.algorithm else {
            let text = "its signature is weak or unknown, such as one with SHA-1. Issue it again with SHA-256";
            return Err(refusal(text.into()));
        };
        if issuer.key.needs_other(self.algorithms, algorithm) {
            return Err(refusal(format!(
                "the provider for rustls lacks the algorithm with which {} has signed. Use aws-lc-rs, or a CA with P-256 and SHA-256",
                name(issuer)
            )));
        }
        // A short key fails below, with a better reason.
        if issuer.key.has_made(&child.signature, self.algorithms) == Some(false) {
            return Err(CertificateError::BadSignature);
        }
        let limit = issuer.extensions.path_length.filter(|limit| below > *limit as usize);
        let is_revoked = self.revoked.revoke_ca(issuer, self.roots, self.algorithms);
        let fault = own_fault(issuer, self.now, is_revoked)
            .or_else(|| issuer_fault(issuer))
            .or_else(|| (!is_root && !issuer.is_version_3).then(|| "is no CA".to_owned()))
            .or_else(|| limit.map(|limit| format!("allows only {limit} CAs below it")));
        fault.map_or(Ok(()), |fault| Err(refusal(format!("the issuer {} {fault}", name(issuer)))))
    }

    /// Checks what depends on the whole chain.
    ///
    /// Its last certificate is an entry of the CA file.
    fn check_whole(&self, chain: &[&Parsed]) -> Result<(), CertificateError> {
        let mut below: Vec<&Extensions> = Vec::new();
        for it in chain {
            if !it.extensions.allow_purpose(self.purpose) {
                let usage = match self.purpose {
                    Purpose::Client => "clientAuth",
                    Purpose::Server => "serverAuth",
                };
                return Err(refusal(format!("{} lacks the extended key usage {usage}", name(it))));
            }
            if !below.iter().all(|child| it.extensions.allow_names(&child.names)) {
                let name = name(it);
                return Err(refusal(format!(
                    "the name constraints of {name} forbid one of its names"
                )));
            }
            below.push(&it.extensions);
        }
        match have_valid_policies(chain) {
            true => Ok(()),
            false => Err(refusal("the certificates of its chain have no common policy".into())),
        }
    }
}

/// Returns the certificates in `pool` that have the name of `child`'s issuer.
///
/// Those with the right key id come first.
fn candidates<'a>(
    child: &Parsed,
    pool: impl Iterator<Item = &'a Parsed>,
) -> std::vec::IntoIter<&'a Parsed> {
    let mut found: Vec<_> = pool.filter(|it| it.subject == child.issuer).collect();
    found.sort_by_key(|it| {
        let (id, wanted) = (&it.extensions.key_id, &child.extensions.issuer_key_id);
        (id != wanted, id.is_empty() == wanted.is_empty())
    });
    found.into_iter()
}

/// Returns whether a chain with both certificates would have a loop.
fn is_same_entity(a: &Parsed, b: &Parsed) -> bool {
    a.subject == b.subject && a.key.der == b.key.der && a.extensions.names == b.extensions.names
}

/// Returns why a certificate is invalid at any place in a chain.
fn own_fault(it: &Parsed, now: UnixTime, is_revoked: bool) -> Option<String> {
    let date =
        |seconds: u64| Timestamp::from_second(seconds.cast_signed()).unwrap_or(Timestamp::MAX);
    Some(if now.as_secs() < it.validity.start {
        format!("is not valid before {}", date(it.validity.start))
    } else if now.as_secs() >= it.validity.end {
        format!("has expired at {}", date(it.validity.end))
    } else if is_revoked {
        "has a serial number that is in the list of revoked certificates".to_owned()
    } else if it.extensions.has_unknown_critical {
        "has a critical extension that etcd does not understand".to_owned()
    } else if it.key.is_short {
        "has an RSA key of less than 2048 bits".to_owned()
    } else {
        return None;
    })
}

/// Returns why a certificate may not sign others.
fn issuer_fault(it: &Parsed) -> Option<String> {
    // Before version 3, a certificate cannot say that it is a CA. Go then takes even a client's for one.
    let is_old_root = !it.is_version_3 && it.subject == it.issuer;
    if it.extensions.is_ca != Some(true) && !is_old_root {
        Some("is no CA: it lacks CA:TRUE".to_owned())
    } else {
        it.extensions.must_not_sign.then(|| "lacks the key usage keyCertSign".to_owned())
    }
}

/// Returns the common name in quotes.
///
/// Anybody can choose it, so it is shortened and escaped.
fn name(it: &Parsed) -> String {
    format!("{:?}", it.common_name.chars().take(NAME_CHARS_MAX).collect::<String>())
}

/// Returns an error with a text of our own.
pub(super) fn refusal(text: String) -> CertificateError {
    let error: Box<dyn std::error::Error + Send + Sync> = text.into();
    CertificateError::Other(OtherError(Arc::from(error)))
}
