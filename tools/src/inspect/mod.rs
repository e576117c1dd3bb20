//! `raftwire inspect`: prints a captured stream or a member's log, as text or as JSON lines.
//!
//! `inspect` reads the input in pieces and holds only the current frame in memory.
//!
//! | file | content |
//! |---|---|
//! | `recording.rs` | finds the streams that `tap` recorded, and their members |
//! | `foreign.rs` | recognizes files that are not streams |
//! | `unframe.rs` | removes the HTTP framing around a stream |
//! | `decode.rs` | decodes the frames of either stream |
//! | `exact.rs` | compares frames with those that `craft` would write |
//! | `log.rs` | finds and prints the logs of members |
//! | `printer.rs` | prints rows as text or JSON |
//! | `frame_row.rs`, `record_row.rs`, `entry_data.rs` | the rows of streams and logs |

mod decode;
mod entry_data;
mod exact;
mod foreign;
mod frame_row;
mod log;
mod printer;
mod record_row;
mod recording;
#[cfg(test)]
mod tests;
mod unframe;

use crate::frame::Stream;
use crate::input;
use crate::json::{Written, as_read_back};
use crate::tap::INDEX;
use decode::{Filled, FrameDecoder};
use exact::Comparison;
use foreign::{EXPECTED, Foreign};
use frame_row::{FrameRow, State};
pub use printer::Format;
use printer::Printer;
use raftwire::MemberId;
use raftwire::buf::PoolConfig;
use raftwire::codec::{CodecConfig, Frame, Mode};
use raftwire::error::{DecodeError, DecodeErrorKind, Fault};
use raftwire::raftpb::{Dialect, Message};
use raftwire::transport::CompressionError;
use raftwire::transport::internal::Decompressor;
use raftwire_storage::wal::{Tail, WalError};
use recording::{Recording, StreamRequest};
use std::io::{self, BufWriter, IsTerminal, Read, StdoutLock, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use unframe::{UnframeError, Unframer};

/// The input and the output format.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// How frames and records are printed. The default is a table.
    pub format: Format,
    /// How many bytes of each entry's data a table shows.
    ///
    /// The default is 0. A table then shows no data for a stream, and 64 bytes for a log.
    pub preview: usize,
    /// The captured stream. By default it is taken from the recorded request, or else from its first bytes.
    pub stream: Option<Stream>,
    /// The member that received the stream. By default it is taken from the recorded request.
    pub local: Option<MemberId>,
    /// The member that sent the stream. By default it is taken from the recorded request.
    pub remote: Option<MemberId>,
    /// Marks frames that `craft` would encode differently in this dialect. None by default.
    pub dialect: Option<Dialect>,
    /// Reads [`Dialect::RaftRs`]. Fields that only raft-rs has are not printed. Off by default.
    pub raft_rs: bool,
    /// Rejects frames that a correct member never sends. Off by default.
    pub strict: bool,
}

/// Prints a captured stream, or all streams in a directory that `tap` wrote. `-` is standard input.
///
/// Exit codes: 0 for a valid stream, 1 for a malformed or truncated one, 2 for a usage or I/O error.
pub fn run(path: &Path, options: &Options) -> ExitCode {
    if !path.is_dir() {
        return print_each(Ok(vec![path]), |path, out| {
            let request = StreamRequest::for_response(path);
            Inspector::new(request, None, options, printer(out, options)).inspect_file(path)
        });
    }
    print_each(recording::find_recordings(path), |recording, out| {
        let Recording { path, name, request } = recording;
        if options.format == Format::Table {
            writeln!(out, "{name}: {request}").map_err(Error::Write)?;
        }
        let printer = printer(out, options);
        let inspected =
            Inspector::new(Some(*request), Some(name), options, printer).inspect_file(path);
        inspected.or_else(|error| error.in_recording(name))
    })
}

/// Prints the log of a member, or of each member of a cluster.
///
/// `dir` is a directory with log segments, the data directory of a member, or the directory of a cluster. The
/// exit codes are those of [`run`].
pub fn run_wal(dir: &Path, options: &Options) -> ExitCode {
    let logs = log::find_logs(dir);
    let has_titles = logs.as_ref().is_ok_and(|logs| logs.len() > 1);
    let preview = if options.preview == 0 { log::PREVIEW_BYTES } else { options.preview };
    let options = Options { preview, ..*options };
    print_each(logs, |log, out| log::print_log(log, has_titles, printer(out, &options)))
}

type Stdout = BufWriter<StdoutLock<'static>>;

fn printer<'a>(out: &'a mut Stdout, options: &Options) -> Printer<&'a mut Stdout> {
    let header = out.get_ref().is_terminal();
    Printer::new(out, options.format, options.preview, header)
}

