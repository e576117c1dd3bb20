//! Answers greetings, and refuses requests that lack the secret. Sans-IO.
//!
//! `dial/greeting.rs` is the other side.

#[cfg(feature = "secret")]
use super::http_server::Refusal;
use super::http_server::Step;
use super::route::{Endpoint, route};
use crate::http::RequestHead;
use crate::transport::peer::contact::Membership;
use crate::transport::protocol::identity::{GREETING, Identity};
use crate::transport::protocol::response::HttpResponse;
#[cfg(feature = "secret")]
use crate::transport::protocol::secret::{Gate, Verdict};

/// Sees each request of a connection first.
#[derive(Debug, Default)]
pub(super) struct Greeter {
    #[cfg(feature = "secret")]
    gate: Gate,
}

impl Greeter {
    /// Returns the response and the next step, or `None` if the request goes on to its endpoint.
    #[cfg_attr(
        not(feature = "secret"),
        allow(clippy::needless_pass_by_ref_mut, reason = "only a secret has state")
    )]
    pub(super) fn answer(
        &mut self,
        request: &RequestHead,
        identity: &Identity,
    ) -> Option<(HttpResponse, Step)> {
        // This does not look the sender up, because that would add a stranger as a remote.
        let is_for =
            |endpoint| route(request, identity, |_, _| Membership::Unknown) == Ok(endpoint);
        let signed = |(response, step): (HttpResponse, Step)| {
            let response =
                response.with_cluster(identity).with_version(identity).with_process(identity);
            (response.with(GREETING, &identity.id_text), step)
        };
        #[cfg(feature = "secret")]
        if let Some(keyring) = &identity.keyring
            && !is_for(Endpoint::Other)
            && let Some(answer) =
                respond(self.gate.check(keyring, &identity.id_text, &request.headers))
        {
            return Some(signed(answer));
        }
        let is_greeting = request.headers.get(GREETING).is_some() && is_for(Endpoint::Probe);
        is_greeting.then(|| signed((HttpResponse::new(204, ""), Step::Answered)))
    }
}

/// The status is never 403 or 410, because those tell a member that it was removed.
#[cfg(feature = "secret")]
fn respond(verdict: Verdict) -> Option<(HttpResponse, Step)> {
    let asking = |response: HttpResponse| response.with("WWW-Authenticate", "SCRAM-SHA-256");
    let refusal = |text: &str| Refusal { status: 401, text: text.to_owned() };
    Some(match verdict {
        Verdict::Admit => return None,
        Verdict::Challenge(header) => {
            (HttpResponse::new(401, "").with("WWW-Authenticate", &header), Step::Answered)
        }
        Verdict::Proven(header) => {
            (HttpResponse::new(204, "").with("Authentication-Info", &header), Step::Proven)
        }
        Verdict::Wrong(text) => (asking(HttpResponse::new(401, "")), Step::Refused(refusal(text))),
        Verdict::Refuse(text) => {
            (asking(HttpResponse::error(401, text)), Step::Close(Some(refusal(text))))
        }
    })
}
