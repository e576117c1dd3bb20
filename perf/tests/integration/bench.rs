//! `raftwire bench` from end to end. A test cannot judge how good the figures are.

use crate::support::{assert_exit, clean_text, command, kill, run, stderr, stdout};
use raftwire_testkit::block_within;
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

/// Runs a part of the benchmark with two repetitions, and returns its report.
fn measure(part: &str, options: &[&str]) -> Value {
    let arguments = [&["bench", part, "--repetitions", "2", "--json"], options].concat();
    let report: Value = serde_json::from_str(&clean_text(&run(arguments, b""))).unwrap();
    assert_eq!(report["schema"], "raftwire-bench/5");
    assert_eq!((&report["parts"][0]["part"], report["parts"][1].is_null()), (&part.into(), true));
    report
}

fn list<'a>(of: &'a Value, key: &str) -> &'a [Value] {
    of[key].as_array().unwrap_or_else(|| panic!("{key}: {of}"))
}

fn text<'a>(of: &'a Value, key: &str) -> &'a str {
    of[key].as_str().unwrap_or_else(|| panic!("{key}: {of}"))
}

/// Returns the value of a metric, if the row has it.
fn metric(row: &Value, name: &str) -> Option<f64> {
    row["metrics"][name]["value"].as_f64()
}

fn expect(row: &Value, name: &str) -> f64 {
    metric(row, name).unwrap_or_else(|| panic!("{name}: {row}"))
}

fn assert_positive(row: &Value, names: &[&str]) {
    for name in names {
        assert!(expect(row, name) > 0.0, "{name}: {row}");
    }
}

/// Returns the values of these keys in each row of a report.
fn columns<'a, const N: usize>(report: &'a Value, keys: [&str; N]) -> Vec<[&'a str; N]> {
    list(report, "rows").iter().map(|row| keys.map(|key| text(row, key))).collect()
}

#[test]
fn measures_and_plots_the_failure_of_a_leader() {
    let folder = tempfile::tempdir().unwrap();
    let plot = folder.path().join("plot.svg");
    let options =
        ["--duration", "50ms", "--fault", "kill", "--fault=hung-log", "--fault=slow-disk"];
    let report = measure("failover", &[&options[..], &["--plot", plot.to_str().unwrap()]].concat());
    // Not each machine lets strace trace a member.
    let has_strace = !list(&report, "notes")[0].to_string().contains("not measured");
    let faults = &["killed", "log hangs", "slow disk"][..1 + 2 * usize::from(has_strace)];
    let rows = list(&report, "rows");
    assert_eq!(rows.iter().map(|row| text(row, "input")).collect::<Vec<_>>(), faults);
    for row in rows {
        assert!(expect(row, "gap") > 0.0 && metric(row, "slowest").is_some(), "{row}");
        assert!(metric(row, "failed").is_some(), "{row}");
    }
    let plot = std::fs::read_to_string(plot).unwrap();
    assert_eq!(plot.matches(">slowest put ").count(), faults.len());
}

#[test]
fn measures_every_transport_between_two_processes() {
    let report = measure("stream", &["--shape", "1x64", "--duration", "5ms"]);
    let all = ["raftwire", "plain prost", "tonic", "bare socket"];
    let about = list(&report["parts"][0], "contenders").iter();
    assert_eq!(about.map(|about| text(about, "contender")).collect::<Vec<_>>(), all);

    let rows = list(&report, "rows");
    let measured: BTreeSet<(&str, &str)> =
        rows.iter().map(|row| (text(row, "operation"), text(row, "contender"))).collect();
    let mut expected = BTreeSet::from([("send by requests", "raftwire")]);
    for operation in ["send", "send, few answers", "round trip"] {
        expected.extend(all.map(|contender| (operation, contender)));
    }
    assert_eq!(measured, expected);
    let has_syscalls = report["parts"][0]["conditions"]["syscalls_by"] != "not measured";
    for row in rows {
        assert!(row["samples"].as_u64() > Some(0), "{row}");
        assert_positive(row, &["rate", "cpu", "leader_memory", "follower_memory"]);
        assert_eq!(list(&row["metrics"]["rate"], "repetitions").len(), 2);
        assert_eq!(metric(row, "syscalls").is_some(), has_syscalls);
    }
}

