//! The processes that are measured, and the protocol that drives them.
//!
//! Each request is one line of JSON on standard input with the key `op`. Each answer is one line on
//! standard output: the result, `{}`, or `{"error":"reason"}`. The request `stop` ends the process.
//! etcd's programs speak the same protocol (`perf/peers/go`).

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::ops::{Add, Div, Sub};
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

pub(crate) use raftwire_embedded::Url;
use raftwire_launcher::process;
use raftwire_launcher::usage::memory_bytes;
use rustix::time::{ClockId, clock_gettime};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::error::BenchError;
use super::report::About;
use super::report::row::ETCD;
use crate::allocator;
use crate::member::{Kind, Program};

/// A program that is measured.
#[derive(Clone, Debug)]
pub(crate) struct Contender {
    pub(crate) about: About,
    pub(crate) program: PathBuf,
    pub(crate) arguments: Vec<&'static str>,
}

impl Contender {
    /// Returns a hidden subcommand of this program.
    pub(crate) fn built_in(
        name: &str,
        settings: &str,
        command: &'static str,
    ) -> Result<Self, BenchError> {
        let program =
            std::env::current_exe().map_err(|source| BenchError::io("this program", source))?;
        let about = About::new(name, env!("CARGO_PKG_VERSION"), settings);
        Ok(Self { about, program, arguments: vec![command] })
    }

    /// Returns the program of a contender that takes etcd's flags.
    pub(crate) fn as_member(&self) -> Program {
        let label = self.about.contender.clone();
        let kind = if label.starts_with(ETCD) { Kind::Etcd } else { Kind::Raftwire };
        Program {
            kind,
            label,
            path: self.program.clone(),
            subcommand: self.arguments.first().copied(),
        }
    }
}

/// A process that does not stop within this time is killed.
const STOP_TIME_MAX: Duration = Duration::from_secs(2);

/// An error message quotes at most this much of an answer.
const QUOTED_CHARS_MAX: usize = 200;

#[derive(Debug)]
pub(crate) struct Process {
    process: process::Process,
    answers: Receiver<String>,
}

#[derive(Serialize)]
struct Line<'a, T> {
    op: &'a str,
    #[serde(flatten)]
    body: T,
}

#[derive(Serialize, Deserialize)]
struct Failure {
    error: String,
}

/// The body of a request or an answer that has nothing to say.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Nothing {}

/// The cluster id in the `start` request. Any id works, but all processes must use the same one.
pub(crate) const CLUSTER: &str = "cdf818194e3a8c32";

impl Process {
    /// Starts a contender, with its standard error in `log`.
    pub(crate) fn start(contender: &Contender, log: Option<&Path>) -> Result<Self, String> {
        let program = contender.program.display();
        let mut command = process::command(&contender.program);
        command.args(&contender.arguments).stdin(Stdio::piped()).stdout(Stdio::piped());
        if let Some(log) = log {
            command
                .stderr(File::create(log).map_err(|error| format!("{}: {error}", log.display()))?);
        }
        let process = process::Process::start(&mut command);
        let mut process = process.map_err(|error| format!("{program}: {error}"))?;
        let output = process.child.stdout.take().ok_or("its output is not connected")?;
        // A pipe has no timeout, so a thread reads the answers.
        let (lines, answers) = mpsc::channel();
        thread::spawn(move || {
            let mut read = BufReader::new(output).lines().map_while(Result::ok);
            read.try_for_each(|line| lines.send(line))
        });
        Ok(Self { process, answers })
    }

    pub(crate) fn id(&self) -> u32 {
        self.process.id()
    }

    pub(crate) fn send(&mut self, op: &str, body: impl Serialize) -> Result<(), String> {
        let line = serde_json::to_string(&Line { op, body }).map_err(|error| error.to_string())?;
        let requests = self.process.child.stdin.as_mut().ok_or("it is ending")?;
        writeln!(requests, "{line}").map_err(|error| format!("its input: {error}"))
    }

    pub(crate) fn receive<T: DeserializeOwned>(&self, time_max: Duration) -> Result<T, String> {
        let line = self.answers.recv_timeout(time_max).map_err(|error| match error {
            RecvTimeoutError::Timeout => format!("no answer in {time_max:?}"),
            RecvTimeoutError::Disconnected => "it ended without an answer".to_owned(),
        })?;
        if let Ok(Failure { error }) = serde_json::from_str(&line) {
            return Err(error);
        }
        serde_json::from_str(&line).map_err(|error| {
            let quoted: String = line.chars().take(QUOTED_CHARS_MAX).collect();
            format!("invalid answer: {error}: {quoted}")
        })
    }

    pub(crate) fn ask<T: DeserializeOwned>(
        &mut self,
        op: &str,
        body: impl Serialize,
        time_max: Duration,
    ) -> Result<T, String> {
        self.send(op, body)?;
        self.receive(time_max)
    }

    /// Resets the peak of the process' memory. Does nothing if the kernel refuses.
    pub(crate) fn reset_peak_memory(&self) {
        let _ = std::fs::write(format!("/proc/{}/clear_refs", self.id()), "5");
    }

    /// Returns the most memory that the process has held, or 0 if the kernel does not tell.
    pub(crate) fn peak_memory_bytes(&self) -> u64 {
        memory_bytes(self.id(), "VmHWM").unwrap_or(0)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.ask::<Nothing>("stop", Nothing {}, STOP_TIME_MAX);
        // The end of its input stops a process that does not know this request.
        self.process.child.stdin = None;
        let asked = Instant::now();
        while self.process.status().is_none() && asked.elapsed() < STOP_TIME_MAX {
            thread::sleep(Duration::from_millis(1));
        }
    }
}

