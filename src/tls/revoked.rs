//! Follows the file with the lists of revoked certificates.
//!
//! The other files have a fallback: while one is invalid, the last valid ones count. This file has none, because an
//! older list lacks the newest revocations.

use super::TlsError;
use super::files::{self, RELOAD_PERIOD};
use super::handshake::lock;
use super::x509::{Serials, read_list};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;
use tokio::time::Instant;
use tokio_rustls::rustls::pki_types::CertificateRevocationListDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;

/// The first byte of a list in DER.
const SEQUENCE: u8 = 0x30;

/// The serial numbers that are revoked.
#[derive(Debug)]
pub(super) struct Revoked {
    path: Option<PathBuf>,
    /// `None` while the file is invalid.
    serials: Mutex<Option<Arc<Serials>>>,
    /// Locked while a thread reads the file.
    last_read: Mutex<Option<LastRead>>,
}

struct LastRead {
    at: Instant,
    /// The length of the file, and when it was changed.
    stamp: (u64, Option<SystemTime>),
    contents: Vec<u8>,
}

impl std::fmt::Debug for LastRead {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.stamp.fmt(f)
    }
}

impl Revoked {
    pub(super) fn new(path: Option<PathBuf>) -> Result<Self, TlsError> {
        let this =
            Self { path, serials: Mutex::new(Some(Arc::default())), last_read: Mutex::default() };
        this.update(Instant::now()).map(|()| this)
    }

    /// Returns the serial numbers as of the last [`update`](Self::update), or `None` if that has failed.
    pub(super) fn serials(&self) -> Option<Arc<Serials>> {
        lock(&self.serials).clone()
    }

    /// Reads the file if it has changed. It blocks.
    pub(super) fn update(&self, now: Instant) -> Result<(), TlsError> {
        let Some(path) = &self.path else { return Ok(()) };
        let mut last = lock(&self.last_read);
        if let Err(error) = self.read(path, now, &mut last) {
            (*last, *lock(&self.serials)) = (None, None);
            return Err(error);
        }
        let reason = || "it is no valid list of revoked certificates, in DER or PEM".to_owned();
        self.serials().map(drop).ok_or_else(|| TlsError::rejected(path, reason()))
    }

    fn read(&self, path: &Path, now: Instant, last: &mut Option<LastRead>) -> Result<(), TlsError> {
        let failed = |error| TlsError::File(path.to_owned(), error);
        let metadata = fs::metadata(path).map_err(failed)?;
        let stamp = (metadata.len(), metadata.modified().ok());
        // A copy may keep the length and the time, so the stamp alone is not enough.
        let is_recent = |it: &LastRead| now.duration_since(it.at) < RELOAD_PERIOD;
        if last.as_ref().is_some_and(|it| it.stamp == stamp && is_recent(it)) {
            return Ok(());
        }
        let contents = files::read(path).map_err(failed)?;
        if last.as_ref().is_none_or(|it| it.contents != contents) {
            let serials = from_der(&contents).or_else(|| from_pem(&contents));
            *lock(&self.serials) = serials.map(Arc::new);
        }
        *last = Some(LastRead { at: now, stamp, contents });
        Ok(())
    }
}

/// Reads lists that follow each other. Like etcd, it ignores other bytes at the end, such as a line break.
fn from_der(mut rest: &[u8]) -> Option<Serials> {
    let mut serials = Serials::new();
    loop {
        let list;
        (list, rest) = asn1::strip_tlv(rest).ok()?;
        read_list(list.full_data(), &mut serials)?;
        rest = rest.trim_ascii_start();
        if rest.first() != Some(&SEQUENCE) {
            return Some(serials);
        }
    }
}

fn from_pem(contents: &[u8]) -> Option<Serials> {
    let lists = CertificateRevocationListDer::pem_slice_iter(&files::pem(contents)).collect();
    let (lists, mut serials): (Result<Vec<_>, _>, _) = (lists, Serials::new());
    for list in lists.ok().filter(|lists| !lists.is_empty())? {
        read_list(&list, &mut serials)?;
    }
    Some(serials)
}
