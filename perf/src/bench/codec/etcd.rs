//! etcd's codec as a contender, in Go programs.

use std::time::Duration;

use raftwire_count::contender::{Operation, Timed, Used};
use raftwire_count::load::Load;
use serde::{Deserialize, Serialize};

use crate::bench::error::BenchError;
use crate::bench::process::{Contender, Nothing, Process};
use crate::bench::shape::{FIRST_INDEX, TERM};

/// Beyond the time of the measurement itself.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct Etcd {
    pub(crate) name: String,
    process: Process,
}

#[derive(Debug, Serialize)]
struct Run {
    what: &'static str,
    entries: usize,
    bytes: usize,
    duration_ms: u128,
    seed: u64,
    term: u64,
    index: u64,
}

#[derive(Debug, Deserialize)]
struct Ran {
    messages: u64,
    ns_per_message: f64,
    allocs_per_message: f64,
    alloc_bytes_per_message: f64,
    stream_bytes_per_message: f64,
}

impl Etcd {
    pub(crate) fn start(contender: &Contender) -> Result<Self, BenchError> {
        let name = contender.about.contender.clone();
        match Process::start(contender, None) {
            Ok(mut process) => {
                // An unknown request. After the answer, the thread that reads answers has allocated
                // what it needs, and does not disturb the counting.
                let _ = process.ask::<Nothing>("ready", Nothing {}, ANSWER_TIME_MAX);
                Ok(Self { name, process })
            }
            Err(reason) => Err(BenchError::Process { name, reason }),
        }
    }

    /// Returns true if etcd has this operation, and can create this load.
    ///
    /// etcd's decoder always copies out of a reader.
    pub(crate) fn can(load: &Load, operation: Operation) -> bool {
        load.shape.is_some() && matches!(operation, Operation::Encode | Operation::DecodeCopied)
    }

    pub(crate) fn measure(
        &mut self,
        load: &Load,
        operation: Operation,
        seed: u64,
        budget: Duration,
    ) -> Result<(Timed, Used), BenchError> {
        let shape = load.shape.unwrap_or_else(|| unreachable!("checked by `can`"));
        let run = Run {
            what: if operation == Operation::Encode { "encode" } else { "decode" },
            entries: shape.entries,
            bytes: shape.bytes,
            duration_ms: budget.as_millis().max(1),
            seed,
            term: TERM,
            index: FIRST_INDEX,
        };
        let ran = self.process.ask::<Ran>("bench", run, budget + ANSWER_TIME_MAX);
        let ran = ran.map_err(|reason| BenchError::Process { name: self.name.clone(), reason })?;
        // etcd 3.7 leaves out the type of each entry if it is zero, which saves two bytes.
        let longest = load.bytes_per_message();
        let shortest = longest - 2.0 * shape.entries as f64;
        if !(shortest..=longest).contains(&ran.stream_bytes_per_message) {
            let what = format!("{} bytes a message, not {longest}", ran.stream_bytes_per_message);
            return Err(BenchError::wrong(&self.name, &load.input, what));
        }
        let timed = Timed { messages: ran.messages, ns_per_message: ran.ns_per_message };
        let used = Used {
            allocations: ran.allocs_per_message,
            allocated_bytes: ran.alloc_bytes_per_message,
            copied_bytes: None,
        };
        Ok((timed, used))
    }
}
