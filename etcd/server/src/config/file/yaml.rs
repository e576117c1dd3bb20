//! Lists the keys of a text in YAML, and says which of them etcd reads.

use super::tree::{self, Node, Pair, Value};
use std::collections::HashMap;

/// A key that has no keys below it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Field {
    /// The keys above it, and its own. They are in lower case, because etcd accepts any case.
    pub(super) keys: Vec<String>,
    pub(super) line: usize,
    /// The value of the key, or the items of its list. It is empty for null.
    pub(super) values: Vec<String>,
    /// Whether an alias uses it in another place.
    pub(super) is_aliased: bool,
    /// Why etcd does not read it.
    pub(super) lost: Option<Lost>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lost {
    /// The key in this line replaces it.
    Replaced(usize),
    LaterDocument,
}

/// Returns the fields in the order of their lines. Leaves out lost ones that would change nothing.
pub(super) fn fields(text: &str) -> Result<Vec<Field>, String> {
    let mut fields = Vec::new();
    for (position, document) in tree::documents(text)?.iter().enumerate() {
        let is_first_empty = fields.is_empty();
        let lost = (position > 0).then_some(Lost::LaterDocument);
        if let Value::Mapping(pairs) = &document.value {
            add_pairs(pairs, &Field { lost, ..Field::default() }, &mut fields);
        }
        if let Some(Field { line, .. }) = fields.first().filter(|_| position > 0 && is_first_empty)
        {
            return Err(format!(
                "line {line} is in a second document, and etcd reads only the empty first one. \
                Remove the `---` between them"
            ));
        }
    }
    // Of keys that differ only in case, the last in this order counts.
    let mut read = HashMap::new();
    for field in fields.iter().filter(|it| it.lost.is_none() && !it.values.is_empty()) {
        read.insert(field.keys.clone(), (field.line, field.values.clone()));
    }
    fields.retain_mut(|field| match read.get_mut(&field.keys) {
        _ if field.values.is_empty() => field.lost.is_none(),
        Some((line, values)) if *values != field.values => {
            field.lost.get_or_insert(Lost::Replaced(*line));
            true
        }
        Some((line, _)) => field.lost.is_none() && *line == field.line,
        None => true,
    });
    fields.sort_by_key(|field| field.line);
    fields.dedup();
    Ok(fields)
}

fn add_pairs(pairs: &[Pair], above: &Field, fields: &mut Vec<Field>) {
    // etcd passes the keys through JSON, which sorts them.
    let mut pairs: Vec<_> = pairs.iter().collect();
    pairs.sort_by_key(|pair| &pair.key);
    for same in pairs.chunk_by(|a, b| a.key == b.key) {
        let Some((last, earlier)) = same.split_last() else { continue };
        // To replace a merged key is the purpose of a merge.
        let replaced = earlier.iter().filter(|pair| !pair.is_merged);
        let replaced = replaced.map(|pair| (pair, Some(Lost::Replaced(last.line))));
        for (pair, lost) in replaced.chain([(last, None)]) {
            let mut field = Field { line: pair.line, lost: above.lost.or(lost), ..above.clone() };
            field.keys.push(pair.key.to_lowercase());
            add_node(&pair.node, &mut field, fields);
            if !matches!(pair.node.value, Value::Mapping(_)) {
                fields.push(field);
            }
        }
    }
}

/// Adds the texts of a node to `field`, and its keys to `fields`.
fn add_node(node: &Node, field: &mut Field, fields: &mut Vec<Field>) {
    field.is_aliased |= node.is_aliased.get();
    match &node.value {
        Value::Null => {}
        Value::Text(text) => field.values.push(text.clone()),
        Value::List(items) => {
            for item in items {
                match item.value {
                    Value::Null => field.values.push(String::new()),
                    _ => add_node(item, field, fields),
                }
            }
        }
        Value::Mapping(pairs) => {
            let above = Field { keys: field.keys.clone(), values: Vec::new(), ..*field };
            add_pairs(pairs, &above, fields);
        }
    }
}