/// Prints one input after the other. After an error it continues with the next input.
fn print_each<T>(
    inputs: Result<Vec<T>, Error>,
    mut print: impl FnMut(&T, &mut Stdout) -> Result<(), Error>,
) -> ExitCode {
    let mut out = BufWriter::new(io::stdout().lock());
    let mut code = 0;
    let mut complain = |error: &Error| {
        // If standard error cannot be written, only the exit code reports the error.
        let _ = writeln!(io::stderr(), "raftwire inspect: {error}");
        code = error.exit_code().max(code);
    };
    match inputs {
        Ok(inputs) => {
            for input in &inputs {
                let printed = print(input, &mut out);
                // Print the valid frames before the error.
                let flushed = out.flush().map_err(Error::Write);
                match flushed.and(printed) {
                    Ok(()) => {}
                    // The program that reads the output has ended.
                    Err(Error::Write(error)) if error.kind() == io::ErrorKind::BrokenPipe => break,
                    Err(error @ Error::Write(_)) => {
                        complain(&error);
                        break;
                    }
                    Err(error) => complain(&error),
                }
            }
        }
        Err(error) => complain(&error),
    }
    ExitCode::from(code)
}

/// Decodes and prints one stream.
struct Inspector<'a, W> {
    options: &'a Options,
    /// The request that `tap` recorded in another file.
    request: Option<StreamRequest>,
    unframer: Unframer,
    /// Created when a compressed stream begins.
    decompressor: Option<Decompressor>,
    /// The first bytes of the stream.
    start: Vec<u8>,
    /// The positions in the file of the bytes in `start` that wait until the stream is known.
    held_offsets: Vec<u64>,
    /// The kind of stream, once it is known. Until then `decoder` has no bytes.
    stream: Option<Stream>,
    decoder: FrameDecoder,
    comparison: Option<Comparison>,
    printer: Printer<W>,
    stream_bytes: u64,
    /// The position of the current frame in the file.
    frame_file_offset: Option<u64>,
    /// The name of the recording, if there are several.
    recording: Option<&'a str>,
}

impl<'a, W: Write> Inspector<'a, W> {
    fn new(
        request: Option<StreamRequest>,
        recording: Option<&'a str>,
        options: &'a Options,
        printer: Printer<W>,
    ) -> Self {
        Self {
            options,
            request,
            unframer: Unframer::new(),
            decompressor: None,
            start: Vec::new(),
            held_offsets: Vec::new(),
            stream: None,
            decoder: FrameDecoder::new(
                Stream::default(),
                CodecConfig::default(),
                PoolConfig::default(),
            ),
            comparison: None,
            printer,
            stream_bytes: 0,
            frame_file_offset: None,
            recording,
        }
    }

    fn inspect_file(&mut self, path: &Path) -> Result<(), Error> {
        let failed = |error| Error::Read { path: path.to_owned(), error };
        self.inspect(input::open(path).map_err(failed)?, failed)?;
        if self.unframer.file_offset() == 0 && !input::is_stdin(path) {
            return Err(Error::Empty(path.to_owned()));
        }
        Ok(())
    }

    fn inspect(
        &mut self,
        mut source: impl Read,
        failed: impl Fn(io::Error) -> Error,
    ) -> Result<(), Error> {
        let start = foreign::read_start(&mut source).map_err(&failed)?;
        if let Some(foreign) = Foreign::recognize(&start) {
            return Err(Error::Foreign(foreign));
        }
        let read = self.read(start.as_slice().chain(source), failed);
        // A short stream may have ended before its kind was known.
        let printed = self.begin(Stream::default()).and(read).and_then(|()| self.finish());
        printed.map_err(|error| self.explain(error))
    }

    /// Adds what the user should do, if the error shows that the input is not the expected stream.
    fn explain(&self, error: Error) -> Error {
        match (error, Stream::recognize(&self.start)) {
            (error @ Error::Decode(_), _) if matches!(self.start[..], [3..=255, ..]) => {
                Error::NotAStream(Box::new(error))
            }
            (Error::Unframe(error), _) if self.start.is_empty() && error.is_syntax() => {
                Error::NotAStream(Box::new(error.into()))
            }
            (Error::Decode(error), Some(likely)) if self.stream != Some(likely) => {
                Error::OtherStream { error, likely }
            }
            (error, _) => error,
        }
    }

    fn read(
        &mut self,
        mut source: impl Read,
        failed: impl Fn(io::Error) -> Error,
    ) -> Result<(), Error> {
        let mut piece = vec![0; input::PIECE_BYTES];
        loop {
            let count = match source.read(&mut piece) {
                Ok(0) => return Ok(()),
                Ok(count) => count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(failed(error)),
            };
            let mut rest = &piece[..count];
            while !rest.is_empty() {
                let step = self.unframer.step(rest)?;
                let data_offset = self.unframer.file_offset() - step.data.len() as u64;
                if self.unframer.is_packed() {
                    self.decompress(step.data)?;
                } else {
                    self.accept(step.data, data_offset)?;
                }
                rest = &rest[step.taken..];
            }
            // The input may be a live capture, so do not hold back frames.
            self.printer.flush().map_err(Error::Write)?;
        }
    }