#[test]
fn measures_connections_with_tls() {
    let report = measure("stream", &["--tls", "--shape", "1x64", "--duration", "5ms"]);
    assert!(text(&report["parts"][0]["conditions"], "tls").starts_with("TLSv1_3 with "));
    let measured = columns(&report, ["operation", "medium", "contender"]);
    let operations = ["send", "send, few answers", "round trip", "send by requests"];
    assert_eq!(measured, operations.map(|operation| [operation, "TLS", "raftwire"]));
}

/// Returns a folder on the disk that the sources are built on.
fn folder_on_disk() -> tempfile::TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}

/// Measures a part that needs a disk, and checks that no data is left.
fn measure_on_disk(part: &str, options: &[&str]) -> Value {
    let folder = folder_on_disk();
    let disk = ["--disk", folder.path().to_str().unwrap()];
    let report = measure(part, &[&disk[..], options].concat());
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0, "data is removed");
    report
}

#[test]
fn measures_commits_and_their_phases() {
    let options = ["--proposers", "1,16", "--duration", "120ms"];
    let report = measure_on_disk("commit", &options);
    let rows = list(&report, "rows");
    let commits = rows.iter().filter(|row| row["operation"] == "commit");
    let (limits, commits): (Vec<_>, Vec<_>) =
        commits.partition(|row| row["contender"] == "bare fsync");
    for row in &limits {
        assert_positive(row, &["rate", "cpu"]);
    }
    commits.iter().copied().for_each(check_commit);
    let phases = rows.iter().filter(|row| row["operation"] == "phases of a commit, mean");
    phases.clone().for_each(check_phases);
    let ours = commits.iter().filter(|row| row["contender"] == "raftwire");
    assert_eq!([ours.count(), phases.count(), limits.len()], [rows.len().min(4); 3]);
}

fn check_commit(row: &Value) {
    let of = |name: &str| expect(row, name);
    let samples = row["samples"].as_f64().unwrap();
    let proposers: f64 = text(row, "input").split(' ').next().unwrap().parse().unwrap();
    // In a closed loop all proposers wait all the time: their number is the rate times the latency.
    if samples >= 200.0 {
        assert!(of("p50") > 0.0 && of("p50") <= of("max"), "{row}");
        // The median is at most twice the mean, in each repetition.
        let repetitions = |name| list(&row["metrics"][name], "repetitions").iter();
        for (rate, p50) in repetitions("rate").zip(repetitions("p50")) {
            let waiting = rate.as_f64().unwrap() * p50.as_f64().unwrap() / 1e6;
            assert!(waiting < 2.1 * proposers, "{waiting}: {row}");
        }
    }
    assert_eq!(metric(row, "p99").is_some(), samples >= 10_000.0);
    assert_eq!(metric(row, "p999").is_some(), samples >= 100_000.0);
    // A single put needs an fsync of two members. The third may fall behind, even the leader.
    if proposers == 1.0 {
        assert!(of("leader_fsyncs") + 2.0 * of("follower_fsyncs") >= 1.9, "{row}");
        assert!(of("leader_fsyncs") > 0.0, "{row}");
    } else {
        assert!(of("leader_fsyncs") > 0.0 && of("leader_fsyncs") < 1.0, "{row}");
    }
    for name in ["leader_memory", "follower_memory"] {
        assert!(of(name) > 0.0 && of("memory") > of(name), "{row}");
    }
    assert!(of("cpu") > of("leader_cpu") && of("leader_cpu") > 0.0);
}

fn check_phases(row: &Value) {
    let phases = "queue encode write wire decode wal_wait wal_write fsync ack apply";
    let sum: f64 = phases.split(' ').map(|phase| expect(row, phase)).sum();
    assert!((sum / expect(row, "latency") - 1.0).abs() < 0.02, "{sum}: {row}");
    let samples = row["samples"].as_f64().unwrap();
    let invalid = expect(row, "invalid_samples") * samples;
    assert!(expect(row, "fsync") > 0.0 && invalid <= (samples / 100.0).max(1.001), "{row}");
}

