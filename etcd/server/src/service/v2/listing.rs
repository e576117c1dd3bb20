//! Lists the users and roles of the v2 API.
//!
//! Each user is shown with the permissions of its roles. So a list can be far longer than the store.

use super::accounts::{ROOT, User, refusal};
use super::auth::{ROLES, Source, USERS};
use super::keys::SHORT_BYTES_MAX;
use super::{Failure, V2};
use crate::error::Error;
use crate::service::encode::Holding;
use crate::state::go_json;
use bytes::Bytes;

/// How many bytes of users and roles one list may read. The thread serves no other client while it builds a list.
const BYTES_MAX: usize = 8 << 20;

/// The bytes that each user or role counts in addition to its JSON. A role that does not exist counts them too.
const ACCOUNT_BYTES: usize = 32;

/// A response in progress.
#[derive(Default)]
struct Listing {
    json: String,
    read_bytes: usize,
}

impl Listing {
    /// Appends JSON to the response, with a comma after an earlier object. Fails if the list exceeds its limit.
    fn add(&mut self, json: &str) -> Result<(), Failure> {
        self.read_bytes += json.len() + ACCOUNT_BYTES;
        if self.read_bytes > BYTES_MAX {
            let mib = BYTES_MAX >> 20;
            let text = format!("the list has more than {mib} MiB. Ask for single users and roles");
            return Err(refusal(400, text));
        }
        if self.json.ends_with('}') && !json.is_empty() {
            self.json.push(',');
        }
        self.json.push_str(json);
        Ok(())
    }
}

impl V2 {
    pub(crate) async fn list_users(&self) -> Result<Bytes, Failure> {
        let (names, mut listing) = (self.names(USERS), Listing::default());
        if names.is_empty() {
            return Ok("{\"users\":null}\n".into());
        }
        listing.add(r#"{"users":["#)?;
        for name in names {
            self.describe(&self.user(&name, Source::Memory).await?, true, &mut listing).await?;
        }
        self.finish(listing.json + "]}")
    }

    /// Returns a user. Unlike the list, this fails if one of the roles does not exist.
    pub(crate) async fn show_user(&self, name: &str) -> Result<Bytes, Failure> {
        let mut listing = Listing::default();
        self.describe(&self.user(name, Source::Memory).await?, false, &mut listing).await?;
        self.finish(listing.json)
    }

    pub(crate) async fn list_roles(&self) -> Result<Bytes, Failure> {
        let (mut names, mut listing) = (self.names(ROLES), Listing::default());
        names.push(ROOT.to_owned());
        names.sort();
        listing.add(r#"{"roles":["#)?;
        for name in names {
            listing.add(&go_json(&self.role(&name, Source::Memory).await?))?;
        }
        self.finish(listing.json + "]}")
    }

    /// Adds a user with the permissions of its roles.
    async fn describe(
        &self,
        user: &User,
        skips_missing: bool,
        listing: &mut Listing,
    ) -> Result<(), Failure> {
        listing.add(&format!(r#"{{"user":{}"#, go_json(&user.user)))?;
        let mut has_roles = false;
        for name in user.roles() {
            listing.read_bytes += name.len();
            match self.role(name, Source::Memory).await {
                Ok(role) => {
                    if !std::mem::replace(&mut has_roles, true) {
                        listing.json.push_str(r#","roles":["#);
                    }
                    listing.add(&go_json(&role))?;
                }
                Err(_) if skips_missing => listing.add("")?,
                Err(failure) => return Err(failure),
            }
        }
        listing.json.push_str(if has_roles { "]}" } else { "}" });
        Ok(())
    }

    /// Adds the final newline. A long response reserves its memory until it is sent.
    fn finish(&self, json: String) -> Result<Bytes, Failure> {
        let json = (json + "\n").into_bytes();
        if json.len() <= SHORT_BYTES_MAX {
            return Ok(json.into());
        }
        let permit = self.member.budgets.range_mib.try_take(json.len().div_ceil(1 << 20));
        if permit.is_none() {
            self.member.budgets.note_refused_range();
            return Err(Error::TooManyRequests.into());
        }
        Ok(Bytes::from_owner(Holding(json, permit)))
    }
}
