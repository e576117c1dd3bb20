//! A token or a certificate becomes a user.

use super::jwt::Verified;
use crate::config::values::auth::TokenKind;
use crate::error::Error;
use crate::member::{Member, Share};
use crate::mutex::lock;
use crate::state::auth::{Access, Owner};
use crate::state::{Cluster, User};
use bytes::Bytes;
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock};
use tokio::time::timeout;

/// What a method needs while the authentication is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Permission {
    /// Nothing.
    Anyone,
    /// Any user. The service itself must check the rights to keys, because other services call it too.
    User,
    /// A user with the role `root`.
    Root,
}

/// What the member knows about a connection.
#[derive(Debug)]
pub(crate) struct Connection {
    /// The common name of a certificate that was verified.
    common_name: Option<Arc<str>>,
    /// The token of the last request. The next one usually has it too, and then needs no copy and no signature check.
    last_token: Mutex<Option<Arc<Token>>>,
    share: Arc<Share>,
}

struct Token {
    text: Box<[u8]>,
    verified: OnceLock<Verified>,
    /// Replaces the check of the text, for a call that may [outlive its token](Caller::outliving_token).
    holder: Option<Holder>,
}

/// The user of a token that was valid when a call began.
struct Holder {
    name: Arc<str>,
    /// The hash of the password at that time. A user that is deleted and added again has another one.
    password: Option<Bytes>,
}

/// Who calls a method. Each check looks at the users anew, because a stream can outlive its token.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    token: Option<Arc<Token>>,
    /// The user of the certificate.
    name: Option<Arc<str>>,
    /// What the caller's connection may take of the budgets.
    pub(crate) share: Arc<Share>,
}

/// Says that a read was allowed. Confirm it after the read.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub(crate) struct Allowed {
    /// The revision of the users, if the authentication was on.
    auth_revision: Option<u64>,
}

impl Connection {
    /// Pass a common name only if it stands for a user, as with `--client-cert-auth`.
    pub(crate) fn new(member: &Member, common_name: Option<String>) -> Self {
        let (common_name, share) = (common_name.map(Arc::from), Arc::new(member.budgets.share()));
        Self { common_name, last_token: Mutex::default(), share }
    }

    /// Sets the address by which warnings name the client.
    pub(crate) fn at(mut self, address: Option<SocketAddr>) -> Self {
        if let Some(share) = Arc::get_mut(&mut self.share) {
            share.set_address(address);
        }
        self
    }

    /// Returns the caller of a request on this connection. `token` is the value of its field `token` or
    /// `authorization`.
    pub(crate) fn caller(&self, token: Option<&[u8]>) -> Caller {
        let token = token.map(|text| {
            let text = text.trim_prefix(b"Bearer ");
            let mut last = lock(&self.last_token);
            last.take_if(|last| *last.text != *text);
            let new =
                || Arc::new(Token { text: text.into(), verified: OnceLock::new(), holder: None });
            last.get_or_insert_with(new).clone()
        });
        Caller { token, name: self.common_name.clone(), share: self.share.clone() }
    }
}

impl Token {
    fn user(&self, member: &Member, auth_revision: u64) -> Option<User> {
        if let Some(Holder { name, password }) = &self.holder {
            let is_same = *password == password_of(&member.cluster(), name);
            return is_same.then(|| User { name: name.clone(), auth_revision });
        }
        match &member.config.auth.tokens {
            TokenKind::Simple => {
                let now = member.node.machine().now();
                Some(User { name: member.state().tokens().user(&self.text, now)?, auth_revision })
            }
            TokenKind::Jwt(jwt) => {
                if self.verified.get().is_none() {
                    let _ = self.verified.set(Verified::new(jwt, &self.text)?);
                }
                self.verified.get()?.user()
            }
        }
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token")
    }
}

impl Caller {
    /// Returns a caller for the requests of the member itself, such as those of a health check.
    pub(crate) fn member(member: &Member) -> Self {
        let name = Some(crate::state::auth::ROOT.into());
        Self { token: None, name, share: Arc::new(member.budgets.share()) }
    }

    /// Returns the same caller, known only by its token.
    pub(crate) fn without_certificate(self) -> Self {
        Self { name: None, ..self }
    }

    /// Returns the same caller for a call that waits for any time. The token must be valid now, and may expire later.
    ///
    /// Each check still looks at the newest rights of the user. A new password ends the call, as it ends a token.
    pub(crate) async fn outliving_token(&self, member: &Member) -> Result<Self, Error> {
        let Some(token) = &self.token else { return Ok(self.clone()) };
        let signed_at = self.user(member)?.map(|user| user.auth_revision);
        if signed_at > member.state().auth_revision() {
            // The member that has signed the token knows newer users.
            member.read().await?;
        }
        // The password is from before the check of the token. So it is never newer than the token.
        let cluster = member.cluster();
        let (true, Some(user)) = (cluster.auth.is_enabled, self.user(member)?) else {
            return Ok(self.clone());
        };
        if user.auth_revision < cluster.auth.revision {
            return Err(Error::OldAuthRevision);
        }
        let holder = Some(Holder { password: password_of(&cluster, &user.name), name: user.name });
        let token = Token { text: token.text.clone(), verified: OnceLock::new(), holder };
        Ok(Self { token: Some(Arc::new(token)), ..self.clone() })
    }

