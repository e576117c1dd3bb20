//! Follows the file with the lists of revoked certificates.
//!
//! The other files have a fallback: while one is invalid, the last valid ones count. This file has none, because an
//! older list lacks the newest revocations.
//!
//! `lists.rs` decides whether a list applies to a certificate.

use super::TlsError;
use super::files::{self, RELOAD_PERIOD};
use super::handshake::lock;
use super::lists::Lists;
use super::pem::Pem;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;
use tokio::time::Instant;

/// The lists that the file has now.
#[derive(Debug)]
pub(super) struct Revoked {
    path: Option<PathBuf>,
    /// `None` while the file is invalid.
    lists: Mutex<Option<Arc<Lists>>>,
    /// Locked while a thread reads the file.
    last_read: Mutex<Option<LastRead>>,
}

struct LastRead {
    at: Instant,
    stamp: Stamp,
    contents: Vec<u8>,
}

/// What shows cheaply that a file has changed.
#[derive(Debug, PartialEq)]
struct Stamp {
    length: u64,
    modified: Option<SystemTime>,
    /// The number of the inode, and when it last changed. A copy cannot keep these.
    #[cfg(unix)]
    inode: (u64, i64, i64),
}

impl Stamp {
    fn new(file: &fs::Metadata) -> Self {
        #[cfg(unix)]
        use std::os::unix::fs::MetadataExt;
        Self {
            length: file.len(),
            modified: file.modified().ok(),
            #[cfg(unix)]
            inode: (file.ino(), file.ctime(), file.ctime_nsec()),
        }
    }
}

impl std::fmt::Debug for LastRead {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.stamp.fmt(f)
    }
}

impl Default for Revoked {
    fn default() -> Self {
        Self { path: None, lists: Mutex::new(Some(Arc::default())), last_read: Mutex::default() }
    }
}

impl Revoked {
    pub(super) fn new(path: Option<PathBuf>) -> Result<Self, TlsError> {
        let this = Self { path, ..Self::default() };
        this.update(Instant::now()).map(|()| this)
    }

    /// Returns the lists as of the last [`update`](Self::update), or `None` if that has failed.
    pub(super) fn lists(&self) -> Option<Arc<Lists>> {
        lock(&self.lists).clone()
    }

    /// Reads the file if it has changed. It blocks.
    pub(super) fn update(&self, now: Instant) -> Result<(), TlsError> {
        let Some(path) = &self.path else { return Ok(()) };
        let mut last = lock(&self.last_read);
        if let Err(error) = self.read(path, now, &mut last) {
            (*last, *lock(&self.lists)) = (None, None);
            return Err(error);
        }
        let reason = || "it is no valid list of revoked certificates, in DER or PEM".to_owned();
        self.lists().map(drop).ok_or_else(|| TlsError::rejected(path, reason()))
    }

    fn read(&self, path: &Path, now: Instant, last: &mut Option<LastRead>) -> Result<(), TlsError> {
        let failed = |error| TlsError::File(path.to_owned(), error);
        let stamp = Stamp::new(&fs::metadata(path).map_err(failed)?);
        // Two writes within one tick of the clock may leave the same stamp.
        let is_recent = |it: &LastRead| now.duration_since(it.at) < RELOAD_PERIOD;
        if last.as_ref().is_some_and(|it| it.stamp == stamp && is_recent(it)) {
            return Ok(());
        }
        let contents = files::read(path).map_err(failed)?;
        if last.as_ref().is_none_or(|it| it.contents != contents) {
            *lock(&self.lists) = parse(&contents).map(Arc::new);
        }
        *last = Some(LastRead { at: now, stamp, contents });
        Ok(())
    }
}

/// Reads a file in DER or PEM. Returns `None` if it is malformed.
pub(super) fn parse(contents: &[u8]) -> Option<Lists> {
    from_der(contents).or_else(|| from_pem(contents))
}

/// Reads lists that follow each other.
///
/// Only white space may be between and after them. Anything else could be the rest of a list.
fn from_der(mut rest: &[u8]) -> Option<Lists> {
    let mut lists = Lists::default();
    loop {
        let list;
        (list, rest) = asn1::strip_tlv(rest).ok()?;
        lists.add(list.full_data())?;
        rest = rest.trim_ascii_start();
        if rest.is_empty() {
            return Some(lists);
        }
    }
}

/// Reads all lists. The file may also have certificates and plain text.
fn from_pem(contents: &[u8]) -> Option<Lists> {
    let (Pem { blocks, has_debris }, mut lists) = (Pem::new(contents), Lists::default());
    let mut blocks = blocks.into_iter().filter(|(label, _)| label != "CERTIFICATE").peekable();
    blocks.peek().filter(|_| !has_debris)?;
    blocks.try_for_each(|(_, list)| lists.add(&list?))?;
    Some(lists)
}
