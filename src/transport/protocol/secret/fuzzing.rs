//! The fuzz target for the proof of a secret: both sides run their exchange, and one header changes on its way.
//!
//! A raw input replaces each header in turn, and then the message inside of it. A recipe damages one header or its
//! message, or takes the message from another connection. Properties:
//!
//! - An unchanged exchange succeeds if the sides have a secret in common.
//! - No side accepts a proof without a common secret, or after a message has changed.
//! - The gate admits a request only after a proof, and only with the session of that proof.
//! - Each side writes only valid headers, whatever it has received.
//!
//! The nonces are random here too. So an input may need several runs to fail again.

use super::scram::{self, Parameters, SCHEME};
use super::{Gate, Keyring, Prover, SESSION, Secret, Verdict};
use crate::fuzzing::{Choices, Env};
use crate::http::Headers;
use crate::{ClusterId, MemberId};
use std::sync::LazyLock;

/// The headers of an exchange in their order, each with the beginning of its value.
const HEADERS: [(&str, &str); 5] = [
    ("Authorization", SCHEME),
    ("WWW-Authenticate", SCHEME),
    ("Authorization", SCHEME),
    ("Authentication-Info", ""),
    (SESSION, ""),
];

/// The keys of the gate, of a member, and of a stranger. Deriving them is slow.
static KEYRINGS: LazyLock<[Keyring; 3]> = LazyLock::new(|| {
    [Secret::new("old").or("new"), Secret::new("new"), Secret::new("wrong")]
        .map(|secret| Keyring::new(&secret, ClusterId(7)))
});

/// Changes the value of a header, or the message inside of it.
type Change<'a> = &'a mut dyn FnMut(&mut Vec<u8>);

pub(crate) fn secret_proof(input: &[u8], _: &Env) {
    let Some(mut choices) = Choices::of(input) else {
        for at in 0..HEADERS.len() {
            for is_inside in [false, true] {
                check(true, at, is_inside, &mut |bytes| input.clone_into(bytes));
            }
        }
        return;
    };
    let (is_member, at, is_inside) =
        (!choices.one_in(8), choices.below(HEADERS.len()), choices.one_in(2));
    check(is_member, at, is_inside, &mut |bytes| match choices.below(4) {
        3 => check(true, at, is_inside, &mut |recorded| bytes.clone_from(recorded)),
        count => (0..count).for_each(|_| choices.damage(bytes)),
    });
}

/// Runs an exchange in which the header with the position `at` changes.
fn check(is_member: bool, at: usize, is_inside: bool, change: Change<'_>) {
    let mut link =
        CallLink { at, is_inside, change, passed: 0, is_damaged: false, is_forged: false };
    let is_admitted = exchange(is_member, &mut link).is_some();
    assert!(is_admitted || !is_member || link.is_damaged, "a member is refused");
}

/// Returns `None` as soon as one side gives up.
fn exchange(is_member: bool, link: &mut CallLink<'_>) -> Option<()> {
    let ([own, member, stranger], mut gate) = (&*KEYRINGS, Gate::default());
    let prover = Prover::all(if is_member { member } else { stranger }, MemberId(1)).ok()?.pop()?;

    let verdict = gate.check(own, "1", &link.pass(&prover.authorization())?);
    assert!(!matches!(verdict, Verdict::Admit | Verdict::Proven(_)), "{verdict:?} without a proof");
    let Verdict::Challenge(challenge) = verdict else { return None };
    let proof = prover.answer(&link.pass(&challenge)?)?;

    let verdict = gate.check(own, "1", &link.pass(&proof.authorization)?);
    let Verdict::Proven(info) = verdict else {
        let is_open = verdict == Verdict::Admit || matches!(gate, Gate::Open { .. });
        assert!(!is_open, "the gate opens without a proof");
        return None;
    };
    assert!(is_member && !link.is_forged, "the gate accepts a wrong proof");
    let session = proof.confirm(&link.pass(&info)?)?;
    assert!(!link.is_forged, "the prover accepts a wrong proof");

    let request = link.pass(&session)?;
    let is_admitted = gate.check(own, "1", &request) == Verdict::Admit;
    assert_eq!(is_admitted, request.get(SESSION) == Some(session.as_bytes()), "{request:?}");
    is_admitted.then_some(())
}

/// The connection between the two sides.
struct CallLink<'a> {
    at: usize,
    is_inside: bool,
    change: Change<'a>,
    passed: usize,
    /// Whether the fuzzer has changed any byte of a header, including whitespace.
    is_damaged: bool,
    /// Whether the fuzzer has changed the SCRAM message inside a header.
    is_forged: bool,
}

impl CallLink<'_> {
    /// Returns the next header as it arrives, or `None` if the parser of HTTP would reject it.
    fn pass(&mut self, sent: &str) -> Option<Headers> {
        let (name, prefix) = *HEADERS.get(self.passed)?;
        let parse = |value: &[u8]| Parameters::parse(Some(value), prefix);
        let (mut headers, mut value) = (Headers::new(), Vec::from(sent));
        assert!(headers.insert(name, sent).is_ok(), "{sent:?} is not a valid header");
        if self.passed == self.at {
            match parse(&value).filter(|_| self.is_inside) {
                Some(Parameters { session, message }) => {
                    let mut message = message.into_bytes();
                    (self.change)(&mut message);
                    let message = String::from_utf8_lossy(&message);
                    value = scram::header(prefix, &session, &message).into();
                }
                None => (self.change)(&mut value),
            }
            self.is_damaged = value != sent.as_bytes();
            headers.insert(name, value).ok()?;
            let message = |value| parse(value).map(|parameters| parameters.message);
            self.is_forged = message(headers.get(name)?) != message(sent.as_bytes());
        }
        self.passed += 1;
        Some(headers)
    }
}
