//! Runs the program, because each run needs a process of its own.

#![allow(clippy::unwrap_used, reason = "a test")]

use std::process::Command;

fn program() -> Command {
    Command::new(env!("CARGO_BIN_EXE_raftwire-library-scenes"))
}

/// Returns what the program prints, and demands that it succeeds.
fn scenes(arguments: &[&str]) -> String {
    let output = program().args(arguments).output().unwrap();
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

/// Defines a test for each row. The judge must have no finding in its scenes.
macro_rules! tests {
    ($($name:ident: $($scene:literal),+;)*) => {$(
        #[test]
        fn $name() {
            scenes(&[$($scene),+]);
        }
    )*};
}

tests! {
    restarts_of_a_follower_cause_no_elections: "restarts";
    an_old_process_that_wakes_up_gets_no_entries: "old-pod";
    a_slow_name_server_keeps_no_node_out: "slow-names";
    a_candidate_with_slow_lookups_spares_its_leader_during_a_switch:
        "slow-names-in-switch", "faults-90427";
    raft_rs_gets_a_large_entry_over_a_slow_link_without_many_copies: "large-probe";
    writes_that_are_repeated_while_the_leader_is_dead_are_applied_once: "repeated-writes";
    a_write_that_was_given_up_replaces_no_newer_value: "newer-values", "frozen-leader";
    a_leader_that_wakes_up_appends_no_old_proposals: "frozen-leader-of-two";
    a_burst_keeps_its_order_during_a_slow_sync_and_with_mixed_sizes:
        "burst-in-stall", "mixed-burst";
    small_writes_do_not_wait_for_a_large_answer: "large-answer";
    a_node_that_finds_itself_behind_the_name_of_a_peer_tries_the_next_address: "faults-210";
    a_leader_learns_that_the_answer_to_a_large_append_is_lost: "faults-479";
    a_deposed_leader_stops_dialing_a_node_that_has_left: "faults-1066";
    a_probe_that_hangs_does_not_keep_a_restarted_follower_out: "faults-1186";
    a_node_that_has_moved_forwards_writes_before_its_name_follows: "faults-3108";
    a_cut_loses_no_more_proposals_of_raft_rs_than_on_tonic: "faults-11034";
    a_restarted_leader_does_not_wait_for_answers_that_went_to_its_dead_process: "faults-41999";
    answers_on_an_open_stream_do_not_wait_behind_a_slow_lookup: "faults-42038";
    a_stream_takes_over_many_small_appends_that_were_posted: "faults-46275";
    a_first_write_to_an_old_leader_waits_for_one_slow_lookup_only: "faults-48758";
    an_old_process_that_wakes_during_a_slow_lookup_does_not_displace_its_successor: "faults-50118";
    a_candidate_that_has_moved_gets_the_answers_to_its_votes: "501551";
    a_follower_that_is_back_does_not_wait_for_the_backoff_of_openraft: "501664";
}

#[test]
fn a_restarted_follower_gets_each_snapshot_once_during_its_first_lookup() {
    scenes(&["faults-70490"]);
    let trace = program().args(["trace", "faults-70490", "raftwire"]).output().unwrap().stderr;
    let trace = String::from_utf8(trace).unwrap();
    let (_, after_restart) = trace.rsplit_once("node 3 starts").unwrap();
    assert!(after_restart.contains("sent a snapshot"), "{after_restart}");
    assert!(!after_restart.contains("lost a snapshot"), "{after_restart}");
}

/// In this run of the scene, many impatient clients wait at a node when it becomes the leader.
#[test]
fn waiting_writes_leave_although_each_first_one_is_given_up() {
    let figures = scenes(&["trace", "401452", "raftwire", "11"]);
    assert!(figures.contains("repeats") && !figures.contains("failed writes"), "{figures}");
}
