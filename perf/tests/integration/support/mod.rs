//! Runs the command `raftwire`, and reads the golden sessions.

pub(crate) mod tap;

use raftwire_testkit::process;
use serde_json::{Value, json};
use std::io::Write;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

/// Each dialect's name on the command line, and the vectors that etcd wrote in it.
pub(crate) const DIALECTS: [(&str, &str); 3] = [
    ("3.4", include_str!("../../../../testdata/vectors/golden-vectors.json")),
    ("3.6", include_str!("../../../../testdata/vectors/golden-vectors-3.6.json")),
    ("3.7", include_str!("../../../../testdata/vectors/golden-vectors-3.7.json")),
];

/// A stream that etcd wrote.
pub(crate) struct Session {
    pub(crate) dialect: &'static str,
    pub(crate) name: String,
    pub(crate) stream: String,
    local: String,
    remote: String,
    pub(crate) frames: Vec<Frame>,
}

pub(crate) struct Frame {
    pub(crate) bytes: Vec<u8>,
    pub(crate) kind: String,
    /// The frame as in the file.
    pub(crate) value: Value,
    /// The decoded message, as `inspect` prints it.
    pub(crate) decoded: Value,
}

impl Session {
    pub(crate) fn bytes(&self) -> Vec<u8> {
        self.frames.iter().flat_map(|frame| frame.bytes.clone()).collect()
    }

    /// Returns the options that describe the stream to `inspect`.
    pub(crate) fn options(&self) -> [&str; 6] {
        ["--stream", &self.stream, "--local", &self.local, "--remote", &self.remote]
    }
}

/// Returns the sessions of all dialects.
pub(crate) fn sessions() -> impl Iterator<Item = Session> {
    DIALECTS.into_iter().flat_map(|(dialect, vectors)| {
        let sessions: Vec<Value> = serde_json::from_str(vectors).unwrap();
        sessions.into_iter().map(move |value| session(dialect, &value))
    })
}

/// Returns the session with that name in etcd 3.4's vectors.
pub(crate) fn session_named(name: &str) -> Session {
    sessions().find(|session| session.dialect == "3.4" && session.name == name).unwrap()
}

fn session(dialect: &'static str, value: &Value) -> Session {
    let text = |key: &str| value[key].as_str().unwrap().to_owned();
    Session {
        dialect,
        name: text("name"),
        stream: text("stream"),
        local: value["local"].to_string(),
        remote: value["remote"].to_string(),
        frames: value["frames"].as_array().unwrap().iter().map(frame).collect(),
    }
}

fn frame(value: &Value) -> Frame {
    let mut decoded = value.get("decoded").unwrap_or_else(|| &value["message"]).clone();
    if decoded["snapshot"].is_null() {
        decoded["snapshot"] = empty_snapshot();
    }
    quote_large_integers(&mut decoded);
    Frame {
        bytes: const_hex::decode(value["hex"].as_str().unwrap()).unwrap(),
        kind: value["kind"].as_str().unwrap().to_owned(),
        value: value.clone(),
        decoded,
    }
}

/// Writes the integers from 2^53 on as `inspect` does. The vectors and the released samples have numbers.
pub(crate) fn quote_large_integers(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(quote_large_integers),
        Value::Object(keys) => keys.values_mut().for_each(quote_large_integers),
        _ if let Some(large @ 0x20_0000_0000_0000..) = value.as_u64() => {
            *value = format!("{large:#x}").into();
        }
        _ => {}
    }
}

pub(crate) fn empty_snapshot() -> Value {
    json!({"data": null, "metadata": {"conf_state": {"voters": [], "learners": [],
        "voters_outgoing": [], "learners_next": [], "auto_leave": false}, "index": 0, "term": 0}})
}

pub(crate) fn command() -> Command {
    let program = Path::new(env!("CARGO_BIN_EXE_raftwire"));
    let mut command = process::command(program);
    // `cargo test --workspace` builds this program too. Without the variable, a test might start cargo.
    command.env("RAFTWIRE_EMBEDDED", program.with_file_name("raftwire-embedded"));
    command
}

/// Starts a command with piped stdin, stdout and stderr.
pub(crate) fn spawn(command: &mut Command) -> Child {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

pub(crate) fn kill(signal: &str, process: impl ToString) {
    assert!(Command::new("kill").args([signal, &process.to_string()]).status().unwrap().success());
}

/// Runs the command with `input` on its stdin.
pub(crate) fn run<'a>(args: impl IntoIterator<Item = &'a str>, input: &[u8]) -> Output {
    let mut child = spawn(command().args(args));
    let mut stdin = child.stdin.take().unwrap();
    std::thread::scope(|scope| {
        // Writing fails if the command refuses its input early.
        scope.spawn(move || stdin.write_all(input));
        child.wait_with_output().unwrap()
    })
}

/// Runs `inspect` with JSON output and these options.
pub(crate) fn inspect<'a>(options: impl IntoIterator<Item = &'a str>, input: &[u8]) -> Output {
    run(["inspect", "--format", "json"].into_iter().chain(options), input)
}

/// Returns the output. The command must have succeeded without errors.
#[track_caller]
pub(crate) fn clean_text(output: &Output) -> String {
    assert_eq!((output.status.code(), stderr(output)), (Some(0), String::new()));
    stdout(output)
}

/// Returns the printed frames. The command must have succeeded without errors.
#[track_caller]
pub(crate) fn clean(output: &Output) -> Vec<Value> {
    json_lines(&clean_text(output))
}

/// Returns the printed frames.
pub(crate) fn frames(output: &Output) -> Vec<Value> {
    json_lines(&stdout(output))
}

pub(crate) fn json_lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

pub(crate) fn stdout(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
}

pub(crate) fn stderr(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).unwrap()
}

/// Checks the exit code, and that the standard error contains `said`.
#[track_caller]
pub(crate) fn assert_exit(output: &Output, code: i32, said: &str) {
    let error = stderr(output);
    assert!(error.contains(said), "expected {said:?}: {error}");
    assert_eq!(output.status.code(), Some(code), "{error}");
}
