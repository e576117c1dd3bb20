//! Runs a copy of `perf/reports/measure.sh` with a mock of the command.

use std::fs;
use std::process::Command;

use crate::support::stderr;

/// Fails for the report `data`. Otherwise it prints its arguments, so no report has a row of etcd.
const MOCK: &str = r#"[[ $* != *--data* ]] && echo "$*""#;

#[test]
fn a_failed_report_keeps_its_older_file_and_the_others_still_run() {
    let root = tempfile::tempdir().unwrap();
    let folder = root.path().join("perf/reports");
    fs::create_dir_all(&folder).unwrap();
    let script = folder.join("measure.sh");
    fs::copy(concat!(env!("CARGO_MANIFEST_DIR"), "/reports/measure.sh"), &script).unwrap();
    // The test passes bash as the program `raftwire`. So the script runs `bash bench`, which executes this file.
    fs::write(root.path().join("bench"), MOCK).unwrap();
    let old = ["-data", "", "-embed"].map(|name| folder.join(format!("2000-01-01{name}.json")));
    for path in &old {
        fs::write(path, "{}").unwrap();
    }

    let measure = |names: &str| {
        let line = format!(r#"bash "$0" "$BASH" "$BASH" {names}"#);
        Command::new("bash").arg("-c").arg(line).arg(&script).output().unwrap()
    };
    let output = measure("data main embed");
    let errors = stderr(&output);
    assert_eq!(output.status.code(), Some(1), "{errors}");
    assert!(errors.contains("failed: data kubernetes put "), "{errors}");
    assert_eq!(old.each_ref().map(|path| path.exists()), [true, true, false]);
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 4, "the script and three reports");

    fs::write(root.path().join("bench"), r#"echo '"contender":"etcd 3.7"'"#).unwrap();
    assert!(measure("kubernetes put range watch-list codec stream commit").status.success());
    assert!(old[1].exists(), "only the older main report has the loads of `database`");
    assert!(measure("database").status.success());
    assert!(!old[1].exists());
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 11, "eight main reports replace one");
}
