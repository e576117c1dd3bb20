//! Each flag and variable is honoured, stops the start, or gets one warning.

use super::{Started, member, refused};
use std::path::Path;
use std::process::Command;

#[test]
fn a_variable_about_data_access_or_limits_stops_the_start() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("data");
    for (variable, value) in [
        ("ETCD_CONFIG_FILE", "/etc/etcd.yaml"),
        ("ETCD_WAL_DIR", "/wal"),
        ("ETCD_AUTO_COMPACTION_RETENTION", "1h"),
        ("ETCD_FORCE_NEW_CLUSTER", "true"),
        ("ETCD_DISCOVERY_SRV", "example.com"),
        ("ETCD_HOST_WHITELIST", "localhost"),
        // The member honours these, but not these values.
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
    command.args(["--feature-gates=InitialCorruptCheck=true", "--enable-pprof", "--name=default"]);
    command
        .envs(["ETCD_DISCOVERY_PASSWORD", "ETCD_WINGS", "ETCD_NAME"].map(|name| (name, "secret")));
    command.envs([("ETCD_EXPERIMENTAL_SNAPSHOT_CATCHUP_ENTRIES", "77"), ("ETCD_PROXY", "off")]);
    let started = Started::new(&mut command);
    let log = started.log();
    let warnings: Vec<_> = log.lines().filter(|line| line.contains(r#""msg":"ignored "#)).collect();
    let names = [
        "InitialCorruptCheck",
        "--enable-pprof",
        "ETCD_DISCOVERY_PASSWORD",
        "ETCD_WINGS",
        "ETCD_NAME",
    ];
    for name in names {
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
    command.args(["--log-level=fatal", "--cipher-suites=a", "--election-timeout=1"]);
    let log = refused(command.env("ETCD_CLIENT_CERT_AUHT", "true"), "at least 5 times");
    assert!(
        log.contains("ignored ETCD_CLIENT_CERT_AUHT") && log.contains("ignored --cipher-suites"),
        "{log}"
    );
}

#[test]
#[ignore = "needs real etcd: .ci/run interop"]
fn knows_each_flag_of_real_etcd() {
    let peers = std::env::var_os("RAFTWIRE_PEERS").expect("RAFTWIRE_PEERS names the Go programs");
    for release in ["3.4", "3.6", "3.7"] {
        let program = Path::new(&peers).join(format!("member-{release}"));
        let output = Command::new(program).args(["etcd", "--help"]).output().unwrap();
        let help = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        let flags = help.lines().filter_map(|line| line.split_whitespace().next());
        let flags: Vec<_> =
            flags.filter(|word| word.starts_with("--") && !word.ends_with(')')).collect();
        assert!(flags.len() >= 80, "{help}");
        for flag in flags {
            let args = ["raftwire-etcd", flag].into_iter().map(Into::into);
            let error = raftwire_etcd::program::Settings::parse(args).err();
            let is_unknown =
                error.is_some_and(|it| it.kind() == clap::error::ErrorKind::UnknownArgument);
            assert!(!is_unknown, "{flag} of etcd {release}");
        }
    }
}
