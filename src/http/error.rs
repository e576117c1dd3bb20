//! Errors in HTTP heads and bodies.
//!
//! They are `Copy` and contain no text from the peer. Match on their kind, not on their text. After
//! an error, the start of the next message is unknown, so close the connection. A server may answer
//! 400 first.
//!
//! The errors in the payload of a body are in [`crate::error`].

use std::fmt;

/// A head cannot be parsed or written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HeadError {
    /// What is wrong.
    pub kind: HeadErrorKind,
    /// The offset of the invalid byte.
    ///
    /// For a parsed head, it is counted from the start of the head. For a written part, it is
    /// counted from the start of the part. If headers contradict each other, it is the offset of
    /// the conflicting header in the written head.
    pub offset: usize,
}

/// The kind of a [`HeadError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HeadErrorKind {
    /// The head does not end within [`bytes_max`](super::HeadLimits::bytes_max).
    TooLong,
    /// The head has more headers than [`headers_max`](super::HeadLimits::headers_max).
    TooManyHeaders,
    /// The method is not a token.
    Method,
    /// The target is empty, or contains a byte outside visible ASCII.
    Target,
    /// The version is neither `HTTP/1.0` nor `HTTP/1.1`.
    Version,
    /// The status is not a number from 100 to 999.
    Status,
    /// The reason contains a control byte.
    Reason,
    /// The name of a header is not a token, or no colon follows it.
    ///
    /// This is also the error for a header that continues on another line.
    HeaderName,
    /// The value of a header contains a control byte.
    HeaderValue,
    /// A line does not end with CRLF, or the head begins with an empty line.
    LineEnd,
    /// The `Content-Length` is not a decimal number of at most 64 bits.
    ContentLength,
    /// Two `Content-Length`s differ.
    ContentLengths,
    /// The `Transfer-Encoding` is not exactly `chunked`.
    TransferEncoding,
    /// The head has both `Transfer-Encoding` and `Content-Length`.
    TransferEncodingAndContentLength,
    /// An HTTP/1.0 head has a `Transfer-Encoding`.
    TransferEncodingInHttp10,
}

impl HeadError {
    pub(super) const fn new(kind: HeadErrorKind, offset: usize) -> Self {
        Self { kind, offset }
    }
}

impl fmt::Display for HeadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at byte {}", self.kind, self.offset)
    }
}

impl fmt::Display for HeadErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TooLong => "HTTP head too long",
            Self::TooManyHeaders => "too many HTTP headers",
            Self::Method => "invalid HTTP method",
            Self::Target => "invalid HTTP target",
            Self::Version => "invalid HTTP version",
            Self::Status => "invalid HTTP status",
            Self::Reason => "invalid HTTP reason",
            Self::HeaderName => "invalid HTTP header name",
            Self::HeaderValue => "invalid HTTP header value",
            Self::LineEnd => "CRLF missing in HTTP head",
            Self::ContentLength => "malformed Content-Length",
            Self::ContentLengths => "conflicting Content-Length headers",
            Self::TransferEncoding => "Transfer-Encoding other than chunked",
            Self::TransferEncodingAndContentLength => "both Transfer-Encoding and Content-Length",
            Self::TransferEncodingInHttp10 => "Transfer-Encoding in HTTP/1.0",
        })
    }
}

impl std::error::Error for HeadError {}

/// The framing of a body is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BodyError {
    /// What is wrong.
    pub kind: BodyErrorKind,
    /// The offset of the invalid byte from the start of the body, including framing.
    pub offset: u64,
}

/// The kind of a [`BodyError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BodyErrorKind {
    /// The size of a chunk is not 1 to 16 hex digits, followed by an extension or CRLF.
    ChunkSize,
    /// No CRLF follows the bytes of a chunk.
    ChunkEnd,
    /// A framing line does not end with CRLF, or contains a control byte.
    LineEnd,
    /// A size line is longer than [`SIZE_LINE_BYTES_MAX`](super::SIZE_LINE_BYTES_MAX).
    SizeLineTooLong,
    /// A trailer is not a name, a colon and a value.
    Trailer,
    /// The trailers are longer than [`TRAILERS_BYTES_MAX`](super::TRAILERS_BYTES_MAX).
    TrailersTooLong,
    /// The connection ended before the body did.
    Truncated,
}

impl BodyError {
    pub(super) const fn new(kind: BodyErrorKind, offset: u64) -> Self {
        Self { kind, offset }
    }
}

impl fmt::Display for BodyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at byte {} of the body", self.kind, self.offset)
    }
}

impl fmt::Display for BodyErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ChunkSize => "malformed chunk size",
            Self::ChunkEnd => "CRLF missing after a chunk",
            Self::LineEnd => "CRLF missing in the chunk framing",
            Self::SizeLineTooLong => "chunk extensions too long",
            Self::Trailer => "malformed chunk trailer",
            Self::TrailersTooLong => "chunk trailers too long",
            Self::Truncated => "connection ended inside the HTTP body",
        })
    }
}

impl std::error::Error for BodyError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_in_a_head_says_what_is_wrong_and_where() {
        assert_eq!(
            HeadError::new(HeadErrorKind::Method, 3).to_string(),
            "invalid HTTP method at byte 3"
        );
    }
}
