//! Paths are bytes, because Go's strings need not be UTF-8.

use std::borrow::Cow;

/// How many levels a path in the log or in a dump may have. etcd cannot load a snapshot with half as many.
pub const LEVELS_MAX: usize = 10_000;

/// Returns the shortest form of a path. It begins with a slash, and has no `.`, no `..` and no empty name.
#[must_use]
pub fn clean(path: &[u8]) -> Cow<'_, [u8]> {
    let is_name = |name: &[u8]| !matches!(name, b"" | b"." | b"..");
    if path.strip_prefix(b"/").is_some_and(|rest| rest.split(is_slash).all(is_name)) {
        return Cow::Borrowed(path);
    }
    let mut cleaned = Vec::with_capacity(path.len() + 1);
    for name in path.split(is_slash) {
        if name == b".." {
            cleaned.truncate(cleaned.iter().rposition(is_slash).unwrap_or(0));
        } else if is_name(name) {
            cleaned.push(b'/');
            cleaned.extend_from_slice(name);
        }
    }
    Cow::Owned(if cleaned.is_empty() { b"/".into() } else { cleaned })
}

/// Returns the number of slashes in a path.
#[must_use]
pub fn levels(path: &[u8]) -> usize {
    path.iter().filter(|byte| is_slash(byte)).count()
}

/// Returns `/a`, `/a/b` and `/a/b/c` for the clean path `/a/b/c`, and nothing for `/`.
pub(crate) fn steps(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    let parents = (1..path.len()).filter(|at| path[*at] == b'/').map(|at| &path[..at]);
    parents.chain((path.len() > 1).then_some(path))
}

/// Returns the directory and the name of a clean path. The directory of `/a` is empty.
pub(crate) fn split(path: &[u8]) -> (&[u8], &[u8]) {
    let slash = path.iter().rposition(is_slash);
    slash.map_or((&[], path), |slash| (&path[..slash], &path[slash + 1..]))
}

/// Returns the rest of `path` from its slash on, if it is below the directory `dir`.
pub(crate) fn below<'a>(dir: &[u8], path: &'a [u8]) -> Option<&'a [u8]> {
    let dir = dir.strip_suffix(b"/").unwrap_or(dir);
    path.strip_prefix(dir).filter(|rest| rest.starts_with(b"/"))
}

const fn is_slash(byte: &u8) -> bool {
    *byte == b'/'
}
