//! Fuzz targets for HTTP heads and bodies.
//!
//! For a head, the input is two bytes of choices (limits, and the sizes of pieces), followed by the
//! head. Properties:
//!
//! - The result for a prefix is final once it is a head or an error. Further bytes do not change
//!   it.
//! - The naive parser returns the same result.
//! - A head that is written and parsed again is the same, and has the same kind of body.
//! - Memory stays below `head_peak_max`.
//!
//! For a body, the input is two bytes of choices (framing, and the sizes of pieces), followed by
//! the body. Properties:
//!
//! - Payload and end do not depend on how the body is split. The steps consume exactly the input.
//! - The naive decoder returns the same result.
//! - The payload survives being split into other chunks.
//! - Nothing is allocated.
//!
//! An input can also be a recipe for `session.rs`.

pub mod naive;
pub(super) mod session;

use super::Choices;
use super::env::Env;
use super::input::Input;
use crate::http::{
    Body, BodyError, BodyErrorKind, CHUNK_END, CHUNK_HEAD_BYTES_MAX, HeadError, HeadLimits,
    LAST_CHUNK, RequestHead, ResponseHead, Step, chunk_head,
};
use naive::Decoded;
use std::fmt::Debug;

/// All prefixes up to this length are parsed, and some longer ones.
const PREFIXES: usize = 64;

/// Returns the maximum memory that parsing a head may allocate.
///
/// It is the text once, and for each possible header the 32 bytes of httparse and a list that
/// doubles (32 x 3). The search for the position of an error needs 32 more.
fn head_peak_max(bytes: &[u8], limits: &HeadLimits) -> usize {
    let headers = limits.headers_max.min(bytes.len() / 4);
    bytes.len() + headers * (2 * 32 + 3 * 32) + 256
}

fn limits(input: &mut Input<'_>) -> HeadLimits {
    match input.byte() % 4 {
        0 => HeadLimits::default(),
        1 => HeadLimits { bytes_max: 64, headers_max: 2 },
        2 => HeadLimits { headers_max: 0, ..HeadLimits::default() },
        _ => HeadLimits { bytes_max: usize::MAX, headers_max: usize::MAX },
    }
}

