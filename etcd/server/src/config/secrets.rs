//! Keeps passwords and keys out of errors and log lines.

use std::borrow::Cow;

/// What stands for the user and the password of a URL.
const HIDDEN: &str = "***";
/// How much of a value an error repeats.
const SHOWN_CHARS_MAX: usize = 500;
/// A line of PEM has this many characters.
const BASE64_RUN_MIN: usize = 64;

/// Returns whether the value of a flag is a secret, or often has one by mistake.
pub(super) fn is_secret(flag: &str) -> bool {
    let flags = ["auth-token", "discovery", "discovery-token", "discovery-user"];
    flags.contains(&flag) || flag.split('-').any(|word| matches!(word, "key" | "password"))
}

/// Returns whether a text looks like PEM, or like a key in base64.
pub(super) fn is_key_material(text: &str) -> bool {
    // The last is the first one in base64, as Kubernetes stores it.
    let marks = ["-----BEGIN", "-----END", "PRIVATE KEY", "LS0tLS1CRUdJ"];
    let is_random = |run: &str| {
        let has = |kind: fn(&u8) -> bool| run.bytes().filter(kind).count() > run.len() / 5;
        run.len() >= BASE64_RUN_MIN && has(u8::is_ascii_uppercase) && has(u8::is_ascii_lowercase)
    };
    marks.iter().any(|mark| text.contains(mark))
        || text.split(|it: char| !it.is_ascii_alphanumeric() && !"+/".contains(it)).any(is_random)
}

/// Formats a value for an error message: in quotes, and without secrets.
///
/// Pass a whole list, because a password may have a comma.
pub(crate) fn shown(value: &str) -> String {
    if is_key_material(value) {
        return "(hidden, because it looks like a key)".to_owned();
    }
    let hide = |(position, part): (usize, &str)| match part.rsplit_once('@') {
        Some((user, host)) if position > 0 || user.contains(':') => format!("{HIDDEN}@{host}"),
        _ => part.to_owned(),
    };
    let text = value.split("://").enumerate().map(hide).collect::<Vec<_>>().join("://");
    match text.char_indices().nth(SHOWN_CHARS_MAX) {
        Some((end, _)) => format!("{:?}...", &text[..end]),
        None => format!("{text:?}"),
    }
}

/// Hides the user and the password of each URL in a sentence.
pub(crate) fn without_passwords(text: &str) -> Cow<'_, str> {
    if !text.contains('@') {
        return text.into();
    }
    let hide = |(position, part): (usize, &str)| {
        // The path of a file may have an `@`.
        let url = part.split([' ', '"']).next().filter(|_| position > 0 && !part.starts_with('/'));
        match url.and_then(|url| url.rfind('@')) {
            Some(at) if at > 0 => format!("{HIDDEN}{}", &part[at..]),
            _ => part.to_owned(),
        }
    };
    text.split("://").enumerate().map(hide).collect::<Vec<_>>().join("://").into()
}
