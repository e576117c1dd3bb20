//! Gives each run a process of its own. So no run inherits a static from another one, and none has to clean up.

use crate::machine::counts::Counted;
use crate::machine::{scheduler, system_calls};
use crate::promise::{self, FAILED, Promise};
use crate::timeline::{self, Counts, PASSED};
use std::process::Command;
use std::{env, thread};

/// Tells the new process its case, and which worker has started it.
const CASE: &str = "RAFTWIRE_SIMULATOR_CASE";
/// A run that takes longer in real time has a loop that never waits.
const SECONDS_MAX: u32 = if cfg!(debug_assertions) { 600 } else { 180 };

/// One run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Case {
    pub(crate) seed: u64,
    /// A bit for each fault of the seed that is left out.
    pub(crate) skipped: u64,
}

impl Case {
    pub(crate) const fn of(seed: u64) -> Self {
        Self { seed, skipped: 0 }
    }
}

pub(crate) fn variable(name: &str) -> Option<u64> {
    let text = env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} is {text:?}. Write a whole number")))
}

pub(crate) struct Runner {
    test: String,
}

impl Runner {
    /// Call it first in a test. The process of a run starts the same test, and gets no further than this.
    pub(crate) fn new(body: impl FnOnce(Case) + Send + 'static) -> Self {
        if let Ok(text) = env::var(CASE) {
            let (seed, skipped, worker) = serde_json::from_str(&text).unwrap();
            system_calls::confine(worker, SECONDS_MAX);
            promise::fail_at_any_panic();
            scheduler::simulate(seed, move || {
                body(Case { seed, skipped });
                timeline::pass();
            });
        }
        // The harness names each thread after its test.
        Self { test: thread::current().name().unwrap().to_owned() }
    }

    pub(crate) fn run(&self, Case { seed, skipped }: Case, worker: usize) -> Outcome {
        // Unlike its path, this link still names the program after a new build.
        let mut command = Command::new("/proc/self/exe");
        command.args([&self.test, "--exact", "--include-ignored"]);
        command.args(["--nocapture", "--quiet", "--test-threads=1"]);
        // Environment variables would change the settings of the members.
        command.env_clear().envs(
            env::vars_os()
                .filter(|(name, _)| name == "LLVM_PROFILE_FILE" || name == "RAFTWIRE_MINUTES"),
        );
        command.env(CASE, format!("[{seed},{skipped},{worker}]"));
        command.env("RAFTWIRE_CLIENT_THREADS", if seed % 4 == 3 { "3" } else { "1" });
        command.env("RAFTWIRE_PEER_COMPRESSION", if seed % 7 == 5 { "true" } else { "false" });
        let ended = command.output().unwrap();
        let mut output = String::from_utf8_lossy(&ended.stdout).into_owned();
        let last = output.lines().next_back().and_then(|line| line.strip_prefix(PASSED));
        let counts: Option<Counts> = last.map(|json| serde_json::from_str(json).unwrap());
        let failure = match output.rfind(&format!("\n{FAILED}")) {
            // The run may have gone on after this line.
            Some(at) => output.split_off(at + 1)[FAILED.len()..].lines().next().map(str::to_owned),
            None => counts.is_none().then(|| {
                let (words, errors) =
                    (Promise::NoPanic.name(), String::from_utf8_lossy(&ended.stderr));
                format!("{words}: the run has ended with {}. {errors}", ended.status)
            }),
        };
        Outcome { failure, counts: counts.unwrap_or_default(), output }
    }
}

pub(crate) struct Outcome {
    pub(crate) failure: Option<String>,
    pub(crate) counts: Counts,
    /// The timeline, up to the failure.
    pub(crate) output: String,
}

impl Outcome {
    pub(crate) fn first_difference<'a>(&'a self, other: &'a Self) -> Option<(&'a str, &'a str)> {
        let lines = |it: &'a Self| it.output.lines().chain(["the end"]);
        lines(self).zip(lines(other)).find(|(one, two)| one != two)
    }

    /// Returns the broken promise, the place of its check, and the start of the details without numbers.
    pub(crate) fn failed_check(&self) -> Option<String> {
        let failure = self.failure.as_ref()?;
        let (place, text) = failure.split_once(": ").unwrap_or((failure, ""));
        Some(place.chars().chain(text.chars().filter(|it| !it.is_ascii_digit()).take(28)).collect())
    }
}
