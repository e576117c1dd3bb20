//! Reads the log of a member, and quotes the output of other programs.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use serde_json::Value;

/// The message that raftwire logs when clients can connect. The member needs a quorum for that.
pub const SERVING: &str = "serving client traffic";

/// An error quotes so many lines from so many bytes at the end of a log.
const LOG_LINES: usize = 5;
const LOG_BYTES: u64 = 64 << 10;
/// A message quotes at most this much of a line.
const QUOTED_CHARS_MAX: usize = 400;

/// Returns the file for the standard error of a member.
pub fn path(folder: &Path, number: u64) -> PathBuf {
    folder.join(format!("member-{number}.log"))
}

pub fn append_to(path: &Path) -> io::Result<File> {
    File::options().create(true).append(true).open(path)
}

/// Returns the address in the first line that has this message.
pub fn address_of(message: &str, log: &str) -> Option<String> {
    let lines = log.lines().filter(|line| line.contains(message));
    let line = lines.flat_map(serde_json::from_str::<Value>).find(|line| line["msg"] == message)?;
    Some(line["address"].as_str()?.to_owned())
}

/// Returns the last lines of a log, each indented on a new line. An empty log has none.
pub fn tail(path: &Path) -> String {
    let mut log = Vec::new();
    let _ = File::open(path).and_then(|mut file| {
        file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(LOG_BYTES)))?;
        file.take(LOG_BYTES).read_to_end(&mut log)
    });
    let log = String::from_utf8_lossy(&log);
    let lines: Vec<_> = log.lines().filter(|line| !line.trim().is_empty()).collect();
    // Go prints the reason for a panic before a long trace.
    let panic = lines.iter().position(|line| line.starts_with("panic: "));
    let first = panic.unwrap_or_else(|| lines.len().saturating_sub(LOG_LINES));
    let lines = lines[first..].iter().take(LOG_LINES);
    lines.map(|line| format!("\n  {}", printable(line))).collect()
}

/// Escapes control characters, so that a text cannot steer the terminal. Shortens a long text.
pub fn printable(text: &str) -> String {
    let mut printable = String::new();
    for (count, char) in text.chars().enumerate() {
        match char {
            _ if count == QUOTED_CHARS_MAX => return printable + "...",
            '"' | '\'' | '\\' => printable.push(char),
            _ => printable.extend(char.escape_debug()),
        }
    }
    printable
}

/// Returns a path for a message.
pub fn quoted(path: &Path) -> String {
    printable(&path.to_string_lossy())
}