    /// Returns the token, to pass it on to the leader.
    pub(crate) fn token(&self) -> Option<&[u8]> {
        self.token.as_ref().map(|token| &*token.text)
    }

    /// Returns the user to write into the header of an entry.
    ///
    /// As in etcd, a token comes before a certificate, and counts only while the authentication is on.
    pub(crate) fn user(&self, member: &Member) -> Result<Option<User>, Error> {
        let revision = member.state().auth_revision();
        if let (Some(token), Some(revision)) = (&self.token, revision) {
            return token.user(member, revision).map(Some).ok_or(Error::InvalidToken);
        }
        let revision = || revision.unwrap_or_else(|| member.cluster().auth.revision);
        Ok(self.name.clone().map(|name| User { name, auth_revision: revision() }))
    }

    /// Runs a check of the caller's rights, if the authentication is on.
    pub(crate) fn check(
        &self,
        member: &Member,
        check: impl FnOnce(Access<'_>) -> Result<(), Error>,
    ) -> Result<Allowed, Error> {
        if member.state().auth_revision().is_none() {
            return Ok(Allowed { auth_revision: None });
        }
        let revision = check_user(member, self.user(member)?.as_ref(), check)?;
        Ok(Allowed { auth_revision: Some(revision) })
    }

    /// Checks the rights for a new watch, as [`check`](Self::check) does. Returns the user who owns the watch.
    pub(crate) fn check_owner(
        &self,
        member: &Member,
        check: impl FnOnce(Access<'_>) -> Result<(), Error>,
    ) -> Result<Owner, Error> {
        let user = self.user(member)?;
        check_user(member, user.as_ref(), check)?;
        Ok(match user {
            None => Owner::Anonymous,
            Some(User { name, .. }) if self.name.as_ref() == Some(&name) => {
                Owner::Certificate(name)
            }
            Some(User { name, .. }) => Owner::Token(name),
        })
    }

    /// Checks the caller before a method runs.
    ///
    /// This member may not have applied a login or a change of users that another one has answered already. So it
    /// catches up before it refuses.
    pub(crate) async fn admit(&self, member: &Member, needed: Permission) -> Result<(), Error> {
        if member.state().auth_revision().is_none() || self.has(member, needed).is_ok() {
            return Ok(());
        }
        catch_up(member).await;
        if needed == Permission::Anyone { Ok(()) } else { self.has(member, needed) }
    }

    /// Catches up if the caller has a token, although the authentication is off at this member.
    ///
    /// The cluster may have enabled it already. A watch would then begin without a user, and end at once.
    pub(crate) async fn await_login(&self, member: &Member) {
        if self.token.is_some() && member.state().auth_revision().is_none() {
            catch_up(member).await;
        }
    }

    /// An invalid token fails for any permission.
    fn has(&self, member: &Member, needed: Permission) -> Result<(), Error> {
        if needed == Permission::Root {
            return self.check(member, |access| access.check_root()).map(drop);
        }
        let is_known = self.user(member)?.is_some() || member.state().auth_revision().is_none();
        if is_known || needed == Permission::Anyone { Ok(()) } else { Err(Error::UserEmpty) }
    }
}

impl Allowed {
    /// Fails if the users have changed since the check. The read may have seen what was written after that change.
    pub(crate) fn confirm(self, member: &Member) -> Result<(), Error> {
        let now = member.state().auth_revision();
        if now.is_none() || now == self.auth_revision {
            Ok(())
        } else {
            Err(Error::OldAuthRevision)
        }
    }
}

/// Waits until the member has applied all writes that the cluster has acknowledged.
async fn catch_up(member: &Member) {
    // Without a leader, the caller must not wait for the timeout of a request.
    let patience = member.node.config().election_timeout();
    let _ = Box::pin(timeout(patience, member.read())).await;
}

/// Runs `check` with the rights of `user`. Returns the auth revision at which the user was authenticated.
fn check_user(
    member: &Member,
    user: Option<&User>,
    check: impl FnOnce(Access<'_>) -> Result<(), Error>,
) -> Result<u64, Error> {
    let (name, revision) = user.map_or(("", 0), |it| (&it.name, it.auth_revision));
    member.cluster().auth.access(name.as_bytes(), revision).map_or(Ok(()), check)?;
    Ok(revision)
}

fn password_of(cluster: &Cluster, name: &str) -> Option<Bytes> {
    cluster.auth.user(name.as_bytes()).map(|user| user.password.clone())
}
