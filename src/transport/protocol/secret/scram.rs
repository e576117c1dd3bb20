//! The keys and proofs of SCRAM-SHA-256 (RFC 5802 and 7677), and their form in HTTP headers (RFC 7804).
//!
//! There is no channel binding. A secret is bytes, so it is not normalised as a password would be.
//!
//! `prover.rs` and `gate.rs` have the steps of the exchange.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};
use std::{fmt, io};
use subtle::ConstantTimeEq;

/// The name of the scheme, with the space that follows it in a header.
pub(super) const SCHEME: &str = "SCRAM-SHA-256 ";

/// The number that RFC 7677 recommends.
const ITERATIONS: u32 = 4096;

/// The beginning of the client's first message, without channel binding.
pub(super) const NO_BINDING: &str = "n,,";

type Key = [u8; 32];

/// The keys of one secret.
#[derive(Clone)]
pub(super) struct Keys {
    client: Key,
    server: Key,
}

impl Keys {
    pub(super) fn derive(secret: &[u8], salt: &[u8]) -> Self {
        let salted: Key = pbkdf2::pbkdf2_hmac_array::<Sha256, 32>(secret, salt, ITERATIONS);
        Self { client: hmac(&salted, "Client Key"), server: hmac(&salted, "Server Key") }
    }

    /// Returns the last message of each side. `first` lacks [`NO_BINDING`], and `nonce` is that of the `challenge`.
    ///
    /// Both sides have the secret. So each one computes both messages, and compares one of them with what it has received.
    pub(super) fn proofs(&self, first: &str, challenge: &str, nonce: &str) -> Proofs {
        let unproven = format!("c={},r={nonce}", BASE64.encode(NO_BINDING));
        let transcript = format!("{first},{challenge},{unproven}");
        let mut proof = hmac(&Sha256::digest(self.client).into(), &transcript);
        proof.iter_mut().zip(self.client).for_each(|(byte, key)| *byte ^= key);
        Proofs {
            client: format!("{unproven},p={}", BASE64.encode(proof)),
            server: format!("v={}", BASE64.encode(hmac(&self.server, &transcript))),
        }
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys").finish_non_exhaustive()
    }
}

pub(super) struct Proofs {
    pub(super) client: String,
    pub(super) server: String,
}

fn hmac(key: &Key, text: &str) -> Key {
    #[allow(clippy::expect_used, reason = "this cannot fail")]
    let mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes a key of any length");
    mac.chain_update(text).finalize().into_bytes().into()
}

/// Returns the server's first message.
pub(super) fn challenge(nonce: &str, salt: &[u8]) -> String {
    format!("r={nonce},s={},i={ITERATIONS}", BASE64.encode(salt))
}

/// Returns 144 random bits from the system, as text.
pub(super) fn nonce() -> io::Result<String> {
    let mut bytes = [0; 18];
    getrandom::fill(&mut bytes).map_err(io::Error::other)?;
    Ok(BASE64.encode(bytes))
}

/// Compares in a time that does not depend on the contents.
pub(super) fn is_same(one: impl AsRef<[u8]>, other: impl AsRef<[u8]>) -> bool {
    one.as_ref().ct_eq(other.as_ref()).into()
}

/// Finds a value in a list such as `a=1, b=2`.
pub(super) fn attribute<'a>(list: &'a str, name: &str) -> Option<&'a str> {
    list.split(',').find_map(|item| item.trim().strip_prefix(name)?.strip_prefix('='))
}

/// The parameters of a header.
pub(super) struct Parameters {
    /// Empty in the client's first header.
    pub(super) session: String,
    pub(super) message: String,
}

impl Parameters {
    /// Reads the value of a header that begins with `prefix`.
    pub(super) fn parse(header: Option<&[u8]>, prefix: &str) -> Option<Self> {
        let list = str::from_utf8(header?).ok()?.strip_prefix(prefix)?;
        let message = String::from_utf8(BASE64.decode(attribute(list, "data")?).ok()?).ok()?;
        Some(Self { session: attribute(list, "sid").unwrap_or_default().to_owned(), message })
    }
}

/// Returns the value of a header, as [`Parameters::parse`] reads it.
pub(super) fn header(prefix: &str, session: &str, message: &str) -> String {
    match session {
        "" => format!("{prefix}data={}", BASE64.encode(message)),
        _ => format!("{prefix}sid={session}, data={}", BASE64.encode(message)),
    }
}
