//! Decides whether a list of revoked certificates applies to a certificate.
//!
//! A serial number is unique only among the certificates of one issuer. With OpenSSL's usual settings, a CA has the
//! same number as its first client.
//!
//! `revoked.rs` reads the file, and `x509/list.rs` parses a list.

use super::chain::Roots;
use super::handshake::lock;
use super::x509::{Algorithms, List, Parsed};
use std::collections::HashMap;
use std::sync::Mutex;

/// A serial number with fewer bytes may come from a counter. A longer one is random.
const RANDOM_BYTES_MIN: usize = 8;

/// The lists of one file.
#[derive(Debug, Default)]
pub(super) struct Lists(Vec<Entry>);

#[derive(Debug)]
struct Entry {
    list: List,
    /// Whether a key of the CA file has signed the list. A list may have megabytes, so each key is tried once.
    signers: Mutex<HashMap<Vec<u8>, Option<bool>>>,
}

impl Lists {
    /// Adds a list in DER. Returns `None` if it is malformed.
    pub(super) fn add(&mut self, der: &[u8]) -> Option<()> {
        self.0.push(Entry { list: List::new(der)?, signers: Mutex::default() });
        Some(())
    }

    /// Returns whether any list has the serial number of a certificate. etcd checks only this.
    pub(super) fn have_number_of(&self, it: &Parsed) -> bool {
        self.0.iter().any(|entry| entry.list.serials.contains(&it.serial))
    }

    /// Returns whether a list of its issuer has the serial number of a certificate.
    pub(super) fn revoke(&self, it: &Parsed, roots: &Roots, algorithms: &Algorithms) -> bool {
        let mut entries = self.0.iter().filter(|entry| entry.list.serials.contains(&it.serial));
        entries.any(|entry| entry.is_by_issuer_of(it, roots, algorithms))
    }

    /// Like [`revoke`](Self::revoke), for a certificate that has issued another.
    pub(super) fn revoke_ca(&self, it: &Parsed, roots: &Roots, algorithms: &Algorithms) -> bool {
        // A root does not take its own number from its counter. So one of its clients may have that number too.
        let is_counted_root = || {
            it.subject == it.issuer
                && it.serial.len() < RANDOM_BYTES_MIN
                && it.key.has_made(&it.signature, algorithms) != Some(false)
        };
        self.revoke(it, roots, algorithms) && !is_counted_root()
    }
}

impl Entry {
    /// Returns whether the list comes from the issuer of a certificate.
    ///
    /// If no signature can be verified, the issuer's name and key id decide.
    /// Only the keys of the CA file count, because the other side chooses what it sends.
    fn is_by_issuer_of(&self, it: &Parsed, roots: &Roots, algorithms: &Algorithms) -> bool {
        if self.list.issuer != it.issuer {
            return false;
        }
        // After a rotation, several CAs may have this name.
        for key in roots.iter().filter(|ca| ca.subject == it.issuer).map(|ca| &ca.key) {
            let has_signed_list = *lock(&self.signers)
                .entry(key.der.clone())
                .or_insert_with(|| key.has_made(&self.list.signature, algorithms));
            match (key.has_made(&it.signature, algorithms), has_signed_list) {
                (Some(true), Some(has_signed_list)) => return has_signed_list,
                (Some(false), Some(true)) => return false,
                _ => {}
            }
        }
        let (id, wanted) = (&self.list.issuer_key_id, &it.extensions.issuer_key_id);
        id.is_empty() || wanted.is_empty() || id == wanted
    }
}
