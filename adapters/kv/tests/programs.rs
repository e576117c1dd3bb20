//! Runs both programs as a user does.

use raftwire_testkit::process::{self, Killed};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{ChildStdout, Stdio};
use std::time::{Duration, Instant};

const KV: &str = env!(concat!("CARGO_BIN_EXE_", env!("CARGO_PKG_NAME")));
const GUIDE: &str = env!(concat!("CARGO_BIN_EXE_", env!("CARGO_PKG_NAME"), "-guide"));

#[test]
fn the_demonstration_passes() {
    let output = process::command(KV).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success() && text.contains("get shape: round"), "{text}");
}

#[test]
fn bad_arguments_say_what_is_wrong() {
    let empty = tempfile::tempdir().unwrap();
    for (arguments, expected) in [
        ("node 1", "write ID=HOST:PORT"),
        ("node 1=127.0.0.1", "write ID=HOST:PORT"),
        ("node one=127.0.0.1:0", "write ID=HOST:PORT"),
        ("ask 1=127.0.0.1:0 join 2=ftp://127.0.0.1:1", "write ID=HOST:PORT"),
        ("node 1=127.0.0.1:0 --snapshot-every 0", "--snapshot-every"),
        ("node 1=127.0.0.1:0", ".pem"),
        ("ask 1=127.0.0.1:0 put color", "<VALUE>"),
    ] {
        let output = process::command(KV).args(arguments.split(' ')).current_dir(&empty).output();
        let output = output.unwrap();
        let text = String::from_utf8(output.stderr).unwrap();
        assert!(!output.status.success() && text.contains(expected), "{arguments}: {text}");
    }
}

#[test]
#[ignore = "needs openssl. The step test of .ci/run runs it"]
fn the_guide_leads_to_a_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let mut blocks = include_str!("../README.md").split("```sh");
    let block = blocks.find(|block| block.starts_with("\nopenssl")).unwrap();
    let commands = block.split_once("```").unwrap().0;
    let output = process::command("sh").args(["-ec", commands]).current_dir(&dir).output().unwrap();
    assert!(output.status.success(), "{output:?}");

    let mut nodes = ["1", "2", "3"].map(|id| Node::start(dir.path(), id));
    let [_, two, three] = nodes.each_mut().map(|node| node.read_line().replace("https://", ""));
    assert_eq!(nodes[0].ask(&format!("init {two} {three}")), "None");
    nodes[1].ask("put color blue");
    assert_eq!(nodes[2].ask("get color"), r#"Some("blue")"#);
}

/// The second start finds the JSON of the sample and the newer format in one file.
#[test]
fn the_file_of_the_first_version_keeps_opening() {
    let dir = tempfile::tempdir().unwrap();
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../testdata/released/582a4ece");
    let sample = samples.join(concat!(env!("CARGO_PKG_NAME"), ".redb"));
    fs::copy(sample, dir.path().join("node-1.redb")).unwrap();
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    fs::write(dir.path().join("ca.pem"), own.cert.pem()).unwrap();
    fs::write(dir.path().join("node.pem"), own.cert.pem()).unwrap();
    fs::write(dir.path().join("node.key"), own.signing_key.serialize_pem()).unwrap();

    for (before, after) in [("blue", "green"), ("green", "white")] {
        let mut node = Node::start(dir.path(), "1");
        node.read_line();
        for (key, value) in [("color", before), ("shape", "round"), ("last", "yes")] {
            assert_eq!(node.ask(&format!("get {key}")), format!("Some({value:?})"));
        }
        assert_eq!(node.ask("get size"), "None");
        node.ask(&format!("put color {after}"));
    }
}

struct Node(Killed, BufReader<ChildStdout>);

impl Node {
    fn start(dir: &Path, id: &str) -> Self {
        let mut command = process::command(GUIDE);
        command.args([id, "127.0.0.1:0"]).current_dir(dir);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let answers = BufReader::new(child.stdout.take().unwrap());
        Self(Killed(child), answers)
    }

    fn read_line(&mut self) -> String {
        let mut line = String::new();
        assert_ne!(self.1.read_line(&mut line).unwrap(), 0, "the node has ended");
        line.trim().to_owned()
    }

    /// Repeats the request while it fails, as it may during an election.
    fn ask(&mut self, request: &str) -> String {
        let deadline = Instant::now() + Duration::from_secs(120);
        loop {
            writeln!(self.0.0.stdin.as_ref().unwrap(), "{request}").unwrap();
            let answer = self.read_line();
            if answer == "None" || answer.starts_with("Some") {
                return answer;
            }
            assert!(Instant::now() < deadline, "{request}: {answer}");
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}
