//! The program `raftwire-etcd`: one member of a cluster, with etcd's flags.

use raftwire_etcd::program::Settings;
use std::process::ExitCode;

/// mimalloc makes a put over gRPC about a fifth cheaper.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    Settings::parse(std::env::args_os()).unwrap_or_else(|error| error.exit()).run()
}
