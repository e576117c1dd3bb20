//! The header fields of a request.

use crate::RequestBody;
use crate::hpack::Field;
use bytes::Bytes;
use http::header::HOST;
use http::{HeaderName, HeaderValue, Method, Request, Uri, Version};
use std::time::Duration;

/// What a request is for.
#[derive(Debug)]
pub(crate) struct Target<'a> {
    pub(crate) method: &'a Bytes,
    pub(crate) path: &'a Bytes,
    /// The announced length of the body.
    pub(crate) length: Option<u64>,
    /// Whether the content type is that of gRPC.
    pub(crate) is_grpc: bool,
    /// The value of `grpc-timeout`.
    pub(crate) timeout: Option<&'a [u8]>,
}

impl<'a> Target<'a> {
    /// Checks the fields of a request. Returns `None` if they are malformed (RFC 9113, section 8).
    pub(crate) fn of(fields: &'a [Field]) -> Option<Self> {
        let (mut method, mut path, mut scheme, mut authority) = (None, None, None, None);
        let (mut length, mut is_grpc, mut timeout) = (None, false, None);
        let mut is_regular = false;
        for Field { name, value } in fields {
            let pseudo = match &name[..] {
                b":method" => &mut method,
                b":path" => &mut path,
                b":scheme" => &mut scheme,
                b":authority" => &mut authority,
                name => {
                    check_regular(name, value)?;
                    match name {
                        b"content-length" => {
                            length = Some(std::str::from_utf8(value).ok()?.parse().ok()?);
                        }
                        b"content-type" => is_grpc |= value.starts_with(b"application/grpc"),
                        b"grpc-timeout" => timeout = Some(&value[..]),
                        _ => {}
                    }
                    is_regular = true;
                    continue;
                }
            };
            if is_regular || pseudo.replace(value).is_some() {
                return None;
            }
        }
        let path = path.filter(|path| !path.is_empty())?;
        scheme.and(Some(Self { method: method?, path, length, is_grpc, timeout }))
    }

    /// Returns the request. The fields are those that were checked.
    pub(crate) fn request(
        &self,
        fields: &[Field],
        body: RequestBody,
    ) -> Option<Request<RequestBody>> {
        let mut request = Request::new(body);
        *request.version_mut() = Version::HTTP_2;
        *request.method_mut() = Method::from_bytes(self.method).ok()?;
        *request.uri_mut() = Uri::from_maybe_shared(self.path.clone()).ok()?;
        for Field { name, value } in fields {
            let name = match &name[..] {
                b":authority" => HOST,
                [b':', ..] => continue,
                name => HeaderName::from_lowercase(name).ok()?,
            };
            request.headers_mut().append(name, HeaderValue::from_maybe_shared(value.clone()).ok()?);
        }
        Some(request)
    }
}

/// Parses the value of `grpc-timeout`: up to 8 digits, and a unit.
#[must_use]
pub fn parse_timeout(value: &[u8]) -> Option<Duration> {
    let (unit, digits) = value.split_last().filter(|(_, digits)| matches!(digits.len(), 1..=8))?;
    let add =
        |number: u64, digit: &u8| Some(10 * number + u64::from(char::from(*digit).to_digit(10)?));
    let number = digits.iter().try_fold(0, add)?;
    Some(match unit {
        b'H' => Duration::from_secs(3600 * number),
        b'M' => Duration::from_secs(60 * number),
        b'S' => Duration::from_secs(number),
        b'm' => Duration::from_millis(number),
        b'u' => Duration::from_micros(number),
        b'n' => Duration::from_nanos(number),
        _ => return None,
    })
}

/// Checks a field that does not begin with a colon.
pub(crate) fn check_regular(name: &[u8], value: &[u8]) -> Option<()> {
    let is_valid = match name {
        b"connection" | b"keep-alive" | b"proxy-connection" | b"transfer-encoding" | b"upgrade" => {
            false
        }
        b"te" => value == b"trailers",
        [] | [b':', ..] => false,
        _ => !name.iter().any(u8::is_ascii_uppercase),
    };
    is_valid.then_some(())
}
