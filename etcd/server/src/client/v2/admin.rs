//! `/v2/members`, `/v2/machines`, `/v2/stats` and `/v2/auth`.

use super::below;
use super::call::Call;
use super::response::{self, JSON, check_method};
use crate::service::v2::{Failure, from_json};
use bytes::Bytes;
use hyper::{Method, Response};
use raftwire::MemberId;
use raftwire_http2::Download;
use raftwire_v2::path;
use serde::de::DeserializeOwned;
use tonic::body::Body;

/// The longest body of JSON.
const BODY_BYTES_MAX: usize = 256 << 10;

/// Decoded JSON needs up to this many bytes of memory for each byte of text.
const GROWTH: usize = 16;

type Answered = Result<Response<Body>, Failure>;

/// What a path names, if it needs the rights of root for some methods.
#[derive(Clone, Copy)]
enum Subject<'a> {
    /// The members, with the rest of the path.
    Members(&'a str),
    /// Whether the authentication is on.
    Switch,
    Users,
    User(&'a str),
    Roles,
    Role(&'a str),
}

/// Answers a request for any decoded path outside of `/v2/keys`.
pub(super) async fn answer(mut call: Call<'_>, path: &[u8]) -> Response<Body> {
    let (v2, method) = (call.v2, &call.head.method);
    let stats = |read: &dyn Fn() -> Result<String, Failure>| {
        let stats = || read().map_or_else(response::error, |json| response::json(200, json));
        check_method(method, "GET").unwrap_or_else(stats)
    };
    let [text, cleaned] =
        [path, &path::clean(path)].map(|it| String::from_utf8_lossy(it).into_owned());
    let subject = match (&*text, &cleaned.split('/').skip(2).collect::<Vec<_>>()[..]) {
        ("/v2/stats/store", _) => return stats(&|| Ok(v2.store_stats())),
        ("/v2/stats/self", _) => return stats(&|| Ok(v2.self_stats())),
        ("/v2/stats/leader", _) => return stats(&|| v2.leader_stats()),
        ("/v2/machines", _) => {
            let machines = || response::text(200, v2.machines());
            return check_method(method, "GET,HEAD").unwrap_or_else(machines);
        }
        _ if below(path, "/v2/members").is_some() => {
            Subject::Members(text.strip_prefix("/v2/members/").unwrap_or_default())
        }
        ("/v2/auth/enable", _) => Subject::Switch,
        (_, ["auth", "users"]) => Subject::Users,
        (_, ["auth", "roles"]) => Subject::Roles,
        (_, &["auth", "users", name]) => Subject::User(name),
        (_, &["auth", "roles", name]) => Subject::Role(name),
        (_, ["auth", "users" | "roles", ..]) => {
            return response::error(Failure::refused(400, "Invalid path"));
        }
        _ => return response::not_found(""),
    };
    let allowed = match subject {
        Subject::Members(_) => "GET,POST,DELETE,PUT",
        Subject::Users | Subject::Roles => "GET",
        Subject::Switch | Subject::User(_) | Subject::Role(_) => "GET,PUT,DELETE",
    };
    if let Some(refusal) = check_method(method, allowed) {
        return refusal;
    }
    let is_public =
        method == Method::GET && matches!(subject, Subject::Members(_) | Subject::Switch);
    if !is_public && !v2.is_root(call.credentials).await {
        return response::error(Failure::refused(401, "Insufficient credentials"));
    }
    let response = serve(&mut call, subject).await.unwrap_or_else(response::error);
    call.with_cluster_id(response)
}

async fn serve(call: &mut Call<'_>, subject: Subject<'_>) -> Answered {
    let v2 = call.v2;
    let done = |()| response::json(200, "");
    let put = |(json, is_created)| line(if is_created { 201 } else { 200 }, json);
    Ok(match (subject, &call.head.method) {
        (Subject::Members(rest), _) => return members(call, rest).await,
        (Subject::Switch, &Method::PUT) => done(v2.enable_auth().await?),
        (Subject::Switch, &Method::DELETE) => done(v2.disable_auth().await?),
        (Subject::Switch, _) => line(200, format!(r#"{{"enabled":{}}}"#, v2.has_auth())),
        (Subject::Users, _) => listing(v2.list_users().await?),
        (Subject::User(name), &Method::PUT) => put(v2.put_user(name, record(call).await?).await?),
        (Subject::User(name), &Method::DELETE) => done(v2.delete_user(name).await?),
        (Subject::User(name), _) => listing(v2.show_user(name).await?),
        (Subject::Roles, _) => listing(v2.list_roles().await?),
        (Subject::Role(name), &Method::PUT) => put(v2.put_role(name, record(call).await?).await?),
        (Subject::Role(name), &Method::DELETE) => done(v2.delete_role(name).await?),
        (Subject::Role(name), _) => line(200, v2.show_role(name).await?),
    })
}

async fn members(call: &mut Call<'_>, rest: &str) -> Answered {
    let (v2, done) = (call.v2, |()| response::new(204, None, Body::empty()));
    let id = || {
        let id = u64::from_str_radix(rest, 16).ok().filter(|_| !rest.starts_with('+'));
        id.map(MemberId).ok_or_else(|| Failure::refused(404, format!("No such member: {rest}")))
    };
    Ok(match (&call.head.method, rest) {
        (&Method::GET, "") => line(200, v2.members()),
        (&Method::GET, "leader") => line(200, v2.leader()?),
        (&Method::GET, _) => return Err(Failure::refused(404, "Not found")),
        (&Method::POST, _) => line(201, v2.add_member(&member_body(call).await?).await?),
        (_, "") => response::text_error(405, "Method Not Allowed\n".to_owned()),
        (&Method::PUT, _) => done(v2.update_member(id()?, &member_body(call).await?).await?),
        _ => done(v2.remove_member(id()?).await?),
    })
}

/// Reads the body of a change of members. A web page cannot send this content type without asking first.
async fn member_body(call: &mut Call<'_>) -> Result<Vec<u8>, Failure> {
    let kind = call.content_type();
    if !kind.eq_ignore_ascii_case(JSON) {
        return Err(Failure::refused(415, format!("Bad Content-Type {kind}, accept {JSON}")));
    }
    body(call).await
}

async fn record<T: DeserializeOwned + Default>(call: &mut Call<'_>) -> Result<T, Failure> {
    from_json(&body(call).await?)
        .map_err(|_| Failure::refused(400, "Invalid JSON in request body."))
}

async fn body(call: &mut Call<'_>) -> Result<Vec<u8>, Failure> {
    call.read_body(BODY_BYTES_MAX, GROWTH).await.map_err(|cause| Failure::refused(400, cause))
}

/// Returns a list as a response. A long list holds reserved memory, which other clients may need.
fn listing(json: Bytes) -> Response<Body> {
    let mut response = response::json(200, json);
    response.extensions_mut().insert(Download);
    response
}

fn line(status: u16, json: String) -> Response<Body> {
    response::json(status, json + "\n")
}
