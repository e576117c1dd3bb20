//! Each flag and variable is honoured, stops the start, or gets one warning.

use super::{member, refused};
use futures_util::future::join_all;
use raftwire_memberkit::client::Client;
use raftwire_memberkit::{Process, decode_pair, until_true, wait};
use std::path::PathBuf;

#[test]
fn a_variable_about_data_access_or_limits_stops_the_start() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("data");
    for (variable, value) in [
        ("ETCD_PROXY", "on"),
        ("ETCD_DISCOVERY", "http://127.0.0.1:9/token"),
        ("ETCD_EXPERIMENTAL_ENABLE_V2V3", "/v2"),
        // The member honours these, but not these values.
        ("ETCD_CONFIG_FILE", "/no/such/file"),
        ("RAFTWIRE_CLIENT_THREADS", "0"),
        ("ETCD_MAX_TXN_OPS", "many"),
        ("ETCD_NAME", "a\r"),
        ("ETCD_CLIENT_CERT_AUTH", "sure"),
    ] {
        refused(member(&dir).env(variable, value), variable);
        assert!(!dir.exists(), "{variable}");
    }
}

#[test]
fn any_other_setting_gets_one_warning() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = member(dir.path());
    command.args(["--logger=capnslog", "--enable-pprof", "--name=default"]);
    let variables = ["ETCD_DISCOVERY_PROXY", "ETCD_WINGS", "RAFTWIRE_WINGS", "ETCD_NAME"];
    command.envs(variables.map(|name| (name, "secret")));
    command.envs([("ETCD_EXPERIMENTAL_SNAPSHOT_CATCHUP_ENTRIES", "77"), ("ETCD_PROXY", "off")]);
    let started = Process::settled(&mut command);
    let log = started.log();
    let warnings: Vec<_> = log.lines().filter(|line| line.contains(r#""msg":"ignored "#)).collect();
    let names = [&["--logger", "--enable-pprof"][..], &variables].concat();
    for name in &names {
        assert_eq!(warnings.iter().filter(|line| line.contains(name)).count(), 1, "{name}: {log}");
    }
    assert_eq!(warnings.len(), names.len(), "{log}");
    assert!(log.contains(r#""snapshot-catchup-entries":77"#) && !log.contains("secret"), "{log}");
    started.stop();
}

#[test]
fn the_level_of_the_log_hides_no_warning_about_a_setting() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = member(dir.path());
    command.args(["--log-level=fatal", "--enable-pprof", "--election-timeout=1"]);
    let log = refused(command.env("ETCD_CLIENT_CERT_AUHT", "true"), "at least 5 times");
    assert!(log.contains("ignored ETCD_CLIENT_CERT_AUHT"), "{log}");
    assert!(log.contains("ignored --enable-pprof"), "{log}");
}

#[test]
fn a_file_has_all_settings_and_errors_name_their_lines() {
    let dir = tempfile::tempdir().unwrap();
    let (file, [used, unused]) =
        (dir.path().join("etcd.yaml"), ["a", "b"].map(|it| dir.path().join(it)));
    let with_election = |ms| {
        let urls = "listen-peer-urls: http://127.0.0.1:0\r\nlisten-client-urls: http://127.0.0.1:0";
        let text = format!("election-timeout: {ms}\r\ndata-dir: {used:?}\r\n{urls}");
        std::fs::write(&file, text).unwrap();
        let mut command = member(&unused);
        command.arg("--config-file").arg(&file);
        command
    };
    refused(&mut with_election(400), "election-timeout in line 1 of ");
    let started = Process::settled(&mut with_election(500));
    assert!(started.log().contains("ignored --data-dir: the file of --config-file replaces it"));
    started.stop();
    assert!(used.exists() && !unused.exists());
}

#[test]
fn a_member_with_data_starts_with_the_flags_of_an_old_unit() {
    let dir = tempfile::tempdir().unwrap();
    let old = "--enable-v2 --proxy=off --logger=capnslog --log-package-levels=a=DEBUG --debug=false \
        --initial-cluster=default=http://localhost:2380 --name=a";
    Process::settled(member(dir.path()).args(old.split(' '))).stop();
    let old = ["--name=a", "--discovery=http://127.0.0.1:9/token"];
    Process::settled(member(dir.path()).args(old)).stop();
}

#[test]
fn a_limit_that_no_request_fits_stops_the_start() {
    let dir = tempfile::tempdir().unwrap();
    refused(member(dir.path()).arg("--max-request-bytes=0"), "--max-request-bytes is too small");
}

#[test]
fn several_threads_serve_the_clients() {
    let dir = tempfile::tempdir().unwrap();
    let started = Process::settled(member(dir.path()).env("RAFTWIRE_CLIENT_THREADS", "4"));
    let threads = std::fs::read_dir(format!("/proc/{}/task", started.id())).unwrap();
    let threads: Vec<_> = threads.map(|thread| thread.unwrap().path().join("comm")).collect();
    let serves = |name: &&PathBuf| std::fs::read_to_string(name).is_ok_and(|it| it == "clients\n");
    until_true("four threads have their name", || threads.iter().filter(serves).count() >= 4);
    let address = started.address();
    wait(async {
        let mut watch = Client::new(&address).watch("a").await;
        let writers = (0..8).map(|_| async {
            let client = Client::new(&address);
            for _ in 0..50 {
                let revision = client.set("a", "").await.unwrap().header.unwrap().revision;
                assert!(client.get("a").await.unwrap().mod_revision >= revision);
            }
        });
        join_all(writers).await;
        let mut versions = Vec::new();
        while versions.len() < 400 {
            let events = watch.message().await.unwrap().unwrap().events.into_iter();
            versions.extend(events.map(|event| decode_pair(&event.kv).version));
        }
        assert!(versions.into_iter().eq(1..=400));
    });
    started.stop();
}

#[test]
fn the_log_goes_to_each_output_and_a_full_disk_stops_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let (file, stdout) = (dir.path().join("etcd.log"), dir.path().join("stdout"));
    let mut command = member(&dir.path().join("data"));
    command
        .arg(format!("--log-outputs=stdout, {}, /dev/full", file.display()))
        .arg("--enable-pprof");
    // `Process` finds the address in standard error, which gets the lines that /dev/full refuses.
    Process::settled(command.stdout(std::fs::File::create(&stdout).unwrap())).stop();
    for log in [file, stdout].map(|path| std::fs::read_to_string(path).unwrap()) {
        assert!(log.contains("ignored --enable-pprof") && log.contains("serving client"), "{log}");
    }
    let mut command = member(&dir.path().join("other"));
    command.arg("--log-format=console").arg("--log-output").arg(dir.path().join("no/such"));
    assert!(refused(&mut command, "cannot log to ").contains("Z\terror\t"));
    assert!(!dir.path().join("other").exists());
}
