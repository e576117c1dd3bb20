//! Reads the syntax of YAML as etcd's parser does, which is a port of libyaml.
//!
//! saphyr follows YAML 1.2, and so refuses some layouts that libyaml accepts. Spaces mend those.

use saphyr_parser::{Event, Marker, Parser, ScalarStyle, ScanError, Span};
use std::borrow::Cow;

/// How many bytes the parser reads in all of its attempts.
const PARSED_BYTES_MAX: usize = 4 << 20;
/// Spaces at the start of a line mean nothing between brackets or quotes.
const PADDING: &str = "                ";
/// libyaml ends a line at these too.
const OLD_BREAKS: [char; 3] = ['\u{85}', '\u{2028}', '\u{2029}'];

/// Passes each event to `take`, with its line.
pub(super) fn read(
    text: &str,
    mut take: impl FnMut(Event<'_>, usize) -> Result<(), String>,
) -> Result<(), String> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    if let Some(line) = text.lines().position(|line| line.contains(OLD_BREAKS)) {
        return Err(format!("line {} has a line separator of Unicode. Remove it", line + 1));
    }
    // saphyr adds a line break to a block whose last line has none.
    let last_line = text.rsplit('\n').next().unwrap_or_default();
    let spare = if last_line.bytes().all(|it| it == b' ') { last_line.len() } else { 0 };
    let text = mended(text[..text.len() - spare].to_owned());
    let chars: Vec<_> = text.chars().collect();
    for event in Parser::new_from_str(&text) {
        let (mut event, Span { start, end, .. }) =
            event.map_err(|error| format!("line {}: {}", error.marker().line(), error.info()))?;
        if let Event::Scalar(value, ScalarStyle::Literal | ScalarStyle::Folded, ..) = &mut event
            && end.index() >= chars.len()
        {
            end_last_block(value, &text, spare)?;
        }
        let written = chars.get(start.index()..end.index()).unwrap_or_default();
        if matches!(event, Event::Scalar(_, _, 1.., _)) && has_odd_anchor(written) {
            let line = start.line();
            return Err(format!("line {line} has an invalid anchor. Use letters, digits, - and _"));
        }
        take(event, start.line())?;
    }
    Ok(())
}

/// Returns whether libyaml would end the anchor of a value early, and put the rest into the value.
fn has_odd_anchor(written: &[char]) -> bool {
    let mut words = written.split(|it| it.is_whitespace());
    let anchor = words.find(|word| word.first() == Some(&'&')).unwrap_or_default();
    anchor.iter().any(|it| "?:%@`".contains(*it))
}

/// Corrects a block that reaches the end of the text, which `spare` spaces have followed.
fn end_last_block(value: &mut Cow<'_, str>, text: &str, spare: usize) -> Result<(), String> {
    let indentation = |text: &str| {
        let line = text.lines().rfind(|line| !line.trim().is_empty())?;
        Some(line.len() - line.trim_start_matches(' ').len())
    };
    if let (Some(outer), Some(inner)) = (indentation(text), indentation(value))
        && spare + inner > outer
    {
        return Err("its last line has only spaces, which count as a value. Remove them".to_owned());
    }
    if !text.ends_with('\n') && value.ends_with('\n') {
        value.to_mut().pop();
    }
    Ok(())
}

/// Changes spaces until the text has no error that only saphyr sees.
fn mended(mut text: String) -> String {
    let mut parsed = 0;
    while parsed < PARSED_BYTES_MAX
        && let Some(error) = Parser::new_from_str(&text).find_map(Result::err)
        && let Some(better) = mend(&text, &error)
    {
        parsed += better.len().max(4096);
        text = better;
    }
    text
}

fn mend(text: &str, error: &ScanError) -> Option<String> {
    let (before, rest) = text.split_at(offset(text, error.marker()));
    let (above, line) = text.split_at(before.rfind('\n').map_or(0, |it| it + 1));
    let is_in_brackets = || above.matches(['[', '{']).count() > above.matches([']', '}']).count();
    match error.info() {
        "invalid indentation" | "invalid indentation in flow construct" => {
            Some(format!("{above}{PADDING}{line}"))
        }
        "tabs disallowed within this context (block indentation)" if is_in_brackets() => {
            Some(format!("{above}{PADDING}{line}"))
        }
        "invalid indentation in quoted scalar" => {
            let (quoted, after) = rest.split_at(quoted_bytes(rest)?);
            let added = quoted.matches('\n').count() * PADDING.len();
            let padded = || quoted.replace('\n', &format!("\n{PADDING}"));
            (added < PARSED_BYTES_MAX).then(|| format!("{before}{}{after}", padded()))
        }
        "comments must be separated from other tokens by whitespace" if rest.starts_with('#') => {
            Some(format!("{before} {rest}"))
        }
        "wrongly indented line in block scalar" if rest.starts_with('#') => {
            Some(format!("{above}{rest}"))
        }
        _ => None,
    }
}

fn offset(text: &str, marker: &Marker) -> usize {
    text.char_indices().nth(marker.index()).map_or(text.len(), |(offset, _)| offset)
}

/// Returns the length of the quoted value with which `text` begins, without its closing quote.
fn quoted_bytes(text: &str) -> Option<usize> {
    let mut bytes = text.bytes().enumerate().peekable();
    let (_, quote) = bytes.next()?;
    while let Some((offset, byte)) = bytes.next() {
        let is_doubled = bytes.peek().is_some_and(|(_, next)| *next == byte);
        match (quote, byte) {
            (b'"', b'\\') => drop(bytes.next()),
            (b'\'', b'\'') if is_doubled => drop(bytes.next()),
            (b'"', b'"') | (b'\'', b'\'') => return Some(offset),
            _ => {}
        }
    }
    None
}
