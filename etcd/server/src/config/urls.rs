//! Brings URLs into the form in which etcd publishes them, and computes ids from them.
//!
//! Source: etcd `client/pkg/types/urls.go`, and Go's `net/url`.

use super::listen_url::ListenUrl;
use super::secrets::shown;
use raftwire::transport::PeerUrl;

const FORM: &str = "Write each one as http://HOST:PORT or https://HOST:PORT";

/// Returns an item of a list in the plain form. Other items than URLs stay as they are.
pub(super) fn plain(flag: &str, item: &str) -> Result<String, String> {
    let url = normal(item);
    let checked = match flag {
        "initial-cluster" => {
            let (name, url) = item.split_once('=').ok_or("write each member as NAME=URL")?;
            return Ok(format!("{}={}", name.trim(), plain("initial-advertise-peer-urls", url)?));
        }
        "initial-advertise-peer-urls" if url.contains('@') => {
            Err("a URL of a member has no user and no password".to_owned())
        }
        "initial-advertise-peer-urls" => {
            url.parse::<PeerUrl>().map(drop).map_err(|error| error.to_string())
        }
        "advertise-client-urls" => Ok(()),
        _ if flag.starts_with("listen-") => {
            let url = url.parse::<ListenUrl>().map_err(|why| format!("{why}. {FORM}"))?;
            return Ok(url.to_string());
        }
        "cors" | "discovery-endpoints" if item.contains("://") => Ok(()),
        _ => return Ok(item.to_owned()),
    };
    checked.map(|()| url).map_err(|why| format!("{why}. {FORM}"))
}

/// Returns the addresses for clients as etcd publishes them: sorted, and each one once.
pub(super) fn published(urls: &[String]) -> Vec<String> {
    let mut urls: Vec<_> = urls.iter().map(|url| normal(url)).collect();
    urls.sort_unstable();
    urls.dedup();
    urls
}

/// Writes the scheme in lower case. The host keeps its case, as in Go.
///
/// etcd refuses a slash at the end. Clients append their paths to the URL, so it goes.
fn normal(text: &str) -> String {
    let text = text.trim();
    let Some((scheme, rest)) = text.split_once(':') else { return text.to_owned() };
    let scheme = scheme.to_ascii_lowercase();
    let is_surplus = |it: char| matches!(it, '/' | '#') || it.is_whitespace();
    let rest = if scheme.starts_with("http") { rest.trim_end_matches(is_surplus) } else { rest };
    match rest.strip_prefix("//").and_then(|rest| rest.rsplit_once('@')) {
        Some((user, host)) if !user.contains(['/', '?', '#', ' ']) => {
            let parts: Vec<_> = user.splitn(2, ':').map(escaped).collect();
            format!("{scheme}://{}@{host}", parts.join(":"))
        }
        _ => format!("{scheme}:{rest}"),
    }
}

/// Escapes a user or a password as Go does, whether it was escaped or not.
fn escaped(text: &str) -> String {
    let (mut rest, mut escaped) = (text.as_bytes(), String::new());
    while let [first, after @ ..] = rest {
        let digits = after.get(..2).filter(|_| *first == b'%');
        let decoded = digits.and_then(|it| u8::from_str_radix(str::from_utf8(it).ok()?, 16).ok());
        rest = if decoded.is_some() { &after[2..] } else { after };
        // Go would write a comma as it is, but that would end the URL in a list.
        match decoded.unwrap_or(*first) {
            byte if byte.is_ascii_alphanumeric() || b"-_.~$&+;=".contains(&byte) => {
                escaped.push(byte.into());
            }
            byte => escaped += &format!("%{byte:02X}"),
        }
    }
    escaped
}

/// Returns the first address for clients that etcd refuses, with the reason.
pub(super) fn refused_for_clients(urls: &[String]) -> Option<String> {
    let (url, why) = urls.iter().find_map(|url| Some((url, check_for_clients(url).err()?)))?;
    // A comma in a password splits it over several items.
    let has_password = urls.iter().any(|url| url.contains('@'));
    let url = if has_password { "a URL".to_owned() } else { shown(url) };
    Some(format!("{url}, but {why}. {FORM}"))
}

/// Accepts what etcd does. The member never dials these addresses.
fn check_for_clients(url: &str) -> Result<(), &'static str> {
    let (scheme, rest) = url.split_once(':').unwrap_or_default();
    let rest = match (scheme, rest.strip_prefix("//")) {
        _ if url.contains(char::is_control) => return Err("a comma is missing between two lines"),
        ("unix" | "unixs", _) => return Ok(()),
        ("http" | "https", Some(rest)) => rest.split(['?', '#']).next().unwrap_or_default(),
        _ => return Err("it must begin with http://, https://, unix: or unixs:"),
    };
    let address = rest.rsplit('@').next().unwrap_or_default();
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "none"));
    let is_bracketed = host.starts_with('[') && host.ends_with(']');
    if rest.contains(' ') {
        Err("it has a space")
    } else if rest.contains('/') {
        Err("nothing may follow the port")
    } else if !port.bytes().all(|it| it.is_ascii_digit()) {
        Err("it needs a port")
    } else if host.is_empty() || !is_bracketed && host.contains([':', '[', ']', '{', '}', '\\']) {
        Err("the host is missing or invalid")
    } else {
        Ok(())
    }
}
