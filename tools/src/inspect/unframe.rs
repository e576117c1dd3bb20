//! Removes the HTTP framing around a captured stream.
//!
//! A file contains a whole response, or only its chunked body, or only the stream. The first byte tells which:
//! a response begins with `H`, a chunk with a hex digit, and a stream with 0, 1 or 2.
//! If the file has both directions of the connection, as Wireshark saves them, a request precedes each response.

use super::foreign::EXPECTED;
use super::recording::StreamRequest;
use raftwire::http::{
    Body, BodyError, BodyErrorKind, HeadErrorKind, HeadLimits, Headers, RequestHead, ResponseHead,
    Step as BodyStep,
};
use std::fmt;

/// The result of parsing the beginning of an input.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step<'a> {
    /// How many bytes were parsed.
    pub(super) taken: usize,
    /// The bytes of the stream. They are the last of the parsed bytes.
    pub(super) data: &'a [u8],
}

#[derive(Debug)]
enum Stage {
    /// Before the first byte.
    Start,
    /// Within the head of a request. These are its first bytes.
    Request(Vec<u8>),
    /// After a request, and before the first byte of its response.
    Requested,
    /// Within the head of a response. These are its first bytes.
    Head(Vec<u8>),
    /// Within the body, which starts at this offset of the file.
    Body { body: Body, file_offset: u64 },
}

/// Extracts the stream from a file.
#[derive(Debug)]
pub(super) struct Unframer {
    stage: Stage,
    file_offset: u64,
    is_framed: bool,
    is_packed: bool,
    request: Option<StreamRequest>,
}

impl Unframer {
    pub(super) fn new() -> Self {
        Self {
            stage: Stage::Start,
            file_offset: 0,
            is_framed: false,
            is_packed: false,
            request: None,
        }
    }

    /// Whether the file contains HTTP framing.
    pub(super) fn is_framed(&self) -> bool {
        self.is_framed
    }

    /// Whether the response has announced compression. Its body then consists of sections.
    pub(super) fn is_packed(&self) -> bool {
        self.is_packed
    }

    /// Returns the request for the stream, if the file has both directions.
    pub(super) fn request(&self) -> Option<StreamRequest> {
        self.request
    }

    /// Chooses the stage from the first byte of the file, or from the first byte after a head.
    fn choose_stage(&mut self, first: u8) -> Result<(), UnframeError> {
        let body = |body| Stage::Body { body, file_offset: 0 };
        (self.stage, self.is_framed) = match (&self.stage, first) {
            (Stage::Start | Stage::Requested, b'H') => (Stage::Head(Vec::new()), true),
            (Stage::Requested, _) => return Err(self.error(UnframeErrorKind::Request)),
            // Requests are `GET` and `POST`.
            (Stage::Start, b'G' | b'P') => (Stage::Request(Vec::new()), true),
            (Stage::Head(head), b'G') if head.is_empty() => (Stage::Request(Vec::new()), true),
            (Stage::Start, _) if first.is_ascii_hexdigit() => (body(Body::chunked()), true),
            (Stage::Start, _) => (body(Body::until_close()), false),
            _ => return Ok(()),
        };
        Ok(())
    }

    fn error(&self, kind: UnframeErrorKind) -> UnframeError {
        UnframeError { kind, file_offset: self.file_offset }
    }

    /// Returns the offset in the file after the parsed bytes.
    pub(super) fn file_offset(&self) -> u64 {
        self.file_offset
    }

