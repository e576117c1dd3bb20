//! The `raftwire` command: parses the arguments and calls the module of the subcommand.

mod allocator;
mod bench;
mod cluster;
mod grpc;
mod member;
mod replace;
mod runner;
mod scenes;
mod streams;
mod svg;

use clap::{Parser, Subcommand};
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

/// Benchmarks raftwire, runs clusters, and prints, writes and records the streams between members.
#[derive(Debug, Parser)]
#[command(version, arg_required_else_help = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Bench(bench::Args),
    /// One end of a stream, started by `bench stream`
    #[command(hide = true)]
    BenchEnd(bench::EndArgs),
    /// One member of a cluster, started by `bench commit`
    #[command(hide = true)]
    BenchMember,
    /// A database, started by `bench database`
    #[command(hide = true)]
    BenchDatabase,
    /// A raft of another library. It runs the program `raftwire-embedded`, as `bench embed` does
    #[command(hide = true)]
    BenchEmbedded,
    /// Writes the figures of a checkout's reports into its manual, for `perf/reports/publish.sh`
    #[command(hide = true)]
    BenchPublish {
        checkout: PathBuf,
    },
    Inspect(streams::InspectArgs),
    Craft(streams::CraftArgs),
    Tap(streams::TapArgs),
    Cluster(cluster::Args),
    Replace(replace::Args),
    Scenes(scenes::Args),
    /// One member of a cluster, started by `cluster`, `replace` and `bench client`
    #[command(hide = true, disable_help_flag = true)]
    Member {
        /// The flags of `raftwire-etcd`
        #[arg(allow_hyphen_values = true, trailing_var_arg = true)]
        flags: Vec<OsString>,
    },
}

/// Exits with 1 if the input is malformed or a threshold is exceeded, and with 2 for usage and I/O errors.
fn main() -> ExitCode {
    match Cli::parse().command {
        Command::Bench(args) => bench::run(&args),
        Command::BenchEnd(args) => bench::run_end(&args),
        Command::BenchMember => bench::run_member(),
        Command::BenchDatabase => bench::run_database(),
        Command::BenchEmbedded => bench::run_embedded(),
        Command::BenchPublish { checkout } => bench::report::publish::run(&checkout),
        Command::Inspect(args) => streams::inspect(args),
        Command::Craft(args) => streams::craft(&args),
        Command::Tap(args) => streams::tap(args),
        Command::Cluster(args) => cluster::run(&args),
        Command::Replace(args) => replace::run(&args),
        Command::Scenes(args) => scenes::run(&args),
        Command::Member { flags } => member::run(flags),
    }
}
