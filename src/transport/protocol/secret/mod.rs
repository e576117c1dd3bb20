//! A secret with which members prove themselves to each other. Needs the feature `secret`.
//!
//! Each connection begins with SCRAM-SHA-256, in the headers of two greetings. `scram.rs` computes the proofs, `prover.rs`
//! is the side that dials, and `gate.rs` the side that accepts. None of them does I/O.

#[cfg(feature = "__fuzzing")]
pub(crate) mod fuzzing;
mod gate;
mod prover;
mod scram;
#[cfg(test)]
mod tests;

pub(crate) use gate::{Gate, Verdict};
pub(crate) use prover::Prover;

use crate::ClusterId;
use crate::transport::lock;
use scram::Keys;
use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex};

/// Names the proof of a connection, in each later request on it.
///
/// A proxy may put the requests of several clients on one connection. Only the client that made the proof knows this value.
pub(crate) const SESSION: &str = "X-Raftwire-Session";

/// For how many clusters a secret keeps its keys.
const CLUSTERS_MAX: usize = 256;

/// A secret that all members of a cluster share. Set it as [`TransportConfig::secret`](crate::transport::TransportConfig::secret).
///
/// Both ends of each connection prove that they have it, with SCRAM-SHA-256. The secret itself is never sent.
///
/// **A secret encrypts nothing.** Without TLS, someone on the network path can read and change all traffic, and take over
/// a connection. They can also test guesses against a recorded proof. So use at least 16 random bytes.
///
/// The first use of a secret derives keys from it, which takes milliseconds. Clones share those keys.
/// So create a `Secret` once, and clone it.
///
/// ```
/// use raftwire::transport::Secret;
///
/// let during_a_rotation = Secret::new("the old secret").or("the new secret");
/// assert!(!format!("{during_a_rotation:?}").contains("old"));
/// ```
#[derive(Clone)]
#[must_use]
pub struct Secret {
    values: Vec<Arc<Value>>,
    is_optional: bool,
}

struct Value {
    bytes: Vec<u8>,
    /// The keys for each salt so far.
    keys: Mutex<HashMap<Vec<u8>, Keys>>,
}

impl Secret {
    /// Creates a secret. Every byte counts, also a line end. The transport refuses an empty secret.
    pub fn new(secret: impl AsRef<[u8]>) -> Self {
        Self { values: Vec::new(), is_optional: false }.or(secret)
    }

    /// Makes another secret valid too. Two members connect if they have one in common.
    ///
    /// A member that dials tries its secrets in order, and its peer reports each one that is wrong.
    pub fn or(mut self, other: impl AsRef<[u8]>) -> Self {
        self.values
            .push(Arc::new(Value { bytes: other.as_ref().to_vec(), keys: Mutex::default() }));
        self
    }

    /// Also talks to members without a secret.
    ///
    /// To give a running cluster its first secret, restart each member with this setting, and then again without it.
    /// Such a secret protects nothing, so it does not replace [`trusts_network`](crate::transport::TransportConfig::trusts_network).
    pub const fn optional(mut self) -> Self {
        self.is_optional = true;
        self
    }

    pub(crate) const fn is_optional(&self) -> bool {
        self.is_optional
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.values.iter().any(|value| value.bytes.is_empty())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secret").field("is_optional", &self.is_optional).finish_non_exhaustive()
    }
}

impl Value {
    /// Holds the lock while it derives the keys, so that concurrent calls do not repeat that work.
    fn keys(&self, salt: &[u8]) -> Keys {
        let mut keys = lock(&self.keys);
        if keys.len() > CLUSTERS_MAX {
            keys.clear();
        }
        keys.entry(salt.to_vec()).or_insert_with(|| Keys::derive(&self.bytes, salt)).clone()
    }
}

/// The keys that a member has derived from its secrets.
#[derive(Clone, Debug)]
pub(crate) struct Keyring {
    /// All members have the same salt. So each derives its keys only once, and a peer cannot make it repeat that work.
    salt: Vec<u8>,
    keys: Vec<Keys>,
    pub(crate) is_optional: bool,
}

impl Keyring {
    pub(crate) fn new(secret: &Secret, cluster: ClusterId) -> Self {
        let salt = format!("raftwire {cluster}").into_bytes();
        let keys = secret.values.iter().map(|value| value.keys(&salt)).collect();
        Self { salt, keys, is_optional: secret.is_optional }
    }
}
