//! The side that dials: it proves a secret, and then checks the proof of its peer.
//!
//! This module does no I/O. `scram.rs` computes the proofs.

use super::Keyring;
use super::scram::{self, Keys, NO_BINDING, Parameters, SCHEME};
use crate::MemberId;
use crate::http::Headers;
use std::io;

/// One attempt with one secret.
pub(crate) struct Prover<'a> {
    keys: &'a Keys,
    nonce: String,
    first: String,
}

/// The answer to a challenge.
pub(crate) struct Proof {
    /// The header `Authorization` of the second greeting.
    pub(crate) authorization: String,
    session: String,
    expected: String,
}

impl<'a> Prover<'a> {
    /// Returns an attempt for each secret.
    ///
    /// The name of the user is the id of the dialed member. So a process at a wrong address cannot pass the proof on to another member.
    /// `call_address` lacks that protection, because it takes the id from the server.
    pub(crate) fn all(keyring: &'a Keyring, to: MemberId) -> io::Result<Vec<Self>> {
        let attempt = |keys| {
            let nonce = scram::nonce()?;
            Ok(Self { keys, first: format!("n={to},r={nonce}"), nonce })
        };
        keyring.keys.iter().map(attempt).collect()
    }

    /// Returns the header `Authorization` of the first greeting.
    pub(crate) fn authorization(&self) -> String {
        scram::header(SCHEME, "", &format!("{NO_BINDING}{}", self.first))
    }

    /// Answers the challenge in a response. Returns `None` if there is no valid one.
    pub(crate) fn answer(&self, response: &Headers) -> Option<Proof> {
        let Parameters { session, message } =
            Parameters::parse(response.get("WWW-Authenticate"), SCHEME)?;
        let nonce = scram::attribute(&message, "r").filter(|it| it.starts_with(&self.nonce))?;
        let proofs = self.keys.proofs(&self.first, &message, nonce);
        let authorization = scram::header(SCHEME, &session, &proofs.client);
        Some(Proof { authorization, session, expected: proofs.server })
    }
}

impl Proof {
    /// Returns the [session](super::SESSION) if the response proves that the peer has the secret too.
    pub(crate) fn confirm(self, response: &Headers) -> Option<String> {
        let received = Parameters::parse(response.get("Authentication-Info"), "")?;
        scram::is_same(received.message, self.expected).then_some(self.session)
    }
}
