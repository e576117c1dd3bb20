//! Generates the checked-in protobuf code from the `.proto` files, without protoc.
//!
//! With `--check` it only checks that the code is up to date.
//!
//! | module | job |
//! |---|---|
//! | [`raft`] | raft's messages, as prost-build writes them |
//! | [`etcd`] | etcd's messages and their descriptors |
//! | [`view`] | the table that says which of etcd's messages Rust has, and under which names |
//! | [`rust`] | the Rust code for one of etcd's types |

mod etcd;
mod raft;
mod rust;
mod view;

use std::error::Error;
use std::path::Path;
use std::{env, fs};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// A generated file.
struct Output {
    /// The path from the root of the workspace.
    path: &'static str,
    content: Vec<u8>,
}

impl Output {
    /// Returns a file of Rust code, with a first line that names its source.
    fn code(path: &'static str, source: &str, code: &str) -> Self {
        let first_line = format!("// Generated from proto/{source} by `{COMMAND}`: do not edit.");
        Self { path, content: format!("{first_line}\n\n{code}").into() }
    }
}

const COMMAND: &str = "cargo run -p raftwire-protogen";

fn main() -> Result<()> {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let only_check = env::args().any(|argument| argument == "--check");
    let mut outputs = etcd::generate(here)?;
    outputs.push(raft::generate(here)?);

    for Output { path, content } in outputs {
        let target = here.join("..").join(path);
        if fs::read(&target).is_ok_and(|old| old == content) {
            continue;
        }
        if only_check {
            return Err(format!("{path} is out of date: run `{COMMAND}`").into());
        }
        fs::write(&target, content)?;
    }
    Ok(())
}
