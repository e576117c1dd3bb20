//! Which hosts and web pages may use plain HTTP: `--host-whitelist` and `--cors`.

use super::http1::respond;
use crate::config::ClientConfig;
use hyper::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, HOST,
    HeaderValue, ORIGIN, VARY,
};
use hyper::http::request::Parts;
use hyper::{HeaderMap, Response, StatusCode};
use tonic::body::Body;
use tracing::debug;

/// The allowed names. `None` allows any.
#[derive(Debug)]
pub(super) struct Access {
    hosts: Option<Vec<String>>,
    origins: Option<Vec<String>>,
}

impl Access {
    pub(super) fn new(config: &ClientConfig) -> Self {
        let allowed = |list: &[String]| {
            let names = list.iter().map(|name| name.trim().to_owned()).filter(|it| !it.is_empty());
            let names: Vec<_> = names.collect();
            (!names.is_empty() && names.iter().all(|name| name != "*")).then_some(names)
        };
        Self { hosts: allowed(&config.host_whitelist), origins: allowed(&config.cors) }
    }

    /// Returns the refusal of a request for another host.
    ///
    /// Without TLS, any web page can reach the member, by pointing its own name at the member's address.
    pub(super) fn check_host(&self, request: &Parts) -> Option<Response<Body>> {
        let hosts = self.hosts.as_ref()?;
        let field = || request.headers.get(HOST)?.to_str().ok();
        let authority = request.uri.authority().map(|it| it.as_str()).or_else(field);
        let host = without_port(authority.unwrap_or_default());
        if hosts.iter().any(|allowed| allowed.eq_ignore_ascii_case(host)) {
            return None;
        }
        debug!(host, "rejecting HTTP request to prevent DNS rebinding attacks");
        let text = format!(
            "The Resources header was unrecognized. Add {host:?} to --host-whitelist, or use TLS.\n\
            This check prevents DNS rebinding attacks (CVE-2018-5702).\n"
        );
        let mut response =
            respond(StatusCode::MISDIRECTED_REQUEST, "text/plain; charset=utf-8", text);
        response
            .headers_mut()
            .insert("x-content-type-options", HeaderValue::from_static("nosniff"));
        Some(response)
    }

    /// Returns the value of `Access-Control-Allow-Origin`, if the origin of the request is allowed.
    pub(super) fn allowed_origin(&self, request: &Parts) -> Option<HeaderValue> {
        let Some(origins) = &self.origins else { return Some(const { text("*") }) };
        let origin = request.headers.get(ORIGIN)?;
        origins.iter().any(|one| one.as_bytes() == origin.as_bytes()).then(|| origin.clone())
    }

    /// Adds the header fields that let a web page of the allowed origin read the response.
    pub(super) fn add_cors_fields(&self, origin: Option<HeaderValue>, fields: &mut HeaderMap) {
        if self.origins.is_some() {
            fields.insert(VARY, text("Origin"));
        }
        if let Some(origin) = origin {
            fields.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
            fields.insert(
                ACCESS_CONTROL_ALLOW_METHODS,
                const { text("POST, GET, OPTIONS, PUT, DELETE") },
            );
            fields.insert(
                ACCESS_CONTROL_ALLOW_HEADERS,
                const { text("accept, content-type, authorization") },
            );
        }
    }
}

const fn text(value: &'static str) -> HeaderValue {
    HeaderValue::from_static(value)
}

/// Returns the host of `name:80` or `[::1]:80`, and any other text as it is.
fn without_port(authority: &str) -> &str {
    let Some((host, _port)) = authority.rsplit_once(':') else { return authority };
    let ipv6 = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    ipv6.unwrap_or_else(|| if host.contains(':') { authority } else { host })
}