/// Returns the limits, the sizes of pieces, and the head. `start` makes the first line for a recipe.
fn head_case(
    input: &[u8],
    start: fn(&mut Choices<'_>) -> String,
) -> (HeadLimits, impl Iterator<Item = usize>, Vec<u8>) {
    let Some(mut choices) = Choices::of(input) else {
        let mut input = Input(input);
        return (limits(&mut input), input.sizes(), input.rest().to_vec());
    };
    let cuts = Input(choices.bytes(1)).sizes();
    let (limits, bytes) = session::head(start(&mut choices), &mut choices);
    (limits, cuts, bytes)
}

type Parsed<H> = Result<Option<(H, usize)>, HeadError>;

/// Parses a head, and checks the properties of requests and responses.
fn head<H: Debug + PartialEq>(
    bytes: &[u8],
    limits: &HeadLimits,
    cuts: impl Iterator<Item = usize>,
    env: &Env,
    parse: fn(&[u8], &HeadLimits) -> Parsed<H>,
    naive: fn(&[u8], &HeadLimits) -> Parsed<H>,
    write: fn(&H, &mut Vec<u8>) -> Result<(), HeadError>,
) -> Option<H> {
    let whole = parse(bytes, limits);
    assert_eq!(whole, naive(bytes, limits), "the result differs from that of the naive parser");

    let mut known = None;
    let every = 0..=bytes.len().min(PREFIXES);
    let some = cuts.scan(PREFIXES, |end, size| {
        *end += size;
        (*end <= bytes.len()).then_some(*end)
    });
    for end in every.chain(some).chain([bytes.len()]) {
        let found = parse(&bytes[..end], limits);
        match &known {
            Some(known) => assert_eq!(&found, known, "the result changed after {end} bytes"),
            None if found != Ok(None) => known = Some(found),
            None => {}
        }
    }
    assert_eq!(known.unwrap_or(Ok(None)), whole, "a prefix and the whole input differ");

    env.check_peak(head_peak_max(bytes, limits), || drop(parse(bytes, limits)));

    let (head, len) = match whole {
        Ok(Some(whole)) => whole,
        Ok(None) => {
            assert!(bytes.len() < limits.bytes_max, "an incomplete head is below the limit");
            return None;
        }
        Err(error) => {
            assert!(error.offset <= bytes.len().min(limits.bytes_max), "{error}");
            return None;
        }
    };
    assert!(len <= bytes.len().min(limits.bytes_max));
    let mut written = b"before".to_vec();
    write(&head, &mut written).expect("a parsed head can be written");
    let written = &written["before".len()..];
    // The written head may have an additional space after each colon.
    let limits = HeadLimits { bytes_max: usize::MAX, headers_max: usize::MAX };
    let again = parse(written, &limits).expect("a written head can be parsed");
    let (again, again_len) = again.expect("it is complete");
    assert_eq!(
        (&again, again_len),
        (&head, written.len()),
        "a written head parses to the same head"
    );
    Some(head)
}

/// Checks that an error in the framing of a body has the offset of the header that causes it.
fn points_at_a_header(body: &Result<Body, HeadError>, written: &[u8]) {
    if let Err(error) = body {
        let line = &written[error.offset..];
        let is = |name: &str| {
            let start = line.get(..name.len());
            start.is_some_and(|start| start.eq_ignore_ascii_case(name.as_bytes()))
        };
        assert!(is("Content-Length: ") || is("Transfer-Encoding: "), "{error}");
    }
}

pub(super) fn request(input: &[u8], env: &Env) {
    let (limits, cuts, bytes) = head_case(input, session::request_line);
    let (parse, naive) = (RequestHead::parse, naive::request);
    if let Some(head) = head(&bytes, &limits, cuts, env, parse, naive, RequestHead::write) {
        let mut written = Vec::new();
        head.write(&mut written).expect("the head can be written");
        points_at_a_header(&head.body(), &written);
        let _ = head.keeps_alive();
    }
}

pub(super) fn response(input: &[u8], env: &Env) {
    let (limits, cuts, bytes) = head_case(input, session::status_line);
    let (parse, naive) = (ResponseHead::parse, naive::response);
    if let Some(head) = head(&bytes, &limits, cuts, env, parse, naive, ResponseHead::write) {
        let mut written = Vec::new();
        head.write(&mut written).expect("the head can be written");
        let body = head.body("GET");
        points_at_a_header(&body, &written);
        let none = body.map(|_| Body::none());
        assert_eq!(head.body("HEAD"), none, "a response to HEAD has no body");
        let _ = head.keeps_alive();
    }
}

/// The result of decoding a body whose connection was then closed.
#[derive(Debug, PartialEq)]
#[allow(clippy::exhaustive_structs, reason = "private")]
pub struct Outcome {
    /// The payload.
    pub payload: Vec<u8>,
    /// How many bytes were consumed.
    pub consumed: usize,
    /// The result of [`Body::finish`].
    pub end: Result<(), BodyError>,
}

/// Decodes a body that arrives in pieces of these `sizes`.
///
/// # Panics
///
/// If a step breaks its contract.
#[must_use]
pub fn decode(mut body: Body, bytes: &[u8], mut sizes: impl Iterator<Item = usize>) -> Outcome {
    let mut payload = Vec::new();
    let end = steps(&mut body, bytes, &mut sizes, |bytes| payload.extend_from_slice(bytes));
    let consumed = end.consumed;
    if end.error.is_none() && !body.is_over() {
        assert_eq!(consumed, bytes.len(), "the whole input is consumed");
    }
    Outcome { payload, consumed, end: body.finish() }
}

struct End {
    consumed: usize,
    error: Option<BodyError>,
}

fn steps(
    body: &mut Body,
    bytes: &[u8],
    sizes: &mut impl Iterator<Item = usize>,
    mut take: impl FnMut(&[u8]),
) -> End {
    let (mut arrived, mut consumed) = (0, 0);
    let mut was_framing = false;
    loop {
        let raw = &bytes[consumed..arrived];
        #[cfg(feature = "net")]
        check_shortcuts(body, raw);
        let was_over = body.is_over();
        let step = match body.step(raw) {
            Ok(step) => step,
            Err(error) => {
                assert_eq!(body.step(raw), Err(error), "the error is returned again");
                assert_eq!(body.finish(), Err(error));
                let at = usize::try_from(error.offset).expect("the offset lies in the input");
                assert!((consumed..arrived).contains(&at), "{error} in {consumed}..{arrived}");
                return End { consumed, error: Some(error) };
            }
        };
        assert_eq!(was_over, step == Some(Step::End));
        match step {
            None => {
                assert!(raw.is_empty(), "each step consumes some input");
                if arrived == bytes.len() {
                    return End { consumed, error: None };
                }
                let size = sizes.next().unwrap_or(usize::MAX);
                arrived = arrived.saturating_add(size).min(bytes.len());
                was_framing = false;
            }
            Some(Step::Framing(count)) => {
                assert!(
                    (1..=raw.len()).contains(&count) && !was_framing,
                    "all framing is consumed in one step"
                );
                consumed += count;
                was_framing = true;
            }
            Some(Step::Payload(count)) => {
                assert!((1..=raw.len()).contains(&count));
                take(&raw[..count]);
                consumed += count;
                was_framing = false;
            }
            Some(Step::End) => return End { consumed, error: None },
        }
    }
}

/// Checks that the transport's fast paths give the same result as decoding step by step.
#[cfg(feature = "net")]
fn check_shortcuts(body: &Body, raw: &[u8]) {
    let (mut fast, mut slow) = (body.clone(), body.clone());
    if let Some(payload) = fast.only_chunk(raw) {
        assert_eq!(slow.step(raw), Ok(Some(Step::Framing(payload.start))));
        assert_eq!(slow.payload_left(), payload.len() as u64);
        assert_eq!(slow.step(&raw[payload.start..]), Ok(Some(Step::Payload(payload.len()))));
        assert_eq!(slow.step(&raw[payload.end..]), Ok(Some(Step::Framing(CHUNK_END.len()))));
    }
    assert_eq!(fast, slow);
}

/// Splits `payload` into chunks of these `sizes`.
#[must_use]
pub fn chunked(mut payload: &[u8], mut sizes: impl Iterator<Item = usize>) -> Vec<u8> {
    let mut out = Vec::new();
    while !payload.is_empty() {
        let size = sizes.next().unwrap_or(usize::MAX).clamp(1, payload.len());
        let (chunk, rest) = payload.split_at(size);
        let mut room = [0; CHUNK_HEAD_BYTES_MAX];
        let start = chunk_head(u32::try_from(size).unwrap_or(u32::MAX), &mut room);
        out.extend_from_slice(&room[start..]);
        out.extend_from_slice(chunk);
        out.extend_from_slice(CHUNK_END);
        payload = rest;
    }
    out.extend_from_slice(LAST_CHUNK);
    out
}

/// Returns what [`decode`] must return for a chunked body.
#[must_use]
pub fn expected(raw: &[u8]) -> Outcome {
    let Decoded { payload, end } = naive::chunked(raw);
    let truncated = BodyError { kind: BodyErrorKind::Truncated, offset: raw.len() as u64 };
    let (consumed, end) = match end {
        Ok(Some(len)) => (len, Ok(())),
        Ok(None) => (raw.len(), Err(truncated)),
        // How many bytes were consumed before the error depends on how the body is split.
        Err(error) => (0, Err(error)),
    };
    Outcome { payload, consumed, end }
}

impl Outcome {
    /// Removes what depends on how the body is split: the number of bytes consumed before an error.
    #[must_use]
    pub fn independent(self) -> Self {
        let is_wrong = matches!(self.end, Err(error) if error.kind != BodyErrorKind::Truncated);
        Self { consumed: if is_wrong { 0 } else { self.consumed }, ..self }
    }
}

pub(super) fn body(input: &[u8], env: &Env) {
    let generated = Choices::of(input).map(session::body);
    let mut input = Input(generated.as_deref().unwrap_or(input));
    let framing = input.byte();
    let cuts = input.sizes();
    let body = match framing {
        0..0xc0 => Body::chunked(),
        0xc0 => Body::none(),
        0xc1 => Body::until_close(),
        0xc2 => Body::length(input.number()),
        _ => Body::length((framing - 0xc3).into()),
    };
    assert_eq!(body.is_until_close(), framing == 0xc1);
    let bytes = input.rest();

    let whole = decode(body.clone(), bytes, std::iter::empty()).independent();
    let bytewise = decode(body.clone(), bytes, std::iter::repeat(1)).independent();
    assert_eq!(whole, bytewise, "the result depends on how the input is split");
    let pieces = decode(body.clone(), bytes, cuts.clone()).independent();
    assert_eq!(whole, pieces, "the result depends on how the input is split");
    if framing < 0xc0 {
        assert_eq!(whole, expected(bytes), "the result differs from that of the naive decoder");
    } else {
        assert_eq!(whole.payload, bytes[..whole.consumed], "a body without framing is its payload");
    }

    env.check_peak(0, || _ = steps(&mut body.clone(), bytes, &mut cuts.clone(), |_| {}));

    let again = chunked(&whole.payload, cuts.clone());
    let decoded = decode(Body::chunked(), &again, cuts);
    let same = Outcome { consumed: again.len(), end: Ok(()), payload: whole.payload };
    assert_eq!(decoded, same, "the payload differs after it was split into other chunks");
}
