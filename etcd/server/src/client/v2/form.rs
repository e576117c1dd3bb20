//! Decodes paths, queries and bodies as Go does, with its texts for errors.

use bytes::Bytes;
use raftwire_v2::path;
use std::borrow::Cow;

/// The fields of a request for a key. All others are only checked, so a form takes no memory for them.
const NAMES: [&str; 14] = [
    "value",
    "ttl",
    "dir",
    "refresh",
    "prevExist",
    "prevValue",
    "prevIndex",
    "noValueOnSuccess",
    "recursive",
    "sorted",
    "quorum",
    "wait",
    "waitIndex",
    "stream",
];

/// The first value of each of the [`NAMES`].
#[derive(Default)]
pub(super) struct Form([Option<Bytes>; NAMES.len()]);

impl Form {
    /// Adds the fields of a query or a body. Earlier values stay.
    pub(super) fn add(&mut self, encoded: &[u8]) -> Result<(), String> {
        if encoded.contains(&b';') {
            return Err("invalid semicolon separator in query".to_owned());
        }
        for field in encoded.split(|byte| *byte == b'&').filter(|field| !field.is_empty()) {
            let mut parts = field.splitn(2, |byte| *byte == b'=');
            let name = unescape(parts.next().unwrap_or_default(), true)?;
            let value = unescape(parts.next().unwrap_or_default(), true)?;
            if let Some(position) = NAMES.iter().position(|known| known.as_bytes() == &*name) {
                self.0[position].get_or_insert_with(|| value.into_owned().into());
            }
        }
        Ok(())
    }

    pub(super) fn text(&self, name: &str) -> Option<&Bytes> {
        self.0[NAMES.iter().position(|known| *known == name)?].as_ref()
    }

    /// Returns 0 if the field is missing, and `None` if it is invalid.
    pub(super) fn number(&self, name: &str) -> Option<u64> {
        let Some(text) = self.text(name) else { return Some(0) };
        str::from_utf8(text).ok().filter(|text| !text.starts_with('+'))?.parse().ok()
    }

    /// Returns `false` if the field is missing, and `None` if it is invalid.
    pub(super) fn switch(&self, name: &str) -> Option<bool> {
        match self.text(name).map(|text| &text[..]) {
            Some(b"1" | b"t" | b"T" | b"true" | b"True" | b"TRUE") => Some(true),
            Some(b"0" | b"f" | b"F" | b"false" | b"False" | b"FALSE") | None => Some(false),
            Some(_) => None,
        }
    }
}

/// Decodes `%41` and the like. In a form, `+` is a space.
pub(super) fn unescape(mut text: &[u8], is_form: bool) -> Result<Cow<'_, [u8]>, String> {
    if !text.contains(&b'%') && !text.contains(&b'+') {
        return Ok(Cow::Borrowed(text));
    }
    let mut decoded = Vec::with_capacity(text.len());
    while let Some(&byte) = text.first() {
        let (code, rest) = text.split_at(if byte == b'%' { text.len().min(3) } else { 1 });
        let digit = |at: usize| u8::try_from(char::from(*code.get(at)?).to_digit(16)?).ok();
        decoded.push(match (byte, digit(1), digit(2)) {
            (b'%', Some(high), Some(low)) => high << 4 | low,
            (b'%', ..) => return Err(format!("invalid URL escape \"{}\"", code.escape_ascii())),
            (b'+', ..) if is_form => b' ',
            _ => byte,
        });
        text = rest;
    }
    Ok(Cow::Owned(decoded))
}

/// Cleans a path, but keeps a slash at its end.
pub(super) fn clean_with_slash(path: &[u8]) -> Cow<'_, [u8]> {
    let mut cleaned = path::clean(path);
    if path.ends_with(b"/") && !cleaned.ends_with(b"/") {
        cleaned.to_mut().push(b'/');
    }
    cleaned
}