    /// Decodes the contents of sections. Their frames have no position in the file.
    fn decompress(&mut self, mut sections: &[u8]) -> Result<(), Error> {
        let mut decompressor = self.decompressor.take().unwrap_or_default();
        let end = self.unframer.file_offset();
        let invalid = |why| Error::Decompress { why, end };
        while let plain @ [_, ..] = decompressor.next(&mut sections, usize::MAX).map_err(invalid)? {
            self.accept(plain, 0)?;
        }
        self.decompressor = Some(decompressor);
        Ok(())
    }

    /// Takes bytes of the stream, which are at `file_offset`. Holds them back until the stream is known.
    fn accept(&mut self, data: &[u8], file_offset: u64) -> Result<(), Error> {
        let count = data.len().min(Stream::START_BYTES - self.start.len());
        let (first, rest) = data.split_at(count);
        self.start.extend_from_slice(first);
        if self.stream.is_some() || data.is_empty() {
            return self.decode(data, file_offset);
        }
        self.held_offsets.extend((file_offset..).take(count));
        let requested = self.request().map(|request| request.stream);
        match self.options.stream.or(requested).or_else(|| Stream::recognize(&self.start)) {
            Some(stream) => self.begin(stream)?,
            None => return Ok(()),
        }
        self.decode(rest, file_offset + count as u64)
    }

    fn request(&self) -> Option<StreamRequest> {
        self.request.or_else(|| self.unframer.request())
    }

    /// Creates the decoder, and passes it the bytes that were held back. Does nothing the second time.
    fn begin(&mut self, stream: Stream) -> Result<(), Error> {
        if self.stream.is_some() {
            return Ok(());
        }
        let (options, request) = (self.options, self.request());
        let local = options.local.or_else(|| request.map(|request| request.reader));
        let remote = options.remote.or_else(|| request.map(|request| request.writer));
        let mut config = CodecConfig::new(local.unwrap_or_default(), remote.unwrap_or_default());
        config.mode = if options.strict { Mode::Strict } else { Mode::AsEtcd };
        if options.raft_rs {
            config.dialect = Dialect::RaftRs;
            // `Message` lacks the fields that only raft-rs has.
            config.may_drop_fields = true;
        }
        self.stream = Some(stream);
        self.decoder = FrameDecoder::new(stream, config, PoolConfig::default());
        self.comparison = options.dialect.map(|dialect| Comparison::new(stream, dialect));
        let mut held = self.start.clone().into_iter().zip(std::mem::take(&mut self.held_offsets));
        held.try_for_each(|(byte, file_offset)| self.decode(&[byte], file_offset))
    }

    /// Decodes bytes of the stream, which are at `file_offset`, and prints the complete frames.
    fn decode(&mut self, data: &[u8], file_offset: u64) -> Result<(), Error> {
        if data.is_empty() {
            return Ok(());
        }
        let data_offset = self.stream_bytes;
        self.stream_bytes += data.len() as u64;
        self.frame_file_offset.get_or_insert(file_offset);
        if let Some(comparison) = &mut self.comparison {
            comparison.fill(data);
        }
        let mut rest = data;
        while !rest.is_empty() {
            if let Filled::Taken(count) = self.decoder.fill(rest)? {
                rest = &rest[count..];
            }
            while let Some(frame) = self.decoder.next()? {
                let end = frame.offset + frame.len;
                self.print(frame)?;
                // If there is no data after this frame, the next frame begins with the next data.
                let next = (end < self.stream_bytes).then(|| file_offset + (end - data_offset));
                self.frame_file_offset = next;
            }
        }
        Ok(())
    }

    fn print(&mut self, mut frame: Frame<Message>) -> Result<(), Error> {
        as_read_back(&mut frame.message);
        let exact = self.comparison.as_mut().map(|comparison| comparison.is_exact(&frame));
        let state = self.decoder.state();
        let row = FrameRow {
            offset: frame.offset,
            len: frame.len,
            kind: frame.kind,
            message: Written(&frame.message),
            state: state.map(|state| State { term: state.term, index: state.index }),
            file_offset: self
                .frame_file_offset
                .filter(|_| self.unframer.is_framed() && !self.unframer.is_packed()),
            exact,
            deviations: frame.deviations,
            recording: self.recording,
        };
        self.printer.print(&row).map_err(Error::Write)
    }