#[test]
fn measures_large_commits_only_on_the_disk_and_says_so() {
    let options = ["--value-bytes=65536", "--proposers=1", "--duration=20ms"];
    let report = measure_on_disk("commit", &options);
    let media: BTreeSet<_> = list(&report, "rows").iter().map(|row| text(row, "medium")).collect();
    assert_eq!(media, ["disk"].into());
    assert!(report["notes"].to_string().contains("would fill the memory"), "{}", report["notes"]);
}

#[test]
fn an_open_loop_keeps_its_rate_on_five_members() {
    let load = ["--members", "5", "--rate", "200", "--proposers", "32", "--value-bytes", "1000"];
    let report = measure_on_disk("commit", &[&load[..], &["--duration", "300ms"]].concat());
    let commits = list(&report, "rows").iter().filter(|row| row["operation"] == "commit");
    for row in commits.filter(|row| row["contender"] != "bare fsync") {
        assert_eq!(row["input"], "32 proposers of 1000, 5 members, 200/s");
        // Two repetitions of 300 ms. No operation that was due may be left out.
        assert_eq!(row["samples"], 120, "{row}");
    }
}

#[test]
fn measures_a_cluster_through_its_api() {
    let operations = "put,range,mixed,watch,keep-alive";
    let options = ["--clients", "16", "--duration", "100ms", "--operation", operations];
    let report = measure_on_disk("client", &options);
    let rows = list(&report, "rows");
    let operations: Vec<&str> = rows.iter().map(|row| text(row, "operation")).collect();
    assert_eq!(operations, ["put", "range", "mixed", "watch", "lease keep-alive"]);
    for row in rows {
        assert_eq!((text(row, "input"), text(row, "medium")), ("16 clients", "disk"));
        assert_positive(row, &["rate", "max", "leader_cpu", "follower_cpu", "leader_memory"]);
        // The members do not report them.
        assert_eq!(metric(row, "allocations"), None, "{row}");
    }
    // Each put is in the logs of three members.
    assert!(expect(&rows[0], "written") >= 3.0 * 256.0, "{}", rows[0]);

    let report =
        measure_on_disk("client", &["--operation=put", "--clients=256", "--duration=50ms"]);
    let (put, threads) = list(&report, "rows").split_first().unwrap();
    let threads = threads.iter().map(|row| expect(row, "thread_cpu"));
    assert!(expect(put, "serial_cpu") <= threads.sum::<f64>() * 1.001, "{report}");
    assert!(expect(put, "computed_ceiling") > expect(put, "rate") / 2.0, "{put}");

    let options = ["--operation", "put", "--rate", "200", "--duration", "300ms"];
    let report = measure_on_disk("client", &options);
    let row = &list(&report, "rows")[0];
    // Two repetitions of 300 ms. No operation that was due may be left out.
    assert_eq!((text(row, "input"), &row["samples"]), ("256 clients, 200/s", &120.into()));
}

/// Checks a report that was measured with `--round-trip=20ms`. Returns the rows that have a latency.
fn far_rows(report: &Value) -> Vec<&Value> {
    assert!(list(report, "verdicts").is_empty(), "the bounds are for loopback");
    for row in list(report, "rows") {
        assert!(text(row, "input").contains(", 20ms round trip"), "{row}");
        assert_eq!(row["distance"]["round_trip_us"], 20_000, "{row}");
    }
    list(report, "rows").iter().filter(|row| metric(row, "round_trips").is_some()).collect()
}

