//! Prints rows to standard output, as text or as JSON lines.

use serde::Serialize;
use std::io::{self, Write};

/// How frames and records are printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(clippy::exhaustive_enums, reason = "a release has it like this")]
pub enum Format {
    /// A table to read.
    #[default]
    Table,
    /// One JSON object per line, which `craft` can read.
    Json,
}

/// Something that can be printed as text and as a JSON object.
pub(super) trait Row: Serialize {
    /// The heads of the columns. A line that is not part of a table has none.
    const HEADER: &'static str = "";

    /// Writes the text. `preview` limits the bytes that are shown of each payload.
    fn write_text(&self, out: &mut impl Write, preview: usize) -> io::Result<()>;
}

/// Prints rows in one format.
#[derive(Debug)]
pub(super) struct Printer<W> {
    out: W,
    format: Format,
    preview: usize,
    /// Whether the header still has to be printed.
    needs_header: bool,
}

impl<W: Write> Printer<W> {
    /// Pass `header` if a person reads the output. A program expects rows only.
    pub(super) fn new(out: W, format: Format, preview: usize, header: bool) -> Self {
        Self { out, format, preview, needs_header: header }
    }

    pub(super) fn print<R: Row>(&mut self, row: &R) -> io::Result<()> {
        match self.format {
            Format::Table => {
                // Print the header together with the first row. There may be no rows.
                if !R::HEADER.is_empty() && std::mem::take(&mut self.needs_header) {
                    writeln!(self.out, "{}", R::HEADER)?;
                }
                row.write_text(&mut self.out, self.preview)
            }
            Format::Json => {
                serde_json::to_writer(&mut self.out, row)?;
                self.out.write_all(b"\n")
            }
        }
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
