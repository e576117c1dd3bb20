//! Compares the code of the tutorial with the source, and runs the commands that it shows.

use raftwire_testkit::port::ReservedPort;
use raftwire_testkit::process::{self, Killed};
use std::collections::BTreeMap;
use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

const PAGE: &str = include_str!("../../../docs/tutorial.md");

/// A block of code names its raft after `rust`. A block without a name belongs to both programs.
#[test]
fn the_code_of_the_pages_is_that_of_the_programs() {
    let without_indents = |text: &str| Vec::from_iter(text.lines().map(str::trim)).join("\n");
    for (language, folder) in [("rust openraft", "src/openraft"), ("rust raft-rs", "src/raft_rs")] {
        let files = fs::read_dir(folder).unwrap().map(|it| it.unwrap().path());
        let files = files.chain(["src/lib.rs".into()]);
        let source = without_indents(&String::from_iter(files.flat_map(fs::read_to_string)));
        for block in [blocks(language), blocks("rust")].concat() {
            assert!(source.contains(&without_indents(block)), "{folder} lacks:\n{block}");
        }
    }
}

#[test]
fn the_commands_for_openraft_print_what_the_page_shows() {
    Shell::new(env!("CARGO_BIN_EXE_register-openraft")).follow();
}

#[test]
fn the_commands_for_raft_rs_print_what_the_page_shows() {
    Shell::new(env!("CARGO_BIN_EXE_register-raft-rs")).follow();
}

fn blocks(language: &str) -> Vec<&'static str> {
    let start = format!("```{language}\n");
    let blocks = Vec::from_iter(PAGE.split(&start).skip(1).filter_map(|it| it.split("```").next()));
    assert!(!blocks.is_empty(), "the tutorial has no block of {language}");
    blocks
}

/// Whether `text` is `shown`, in which `...` stands for any text.
fn fits(shown: &str, text: &str) -> bool {
    let Some((head, tail)) = shown.split_once("...") else { return shown == text };
    let Some(rest) = text.strip_prefix(head) else { return false };
    (0..=rest.len()).filter_map(|at| rest.get(at..)).any(|rest| fits(tail, rest))
}

/// The reader's terminal, with other ports.
struct Shell {
    program: &'static str,
    nodes: BTreeMap<String, Killed>,
    ports: [ReservedPort; 6],
    folder: tempfile::TempDir,
    exports: String,
}

impl Shell {
    fn new(program: &'static str) -> Self {
        let (folder, ports) = (tempfile::tempdir().unwrap(), Default::default());
        Self { program, nodes: BTreeMap::new(), ports, folder, exports: String::new() }
    }

    fn follow(&mut self) {
        let session = format!("\n{}", blocks("console").concat());
        for exchange in session.split("\n$ ").skip(1) {
            let (line, shown) = exchange.split_once('\n').unwrap_or((exchange, ""));
            self.run(line, shown.trim());
        }
        #[cfg(unix)]
        {
            use std::os::unix::fs::MetadataExt;
            let store = self.folder.path().join("register-data/1.store").metadata().unwrap();
            assert_eq!(store.mode() & 0o777, 0o600, "others can read the data");
        }
    }

    fn run(&mut self, line: &str, shown: &str) {
        if line.starts_with("export ") {
            // Each command has its own shell, so the random value is drawn here.
            let echo = format!("{line}; echo export REGISTER_SECRET=$REGISTER_SECRET");
            self.exports = String::from_utf8(self.command(&echo).output().unwrap().stdout).unwrap();
        } else if let Some(line) = line.strip_suffix(" &") {
            let id = line.split_once("serve ").unwrap().1[..1].to_owned();
            assert!(!self.nodes.contains_key(&id), "node {id} runs already");
            self.nodes
                .insert(id, Killed(self.command(&format!("exec env {line}")).spawn().unwrap()));
        } else if let Some(ids) = line.strip_prefix("register stop ") {
            for id in ids.split(' ') {
                // A node that has just started may not listen yet.
                self.expect(&format!("register status {id}"), "node ...");
                self.expect(&format!("register stop {id}"), "");
                assert!(self.nodes.remove(id).unwrap().0.wait().unwrap().success());
            }
        } else {
            self.expect(line, shown);
        }
    }

    /// Repeats a command until it succeeds and prints what the page shows.
    fn expect(&self, line: &str, shown: &str) {
        let start = Instant::now();
        loop {
            let output = self.command(line).output().unwrap();
            let mut text = String::from_utf8_lossy(&output.stdout).trim().to_owned();
            for (port, usual) in self.ports.iter().zip([7001, 7002, 7003, 8001, 8002, 8003]) {
                text = text.replace(&port.address().to_string(), &format!("127.0.0.1:{usual}"));
            }
            if output.status.success() && fits(shown, &text) {
                return println!("$ {line}   # {:.1?}\n{text}", start.elapsed());
            }
            let is_in_time = start.elapsed() < Duration::from_secs(40);
            let errors = String::from_utf8_lossy(&output.stderr);
            assert!(is_in_time, "`{line}` printed\n{text}{errors}\nbut the page shows\n{shown}");
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    fn command(&self, line: &str) -> Command {
        let ports = Vec::from_iter(self.ports.iter().map(|it| it.address().port().to_string()));
        let (own, raft) = (ports[..3].join(","), ports[3..].join(","));
        let program = format!("\"$0\" --ports {own} --raft-ports {raft} ");
        let script = format!("{}{}", self.exports, line.replace("register ", &program));
        let mut command = process::command("sh");
        command.args(["-c", &script, self.program]).current_dir(&self.folder);
        command
    }
}
