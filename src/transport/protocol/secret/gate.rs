//! The side that accepts: it admits the requests of a connection once the client has proven a secret.
//!
//! The client gives its proof first. So a stranger who connects gets nothing against which it could test guesses.
//!
//! This module does no I/O. `scram.rs` computes the proofs.

use super::scram::{self, NO_BINDING, Parameters, SCHEME};
use super::{Keyring, SESSION};
use crate::http::Headers;

const MISSING: &str = "the request lacks the cluster's secret: give all members the same secret";
const WRONG: &str = "the secret is wrong: give all members the same secret";
const OTHER_MEMBER: &str = "the proof of the secret is meant for another member";
const OTHER_CONNECTION: &str =
    "the proof of the secret belongs to another connection: let a proxy pass on TCP, and not HTTP";

/// How far the client of one connection has come.
#[derive(Debug, Default)]
pub(crate) enum Gate {
    #[default]
    Closed,
    Challenged {
        session: String,
        first: String,
        nonce: String,
    },
    Open {
        session: String,
    },
}

/// What to do with a request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Serve it.
    Admit,
    /// Answer with this header `WWW-Authenticate`.
    Challenge(String),
    /// Answer with this header `Authentication-Info`.
    Proven(String),
    /// The client may try another secret.
    Wrong(&'static str),
    Refuse(&'static str),
}

impl Gate {
    /// Checks the headers of a request to the member whose id is `member`.
    pub(crate) fn check(&mut self, keyring: &Keyring, member: &str, request: &Headers) -> Verdict {
        match (Parameters::parse(request.get("Authorization"), SCHEME), request.get(SESSION)) {
            (Some(first), _) if first.session.is_empty() => {
                self.challenge(keyring, member, &first.message).unwrap_or_else(Verdict::Refuse)
            }
            (Some(last), _) => self.verify(keyring, &last),
            (None, Some(named)) => match self {
                Self::Open { session } if scram::is_same(&*session, named) => Verdict::Admit,
                _ => Verdict::Refuse(OTHER_CONNECTION),
            },
            (None, None) if keyring.is_optional => Verdict::Admit,
            (None, None) => Verdict::Refuse(MISSING),
        }
    }

    fn challenge(
        &mut self,
        keyring: &Keyring,
        member: &str,
        first: &str,
    ) -> Result<Verdict, &'static str> {
        let first = first.strip_prefix(NO_BINDING).ok_or(MISSING)?;
        scram::attribute(first, "n").filter(|name| *name == member).ok_or(OTHER_MEMBER)?;
        let session = scram::nonce().map_err(|_| "the system has no random numbers")?;
        let nonce = format!("{}{session}", scram::attribute(first, "r").ok_or(MISSING)?);
        let header = scram::header(SCHEME, &session, &scram::challenge(&nonce, &keyring.salt));
        *self = Self::Challenged { session, first: first.to_owned(), nonce };
        Ok(Verdict::Challenge(header))
    }

    fn verify(&mut self, keyring: &Keyring, last: &Parameters) -> Verdict {
        // Each challenge gets only one answer.
        let (first, nonce) = match std::mem::take(self) {
            Self::Challenged { session, first, nonce } if session == last.session => (first, nonce),
            _ => return Verdict::Refuse(OTHER_CONNECTION),
        };
        let challenge = scram::challenge(&nonce, &keyring.salt);
        let mut valid = keyring.keys.iter().map(|keys| keys.proofs(&first, &challenge, &nonce));
        let Some(proofs) = valid.find(|it| scram::is_same(&it.client, &last.message)) else {
            return Verdict::Wrong(WRONG);
        };
        *self = Self::Open { session: last.session.clone() };
        Verdict::Proven(scram::header("", &last.session, &proofs.server))
    }
}
