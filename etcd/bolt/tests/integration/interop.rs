//! bbolt finds no mistake in our files, and each continues the files of the other.

use crate::model::{Buckets, Model, options, read};
use raftwire_bolt::Database;
use raftwire_testkit::process;
use serde_json::{Value, json};
use std::path::Path;

/// Runs etcd's bbolt on a file. It fails if bbolt finds a mistake. Returns the content of the file.
fn bbolt(version: &str, command: &str, path: &Path, flags: &[&str]) -> Value {
    let folder = std::env::var_os("RAFTWIRE_PEERS").expect("use .ci/run interop");
    let mut program = process::command(Path::new(&folder).join(format!("bolt-{version}")));
    let output = program.arg(command).arg(path).args(flags).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "bolt-{version} {command} {flags:?}: {errors}");
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Returns the content in the form in which the Go program prints it.
fn content(buckets: &Buckets) -> Value {
    let mut content = json!({});
    for (name, items) in buckets {
        let mut crc = 0;
        for bytes in items.iter().flat_map(|(key, value)| [key, value]) {
            let length = u32::try_from(bytes.len()).unwrap().to_le_bytes();
            crc = crc32c::crc32c_append(crc32c::crc32c_append(crc, &length), bytes);
        }
        content[std::str::from_utf8(name).unwrap()] = json!({"keys": items.len(), "crc": crc});
    }
    content
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn bbolt_and_this_crate_change_a_file_in_turn() {
    let dir = tempfile::tempdir().unwrap();
    let seeds = std::env::var("RAFTWIRE_SEEDS").map_or(24, |seeds| seeds.parse().unwrap());
    for (seed, version) in (0..seeds).zip(["3.5", "3.6", "3.7"].into_iter().cycle()) {
        println!("seed {seed}");
        let path = dir.path().join(seed.to_string());
        let mut options = options(seed / 3);
        options.is_nested = seed % 2 == 0;
        let mut flags = vec!["--nested"; usize::from(options.is_nested)];
        flags.extend(vec!["--free-list"; usize::from(seed % 5 < 2)]);
        let page_bytes = options.page_bytes.to_string();
        flags.extend(["--page-bytes", &page_bytes, "--seed"]);

        let mut model = Model::new(seed);
        for round in 0..5 {
            if round > 0 || seed % 7 < 3 {
                let seed = model.random.u32(..).to_string();
                let found = bbolt(version, "change", &path, &[&flags[..], &[&seed]].concat());
                let database = Database::open(&path, &options).unwrap();
                model.buckets = read(&database.snapshot());
                assert_eq!(content(&model.buckets), found);
            }
            let database = Database::open(&path, &options).unwrap();
            for _ in 0..20 {
                database.commit(model.change()).unwrap();
            }
            drop(database);
            assert_eq!(bbolt(version, "check", &path, &[]), content(&model.buckets));
        }
        if !options.is_nested {
            bbolt(version, "drain", &path, &["--seed", &seed.to_string()]);
            let database = Database::open(&path, &options).unwrap();
            assert!(read(&database.snapshot()).values().all(|items| items.is_empty()));
        }
    }
}
