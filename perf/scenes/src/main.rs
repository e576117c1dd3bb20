//! Runs the same drawn scenes on etcd and on raftwire, and finds those in which raftwire is worse.
//!
//! `docs/scenes.md` is the manual. The clients and the middleboxes are in `perf/peers/go/cmd/scene`.
//!
//! | job | files |
//! |---|---|
//! | draw a scene | `scene.rs`, `thresholds.rs` |
//! | run it on one program | `run.rs`, `events.rs`, `member.rs`, `disk.rs`, `switch.rs` |
//! | compare two programs | `search.rs`, `figures.rs`, `wanted.rs` |

#![forbid(unsafe_code)]

mod disk;
mod events;
mod figures;
mod helper;
mod member;
mod options;
mod run;
mod scene;
mod search;
#[path = "../../src/bench/failover/strace.rs"]
mod strace;
mod switch;
mod thresholds;
mod wanted;

use std::fs::File;
use std::path::Path;
use std::process::ExitCode;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{ScopedJoinHandle, sleep};
use std::time::{Duration, Instant};

use options::{Mode, Options, USAGE};
use scene::Scene;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const POLL: Duration = Duration::from_millis(100);

fn main() -> ExitCode {
    Options::parse().and_then(|options| obey(&options)).unwrap_or_else(|error| {
        eprintln!("{error}");
        ExitCode::from(2)
    })
}

fn obey(options: &Options) -> Result<ExitCode> {
    let mut scenes = options.seeds().map(Scene::draw);
    match options.mode {
        Mode::Search => return Ok(u8::from(!search::search(options)).into()),
        Mode::List => scenes.for_each(|scene| println!("{scene}")),
        Mode::Help => println!("{USAGE}"),
        Mode::Inside => scenes.try_for_each(|scene| run::run(&scene, options))?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Repeats an attempt until it succeeds. Returns the last error when the time is up.
fn patiently<T>(time: Duration, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let began = Instant::now();
    loop {
        match attempt() {
            Err(_) if began.elapsed() < time => sleep(POLL),
            last => return last,
        }
    }
}

fn joined<T>(thread: ScopedJoinHandle<'_, Result<T>>) -> Result<T> {
    thread.join().map_err(|_| "a thread has panicked")?
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn append_to(log: &Path) -> Result<File> {
    Ok(File::options().create(true).append(true).open(log)?)
}
