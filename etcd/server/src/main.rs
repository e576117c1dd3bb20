//! The program `raftwire-etcd`: one member of a cluster, with etcd's flags.

use raftwire_etcd::program::Settings;
use std::process::ExitCode;

/// mimalloc makes a put over gRPC about a fifth cheaper.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let mut args: Vec<_> = std::env::args_os().collect();
    let is_check = args.get(1).is_some_and(|arg| arg == "check");
    if is_check {
        args.remove(1);
    }
    let settings = Settings::parse(args.into_iter()).unwrap_or_else(|error| error.exit());
    if is_check { settings.check() } else { settings.run() }
}
