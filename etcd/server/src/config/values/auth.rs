//! The settings for passwords and tokens.

mod jwt;

pub(crate) use jwt::Jwt;

use clap::Args;
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub(crate) struct AuthConfig {
    /// The kind of tokens: simple, or jwt,sign-method=METHOD,priv-key=FILE,pub-key=FILE,ttl=DURATION
    #[arg(long = "auth-token", value_name = "KIND,...", default_value = "simple")]
    #[arg(value_parser = token_kind, help_heading = "Authentication")]
    pub(crate) tokens: TokenKind,
    /// How long a simple token lives after its last use. 0 is the default
    #[arg(long = "auth-token-ttl", value_name = "SECONDS", default_value = "300")]
    #[arg(value_parser = |text: &str| text.parse().map(token_ttl), help_heading = "Authentication")]
    pub(crate) token_ttl: Duration,
    /// The cost of the hashes of new passwords, from 4 to 31. Any other number is the default
    #[arg(long, value_name = "COST", default_value = "10", help_heading = "Authentication")]
    #[arg(value_parser = |text: &str| text.parse().map(bcrypt_cost))]
    pub(crate) bcrypt_cost: u32,
}

/// What a client gets for its password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TokenKind {
    /// A random text, which all members learn from the log.
    Simple,
    Jwt(Arc<Jwt>),
}

impl AuthConfig {
    /// Returns a line for each option without effect.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let TokenKind::Jwt(jwt) = &self.tokens else { return Vec::new() };
        jwt.unknown_options()
            .map(|name| format!("ignored the unknown option {} of --auth-token", jwt::word(name)))
            .collect()
    }
}

fn token_kind(text: &str) -> Result<TokenKind, String> {
    if text.contains("-----BEGIN") {
        return Err("it has a key. Save that in a file, and write priv-key=FILE".to_owned());
    }
    let mut parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
    match parts.next() {
        None | Some("simple") => Ok(TokenKind::Simple),
        Some("jwt") => Jwt::load(parts).map(Arc::new).map(TokenKind::Jwt),
        Some(_) => Err("write simple, or jwt,sign-method=METHOD,priv-key=FILE".to_owned()),
    }
}

const fn token_ttl(seconds: u64) -> Duration {
    Duration::from_secs(if seconds == 0 { 300 } else { seconds })
}

const fn bcrypt_cost(cost: u32) -> u32 {
    if matches!(cost, 4..=31) { cost } else { 10 }
}
