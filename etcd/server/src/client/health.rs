//! The health checks over HTTP: `/health`, `/livez` and `/readyz`.

use super::http1::respond;
use crate::error::Error;
use crate::service::{Check, Dispatcher};
use crate::state::alarm_name;
use hyper::{Response, StatusCode, Uri};
use serde_json::json;
use tonic::body::Body;

/// The checks of `/readyz`, with their names. `/livez` has only the first one.
const CHECKS: [(&str, Check); 4] = [
    ("serializable_read", Check::Alive),
    ("data_corruption", Check::DataCorruption),
    ("linearizable_read", Check::Read { serializable: false }),
    ("non_learner", Check::NonLearner),
];

/// Answers `/health`.
pub(super) async fn health(dispatcher: &Dispatcher, uri: &Uri) -> Response<Body> {
    let serializable = parameter(uri, "serializable").next() == Some("true");
    let cluster = dispatcher.member.cluster();
    let mut alarms = cluster.alarms.list().map(|it| alarm_name(it.alarm));
    let alarm = alarms.find(|name| parameter(uri, "exclude").all(|other| other != *name));
    let checked = if let Some(name) = alarm {
        Err(format!("ALARM {name}"))
    } else if !serializable && dispatcher.probe(Check::Leader).await.is_err() {
        Err("RAFT NO LEADER".to_owned())
    } else {
        let read = dispatcher.probe(Check::Read { serializable }).await;
        read.map_err(|error| format!("RANGE ERROR:{error}"))
    };
    let is_healthy = checked.is_ok();
    let health =
        json!({ "health": is_healthy.to_string(), "reason": checked.err().unwrap_or_default() });
    respond(status(is_healthy), "application/json", health.to_string())
}

/// Answers `/livez`, `/readyz`, and the paths of their single checks. Returns `None` for other paths.
pub(super) async fn probe(dispatcher: &Dispatcher, uri: &Uri) -> Option<Response<Body>> {
    let mut segments = uri.path().splitn(3, '/').skip(1);
    let mut checks = match segments.next()? {
        "livez" => CHECKS[..1].to_vec(),
        "readyz" => CHECKS.to_vec(),
        _ => return None,
    };
    match segments.next() {
        Some(only) => checks = vec![checks.into_iter().find(|(name, _)| *name == only)?],
        None => checks.retain(|(name, _)| parameter(uri, "exclude").all(|other| other != *name)),
    }
    let (mut lines, mut is_healthy) = (String::new(), true);
    for (name, check) in checks {
        let checked = dispatcher.probe(check).await;
        is_healthy &= checked.is_ok();
        lines += &match checked {
            Ok(()) => format!("[+]{name} ok\n"),
            Err(Error::Learner) => format!("[-]{name} failed: not supported for learner\n"),
            Err(Error::Corrupt) => format!("[-]{name} failed: alarm activated: CORRUPT\n"),
            Err(error) => format!("[-]{name} failed: {error}\n"),
        };
    }
    if is_healthy && parameter(uri, "verbose").next().is_none() {
        lines.clear();
    }
    lines += if is_healthy { "ok\n" } else { "\n" };
    Some(respond(status(is_healthy), "text/plain; charset=utf-8", lines))
}

fn status(is_healthy: bool) -> StatusCode {
    if is_healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
}

/// Returns the values of a query parameter. No valid value needs percent-encoding.
fn parameter<'a>(uri: &'a Uri, name: &'a str) -> impl Iterator<Item = &'a str> {
    let pairs = uri.query().unwrap_or_default().split('&');
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.filter_map(move |(key, value)| (key == name).then_some(value))
}