#[test]
fn clients_wait_for_a_round_trip_at_the_leader_and_at_a_follower() {
    let options = ["--round-trip=20ms", "--members=5", "--clients=2", "--duration=60ms"];
    let report = measure_on_disk("client", &options);
    let rows = far_rows(&report);
    let loads = ["put", "range", "lease keep-alive"].map(|operation| {
        let input = |at| format!("{operation} 2 clients, 5 members, at {at}, 20ms round trip");
        ["the leader", "a follower"].map(input)
    });
    let found = rows.iter().map(|row| format!("{} {}", text(row, "operation"), text(row, "input")));
    assert_eq!(found.collect::<Vec<_>>(), loads.concat());
    for row in rows {
        // A leader renews a lease without a round trip if its leadership was confirmed recently.
        // The bound is 0.99 because the histogram rounds by 0.1 %.
        let is_local =
            row["operation"] == "lease keep-alive" && text(row, "input").contains("leader");
        assert!(is_local || expect(row, "round_trips") > 0.99, "{row}");
        // Each value is sent to at least two followers, because the quorum is three of five.
        let per_byte = metric(row, "relayed_per_byte");
        assert_eq!(
            per_byte.map(|it| it > 2.0),
            (row["operation"] == "put").then_some(true),
            "{row}"
        );
    }
}

#[test]
fn a_put_at_a_far_follower_takes_less_than_two_round_trips() {
    let load = ["--operation=put", "--clients=1", "--duration=1s"];
    let report = measure_on_disk("client", &[&load[..], &["--round-trip=300ms"]].concat());
    let row = list(&report, "rows").iter().find(|row| text(row, "input").contains("follower"));
    assert!(expect(row.unwrap(), "round_trips") < 1.99, "{row:?}");
    assert!(report["notes"].to_string().contains("RAFTWIRE_EARLY_COMMIT=auto"));
}

#[test]
fn compression_shrinks_pods_and_no_random_values() {
    for (values, operation, is_shrunk) in [
        ("--values=pods", "--operation=kubernetes", true),
        ("--values=random", "--operation=put", false),
    ] {
        let sizes = ["--clients=16", "--objects=16", "--value-bytes=4096", "--duration=200ms"];
        let options = [values, operation, "--compression", "--round-trip=20ms"];
        for row in far_rows(&measure_on_disk("client", &[sizes, options].concat())) {
            // Each value reaches at least one follower during the trial.
            let is_small = is_shrunk && row["contender"] == "raftwire, compressing";
            assert_eq!(expect(row, "relayed_per_byte") < 1.0, is_small, "{row}");
        }
    }
    assert!(stderr(&run(["bench", "client", "--compression"], b"")).contains("--values"));
}

#[test]
fn commits_wait_for_the_round_trip_and_the_bandwidth() {
    let load = ["--proposers=1", "--value-bytes=25000", "--duration=100ms"];
    let report = measure_on_disk(
        "commit",
        &[&load[..], &["--round-trip=20ms", "--bandwidth=10Mbit"]].concat(),
    );
    let rows = far_rows(&report);
    assert_eq!(rows.len(), 2, "raftwire, and raftwire with a trace");
    for row in rows {
        // Sending one value over the link takes 20 ms.
        assert!(
            expect(row, "round_trips") > 1.99 && expect(row, "relayed_per_byte") > 2.0,
            "{row}"
        );
    }
}

#[test]
fn no_network_of_a_library_avoids_the_round_trip() {
    let report =
        measure("embed", &["--round-trip=20ms", "--proposers=1", "--groups=2", "--duration=60ms"]);
    let rows = far_rows(&report);
    assert_eq!(rows.len(), 17, "all contenders except bare raft");
    for row in rows {
        assert!(expect(row, "round_trips") >= 1.0, "{row}");
        let followers = if row["operation"] == "send in groups" { 1.0 } else { 2.0 };
        assert!(expect(row, "relayed_per_byte") >= followers, "{row}");
    }
}

#[test]
fn the_last_release_is_measured_and_is_no_rival() {
    // This build stands in for the release.
    let common = ["--last-release", env!("CARGO_BIN_EXE_raftwire"), "--duration=10ms"];
    for (part, load) in [("client", "--operation=keep-alive"), ("commit", "--proposers=1")] {
        let report = measure_on_disk(part, &[&common[..], &[load]].concat());
        let row = list(&report, "rows").iter().find(|row| row["contender"] == "last release");
        assert_eq!(list(&row.unwrap()["metrics"]["rate"], "repetitions").len(), 2);
        assert!(list(&report, "losses").is_empty() && list(&report, "unclear_losses").is_empty());
    }
    let output = run(["bench", "--last-release", "/bin/true"], b"");
    assert!(stderr(&output).contains("/bin/true is not raftwire"), "{}", stderr(&output));
}

