//! Runs the program, because each run needs a process of its own.

#![allow(clippy::unwrap_used, reason = "a test")]

use std::process::Command;

/// Returns what the program prints, and demands that it succeeds.
fn scenes(arguments: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_raftwire-library-scenes"));
    let output = command.args(arguments).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    text
}

#[test]
fn a_seed_repeats_exactly_and_other_luck_does_not() {
    // One seed for each raft.
    for seed in ["8", "16", "18"] {
        for network in ["raftwire", "tonic"] {
            let [first, again, other] =
                ["0", "0", "1"].map(|it| scenes(&["run", seed, network, it]));
            assert!(first == again && first != other, "seed {seed} on {network}");
        }
    }
}
