//! Drives the program by its requests. The tests of `raftwire-perf` run the whole benchmark.

use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;
use std::time::Duration;

use raftwire_embedded::{Applied, Await, Commands, Connect, Kind, Load, Network, Start};
use raftwire_testkit::process;
use serde_json::{Value, json};

#[test]
fn a_skipped_value_shows_with_each_library() {
    let none = Network::None;
    let shapes =
        [false, true].map(|it| Commands { value_bytes: 1, has_vector: it, are_packed: it });
    let kinds = shapes.map(|it| [Kind::Openraft(none, it), Kind::Openraft09(none, it)]);
    for kind in kinds.into_iter().flatten().chain([Kind::RaftRs(none)]) {
        let mut command = process::command(env!("CARGO_BIN_EXE_raftwire-embedded"));
        command.env("RAFTWIRE_PLANTED_SKIP", "3").stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut answers = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut ask = |op: &str, mut request: Value| {
            request["op"] = op.into();
            writeln!(child.stdin.as_ref().unwrap(), "{request}").unwrap();
            let answer: Value = answers.next().unwrap().unwrap().parse().unwrap();
            assert!(answer["error"].is_null(), "{request}: {answer}");
            answer
        };
        let start = |id| json!(Start { id, kind, advertised: None });
        let urls = [1, 2, 3].map(|id| ask("start", start(id))["url"].to_string());
        for id in [3, 2, 1] {
            ask("connect", json!(Connect { id, urls: urls.to_vec() }));
        }
        let done = ask("run", json!(Load { window: 4, bytes: 1, time: Duration::ZERO }));
        let mut applied = |id, index| -> Applied {
            serde_json::from_value(ask("applied", json!(Await { id, index }))).unwrap()
        };
        let leader = applied(1, 0);
        assert_eq!(done["operations"], leader.count, "{kind:?}");
        assert_eq!(applied(2, leader.index), leader, "{kind:?}");
        assert_eq!(applied(3, leader.index).count, leader.count - 1, "{kind:?}");
        assert!(child.wait().unwrap().success());
    }
}
