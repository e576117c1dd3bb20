//! The v2 API.
//!
//! | file | tests |
//! |---|---|
//! | `alone.rs` | members of raftwire: restarts, snapshots, versions, rights and limits |
//! | `compare.rs` | the same requests to etcd and to raftwire |
//! | `etcdctl.rs` | the output of etcdctl 3.4 |
//! | `mixed.rs` | a cluster with etcd |
//! | `cost.rs` | the CPU time of a put |

#![cfg(target_os = "linux")]

mod alone;
mod compare;
mod cost;
mod etcdctl;
mod mixed;

use crate::gateway::web::Web;
use base64::prelude::{BASE64_STANDARD, Engine};
use hyper::Response;
use raftwire_memberkit::{Program, Site, until};
use raftwire_storage::disk::OsDisk;
use raftwire_storage::snap;
use rustix::process::Signal;
use serde_json::Value;

const FORM: (&str, &str) = ("content-type", "application/x-www-form-urlencoded");
const JSON: (&str, &str) = ("content-type", "application/json");

fn restart(site: &Site, signal: Signal, program: Program) {
    site.end(signal);
    site.serve(program);
}

/// Sends a request such as `PUT /v2/keys/a`, with a form.
fn ask(site: &Site, line: &str, form: &str) -> Response<String> {
    Web::of(site).ask(line, &[FORM], form)
}

/// Returns the JSON of a request that must succeed.
#[track_caller]
fn must(site: &Site, line: &str, form: &str) -> Value {
    let response = ask(site, line, form);
    assert!(response.status().is_success(), "{line}: {response:?}");
    response.body().parse().unwrap_or_default()
}

/// Repeats a request until it succeeds, and returns its JSON. In a cluster, a request may time out after an election.
#[track_caller]
fn insist(site: &Site, line: &str, form: &str) -> Value {
    let response =
        until(line, || Some(ask(site, line, form)).filter(|it| it.status().is_success()));
    response.body().parse().unwrap()
}

/// Returns the index of the store, once the member has all that was written.
fn index(site: &Site) -> u64 {
    let read = || Some(ask(site, "GET /v2/keys/?quorum=true", "")).filter(|it| it.status() == 200);
    until("a read", read).headers()["x-etcd-index"].to_str().unwrap().parse().unwrap()
}

fn basic(user_and_password: &str) -> String {
    format!("Basic {}", BASE64_STANDARD.encode(user_and_password))
}

/// Returns the v2 store in a snapshot with all that was written. The member needs a low `--snapshot-count`.
fn dump(site: &Site) -> String {
    let wanted = index(site);
    until("a snapshot", || {
        // Each such read is an entry of the log.
        index(site);
        let newest = site.snapshot_files().pop()?;
        let dump =
            String::from_utf8(snap::read(&OsDisk::new(), &newest).ok()?.data?.into()).unwrap();
        dump.contains(&format!(r#""CurrentIndex":{wanted},"#)).then_some(dump)
    })
}

/// Removes what depends on the time or on chance, and the reads that etcd makes for itself. Keeps all other bytes.
fn timeless(json: &str) -> String {
    // The older Go of etcd 3.4 has no short form for a backspace.
    let mut text = json.replace(r"\u0008", r"\b");
    for (begin, end) in [
        (r#""expiration":""#, '"'),
        (r#""ExpireTime":"2"#, '"'),
        (r#""ExpireTime":"1"#, '"'),
        (r#""ttl":"#, ','),
        (r#""getsSuccess":"#, ','),
        (r#""getsFail":"#, ','),
        ("$2a$10$", '\\'),
    ] {
        let mut parts = text.split(begin);
        let first = parts.next().unwrap().to_owned();
        text = parts.fold(first, |done, part| {
            let (value, rest) = part.split_at(part.find(end).unwrap());
            match value.parse::<i64>().ok().filter(|_| begin.contains("ttl")) {
                // Remove a TTL of at most 1 s. Its value depends on timing, and the field is missing if the value is 0.
                Some(..=1) => format!("{done}{}", &rest[1..]),
                // The tests' other TTLs are 1000 s or 2000 s, so round up to those.
                ttl => format!("{done}{begin}{}{rest}", ttl.map_or(0, |ttl| (ttl + 999) / 1000)),
            }
        });
    }
    text
}
