//! Generates `raftpb::plain` from `raft.proto`.

use std::path::Path;
use std::{env, fs, process};

use crate::{Output, Result};

const MODULE_DOC: &str = "\
//! The messages of `raft.proto`, as prost-build writes them.
//!
//! The conversions to the types of the codecs are in `mod.rs`.

";

/// Returns the code for `raft.proto` in the folder `protos`.
pub(crate) fn generate(protos: &Path) -> Result<Output> {
    let out = env::temp_dir().join(format!("raftwire-protogen-{}", process::id()));
    fs::create_dir_all(&out)?;
    let code = run_prost_build(protos, &out);
    fs::remove_dir_all(&out)?;
    let code = format!("{MODULE_DOC}{}", code?);
    Ok(Output::code("src/raftpb/plain/generated.rs", "raft.proto", &code))
}

fn run_prost_build(protos: &Path, out: &Path) -> Result<String> {
    let descriptors = protox::compile(["raft.proto"], [protos])?;
    prost_build::Config::new().bytes(["."]).out_dir(out).compile_fds(descriptors)?;
    Ok(fs::read_to_string(out.join("raftpb.rs"))?)
}
