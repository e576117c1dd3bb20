//! Writes the seeds of the corpora: from `testdata`, and cases that real data lacks.
//!
//! The seeds are the same each time. `seed kept` writes only the seeds that must stay although they
//! cover no code of their own. `fuzz/seed.sh` also minimizes the corpora with libFuzzer.

mod http;
mod limits;
mod member;
mod recorded;
mod storage;
mod transport;
mod vectors;

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

struct Seeds {
    corpus: PathBuf,
}

impl Seeds {
    fn write(&self, target: &str, name: &str, bytes: &[u8]) -> Result<()> {
        let directory = self.corpus.join(target);
        fs::create_dir_all(&directory)?;
        let name = name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '-' && c != '.', "_");
        Ok(fs::write(directory.join(format!("seed-{name}")), bytes)?)
    }

    /// Adds a stream behind the header of the stream targets.
    fn stream(
        &self,
        stream: &str,
        name: &str,
        dialect: u8,
        ids: [u8; 2],
        bytes: &[u8],
    ) -> Result<()> {
        let mut header = vec![0; raftwire::fuzzing::stream_header_bytes()];
        header[0] = dialect;
        header[3..5].copy_from_slice(&ids);
        // The sizes of the pieces.
        header[5] = bytes.len() as u8;
        let target = format!("{stream}_decode");
        self.write(&target, name, &[&header, bytes].concat())?;
        // The target `framed` tests both streams of etcd 3. The first bit selects one.
        match stream {
            "msgapp" => return Ok(()),
            "message" => header[0] += 129,
            _ => {}
        }
        self.write("framed", name, &[&header, bytes].concat())
    }

    /// Adds a seed for an HTTP target: two option bytes, followed by `bytes`.
    fn http(&self, target: &str, name: &str, choice: u8, bytes: impl AsRef<[u8]>) -> Result<()> {
        let bytes = bytes.as_ref();
        let choices = [choice, bytes.len() as u8];
        self.write(target, name, &[&choices, bytes].concat())
    }
}

fn main() -> Result<()> {
    let fuzz = Path::new(env!("CARGO_MANIFEST_DIR"));
    let seeds = Seeds { corpus: fuzz.join("corpus") };
    let vectors = fuzz.join("../testdata/vectors");
    limits::crowds(&seeds)?;
    limits::brinks(&seeds)?;
    limits::http_brinks(&seeds)?;
    limits::member_crowds(&seeds)?;
    if std::env::args().any(|argument| argument == "kept") {
        return Ok(());
    }
    recorded::captures(&seeds, &fuzz.join("../testdata/captures"))?;
    recorded::inputs(&seeds, &fuzz.join("../testdata/inputs"))?;
    recorded::released(&seeds, &fuzz.join("../testdata/released"))?;
    vectors::sessions(&seeds, &vectors)?;
    vectors::etcd_2(&seeds, &vectors)?;
    vectors::standalone(&seeds, &vectors)?;
    vectors::transcripts(&seeds, &vectors)?;
    http::bodies(&seeds, &fuzz.join("../testdata/captures"))?;
    http::connections(&seeds)?;
    http::responses(&seeds)?;
    storage::logs(&seeds)?;
    storage::databases(&seeds)?;
    member::http2(&seeds)?;
    transport::groups(&seeds)?;
    transport::snapshot_parts(&seeds)?;
    transport::call_frames(&seeds)?;
    transport::packs(&seeds, &fuzz.join("../testdata/captures"))?;
    member::member_requests(&seeds)?;
    member::member_files(&seeds)?;
    transport::choices(&seeds)
}

/// Returns an HTTP body with chunks of `size` bytes. `extension` follows the size of each chunk.
fn chunked(bytes: &[u8], size: usize, extension: &str) -> Vec<u8> {
    let chunks = bytes.chunks(size).flat_map(|chunk| {
        [format!("{:x}{extension}\r\n", chunk.len()).as_bytes(), chunk, b"\r\n"].concat()
    });
    chunks.chain(*b"0\r\n\r\n").collect()
}
