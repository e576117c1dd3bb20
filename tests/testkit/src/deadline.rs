//! Ends a test program in which a test hangs.

use std::cell::OnceCell;
use std::io::{self, Write};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;
use std::{env, process, thread};

const VARIABLE: &str = "RAFTWIRE_TEST_SECONDS";
const SECONDS: u64 = 600;

thread_local! {
    /// The test's thread drops this sender when it ends. That stops the thread that watches the deadline.
    static RUNNING: OnceCell<Sender<()>> = const { OnceCell::new() };
}

/// Gives the current test 10 minutes from its first call, or the seconds in `RAFTWIRE_TEST_SECONDS`.
///
/// After that the test program prints the name of the test and exits, because Rust cannot kill a single thread. If cargo
/// has started the program, the program also exits when cargo does.
///
/// The tools that start a process, a member or a network call this. Call it only on a thread that ends with the test.
pub fn deadline() {
    RUNNING.with(|running| {
        running.get_or_init(watch);
    });
}

fn watch() -> Sender<()> {
    let seconds: u64 = env::var(VARIABLE).map_or(SECONDS, |text| {
        text.parse().unwrap_or_else(|_| panic!("{VARIABLE} is not a number: {text}"))
    });
    // The harness names each thread after its test.
    let test = thread::current().name().unwrap_or("a thread of a test").to_owned();
    let (running, ended) = channel::<()>();
    let starter = cargo();
    let watcher = move || {
        for _ in 0..seconds {
            if ended.recv_timeout(Duration::from_secs(1)) != Err(RecvTimeoutError::Timeout) {
                return;
            }
            if cargo() != starter {
                process::exit(101);
            }
        }
        // The harness would capture the output of `eprintln`.
        let advice = format!("For a longer run, set {VARIABLE}");
        let _ = writeln!(io::stderr(), "\n{test} has not ended within {seconds} s. {advice}");
        process::exit(101);
    };
    thread::Builder::new().name("deadline".to_owned()).spawn(watcher).unwrap();
    running
}

/// Returns the id of the parent process, if cargo has started this program.
fn cargo() -> Option<u32> {
    #[cfg(unix)]
    {
        // Tests count allocations, so only the first call reads the variable.
        static IS_BELOW: std::sync::LazyLock<bool> =
            std::sync::LazyLock::new(|| env::var_os("CARGO").is_some());
        IS_BELOW.then(std::os::unix::process::parent_id)
    }
    #[cfg(not(unix))]
    None
}