/// The processor time and the allocations of all threads of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Consumed {
    pub(crate) cpu_us: f64,
    pub(crate) allocations: f64,
    pub(crate) allocated_bytes: f64,
}

impl Consumed {
    /// Returns what this process has consumed since it began, without allocating.
    pub(crate) fn now() -> Self {
        let cpu = clock_gettime(ClockId::ProcessCPUTime);
        let allocations = allocator::total();
        Self {
            cpu_us: cpu.tv_sec as f64 * 1e6 + cpu.tv_nsec as f64 / 1e3,
            allocations: allocations.count as f64,
            allocated_bytes: allocations.bytes as f64,
        }
    }

    fn zip(self, other: Self, with: impl Fn(f64, f64) -> f64) -> Self {
        Self {
            cpu_us: with(self.cpu_us, other.cpu_us),
            allocations: with(self.allocations, other.allocations),
            allocated_bytes: with(self.allocated_bytes, other.allocated_bytes),
        }
    }
}

impl Add for Consumed {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        self.zip(other, |a, b| a + b)
    }
}

impl Sub for Consumed {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        self.zip(other, |a, b| a - b)
    }
}

impl Div<u64> for Consumed {
    type Output = Self;

    fn div(self, operations: u64) -> Self {
        self.zip(self, |a, _| a / operations as f64)
    }
}

/// A request as the measured process sees it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request<'a> {
    pub(crate) op: &'a str,
    line: &'a str,
    /// What the process had consumed when the request arrived.
    pub(crate) consumed: Consumed,
}

impl<'a> Request<'a> {
    /// Reads the body of the request. Allocates nothing if `T` borrows.
    pub(crate) fn body<T: Deserialize<'a>>(&self) -> Result<T, String> {
        serde_json::from_str(self.line).map_err(|error| error.to_string())
    }

    pub(crate) fn unknown(&self) -> Result<(), String> {
        Err(format!("unknown request {}", self.op))
    }
}

/// Writes an answer.
pub(crate) fn write(reply: &mut Vec<u8>, answer: impl Serialize) -> Result<(), String> {
    serde_json::to_writer(reply, &answer).map_err(|error| error.to_string())
}

/// Answers requests from standard input until `stop`, or until the input ends.
///
/// `answer` writes its result into the buffer. An empty buffer becomes `{}`.
pub(crate) fn serve(
    mut answer: impl FnMut(Request<'_>, &mut Vec<u8>) -> Result<(), String>,
) -> ExitCode {
    allocator::resume();
    let (mut input, mut output) = (io::stdin().lock(), io::stdout().lock());
    // Both buffers reach their final size before anything is measured.
    let (mut line, mut reply) = (String::new(), Vec::new());
    loop {
        line.clear();
        if !matches!(input.read_line(&mut line), Ok(1..)) {
            return ExitCode::SUCCESS;
        }
        let stops = reply_to(&line, &mut answer, &mut reply);
        reply.push(b'\n');
        if output.write_all(&reply).and_then(|()| output.flush()).is_err() || stops {
            return ExitCode::SUCCESS;
        }
    }
}

/// Replaces `reply` with the answer to `line`. Returns true after the request `stop`.
pub(crate) fn reply_to(
    line: &str,
    answer: &mut impl FnMut(Request<'_>, &mut Vec<u8>) -> Result<(), String>,
    reply: &mut Vec<u8>,
) -> bool {
    #[derive(Deserialize)]
    struct Op<'a> {
        op: &'a str,
    }
    let consumed = Consumed::now();
    reply.clear();
    let parsed = serde_json::from_str::<Op<'_>>(line).map_err(|error| error.to_string());
    let stops = parsed.as_ref().is_ok_and(|parsed| parsed.op == "stop");
    let answered = parsed.and_then(|Op { op }| answer(Request { op, line, consumed }, reply));
    if let Err(error) = answered {
        reply.clear();
        let _ = write(reply, Failure { error });
    } else if reply.is_empty() {
        reply.extend_from_slice(b"{}");
    }
    stops
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_errors_and_nothing() {
        let mut answer = |request: Request<'_>, reply: &mut Vec<u8>| match request.op {
            "double" => write(reply, request.body::<Consumed>()?.cpu_us * 2.0),
            "stop" => Ok(()),
            _ => request.unknown(),
        };
        let mut reply = Vec::new();
        for (line, expected, stops) in [
            (r#"{"op":"double","cpu_us":2,"allocations":0,"allocated_bytes":0}"#, "4.0", false),
            (r#"{"op":"dance"}"#, r#"{"error":"unknown request dance"}"#, false),
            (r#"{"op":"stop"}"#, "{}", true),
        ] {
            assert_eq!(reply_to(line, &mut answer, &mut reply), stops);
            assert_eq!(String::from_utf8_lossy(&reply), expected);
        }
        assert!(!reply_to("x", &mut answer, &mut reply));
        assert!(reply.starts_with(br#"{"error":"#));
    }

    #[test]
    fn asks_a_process_and_ends_it() {
        let contender = Contender {
            about: About::new("cat", "", ""),
            program: "cat".into(),
            arguments: Vec::new(),
        };
        let mut cat = Process::start(&contender, None).unwrap();
        let consumed = Consumed { cpu_us: 1.5, ..Consumed::default() };
        assert_eq!(cat.ask("x", consumed, STOP_TIME_MAX), Ok(consumed));
        let error = cat.ask::<Nothing>("x", Failure { error: "no".to_owned() }, STOP_TIME_MAX);
        assert_eq!(error.map(drop), Err("no".to_owned()));
        assert!(cat.peak_memory_bytes() > 0);
    }

    #[test]
    fn processor_time_goes_on() {
        let before = Consumed::now();
        while Consumed::now().cpu_us <= before.cpu_us {
            std::hint::spin_loop();
        }
    }
}