#[test]
fn shows_an_old_report_with_its_losses() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/report-4.json");
    let text = stdout(&run(["bench", "--from", path, "--verbose"], b""));
    assert!(text.contains("x the bytes allocated of etcd") && text.contains("by chance"), "{text}");
}

#[test]
fn shows_the_tables_of_a_single_part_and_minds_no_closed_pipe() {
    let from = ["bench", "--from", "tests/data/report-4-embed.json"];
    assert!(stdout(&run(from, b"")).contains("RATIOS"));
    let closed = std::io::pipe().unwrap().1;
    assert!(command().args(from).stdout(closed).status().unwrap().success());
}

#[test]
fn measures_what_kubernetes_does() {
    let options = ["--operation", "kubernetes,list", "--objects", "600", "--duration", "100ms"];
    let report = measure_on_disk("client", &options);
    let rows = list(&report, "rows");
    let loads = rows.iter().map(|row| format!("{} {}", text(row, "operation"), text(row, "input")));
    let expected = [
        "kubernetes 64 clients of 4KiB, 600 objects, TLS",
        "kubernetes 64 clients of 4KiB, 500/s, 600 objects, TLS",
        "list 4 clients of 4KiB, 600 objects, TLS",
    ];
    assert_eq!(loads.collect::<Vec<_>>(), expected);
    for row in rows {
        assert_positive(row, &["rate", "cpu", "context_switches", "memory", "same_work_memory"]);
    }
    assert!(expect(&rows[0], "written") >= 3.0 * 4096.0, "{}", rows[0]);
    // Two repetitions of 100 ms.
    assert_eq!(rows[1]["samples"], 100);
}

#[test]
fn measures_the_database_and_the_store() {
    let report = measure_on_disk("database", &["--records", "10000"]);
    let rows = list(&report, "rows");
    let of = |row: &&Value, part| text(row, "operation").starts_with(part);
    let count = |part| rows.iter().filter(|row| of(row, part)).count();
    // Three steps with four databases and three stores, and two numbers of watchers.
    assert_eq!((count("bolt "), count("mvcc ")), (12, 11));
    for row in rows {
        assert!(expect(row, "cpu") > 0.0 && expect(row, "memory") > 0.0, "{row}");
    }
}

#[test]
fn measures_one_member_with_its_upkeep_and_restart() {
    let report = measure_on_disk("database", &["--objects=10", "--data=1MB", "--duration=50ms"]);
    let rows = list(&report, "rows");
    let expected = [
        ["restart", "10x4KiB"],
        ["put when quiet", "1MB"],
        ["put during a compaction", "1MB"],
        ["put during a snapshot", "1MB"],
        ["restart", "1MB"],
    ];
    assert_eq!(columns(&report, ["operation", "input"]), expected);
    for (at, name) in [(0, "first_read"), (1, "p50"), (2, "upkeep"), (3, "max"), (4, "memory")] {
        assert!(expect(&rows[at], name) > 0.0, "{name}: {}", rows[at]);
    }
    // Two repetitions of at least 50 ms, at 2000 puts per second.
    assert!(rows[1]["samples"].as_u64() >= Some(200), "{}", rows[1]);
}

#[test]
fn measures_a_cold_member_on_request() {
    let report = measure_on_disk("database", &["--data=1MB", "--cold", "--duration=20ms"]);
    let rows = list(&report, "rows");
    for (operation, name) in
        [("put during the first compaction", "upkeep"), ("cold restart", "first_read")]
    {
        let row = rows.iter().find(|row| text(row, "operation") == operation).unwrap();
        assert!(expect(row, name) > 0.0, "{row}");
    }
}

