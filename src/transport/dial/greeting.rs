//! Greetings: the first requests on a dialed connection, if this member has a secret or looks for old peers.
//!
//! A greeting is a probe with one more header, so it does no harm to any HTTP server. Its response shows whether the server is
//! raftwire. `accept/greeting.rs` is the other side.

use crate::MemberId;
use crate::http::ResponseHead;
use crate::transport::context::TaskContext;
use crate::transport::net::client::HttpClient;
use crate::transport::protocol::identity::{CLUSTER_ID, GREETING, Process, parse_header};
use crate::transport::protocol::request::{check_probe_response, greeting_request};
#[cfg(feature = "secret")]
use crate::transport::protocol::secret::{Keyring, Prover, SESSION};
use crate::transport::{ConnectionError, PeerUrl};

/// The response of a member to a greeting.
pub(crate) struct Greeted {
    head: ResponseHead,
    text: Vec<u8>,
    /// `None` for etcd, and for releases that answer a greeting like any other probe.
    pub(crate) member: Option<MemberId>,
}

impl Greeted {
    /// Fails if another member than `expected` has answered.
    fn by(self, expected: MemberId) -> Result<Self, ConnectionError> {
        let is_other = self.member.is_some_and(|member| member != expected);
        if is_other { Err(ConnectionError::MemberMismatch) } else { Ok(self) }
    }

    pub(crate) fn process(&self) -> Option<Process> {
        Process::of(&self.head.headers)
    }

    /// Returns whether the connection can take the next request, or the peer's refusal.
    fn admits(&self) -> Result<bool, ConnectionError> {
        match self.head.status {
            200 => Ok(false),
            204 => Ok(self.head.keeps_alive()),
            status => Err(ConnectionError::status(status, &self.text)),
        }
    }
}

impl HttpClient {
    /// Greets the member `to`, and proves the secret if there is one. Returns false if the next request needs a new connection.
    pub(crate) async fn introduce<M>(
        &mut self,
        context: &TaskContext<M>,
        to: MemberId,
        url: &PeerUrl,
    ) -> Result<bool, ConnectionError> {
        #[cfg(feature = "secret")]
        if let Some(keyring) = &context.identity.keyring {
            return self.prove(context, keyring, to, url).await;
        }
        self.greet(context, url, None).await?.by(to)?.admits()
    }

    #[cfg(feature = "secret")]
    async fn prove<M>(
        &mut self,
        context: &TaskContext<M>,
        keyring: &Keyring,
        to: MemberId,
        url: &PeerUrl,
    ) -> Result<bool, ConnectionError> {
        for prover in Prover::all(keyring, to).map_err(ConnectionError::Io)? {
            let authorization = prover.authorization();
            let challenge = self.greet(context, url, Some(&authorization)).await?.by(to)?;
            let Some(proof) = prover.answer(&challenge.head.headers) else {
                let is_reusable = challenge.admits()?;
                return keyring.is_optional.then_some(is_reusable).ok_or(ConnectionError::NoSecret);
            };
            let verdict = match self.greet(context, url, Some(&proof.authorization)).await {
                // The challenge came from raftwire, so the peer is not old.
                Err(ConnectionError::NotRaftwire | ConnectionError::Status(..)) => {
                    Err(ConnectionError::UnexpectedBytes)
                }
                other => other,
            }?;
            if let Some(session) = proof.confirm(&verdict.head.headers) {
                self.session = Some(format!("{SESSION}: {session}\r\n"));
                return Ok(true);
            }
            // The response to a wrong secret has no text.
            if !verdict.text.is_empty() {
                verdict.admits()?;
            }
        }
        Err(ConnectionError::SecretMismatch)
    }

    /// Sends one greeting. Fails unless a member answers it.
    pub(crate) async fn greet<M>(
        &mut self,
        context: &TaskContext<M>,
        url: &PeerUrl,
        authorization: Option<&str>,
    ) -> Result<Greeted, ConnectionError> {
        let head = match self.get(&greeting_request(url, authorization)).await {
            // A server for gRPC answers with a frame of HTTP/2.
            Err(ConnectionError::Head(_)) => Err(ConnectionError::NotRaftwire),
            other => other,
        }?;
        let (text, _) = self.text(&head).await;
        match head.headers.get(CLUSTER_ID) {
            Some(cluster) if cluster == context.identity.cluster_text.as_bytes() => {}
            Some(_) => return Err(ConnectionError::ClusterMismatch),
            None if check_probe_response(head.status, &text).is_ok() => {}
            None => {
                let error = ConnectionError::status(head.status, &text);
                return Err(if error.is_from_proxy() {
                    error
                } else {
                    ConnectionError::NotRaftwire
                });
            }
        }
        let member = parse_header(&head.headers, GREETING);
        Ok(Greeted { head, text, member })
    }
}