    fn finish(&mut self) -> Result<(), Error> {
        // A complete last frame may still wait for memory. It can wait once for each of its lists of entries.
        while self.decoder.fill(&[])? == Filled::Decode {
            while let Some(frame) = self.decoder.next()? {
                self.print(frame)?;
            }
        }
        let deviations = self.decoder.finish()?;
        if !deviations.is_empty() {
            return Err(Error::Truncated { offset: self.stream_bytes });
        }
        self.unframer.finish()?;
        if self
            .decompressor
            .as_ref()
            .is_some_and(|decompressor| !decompressor.is_between_sections())
        {
            let end = self.unframer.file_offset();
            return Err(Error::Decompress { why: CompressionError::Truncated, end });
        }
        Ok(())
    }
}

/// Why an input was not printed completely.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("cannot read {}: {error}", path.display())]
    Read { path: PathBuf, error: io::Error },
    #[error("cannot write: {0}")]
    Write(io::Error),
    #[error("{} is empty", .0.display())]
    Empty(PathBuf),
    #[error(transparent)]
    Unframe(#[from] UnframeError),
    #[error("invalid compressed stream: {why}, before byte {end} of the file")]
    Decompress { why: CompressionError, end: u64 },
    #[error("{}", decode_error(.0))]
    Decode(#[from] DecodeError),
    #[error("{error}; the stream begins like the other kind, so try --stream {}", likely.name())]
    OtherStream { error: DecodeError, likely: Stream },
    #[error("{0}")]
    Foreign(Foreign),
    #[error("{0}; {EXPECTED}. A capture must begin before the connection opens")]
    NotAStream(Box<Self>),
    /// etcd treats this as a normal end.
    #[error("stream ended inside a frame, between two fields, at byte {offset}")]
    Truncated { offset: u64 },
    #[error(
        "{} is a directory, but not one that `raftwire tap` wrote: it has no {INDEX}; \
         for a member's log, use --wal",
        .0.display()
    )]
    NoRecording(PathBuf),
    #[error("{} holds no stream; its {INDEX} says how each connection ended", .0.display())]
    NoStream(PathBuf),
    #[error("{name}: {error}")]
    Recording { name: String, error: Box<Self> },
    #[error(transparent)]
    Wal(#[from] WalError),
    #[error(
        "{} holds no log; name a member's data directory, or the directory of a cluster",
        .0.display()
    )]
    NoLog(PathBuf),
    /// The last record is incomplete.
    #[error("{} is torn at byte {}, which is normal after a crash", .0.path.display(), .0.offset)]
    Torn(Tail),
}

impl Error {
    /// Adds the name of the recording to the error. Returns `Ok` for an error that is normal in recordings.
    fn in_recording(self, name: &str) -> Result<(), Self> {
        match self {
            // `tap` was stopped while the stream was open, so the last chunk is missing.
            Self::Unframe(error) if error.is_truncated() => Ok(()),
            Self::Write(_) | Self::Read { .. } | Self::Empty(_) => Err(self),
            error => Err(Self::Recording { name: name.to_owned(), error: Box::new(error) }),
        }
    }

    fn exit_code(&self) -> u8 {
        match self {
            Self::Empty(_) => 0,
            Self::Recording { error, .. } => match **error {
                // The recording stopped inside a frame, or the member refused the stream.
                Self::Decode(DecodeError { kind: DecodeErrorKind::Truncated, .. })
                | Self::Truncated { .. } => 0,
                Self::Unframe(error) if error.is_refusal() => 0,
                ref error => error.exit_code(),
            },
            Self::Decode(error) if error.fault() == Fault::Local => 2,
            Self::Unframe(_)
            | Self::Decompress { .. }
            | Self::Decode(_)
            | Self::OtherStream { .. }
            | Self::Foreign(_)
            | Self::NotAStream(_)
            | Self::Truncated { .. }
            | Self::Torn(_) => 1,
            Self::Wal(WalError::Disk(_)) => 2,
            Self::Wal(_) => 1,
            Self::Read { .. }
            | Self::Write(_)
            | Self::NoRecording(_)
            | Self::NoStream(_)
            | Self::NoLog(_) => 2,
        }
    }
}

fn decode_error(error: &DecodeError) -> String {
    // raft-rs uses the number of this field for an integer.
    let is_integer =
        error.field == "Message.responses" && matches!(error.kind, DecodeErrorKind::WireType(_));
    if is_integer || error.kind == DecodeErrorKind::OtherDialect {
        return format!("{error}; if raft-rs nodes wrote the stream, add --raft-rs");
    }
    if !matches!(error.kind, DecodeErrorKind::Budget { .. }) {
        return error.to_string();
    }
    // The original text says how long the decoder waited for memory. Here it does not wait.
    let mib = PoolConfig::default().budget_bytes >> 20;
    let DecodeError { field, offset, .. } = error;
    format!("more than {mib} MiB of memory needed for {field} at byte {offset}")
}
