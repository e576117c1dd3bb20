//! The headers of a request or response.
//!
//! `head.rs` parses them, and knows those that decide the framing.

use super::{HeadError, HeadErrorKind};

/// The headers of a request or response, in order.
///
/// Lookups ignore the case of names. Names and values are validated, so they cannot add further
/// headers or lines to a head.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Headers {
    /// INVARIANT: all bytes of names pass [`name_end`], and those of values [`value_end`]. Values
    /// have no spaces at their ends.
    headers: Vec<Header>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Header {
    name: Box<str>,
    value: Box<[u8]>,
}

impl Headers {
    /// Creates an empty list.
    #[must_use]
    pub const fn new() -> Self {
        Self { headers: Vec::new() }
    }

    /// Returns the value of the first header with this name, without surrounding spaces.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&[u8]> {
        self.get_all(name).next()
    }

    /// Returns the values of all headers with this name, in order.
    pub fn get_all(&self, name: &str) -> impl Iterator<Item = &[u8]> {
        self.iter().filter(move |header| header.0.eq_ignore_ascii_case(name)).map(|header| header.1)
    }

    /// Returns all names and values, in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &[u8])> {
        self.headers.iter().map(|header| (&*header.name, &*header.value))
    }

    /// Returns the number of headers.
    #[must_use]
    pub fn len(&self) -> usize {
        self.headers.len()
    }

    /// Returns whether there are no headers.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.headers.is_empty()
    }

    /// Sets a header, and removes all others with the same name.
    ///
    /// The header replaces the first one with that name. If there is none, the header is appended.
    /// Surrounding spaces and tabs of the value are removed.
    ///
    /// # Errors
    ///
    /// The name is not a token, or the value contains a control byte. Then nothing changes.
    pub fn insert(&mut self, name: &str, value: impl AsRef<[u8]>) -> Result<(), HeadError> {
        let header = Header::new(name, value.as_ref())?;
        let is_same = |other: &Header| other.name.eq_ignore_ascii_case(name);
        let first = self.headers.iter().position(is_same).unwrap_or(self.headers.len());
        self.headers.retain(|other| !is_same(other));
        self.headers.insert(first, header);
        Ok(())
    }

    /// Appends a header, even if there is one with the same name.
    ///
    /// Surrounding spaces and tabs of the value are removed.
    ///
    /// # Errors
    ///
    /// The name is not a token, or the value contains a control byte. Then nothing changes.
    pub fn append(&mut self, name: &str, value: impl AsRef<[u8]>) -> Result<(), HeadError> {
        self.headers.push(Header::new(name, value.as_ref())?);
        Ok(())
    }

    /// Converts and validates the headers that httparse parsed.
    pub(super) fn parsed(headers: &[httparse::Header<'_>]) -> Result<Self, HeadError> {
        let headers = headers.iter().map(|header| Header::new(header.name, header.value));
        Ok(Self { headers: headers.collect::<Result<_, _>>()? })
    }

    /// Appends the header lines, and the empty line that ends a head.
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        for (name, value) in self.iter() {
            out.extend_from_slice(name.as_bytes());
            out.extend_from_slice(b": ");
            out.extend_from_slice(value);
            out.extend_from_slice(b"\r\n");
        }
        out.extend_from_slice(b"\r\n");
    }
}

impl Header {
    fn new(name: &str, value: &[u8]) -> Result<Self, HeadError> {
        let end = name_end(name.as_bytes());
        if end == 0 || end < name.len() {
            return Err(HeadError::new(HeadErrorKind::HeaderName, end));
        }
        let end = value_end(value);
        if end < value.len() {
            return Err(HeadError::new(HeadErrorKind::HeaderValue, end));
        }
        // Spaces and tabs are the only white space that a value can have here.
        Ok(Self { name: name.into(), value: value.trim_ascii().into() })
    }
}

/// Returns how many of the first bytes are allowed in a name or method.
pub(super) fn name_end(bytes: &[u8]) -> usize {
    bytes.iter().position(|byte| !is_token(*byte)).unwrap_or(bytes.len())
}

/// Returns how many of the first bytes are allowed in a value or reason.
pub(super) fn value_end(bytes: &[u8]) -> usize {
    bytes.iter().position(|byte| !is_text(*byte)).unwrap_or(bytes.len())
}

pub(super) fn is_token(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte)
}

/// Returns whether the byte is a tab or not a control byte.
pub(super) const fn is_text(byte: u8) -> bool {
    byte == b'\t' || !byte.is_ascii_control()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(list: &[(&str, &str)]) -> Headers {
        let mut headers = Headers::new();
        for (name, value) in list {
            headers.append(name, value).unwrap();
        }
        headers
    }

    #[test]
    fn ignores_the_case_of_names() {
        let headers = headers(&[("X-PeerURLs", "a"), ("x-peerurls", "b"), ("X-Raft-To", "")]);
        assert_eq!(headers.get("X-Peerurls"), Some(&b"a"[..]));
        assert_eq!(headers.get_all("X-PEERURLS").collect::<Vec<_>>(), [b"a", b"b"]);
        assert_eq!(headers.get("x-raft-to"), Some(&b""[..]));
        assert_eq!(headers.get("X-Raft"), None);
    }

    #[test]
    fn insert_replaces_all_headers_with_the_name() {
        let mut found = headers(&[("a", "1"), ("b", "2"), ("A", "3"), ("c", "4")]);
        found.insert("A", "5").unwrap();
        found.insert("d", " \t6 ").unwrap();
        assert_eq!(found, headers(&[("A", "5"), ("b", "2"), ("c", "4"), ("d", "6")]));
    }

    #[test]
    fn rejects_names_and_values_that_would_change_the_lines() {
        use HeadErrorKind::{HeaderName, HeaderValue};
        let mut found = Headers::new();
        for (name, value, kind, offset) in [
            ("", "a", HeaderName, 0),
            ("a b", "a", HeaderName, 1),
            ("a:", "a", HeaderName, 1),
            ("a\r\nb", "a", HeaderName, 1),
            ("\u{e9}", "a", HeaderName, 0),
            ("a", "b\r\nc: d", HeaderValue, 1),
            ("a", "b\n", HeaderValue, 1),
            ("a", "\0", HeaderValue, 0),
            ("a", "b\x7f", HeaderValue, 1),
        ] {
            let error = Err(HeadError::new(kind, offset));
            assert_eq!(found.append(name, value), error, "{name:?} {value:?}");
            assert_eq!(found.insert(name, value), error, "{name:?} {value:?}");
        }
        assert!(found.is_empty());
        found.append("a", b"\xff tabs\tas well").unwrap();
    }

    #[test]
    fn is_empty_only_without_a_header() {
        assert!(Headers::default().is_empty());
        assert!(
            !Headers::parsed(&[httparse::Header { name: "a", value: b"" }]).unwrap().is_empty()
        );
    }
}
