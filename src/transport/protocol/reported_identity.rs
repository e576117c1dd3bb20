//! Reads from an HTTP head how the other member identifies itself. The log of a refusal shows these values.
//!
//! `settings/own_identity.rs` compares them with the settings.

use super::identity::{CLUSTER_ID, DIALECT, GREETING, SERVER_FROM, SERVER_VERSION, parse_header};
use crate::http::Headers;
use crate::transport::Version;
use crate::{ClusterId, MemberId};

/// The longest name of a dialect that is shown.
const DIALECT_BYTES_MAX: usize = 32;

/// The values in the headers of the other member. Nothing here is verified.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReportedIdentity {
    pub(crate) member: Option<MemberId>,
    pub(crate) cluster: Option<ClusterId>,
    pub(crate) version: Option<Version>,
    pub(crate) dialect: Option<String>,
}

impl ReportedIdentity {
    pub(crate) fn of_request(headers: &Headers) -> Self {
        Self::of(headers, SERVER_FROM)
    }

    pub(crate) fn of_response(headers: &Headers) -> Self {
        Self::of(headers, GREETING)
    }

    fn of(headers: &Headers, member_header: &str) -> Self {
        Self {
            member: parse_header(headers, member_header),
            cluster: parse_header(headers, CLUSTER_ID),
            version: parse_header(headers, SERVER_VERSION),
            dialect: parse_header(headers, DIALECT)
                .filter(|it: &String| it.len() <= DIALECT_BYTES_MAX),
        }
    }
}
