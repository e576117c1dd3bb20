//! Runs files through a target without a fuzzer: `corpus TARGET FILE...`. The step `fuzz-lines` measures this program.

use std::error::Error;
use std::{env, fs, panic};

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = env::args().skip(1);
    let target = arguments.next().ok_or("usage: corpus TARGET FILE...")?;
    for path in arguments {
        let input = fs::read(&path).map_err(|error| format!("{path}: {error}"))?;
        panic::catch_unwind(|| raftwire_fuzz::run(&target, &input))
            .map_err(|_| format!("fuzz/reproduce.sh {target} {path}"))?;
    }
    Ok(())
}