    /// Parses at least one byte of a non-empty input, or returns an error.
    pub(super) fn step<'a>(&mut self, input: &'a [u8]) -> Result<Step<'a>, UnframeError> {
        if let Some(first) = input.first() {
            self.choose_stage(*first)?;
        }
        let step = match &mut self.stage {
            Stage::Start | Stage::Requested => Step { taken: 0, data: &[] },
            Stage::Request(head) => {
                let (taken, request) = parse_request(head, input, self.file_offset)?;
                if let Some(request) = request {
                    self.request = StreamRequest::parse(&request);
                    let paths = ["/raft/stream/msgapp/", "/raft/stream/message/"];
                    let is_stream = paths.iter().any(|path| request.target.starts_with(path));
                    if !is_stream && !is_greeting(&request.headers) {
                        return Err(UnframeError {
                            kind: UnframeErrorKind::OtherRequest,
                            file_offset: 0,
                        });
                    }
                    self.stage = Stage::Requested;
                }
                Step { taken, data: &[] }
            }
            Stage::Head(head) => {
                let (taken, body) =
                    parse_head(head, input, self.file_offset, self.request.is_some())?;
                if let Some((body, is_packed)) = body {
                    self.is_packed = is_packed;
                    let file_offset = self.file_offset + taken as u64;
                    self.stage = Stage::Body { body, file_offset };
                }
                Step { taken, data: &[] }
            }
            Stage::Body { body, file_offset } => {
                let file_offset = *file_offset;
                match body.step(input).map_err(|error| UnframeError::of(error, file_offset))? {
                    Some(BodyStep::Framing(taken)) => Step { taken, data: &[] },
                    Some(BodyStep::Payload(taken)) => Step { taken, data: &input[..taken] },
                    Some(BodyStep::End) if !input.is_empty() => {
                        return Err(self.error(UnframeErrorKind::AfterEnd));
                    }
                    Some(BodyStep::End) | None => Step { taken: 0, data: &[] },
                }
            }
        };
        self.file_offset += step.taken as u64;
        Ok(step)
    }

    /// Checks whether the file may end here.
    pub(super) fn finish(&self) -> Result<(), UnframeError> {
        match &self.stage {
            Stage::Start => Ok(()),
            Stage::Request(_) | Stage::Requested => Err(self.error(UnframeErrorKind::Request)),
            Stage::Head(_) => Err(self.error(UnframeErrorKind::Truncated)),
            Stage::Body { body, file_offset } => {
                body.finish().map_err(|error| UnframeError::of(error, *file_offset))
            }
        }
    }
}

/// Parses more bytes of a request's head. Returns how many of them belong to it, and the complete head.
fn parse_request(
    head: &mut Vec<u8>,
    input: &[u8],
    file_offset: u64,
) -> Result<(usize, Option<RequestHead>), UnframeError> {
    let limits = HeadLimits::default();
    let collected = head.len();
    let count = input.len().min(limits.bytes_max - collected);
    head.extend_from_slice(&input[..count]);
    match RequestHead::parse(head, &limits) {
        Ok(None) => Ok((count, None)),
        Ok(Some((request, end))) => Ok((end - collected, Some(request))),
        Err(error) => Err(UnframeError {
            kind: UnframeErrorKind::RequestHead(error.kind),
            file_offset: file_offset - collected as u64 + error.offset as u64,
        }),
    }
}

/// Parses more bytes of a response's head. Returns how many of them belong to the head.
///
/// If the head is complete, this also returns the body, and whether it is compressed.
fn parse_head(
    head: &mut Vec<u8>,
    input: &[u8],
    file_offset: u64,
    has_both_directions: bool,
) -> Result<(usize, Option<(Body, bool)>), UnframeError> {
    let limits = HeadLimits::default();
    let collected = head.len();
    let start = file_offset - collected as u64;
    let failed = |kind, offset: usize| UnframeError { kind, file_offset: start + offset as u64 };
    // The parser refuses a head as long as the limit. So there is always room for at least one byte.
    let count = input.len().min(limits.bytes_max - collected);
    head.extend_from_slice(&input[..count]);
    let parsed = ResponseHead::parse(head, &limits);
    let parsed = parsed.map_err(|error| failed(error.kind.into(), error.offset))?;
    // At least one byte of the head was missing before, so its end lies in `input`.
    let Some((response, end)) = parsed else {
        return Ok((count, None));
    };
    let taken = end - collected;
    head.clear();
    let is_packed = match response.headers.get("X-Raftwire-Compression") {
        None => false,
        Some(b"zstd") => true,
        Some(_) => return Err(failed(UnframeErrorKind::Coding, 0)),
    };
    match response.status {
        101 if response.headers.get("Upgrade") == Some(b"raftwire-duplex") => {
            if has_both_directions {
                return Err(failed(UnframeErrorKind::Duplex, 0));
            }
            return Ok((taken, Some((Body::chunked(), is_packed))));
        }
        100..=199 => return Ok((taken, None)),
        200 => {}
        204 | 401 if is_greeting(&response.headers) && response.keeps_alive() => {
            return Ok((taken, None));
        }
        status => return Err(failed(UnframeErrorKind::Status(status), 0)),
    }
    let mut codings = response.headers.get_all("Content-Encoding");
    if codings.any(|coding| !coding.eq_ignore_ascii_case(b"identity")) {
        return Err(failed(UnframeErrorKind::Coding, 0));
    }
    let body = response.body("GET").map_err(|error| failed(error.kind.into(), error.offset))?;
    Ok((taken, Some((body, is_packed))))
}

/// Whether a head belongs to one of the greetings that may precede a stream. They have no body.
pub(super) fn is_greeting(headers: &Headers) -> bool {
    headers.get("X-Raftwire-Greeting").is_some()
}

