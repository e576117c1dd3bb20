//! Hashes and checks passwords away from the threads that serve clients, and hands out tokens.

use super::jwt;
use crate::config::values::auth::TokenKind;
use crate::error::Error;
use crate::member::{Member, propose, run_blocking};
use crate::messages::InternalAuthenticateRequest;
use crate::state::auth::hash_password;
use crate::state::tags;
use crate::state::{ClusterVersion, Proposal};
use std::thread;
use tracing::warn;

/// bcrypt ignores all further bytes, so etcd refuses them in a new password.
const PASSWORD_BYTES_MAX: usize = 72;
/// The random part of a simple token has so many letters.
const RANDOM_LETTERS: usize = 16;
/// How much of a name a log line has.
pub(crate) const LOGGED_CHARS_MAX: usize = 256;

/// Returns the hash of a new password, as an entry has it.
pub(crate) async fn hash(member: &Member, password: String) -> Result<String, Error> {
    if password.len() > PASSWORD_BYTES_MAX {
        return Err(Error::PasswordTooLong);
    }
    let cost = member.config.auth.bcrypt_cost;
    compute(member, move || hash_password(password.as_bytes(), cost)).await?
}

/// Trades a password for a token.
pub(crate) async fn log_in(
    member: &Member,
    name: String,
    password: String,
) -> Result<String, Error> {
    let result = try_log_in(member, &name, password.into_bytes()).await;
    if let Err(error @ (Error::AuthFailed | Error::NoPasswordUser)) = &result {
        let user: String = name.chars().take(LOGGED_CHARS_MAX).collect();
        warn!(user, %error, "invalid authentication was requested");
    }
    result
}

/// Returns whether a password has this hash of bcrypt.
pub(crate) async fn verify(member: &Member, password: &[u8], hash: &[u8]) -> Result<bool, Error> {
    let (password, hash) =
        (password[..password.len().min(PASSWORD_BYTES_MAX)].to_vec(), hash.to_vec());
    let verify = move || bcrypt::verify(password, str::from_utf8(&hash).ok()?).ok();
    Ok(compute(member, verify).await? == Some(true))
}

async fn try_log_in(member: &Member, name: &str, password: Vec<u8>) -> Result<String, Error> {
    let stored = || -> Result<_, Error> {
        let auth = &member.cluster().auth;
        Ok((auth.user_with_password(name.as_bytes())?.password.clone(), auth.revision))
    };
    member.read().await?;
    loop {
        let (checked, _) = stored()?;
        if !verify(member, &password, &checked).await? {
            return Err(Error::AuthFailed);
        }
        // The password may have changed meanwhile. Then nobody gets the token, and the new one is checked.
        match &member.config.auth.tokens {
            TokenKind::Simple => {
                let token = simple_token(member, name).await?;
                if stored()?.0 == checked {
                    return Ok(token);
                }
            }
            TokenKind::Jwt(keys) => {
                member.read().await?;
                let (hash, revision) = stored()?;
                if hash == checked {
                    let (keys, name) = (keys.clone(), name.to_owned());
                    return run_blocking(move || jwt::sign(&keys, &name, revision)).await?;
                }
            }
        }
    }
}

/// Tells all members a new token through the log.
async fn simple_token(member: &Member, name: &str) -> Result<String, Error> {
    let mut random = String::new();
    while random.len() < RANDOM_LETTERS {
        let mut bytes = [0; 128];
        getrandom::fill(&mut bytes).map_err(|error| Error::Crypto { cause: error.to_string() })?;
        random.extend(bytes.into_iter().filter(u8::is_ascii_alphabetic).map(char::from));
    }
    random.truncate(RANDOM_LETTERS);
    let (name, simple_token) = (name.to_owned(), random.clone());
    let request = InternalAuthenticateRequest { name, simple_token, password: String::new() };
    let (index, _) = propose(member, None, Proposal::control(tags::LOG_IN, &request)).await?;
    let version = member.cluster().version;
    let names_own_entry = version.is_some_and(ClusterVersion::has_tokens_of_3_4);
    Ok(format!("{random}.{}", index - u64::from(!names_own_entry)))
}

/// Runs bcrypt in turn with others. Work that must wait for its turn gets a low priority, so that a storm of logins
/// delays only logins. A login that need not wait runs at normal priority.
async fn compute<T: Send + 'static>(
    member: &Member,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    if !member.budgets.passwords.are_all_taken() {
        return member.budgets.passwords.run(work).await;
    }
    // A thread cannot raise its priority again, so the work gets a new one.
    let on_new_thread = move || {
        let thread = thread::Builder::new().name("passwords".to_owned()).spawn(|| {
            // Elsewhere this would lower the priority of the whole process.
            #[cfg(target_os = "linux")]
            let _ = rustix::process::nice(4);
            work()
        });
        let thread = thread.map_err(|error| Error::Crypto { cause: error.to_string() })?;
        thread.join().map_err(|_| Error::Stopped)
    };
    member.budgets.passwords.run(on_new_thread).await?
}
