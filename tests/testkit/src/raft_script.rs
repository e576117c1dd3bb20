//! Reads the scripts in the `testdata` folders of `go.etcd.io/raft`.
//!
//! A script is a list of commands, each with its arguments, its input and the expected output.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};

#[derive(Debug)]
pub struct Command {
    pub at: String,
    pub name: String,
    /// The arguments: `key`, or `key=value`, or `key=(value,value)`.
    pub arguments: Vec<(String, Vec<String>)>,
    pub input: String,
    pub expected: String,
}

impl Command {
    /// Returns the values of an argument.
    pub fn values(&self, key: &str) -> &[String] {
        let found = self.arguments.iter().find(|(name, _)| name == key);
        found.map_or(&[], |(_, values)| values)
    }
}

/// Returns the scripts in a folder of the module. `RAFT_MODULE` is the path of the module.
pub fn scripts(folder: &str) -> Vec<PathBuf> {
    let module = env::var("RAFT_MODULE").expect("RAFT_MODULE is the folder of go.etcd.io/raft/v3");
    let files = fs::read_dir(Path::new(&module).join(folder)).unwrap();
    let mut paths: Vec<_> = files.map(|file| file.unwrap().path()).collect();
    paths.sort();
    assert!(!paths.is_empty());
    paths
}

pub fn commands(path: &Path) -> Vec<Command> {
    let text = fs::read_to_string(path).unwrap();
    let mut lines = (1..).zip(text.lines()).peekable();
    let mut commands = Vec::new();
    while let Some((number, line)) = lines.next() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let mut input = Vec::new();
        for (_, line) in lines.by_ref().take_while(|(_, line)| *line != "----") {
            input.push(line);
        }
        // Output with empty lines is between two pairs of lines.
        let is_long = lines.next_if(|(_, line)| *line == "----").is_some();
        let mut expected = Vec::new();
        for (_, line) in lines.by_ref() {
            if (!is_long && line.is_empty()) || (is_long && line == "----") {
                break;
            }
            expected.push(line);
        }
        let (name, arguments) = line.split_once(' ').unwrap_or((line, ""));
        commands.push(Command {
            at: format!("{}:{number}: {line}", path.display()),
            name: name.to_owned(),
            arguments: parse_arguments(arguments),
            input: input.join("\n"),
            expected: expected.join("\n"),
        });
    }
    commands
}

fn parse_arguments(mut text: &str) -> Vec<(String, Vec<String>)> {
    let mut arguments = Vec::new();
    loop {
        text = text.trim_start();
        if text.is_empty() {
            return arguments;
        }
        let end = text.find([' ', '=']).unwrap_or(text.len());
        let (key, rest) = text.split_at(end);
        let mut values = Vec::new();
        text = rest;
        if let Some(rest) = rest.strip_prefix('=') {
            let (list, after) = match rest.strip_prefix('(') {
                Some(list) => list.split_once(')').unwrap(),
                None => rest.split_at(rest.find(' ').unwrap_or(rest.len())),
            };
            let list = list.split([',', ' ']).filter(|value| !value.is_empty());
            values.extend(list.map(str::to_owned));
            text = after;
        }
        arguments.push((key.to_owned(), values));
    }
}
