//! `/v2/keys`: turns a form into a request, and its result into a response.

use super::call::Call;
use super::form::{Form, clean_with_slash};
use super::response::{self, ETCD_INDEX, JSON, RAFT_INDEX, RAFT_TERM};
use crate::member::v2::unix_nanos;
use crate::service::v2::{Answer, Failure, WatchRight, unauthorized};
use bytes::Bytes;
use futures_util::StreamExt;
use http_body_util::StreamBody;
use hyper::body::Frame;
use hyper::{Method as Verb, Response};
use raftwire_http2::{Download, Subscription};
use raftwire_v2::{Code, Error, KEYS, Method, Request, to_utf8};
use std::convert::Infallible;
use tonic::body::Body;

const FORM: &str = "application/x-www-form-urlencoded";

/// Answers a request for `key`, which is empty or begins with a slash.
pub(super) async fn answer(mut call: Call<'_>, key: &[u8]) -> Response<Body> {
    if let Some(refusal) = response::check_method(&call.head.method, "HEAD,GET,PUT,POST,DELETE") {
        return refusal;
    }
    let response = try_answer(&mut call, key).await.unwrap_or_else(response::key_error);
    call.with_cluster_id(response)
}

async fn try_answer(call: &mut Call<'_>, key: &[u8]) -> Result<Response<Body>, Failure> {
    let (v2, verb, mut form) = (call.v2, &call.head.method, Form::default());
    let invalid = |cause| Error::new(Code::InvalidForm, cause);
    let has_body = matches!(*verb, Verb::PUT | Verb::POST);
    if has_body {
        // Without this check, a malformed content type would give the key an empty value.
        call.check_content_type().map_err(|cause| invalid(cause.to_owned()))?;
    }
    if has_body && call.content_type().eq_ignore_ascii_case(FORM) {
        // In a URL-encoded form, one byte of a value takes up to three bytes.
        let body = call.read_body(3 * v2.member.message_bytes_max, 1).await.map_err(invalid)?;
        form.add(&body).map_err(invalid)?;
    }
    form.add(call.head.uri.query().unwrap_or_default().as_bytes()).map_err(invalid)?;
    // The key is cleaned alone, so that an encoded `..` cannot leave the keys of clients.
    let key = if key.is_empty() { key.into() } else { clean_with_slash(key) };
    let (request, omits_nodes) = parse(verb, &key, &form)?;
    drop(form);
    v2.member.check_sound()?;
    let writes = !matches!(*verb, Verb::GET | Verb::HEAD);
    let has_auth = v2.has_auth();
    if has_auth
        && !Box::pin(v2.may_access(call.credentials, &key, writes, request.is_recursive)).await
    {
        return Err(unauthorized());
    }
    let (mut response, index) = if request.waits && !request.needs_quorum {
        let right = WatchRight::new(call.credentials, has_auth, &key, request.is_recursive);
        let (index, lines) = v2.watch(&request, right)?;
        let body = StreamBody::new(lines.map(|line| Ok::<_, Infallible>(Frame::data(line))));
        let mut response = response::new(200, Some(JSON), Body::new(body));
        response.extensions_mut().insert(Subscription);
        // An event that waits for a stalled watcher has left the budget of the store.
        response.extensions_mut().insert(Download);
        (response, index)
    } else {
        let Answer { json, is_created, is_long, index } = v2.keys(request, omits_nodes).await?;
        let mut response = response::json(if is_created { 201 } else { 200 }, json);
        if is_long {
            response.extensions_mut().insert(Download);
        }
        (response, index)
    };
    let (commit, term) = v2.member.node.with_status(|status| (status.commit, status.term));
    let indexes = [(ETCD_INDEX, index), (RAFT_INDEX, commit), (RAFT_TERM, term)];
    response.headers_mut().extend(indexes.map(|(name, number)| (name, number.into())));
    Ok(response)
}

/// Returns the request, and `noValueOnSuccess`. The checks have etcd's order, which decides among several errors.
fn parse(verb: &Verb, key: &[u8], form: &Form) -> Result<(Request, bool), Error> {
    let invalid = |code, name| Error::new(code, format!("invalid value for {name:?}"));
    let index = |name| form.number(name).ok_or_else(|| invalid(Code::InvalidIndex, name));
    let switch = |name| form.switch(name).ok_or_else(|| invalid(Code::InvalidField, name));
    let optional = |name| {
        let invalid = || Error::new(Code::InvalidField, format!("invalid value for {name}"));
        form.text(name).map(|_| form.switch(name).ok_or_else(invalid)).transpose()
    };
    // A snapshot keeps only UTF-8. With other bytes, a member that has restarted would differ from the others.
    let text = |name| form.text(name).cloned().map(to_utf8).unwrap_or_default();
    let path = [KEYS.as_bytes(), key.trim_suffix(b"/")].concat();
    let mut request = Request {
        path: to_utf8(Bytes::from(path)),
        value: text("value"),
        prev_value: text("prevValue"),
        prev_index: index("prevIndex")?,
        since: index("waitIndex")?,
        is_recursive: switch("recursive")?,
        is_sorted: switch("sorted")?,
        waits: switch("wait")?,
        is_dir: switch("dir")?,
        needs_quorum: switch("quorum")?,
        is_stream: switch("stream")?,
        ..Request::default()
    };
    if request.waits && verb != Verb::GET {
        return Err(Error::new(Code::InvalidField, r#""wait" can only be used with GET requests"#));
    }
    if form.text("prevValue").is_some_and(Bytes::is_empty) {
        return Err(Error::new(Code::PrevValueRequired, r#""prevValue" cannot be empty"#));
    }
    let omits_nodes = switch("noValueOnSuccess")?;
    let has_ttl = form.text("ttl").is_some_and(|ttl| !ttl.is_empty());
    if has_ttl {
        let seconds = form.number("ttl").ok_or_else(|| invalid(Code::InvalidTtl, "ttl"))?;
        // As in Go, a time after the year 2262 overflows.
        request.expiration =
            unix_nanos().wrapping_add_unsigned(seconds.wrapping_mul(1_000_000_000));
    }
    (request.prev_exist, request.is_refresh) = (optional("prevExist")?, optional("refresh")?);
    if request.is_refresh == Some(true) && !request.value.is_empty() {
        return Err(Error::new(Code::RefreshValue, "A value was provided on a refresh"));
    }
    if request.is_refresh == Some(true) && !has_ttl {
        return Err(Error::new(Code::RefreshTtlRequired, "No TTL value set"));
    }
    let method = match *verb {
        Verb::PUT => Some(Method::Put),
        Verb::POST => Some(Method::Post),
        Verb::DELETE => Some(Method::Delete),
        Verb::GET if request.needs_quorum => Some(Method::QuorumGet),
        _ => None,
    };
    request.word = method.map_or("", Method::word).into();
    Ok((request, omits_nodes))
}
