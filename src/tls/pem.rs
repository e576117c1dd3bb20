//! Splits a file into blocks of PEM.
//!
//! The parser of rustls reads blocks that Go skips, such as one with text after its last line. It also does not say
//! what it has skipped, which may be a list. So here it only decodes single blocks.
//!
//! `files.rs` and `revoked.rs` read the files, and interpret the blocks.

use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;

/// The parts of a file.
#[derive(Default)]
pub(super) struct Pem {
    /// The label of each block, and its bytes. A broken block has none.
    pub(super) blocks: Vec<(String, Option<Vec<u8>>)>,
    /// Whether there is more than plain text between the blocks.
    pub(super) has_debris: bool,
}

impl Pem {
    pub(super) fn new(contents: &[u8]) -> Self {
        let (mut pem, mut body) = (Self::default(), None::<String>);
        for line in joined(contents).split(['\r', '\n']).map(str::trim_end) {
            let label = |word| line.strip_prefix(word)?.strip_suffix("-----");
            match (label("-----BEGIN "), &mut body, pem.blocks.last_mut()) {
                (Some(label), ..) => {
                    pem.blocks.push((label.to_owned(), None));
                    body = Some(String::new());
                }
                (None, Some(text), Some((open, bytes))) if line.contains("-----") => {
                    *bytes = decode(text).filter(|_| label("-----END ") == Some(open));
                    body = None;
                }
                // A block may begin with header lines.
                (None, Some(text), _) if text.is_empty() && line.contains(':') => {}
                (None, Some(text), _) => text.extend(line.split([' ', '\t'])),
                (None, None, _) => {
                    let is_binary = line.contains(|it: char| it.is_control() && it != '\t');
                    pem.has_debris |= is_binary || line.contains("----") || line.starts_with('-');
                }
            }
        }
        pem
    }
}

/// Mends a file that was joined from others. It may have byte order marks, and lack line breaks.
pub(super) fn joined(contents: &[u8]) -> String {
    let text = String::from_utf8_lossy(contents).replace('\u{feff}', "");
    let mend = |line: &str| match line.starts_with("-----END ") {
        true => line.replace("----------BEGIN", "-----\n-----BEGIN"),
        false => line.to_owned(),
    };
    text.split_inclusive(['\r', '\n']).map(mend).collect()
}

fn decode(base64: &str) -> Option<Vec<u8>> {
    let block = format!("-----BEGIN CERTIFICATE-----\n{base64}\n-----END CERTIFICATE-----\n");
    let is_base64 = |it: u8| it.is_ascii_alphanumeric() || b"+/=".contains(&it);
    let der = CertificateDer::from_pem_slice(block.as_bytes()).ok()?;
    (base64.len().is_multiple_of(4) && base64.bytes().all(is_base64)).then(|| der.to_vec())
}