#[test]
fn a_part_prints_its_progress_and_its_tables() {
    let folder = folder_on_disk();
    let disk = folder.path().to_str().unwrap();
    let printed = |more: &[&str]| {
        let part = ["bench", "database", "--objects=1", "--repetitions=1", "--disk", disk];
        let output = run([&part, more].concat(), b"");
        let progress = stderr(&output);
        assert!(progress.starts_with("[1/1] database   0 % storing 1x4KiB"), "{progress}");
        let text = stdout(&output);
        ["RESTART", "1 repetitions of"].map(|words| text.contains(words))
    };
    assert_eq!((printed(&[]), printed(&["--verbose"])), ([true, false], [true, true]));
}

#[test]
fn refuses_a_folder_on_the_wrong_medium() {
    for (options, said) in [
        (["--disk", "/dev/shm"], "/dev/shm: it is a tmpfs"),
        (["--tmpfs", "/proc"], "/proc: it is no tmpfs"),
        (["--disk", "/nowhere"], "/nowhere: No such file"),
    ] {
        assert_exit(&run(["bench", "commit"].into_iter().chain(options), b""), 2, said);
    }
}

/// Options, and the parts that have them.
const OPTIONS: [(&str, &[&str]); 13] = [
    ("--tls", &["stream"]),
    ("--shape", &["codec", "stream"]),
    ("--captures", &["codec"]),
    ("--proposers", &["commit"]),
    ("--members", &["commit", "client"]),
    ("--round-trip", &["commit", "client"]),
    ("--bandwidth", &["commit", "client"]),
    ("--operation", &["client"]),
    ("--clients", &["client"]),
    ("--disk", &["commit", "client", "database"]),
    ("--records", &["database"]),
    ("--objects", &["client", "database"]),
    ("--data", &["database"]),
];

#[test]
fn lists_the_options_of_a_part_and_refuses_others() {
    for part in ["codec", "stream", "commit", "client", "database"] {
        let help = stdout(&run(["bench", part, "--help"], b""));
        assert!(help.contains("--duration") && help.contains("--against"), "{help}");
        for (option, parts) in OPTIONS {
            assert_eq!(help.contains(option), parts.contains(&part), "{part}: {help}");
            if !parts.contains(&part) {
                let output = run(["bench", part, option, "3"], b"");
                assert_exit(&output, 2, &format!("unexpected argument '{option}'"));
            }
        }
    }
    assert_exit(&run(["bench", "commit", "--members", "4"], b""), 2, "expected 3, 5 or 7");
}

#[test]
fn an_interrupt_removes_the_data_and_ends_the_members() {
    let folder = folder_on_disk();
    let disk = folder.path().to_str().unwrap();
    let mut child = command()
        .args(["bench", "commit", "--proposers", "1", "--duration", "60s", "--disk", disk])
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let patience = Duration::from_secs(60);
    block_within(patience, "a log", || has_log(folder.path()));
    // Two clusters of three. The second one records its commits.
    let members = children_of(child.id());
    assert!(members.len() >= 3);
    kill("-INT", child.id());
    let mut said = BufReader::new(child.stderr.take().unwrap()).lines().map_while(Result::ok);
    assert!(said.any(|line| line.contains("interrupted")));
    assert_eq!(child.wait().unwrap().code(), Some(130));
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0, "data is removed");
    let has_ended = |id| !Path::new(&format!("/proc/{id}/exe")).exists();
    block_within(patience, "the end of the members", || members.iter().all(has_ended));
}

/// Returns true once the third member of a cluster has a log.
fn has_log(folder: &Path) -> bool {
    let mut scratch = std::fs::read_dir(folder).unwrap();
    let Some(Ok(scratch)) = scratch.next() else { return false };
    std::fs::read_dir(scratch.path().join("member-3/member/wal"))
        .is_ok_and(|mut segments| segments.next().is_some())
}

fn children_of(id: u32) -> Vec<String> {
    let children = std::fs::read_to_string(format!("/proc/{id}/task/{id}/children")).unwrap();
    children.split_whitespace().map(str::to_owned).collect()
}

