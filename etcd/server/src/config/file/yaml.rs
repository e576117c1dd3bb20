//! Lists the keys of a document in YAML, with their lines.

use saphyr_parser::{Event, Parser, ScalarStyle};
use std::collections::HashMap;

/// How deep keys may be nested.
const LEVELS_MAX: usize = 8;
/// Each entry has a copy of the keys above it.
const KEY_BYTES_MAX: usize = 100;

/// A key that has no keys below it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// The keys above it, and its own. They are in lower case, because etcd accepts any case.
    pub(super) keys: Vec<String>,
    pub(super) line: usize,
    /// The value of the key, or the items of its list. It is empty for null.
    pub(super) values: Vec<String>,
}

pub(super) fn entries(text: &str) -> Result<Vec<Entry>, String> {
    let (mut entries, mut is_over) = (Vec::new(), false);
    // The keys of the open mappings, and the key whose value comes next.
    let (mut keys, mut levels, mut key_line) = (Vec::new(), 0, 0);
    let mut lines = HashMap::new();
    let mut list: Option<Vec<String>> = None;
    for event in Parser::new_from_str(text) {
        let (event, span) =
            event.map_err(|error| format!("line {}: {}", error.marker().line(), error.info()))?;
        let (line, is_value) = (span.start.line(), levels > 0 && keys.len() == levels);
        let mut values = None;
        match (event, &mut list) {
            (Event::Scalar(text, style, ..), Some(items)) => {
                items.push(scalar(&text, style).unwrap_or_default())
            }
            (Event::Scalar(text, style, ..), None) if is_value => {
                values = Some(scalar(&text, style).into_iter().collect())
            }
            (Event::Scalar(text, ..), None) if levels > 0 => {
                // Such a key comes from a merge with `<<`, a comment in JSON, or an indentation without real spaces.
                if !text.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_.".contains(&it)) {
                    // A password may follow a colon that lacks its space.
                    let name = text.split(':').next().unwrap_or_default();
                    return Err(format!(
                        "line {line} has the key {name:?}, which is no name, or lacks a space after its colon"
                    ));
                }
                if text.len() > KEY_BYTES_MAX {
                    return Err(format!("line {line} has a key that is too long"));
                }
                keys.push(text.to_lowercase());
                // etcd would take the second one, and drop all keys of a first section.
                if let Some(first) = lines.insert(keys.join("."), line) {
                    let repeats = format!("line {line} repeats {text} in line {first}");
                    return Err(format!("{repeats}. Make one of the two"));
                }
                key_line = line;
            }
            // An empty document.
            (Event::Scalar(text, style, ..), None) if scalar(&text, style).is_none() => {}
            (Event::SequenceStart(..), None) if is_value => list = Some(Vec::new()),
            (Event::SequenceEnd, _) => values = list.take(),
            (Event::MappingStart(..), _) if is_over => {
                return Err(format!("line {line} begins a second document"));
            }
            (Event::MappingStart(..), None) if (is_value || levels == 0) && levels < LEVELS_MAX => {
                levels += 1
            }
            (Event::MappingEnd, _) => {
                levels -= 1;
                keys.pop();
                is_over = levels == 0;
            }
            (Event::Alias(_), _) => {
                return Err(format!("line {line} has an alias. Write its value instead"));
            }
            (Event::Scalar(..) | Event::SequenceStart(..) | Event::MappingStart(..), _) => {
                let advice = "A plain space follows the colon, and a comment begins with #";
                return Err(format!("line {line} is not of the form `key: value`. {advice}"));
            }
            _ => {}
        }
        if let Some(values) = values {
            entries.push(Entry { keys: keys.clone(), line: key_line, values });
            keys.pop();
        }
    }
    Ok(entries)
}

/// Returns the text of a value, unless it is null.
fn scalar(text: &str, style: ScalarStyle) -> Option<String> {
    let is_null =
        style == ScalarStyle::Plain && matches!(text, "" | "~" | "null" | "Null" | "NULL");
    (!is_null).then(|| text.trim_end_matches('\n').to_owned())
}