/// Why a file does not contain a valid stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct UnframeError {
    kind: UnframeErrorKind,
    file_offset: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UnframeErrorKind {
    /// The file contains a request, and not its response.
    Request,
    /// The request does not ask for one of the two streams.
    OtherRequest,
    /// The request head is invalid.
    RequestHead(HeadErrorKind),
    /// The file has both directions, and both carry frames.
    Duplex,
    /// The response head is invalid.
    Head(HeadErrorKind),
    /// The response does not open a stream.
    Status(u16),
    /// The body has an unsupported encoding.
    Coding,
    /// The framing of the body is invalid.
    Body(BodyErrorKind),
    /// There are bytes after the body.
    AfterEnd,
    /// The file ends before the body does.
    Truncated,
}

impl UnframeError {
    /// Whether the file ends before the HTTP body does.
    pub(super) fn is_truncated(self) -> bool {
        self.kind == UnframeErrorKind::Truncated
    }

    /// Whether the response refuses the stream.
    pub(super) fn is_refusal(self) -> bool {
        matches!(self.kind, UnframeErrorKind::Status(_))
    }

    /// Whether the bytes are not HTTP at all.
    pub(super) fn is_syntax(self) -> bool {
        use UnframeErrorKind as Kind;
        matches!(self.kind, Kind::RequestHead(_) | Kind::Head(_) | Kind::Body(_))
    }

    /// Creates the error of a body that starts at `file_offset`.
    fn of(error: BodyError, file_offset: u64) -> Self {
        let kind = match error.kind {
            BodyErrorKind::Truncated => UnframeErrorKind::Truncated,
            kind => UnframeErrorKind::Body(kind),
        };
        Self { kind, file_offset: file_offset + error.offset }
    }
}

impl From<HeadErrorKind> for UnframeErrorKind {
    fn from(kind: HeadErrorKind) -> Self {
        match kind {
            HeadErrorKind::TransferEncoding => Self::Coding,
            kind => Self::Head(kind),
        }
    }
}

impl fmt::Display for UnframeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            UnframeErrorKind::Request => {
                return f.write_str(
                    "an HTTP request, which holds no stream; name the file with its response, \
                     ...-to-client.bin. In Wireshark, save the direction from the peer port",
                );
            }
            UnframeErrorKind::OtherRequest => {
                return write!(
                    f,
                    "an HTTP request that opens neither of etcd's streams; {EXPECTED}. Take a \
                     connection that begins with GET /raft/stream/msgapp/ or /raft/stream/message/"
                );
            }
            UnframeErrorKind::Duplex => {
                return f.write_str(
                    "both directions of this connection carry frames, and the file mixes them; \
                     in Wireshark, save only the direction from the peer port",
                );
            }
            UnframeErrorKind::RequestHead(kind) => write!(f, "not an HTTP request head: {kind}")?,
            UnframeErrorKind::Head(HeadErrorKind::TooLong | HeadErrorKind::TooManyHeaders) => {
                f.write_str("HTTP response head with more than 16 KiB or 64 headers")?;
            }
            UnframeErrorKind::Head(kind) => write!(f, "not an HTTP response head: {kind}")?,
            UnframeErrorKind::Status(status) => {
                write!(f, "HTTP response of status {status} instead of a stream")?;
            }
            UnframeErrorKind::Coding => f.write_str("HTTP body with an unsupported encoding")?,
            UnframeErrorKind::Body(kind) => kind.fmt(f)?,
            UnframeErrorKind::AfterEnd => f.write_str("bytes after the end of the HTTP body")?,
            UnframeErrorKind::Truncated => f.write_str("file ended inside the HTTP body")?,
        }
        write!(f, " at byte {} of the file", self.file_offset)?;
        if self.is_truncated() {
            f.write_str(", which is normal if the capture stopped before the stream did")?;
        }
        Ok(())
    }
}

impl std::error::Error for UnframeError {}

#[cfg(test)]
mod tests {
    use super::*;

    /// Extracts the stream from a file that is read in two pieces.
    fn unframe(file: &[u8], cut: usize) -> Result<Vec<u8>, UnframeError> {
        let (mut unframer, mut stream) = (Unframer::new(), Vec::new());
        for mut piece in [&file[..cut], &file[cut..]] {
            while !piece.is_empty() {
                let step = unframer.step(piece)?;
                assert!(step.taken > 0);
                stream.extend_from_slice(step.data);
                piece = &piece[step.taken..];
            }
        }
        assert_eq!(unframer.file_offset(), file.len() as u64);
        unframer.finish().map(|()| stream)
    }