#[test]
fn a_member_says_why_it_cannot_answer() {
    let mut child =
        command().arg("bench-member").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut requests = child.stdin.take().unwrap();
    let mut answers = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut ask = |line: &str| {
        writeln!(requests, "{line}").unwrap();
        serde_json::from_str::<Value>(&answers.next().unwrap().unwrap()).unwrap()
    };
    assert!(ask(r#"{"op":"usage"}"#)["error"].is_string());
    assert!(ask("nothing")["error"].is_string());
    let start = r#"{"op":"start","id":1,"cluster":"x","dir":"/nowhere","snapshot_entries":1,"catch_up_entries":1}"#;
    let url = ask(start)["url"].as_str().unwrap().to_owned();
    let connect = format!(r#"{{"op":"connect","members":[{{"id":1,"url":"{url}"}}]}}"#);
    assert!(ask(&connect)["error"].as_str().unwrap().contains("cluster x"));
    assert_eq!(ask(r#"{"op":"stop"}"#), serde_json::json!({}));
    assert!(child.wait().unwrap().success());
}

#[test]
fn measures_both_raft_libraries_on_each_network_and_the_groups() {
    let options = ["--proposers", "4", "--bytes", "65536", "--groups", "50", "--duration", "20ms"];
    let report = measure("embed", &[&options[..], &["--allocator", "mimalloc"]].concat());
    let conditions = &report["parts"][0]["conditions"];
    assert_eq!(conditions["allocator"], "mimalloc");
    let libraries = text(conditions, "openraft, raft-rs");
    assert!(libraries.starts_with("openraft 0.10.") && libraries.contains(", raft 0."));
    let rows = list(&report, "rows");
    let mut expected = Vec::new();
    let [postcard, encoded] = ["raftwire, postcard", "raftwire, encoded"];
    let all = [
        "raftwire",
        postcard,
        encoded,
        "tonic",
        "JSON over HTTP",
        "plain socket",
        "bare socket",
        "bare raft",
    ];
    for (operation, left_out) in [
        ("commit with openraft", &[postcard, encoded][..]),
        ("commit with openraft 0.9", &["tonic", "JSON over HTTP", "bare socket"]),
        ("commit with raft-rs", &[postcard, encoded, "JSON over HTTP"]),
    ] {
        let contenders = all.into_iter().filter(|name| !left_out.contains(name));
        expected.extend(contenders.map(|name| [operation, "4 proposers of 65536", name]));
    }
    let contenders = ["raftwire", "raftwire, 1 group", "raftwire, no groups"];
    expected.extend(contenders.map(|name| ["send in groups", "50 groups", name]));
    assert_eq!(columns(&report, ["operation", "input", "contender"]), expected);
    assert!(rows.iter().all(|row| expect(row, "rate") > 0.0), "{rows:?}");
    for row in rows.iter().filter(|row| text(row, "operation").starts_with("commit")) {
        assert_positive(row, &["max"]);
        for (name, samples_min) in [("p50", 200), ("p99", 10_000)] {
            let is_in_range = metric(row, name).map(|us| us > 0.0 && us <= expect(row, "max"));
            let has_enough = row["samples"].as_u64().unwrap() >= samples_min;
            assert_eq!(is_in_range, has_enough.then_some(true), "{name}: {row}");
        }
        if row["contender"] == "bare raft" {
            assert_eq!([metric(row, "sent"), metric(row, "cpu_above_raft")], [None; 2]);
            continue;
        }
        assert_positive(row, &["leader_writes", "follower_writes"]);
        assert!(expect(row, "sent") > 2.0 * 65_536.0, "each follower gets each value: {row}");
        assert!(expect(row, "cpu_above_raft") < expect(row, "cpu"), "{row}");
    }
}

#[test]
fn embed_measures_writers_at_a_follower_with_tls_and_fsync() {
    let options = ["--production", "--at-follower", "--proposers=4", "--duration=10ms"];
    let report = measure("embed", &options);
    let rows = list(&report, "rows");
    assert_eq!(rows.len(), 11, "{rows:?}");
    for row in rows {
        assert_eq!(row["input"], "4 proposers, at a follower, TLS, fsync, 1ms round trip");
        assert!(expect(row, "relayed") > 2.0 * 256.0, "a value goes to the leader and back: {row}");
        assert!(expect(row, "max") > 1000.0, "a commit takes a round trip or more: {row}");
    }
}

#[test]
fn embed_measures_a_service_beside_unary_calls() {
    for place in [&[][..], &["--at-follower"]] {
        let options = [&["--service", "--proposers=8", "--duration=10ms"], place].concat();
        let report = measure("embed", &options);
        let all = ["raftwire", "raftwire, packed", "unary tonic", "JSON over HTTP", "plain socket"];
        let mut expected = Vec::new();
        for operation in ["commit with openraft", "commit with openraft 0.9", "commit with raft-rs"]
        {
            let has = |name: &&str| !(operation.ends_with("-rs") && name.ends_with("packed"));
            expected.extend(all.into_iter().filter(has).map(|name| [operation, name]));
        }
        assert_eq!(columns(&report, ["operation", "contender"]), expected);
        for row in list(&report, "rows") {
            assert!(text(row, "input").starts_with("8 proposers, service, "), "{row}");
            assert!(expect(row, "max") > 500.0, "a commit takes a round trip or more: {row}");
        }
    }
}

#[test]
fn embed_measures_many_groups_beside_a_tonic_that_batches() {
    let report = measure("embed", &["--many-groups=200", "--proposers=8", "--duration=200ms"]);
    let loads = [
        ("tick of an idle group", "200 groups"),
        ("commit in many groups", "200 groups, 8 proposers"),
    ];
    let expected = loads.map(|(operation, input)| {
        ["raftwire", "tonic", "bare raft"].map(|name| [operation, input, name])
    });
    assert_eq!(columns(&report, ["operation", "input", "contender"]), expected.concat());
    let rows = list(&report, "rows");
    assert!(expect(&rows[0], "sent") < expect(&rows[1], "sent"), "{rows:?}");
    assert!(rows[3..5].iter().all(|row| expect(row, "sent") > 2.0 * 256.0), "{rows:?}");
}

#[test]
fn embed_measures_many_groups_of_openraft_beside_unary_tonic() {
    let arguments = ["--openraft-groups=20", "--proposers=8", "--duration=20ms"];
    let report = measure("embed", &arguments);
    let inputs = ["20 groups of openraft", "20 groups of openraft 0.9"]
        .map(|groups| [groups.to_owned(), format!("{groups}, 8 proposers")]);
    let inputs = inputs.as_flattened().iter();
    let expected = inputs.flat_map(|input| [[&**input, "raftwire"], [input, "unary tonic"]]);
    assert_eq!(columns(&report, ["input", "contender"]), Vec::from_iter(expected));
    for loaded in list(&report, "rows").iter().filter(|it| text(it, "input").ends_with("proposers"))
    {
        assert!(expect(loaded, "sent") > 2.0 * 256.0, "{loaded}");
    }
}

#[test]
fn embed_measures_packed_vectors() {
    let report = measure("embed", &["--pack", "--vector", "--proposers=8", "--duration=10ms"]);
    let all = ["raftwire", "raftwire, postcard", "raftwire, encoded", "plain socket", "bare raft"];
    let expected = all.map(|name| ["8 proposers, vector, packed", name]);
    assert_eq!(columns(&report, ["input", "contender"]), expected);
}

#[test]
fn embed_fails_if_a_follower_skips_a_value_or_its_program_is_missing() {
    for (variable, value, code, said) in [
        ("RAFTWIRE_PLANTED_SKIP", "3", 1, "node 3 has applied"),
        ("RAFTWIRE_EMBEDDED", "/nowhere", 2, "RAFTWIRE_EMBEDDED names no usable program"),
    ] {
        let arguments = ["bench", "embed", "--duration", "2ms"];
        let output = command().args(arguments).env(variable, value).output().unwrap();
        assert_exit(&output, code, said);
        assert!(output.stdout.is_empty(), "{said}");
    }
}
