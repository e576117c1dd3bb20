//! Drives the program by its requests. The tests of `raftwire-perf` run the whole benchmark.

use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use raftwire_embedded::{Applied, Await, Commands, Connect, Kind, Load, Network, Setup, Start};
use raftwire_testkit::process;
use serde_json::{Value, json};

const PROGRAM: &str = env!("CARGO_BIN_EXE_raftwire-embedded");

struct Program(Child, Lines<BufReader<ChildStdout>>);

impl Program {
    fn start(command: &mut Command) -> Self {
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = child.expect("the program starts");
        let answers = BufReader::new(child.stdout.take().expect("a pipe")).lines();
        Self(child, answers)
    }

    fn ask(&mut self, op: &str, mut request: Value) -> Value {
        request["op"] = op.into();
        writeln!(self.0.stdin.as_ref().expect("a pipe"), "{request}").expect("the program runs");
        let line = self.1.next().and_then(Result::ok).expect("an answer");
        let answer: Value = line.parse().expect("JSON");
        assert!(answer["error"].is_null(), "{request}: {answer}");
        answer
    }

    fn end(mut self) {
        assert!(self.0.wait().is_ok_and(|status| status.success()));
    }
}

/// Returns the instructions of three nodes for one commit of 256 writers.
fn instructions(kind: Kind) -> f64 {
    let folder = tempfile::tempdir().expect("a folder");
    let file = |id: u64| folder.path().join(id.to_string());
    let mut nodes = [1, 2, 3].map(|id| {
        let out = format!("--callgrind-out-file={}", file(id).display());
        let arguments = ["-q", "--tool=callgrind", "--fair-sched=yes", &out, PROGRAM];
        (id, Program::start(process::command("valgrind").args(arguments)))
    });
    let urls = nodes.each_mut().map(|(id, node)| {
        let started = node.ask(
            "start",
            json!(Start { id: *id, kind, advertised: None, setup: Setup::default() }),
        );
        started["url"].as_str().expect("a URL").to_owned()
    });
    for (id, node) in nodes.iter_mut().rev() {
        node.ask("connect", json!(Connect { id: *id, urls: urls.to_vec() }));
    }
    // The count includes the start of the nodes, so the run must be long.
    let (load, mut commits) =
        (Load { window: 256, bytes: 256, time: Duration::from_secs(1), pause: None }, 0.0);
    while commits < 100_000.0 {
        commits += nodes[0].1.ask("run", json!(load))["operations"].as_f64().expect("a count");
    }
    let counts = nodes.map(|(id, node)| {
        node.end();
        let profile = std::fs::read_to_string(file(id)).expect("callgrind's file");
        let summary =
            profile.lines().find_map(|it| it.strip_prefix("summary: ")?.parse::<f64>().ok());
        summary.expect("a summary")
    });
    counts.iter().sum::<f64>() / commits
}

/// The sizes of the batches depend on timing. So each limit is about a tenth above the usual ratio.
#[test]
#[ignore = "it needs valgrind and optimisation"]
fn the_instructions_of_a_commit_stay_near_those_of_a_plain_socket() {
    let single = Commands {
        value_bytes: 256,
        has_vector: false,
        are_packed: false,
        are_forwarded: false,
        is_service: false,
    };
    let packed = Commands { are_packed: true, ..single };
    let [plain, plain_09] = [Kind::Openraft, Kind::Openraft09]
        .map(|kind| instructions(kind(Network::PlainSocket, single)));
    let rows = [
        ("0.10", Kind::Openraft(Network::Raftwire, single), plain, 1.1),
        ("0.10, packed", Kind::Openraft(Network::Raftwire, packed), plain, 0.6),
        ("0.9, Serde", Kind::Openraft09(Network::Raftwire, single), plain_09, 1.56),
        ("0.9, Postcard", Kind::Openraft09(Network::Postcard, single), plain_09, 1.38),
        ("0.9, Postcard, packed", Kind::Openraft09(Network::Postcard, packed), plain_09, 0.78),
    ];
    let are_within = rows.map(|(name, kind, plain, ratio_max)| {
        let ours = instructions(kind);
        println!("{name}: {ours:.0} / {plain:.0} = {:.2}, at most {ratio_max}", ours / plain);
        ours / plain <= ratio_max
    });
    assert_eq!(are_within, [true; 5]);
}

#[test]
fn a_skipped_value_shows_with_each_library() {
    let none = Network::None;
    let shapes = [false, true].map(|it| Commands {
        value_bytes: 1,
        has_vector: it,
        are_packed: it,
        are_forwarded: false,
        is_service: false,
    });
    let kinds = shapes.map(|it| [Kind::Openraft(none, it), Kind::Openraft09(none, it)]);
    for kind in kinds.into_iter().flatten().chain([Kind::RaftRs(none)]) {
        let mut program =
            Program::start(process::command(PROGRAM).env("RAFTWIRE_PLANTED_SKIP", "3"));
        let mut ask = |op, request| program.ask(op, request);
        let start = |id| json!(Start { id, kind, advertised: None, setup: Setup::default() });
        let urls = [1, 2, 3].map(|id| ask("start", start(id))["url"].to_string());
        for id in [3, 2, 1] {
            ask("connect", json!(Connect { id, urls: urls.to_vec() }));
        }
        let done =
            ask("run", json!(Load { window: 4, bytes: 1, time: Duration::ZERO, pause: None }));
        let mut applied = |id, index| -> Applied {
            serde_json::from_value(ask("applied", json!(Await { id, index }))).unwrap()
        };
        let leader = applied(1, 0);
        assert_eq!(done["operations"], leader.count, "{kind:?}");
        assert_eq!(applied(2, leader.index), leader, "{kind:?}");
        assert_eq!(applied(3, leader.index).count, leader.count - 1, "{kind:?}");
        program.end();
    }
}