    /// Extracts the stream from a response, split at every offset.
    fn response(text: &str) -> Result<Vec<u8>, UnframeError> {
        let whole = unframe(text.as_bytes(), 0);
        for cut in 1..=text.len() {
            assert_eq!(unframe(text.as_bytes(), cut), whole, "{cut} of {text:?}");
        }
        whole
    }

    fn error(kind: UnframeErrorKind, file_offset: u64) -> Result<Vec<u8>, UnframeError> {
        Err(UnframeError { kind, file_offset })
    }

    #[test]
    fn removes_the_response_framing() {
        for (framing, body) in [
            ("Transfer-Encoding: Chunked\r\n", "2;a\r\nra\r\n2\r\nft\r\n0\r\nA: b\r\n\r\n"),
            ("Content-Length: 4\r\nContent-Encoding: identity\r\n", "raft"),
            ("", "raft"),
        ] {
            let text =
                format!("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\n{framing}\r\n{body}");
            assert_eq!(response(&text), Ok(b"raft".to_vec()));
        }
        let duplex = "HTTP/1.1 101 x\r\nUpgrade: raftwire-duplex\r\n\r\n4\r\nraft\r\n0\r\n\r\n";
        assert_eq!(response(duplex), Ok(b"raft".to_vec()));
        assert_eq!(unframe(b"\0raft", 2), Ok(b"\0raft".to_vec()));
        assert_eq!(unframe(b"1\r\n!\r\n0\r\n\r\n", 2), Ok(b"!".to_vec()));
    }

    #[test]
    fn reports_the_file_offset_of_an_error() {
        let head = "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\n";
        let chunked = format!("{head}Transfer-Encoding: chunked\r\n\r\n");
        let start = head.len() as u64;
        let body = chunked.len() as u64;
        use UnframeErrorKind as Kind;
        for (text, kind, file_offset) in [
            ("HTTQ".into(), Kind::Head(HeadErrorKind::Version), 3),
            ("GET / HTTP/1.1".into(), Kind::Request, 14),
            (format!("{head}a b: c\r\n"), Kind::Head(HeadErrorKind::HeaderName), start + 1),
            (
                format!("{head}a: b\r\nContent-Length: x\r\n\r\n"),
                Kind::Head(HeadErrorKind::ContentLength),
                start + 6,
            ),
            (format!("{head}Transfer-Encoding: gzip\r\n\r\n"), Kind::Coding, start),
            (format!("{head}Content-Encoding: gzip\r\n\r\n"), Kind::Coding, 25),
            ("HTTP/1.1 410 Gone\r\n\r\n".into(), Kind::Status(410), 0),
            (head.into(), Kind::Truncated, start),
            (format!("{chunked}1"), Kind::Truncated, body + 1),
            (format!("{chunked}x"), Kind::Body(BodyErrorKind::ChunkSize), body),
            (format!("{chunked}0\r\n\r\n!"), Kind::AfterEnd, body + 5),
        ] {
            assert_eq!(response(&text), error(kind, file_offset), "{text:?}");
        }
    }

    #[test]
    fn skips_the_requests_in_a_file_with_both_directions() {
        let request = "GET /raft/stream/msgapp/2 HTTP/1.1\r\nX-Raft-To: 1\r\n\r\n";
        let greeting = "X-Raftwire-Greeting: a\r\n\r\n";
        let greetings = format!("GET / HTTP/1.1\r\n{greeting}HTTP/1.1 204 x\r\n{greeting}");
        for before in ["", &greetings] {
            let text = format!("{before}{request}HTTP/1.1 200 OK\r\n\r\nraft");
            assert_eq!(response(&text), Ok(b"raft".to_vec()));
        }
        let end = request.len() as u64;
        let duplex = format!("{request}HTTP/1.1 101 x\r\nUpgrade: raftwire-duplex\r\n\r\n");
        assert_eq!(response(&duplex), error(UnframeErrorKind::Duplex, end));
        assert_eq!(response(request), error(UnframeErrorKind::Request, end));
        assert_eq!(response(&format!("{request}4\r\n")), error(UnframeErrorKind::Request, end));
        assert_eq!(
            response("POST /raft HTTP/1.1\r\n\r\n"),
            error(UnframeErrorKind::OtherRequest, 0)
        );
    }

    #[test]
    fn limits_the_head() {
        let long = format!("HTTP/1.1 200 OK\r\na: {}", "b".repeat(16 << 10));
        for cut in [0, 1, 16 << 10, (16 << 10) + 1] {
            let found = unframe(long.as_bytes(), cut).unwrap_err();
            assert_eq!(found.kind, UnframeErrorKind::Head(HeadErrorKind::TooLong), "{cut}");
            assert!(found.to_string().contains("16 KiB or 64 headers at byte 16384 "));
        }
    }
}
