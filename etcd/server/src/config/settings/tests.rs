use super::*;
use crate::config::parsers::duration;
use std::time::Duration;

fn read(args: &[&str], variables: &[(&str, &str)]) -> Result<Settings, String> {
    let args = ["raftwire-etcd"].iter().chain(args).map(OsString::from);
    let variables = variables.iter().map(|(name, value)| (name.into(), value.into()));
    Settings::read(args, variables).map_err(|error| error.to_string())
}

fn parse(args: &[&str]) -> Result<Settings, String> {
    read(args, &[])
}

fn with_file(bytes: impl AsRef<[u8]>, args: &[&str]) -> Result<Settings, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, bytes).unwrap();
    read(args, &[("ETCD_CONFIG_FILE", file.path().to_str().unwrap())])
}

#[test]
fn each_lacking_flag_is_refused_or_gets_one_warning() {
    for setting in Lacking::all() {
        let flag = format!("--{}", setting.name);
        let arg = if setting.is_switch { flag.clone() } else { format!("{flag}=secret") };
        let said = match parse(&[&arg]) {
            Ok(Settings { warnings, .. }) => {
                assert!(!setting.is_refused && warnings.len() == 1, "{warnings:?}");
                warnings.concat()
            }
            Err(error) => {
                assert!(setting.is_refused, "{error}");
                error
            }
        };
        let is_deprecated = said.starts_with(&format!("{flag} is deprecated"));
        assert!(is_deprecated || said.contains(&format!("{flag}: this member ")), "{said}");
        assert!(!said.contains("secret"), "{said}");
    }
}

#[test]
fn a_value_that_asks_for_nothing_new_is_accepted() {
    let args = ["--force-new-cluster=false", "--proxy", "off", "--discovery-proxy=", "-logger=zap"];
    assert_eq!(parse(&args).unwrap().warnings, [""; 0]);
}

#[test]
fn an_empty_file_or_list_of_names_is_none() {
    let args =
        ["--peer-cert-allowed-cn=", "--cert-file", "", "--tls-max-version=", "--name", "a-file"];
    let Settings { values: flags, warnings, .. } = parse(&args).unwrap();
    assert!(flags.tls.peer_cert_allowed_cn.is_empty() && flags.tls.cert_file.is_none());
    assert_eq!(flags.name, "a-file");
    assert_eq!(warnings.iter().filter(|it| it.ends_with("its value is empty")).count(), 3);
}

#[test]
fn names_all_refused_flags_at_once() {
    let error = parse(&["--proxy=on", "--experimental-enable-v2v3=a"]).unwrap_err();
    assert!(error.contains("--proxy") && error.contains("--experimental-enable-v2v3"), "{error}");
}

#[test]
fn honours_the_old_names_of_flags() {
    let args = [
        "--experimental-snapshot-catchup-entries=7",
        "--experimental-peer-skip-client-san-verification",
    ];
    let flags = parse(&args).unwrap().values;
    assert_eq!(
        (flags.snapshot_catchup_entries, flags.peer_skip_client_san_verification),
        (7, true)
    );
}

#[test]
fn the_last_of_repeated_flags_counts() {
    let flags = parse(&["--name=a", "-name", "b", "--initial-cluster=a=http://a:1,b=http://b:2"]);
    let flags = flags.unwrap().values;
    assert_eq!((&*flags.name, flags.initial_cluster.len()), ("b", 2));
    let flags =
        parse(&["--strict-reconfig-check=false", "--watch-progress-notify-interval=1m0.5s"]);
    let flags = flags.unwrap().values;
    assert!(!flags.service.protects_quorum);
    assert_eq!(flags.service.progress_period, Duration::from_millis(60_500));
    assert!(parse(&["--wings"]).unwrap_err().contains("--wings"));
}

#[test]
fn a_second_list_replaces_the_first_one() {
    let flags = parse(&["--advertise-client-urls=a,b", "--advertise-client-urls", "c,d"]);
    assert_eq!(flags.unwrap().values.advertise_client_urls, ["c", "d"]);
}

#[test]
fn reads_values_as_go_does() {
    let flags =
        parse(&["--quota-backend-bytes", "-10", "--strict-reconfig-check=0"]).unwrap().values;
    assert_eq!((flags.service.quota_bytes, flags.service.protects_quorum), (u64::MAX, false));
    let micros = ["0", "1µs", "1h0m0s"].map(|text| duration(text).unwrap().as_micros());
    assert_eq!(micros, [0, 1, 3_600_000_000]);
}

#[test]
fn without_settings_each_value_has_its_default() {
    assert_eq!(parse(&[]).unwrap().values, Values::default());
}

#[test]
fn a_flag_replaces_its_variable_and_may_need_another_one() {
    let variables = [("ETCD_NAME", "b"), ("ETCD_KEY_FILE", "key")];
    let settings = read(&["--name=a", "--cert-file=cert"], &variables).unwrap();
    assert_eq!((&*settings.values.name, settings.values.tls.key_file), ("a", Some("key".into())));
    assert_eq!(settings.warnings, ["ignored ETCD_NAME: --name replaces it"]);
    assert!(parse(&["--cert-file=cert"]).unwrap_err().contains("--key-file"));
}

/// Returns what a value means as a flag, as a variable, and as a key of the file.
fn in_each_source(flag: &str, value: &str) -> [Result<Values, String>; 3] {
    let variable = variables::name(flag);
    let file = format!("{flag}: {}", serde_json::Value::from(value));
    [parse(&[&format!("--{flag}={value}")]), read(&[], &[(&variable, value)]), with_file(file, &[])]
        .map(|settings| settings.map(|it| it.values))
}

#[test]
fn each_source_takes_values_as_people_type_them() {
    let big = ["8e+09", "8.0E9", "8_000_000_000", "0x1dcd65000", " 8000000000\r", "\"8000000000\""];
    let urls = ["http://a:1, http://b:2,", " http://a:1,,http://b:2,http://a:1\r"];
    for (flag, plain, typed) in [
        ("quota-backend-bytes", "8000000000", &big[..]),
        ("quota-backend-bytes", "8589934592", &["8.589934592e+09"]),
        ("max-txn-ops", "7", &["007", "+7", "7.0", "0o7"]),
        ("snapshot-count", "10000", &["0", "", " "]),
        ("snapshot-catchup-entries", "5000", &["0"]),
        ("listen-client-urls", "http://a:1,http://b:2", &urls),
        ("pre-vote", "false", &["F", "Off ", "'no'", "0\r"]),
        ("initial-cluster-state", "existing", &["\"existing\"", "existing\r"]),
        ("grpc-keepalive-timeout", "90s", &[" 1m30s\r"]),
    ] {
        let expected = parse(&[&format!("--{flag}={plain}")]).unwrap().values;
        for values in typed.iter().flat_map(|value| in_each_source(flag, value)) {
            assert_eq!(values.as_ref(), Ok(&expected), "{flag}");
        }
    }
}

#[test]
fn the_v2_api_needs_the_first_stage_of_its_deprecation() {
    assert!(parse(&["--enable-v2", "--v2-deprecation=not-yet"]).is_ok());
    let error = parse(&["--enable-v2", "--v2-deprecation=write-only"]).unwrap_err();
    assert!(error.contains("--enable-v2 and --v2-deprecation are mutually exclusive"), "{error}");
}

#[test]
fn each_source_refuses_an_ambiguous_value_by_name() {
    for (flag, value, reason) in [
        ("max-txn-ops", "010", "as octal"),
        ("max-txn-ops", "1.000", "separate thousands"),
        ("max-txn-ops", "1.5", "invalid value"),
        ("quota-backend-bytes", "8e+99", "invalid value"),
        ("quota-backend-bytes", "8GB", "invalid value"),
        ("cipher-suites", " , ", "only commas"),
        ("data-dir", "a\r", "carriage return"),
        ("pre-vote", " ", "is empty"),
        ("v2-deprecation", "not-yet", "for flag -v2-deprecation"),
    ] {
        let origins = [format!("--{flag}"), variables::name(flag), format!("{flag} in line 1")];
        for (values, origin) in in_each_source(flag, value).into_iter().zip(origins) {
            let error = values.unwrap_err();
            assert!(error.contains(reason) && error.contains(&origin), "{error}");
        }
    }
    assert!(parse(&["--pre-vote\r"]).unwrap_err().contains("argument 1 ends with a carriage"));
}

#[test]
fn an_empty_token_is_another_one_than_the_default() {
    let [flag, variable, file] =
        in_each_source("initial-cluster-token", "").map(|it| it.unwrap().initial_cluster_token);
    assert_eq!([flag, variable, file], ["", "etcd-cluster", ""]);
}

#[test]
fn in_the_file_each_duration_counts_nanoseconds() {
    let command = command::honoured();
    let has_unit = |arg: &&clap::Arg| {
        let default = arg.get_default_values().first().and_then(|it| it.to_str());
        default.is_some_and(|it| it != "0" && duration(it).is_ok())
    };
    let flags = command.get_arguments().filter(has_unit).filter_map(clap::Arg::get_long);
    let (file, args): (String, Vec<_>) = flags
        .filter(|flag| file::keys::in_section(flag).is_none())
        .map(|flag| (format!("{flag}: 7000000000\n"), format!("--{flag}=7s")))
        .unzip();
    let args: Vec<_> = args.iter().map(String::as_str).collect();
    assert!(args.len() >= 3, "{args:?}");
    assert_eq!(with_file(file, &[]).unwrap().values, parse(&args).unwrap().values);
}

#[test]
fn each_key_of_a_section_has_a_flag() {
    let command = command::all();
    for (key, flag) in file::keys::SECTIONS.iter().flat_map(|section| section.keys) {
        assert!(flag.is_empty() || command::find(&command, flag).is_some(), "{key}");
    }
}

#[test]
fn the_rotation_is_read_only_if_it_is_turned_on() {
    let json = |text: &str| format!("--log-rotation-config-json={text}");
    assert!(parse(&[&json("{maxsize: 1}")]).is_ok());
    let rotation = |text| {
        let settings = parse(&["--enable-log-rotation", &json(text)]);
        settings.map(|it| it.values.log.rotation().unwrap().unwrap())
    };
    assert_eq!(rotation("{}").unwrap().bytes_max, 100 << 20);
    let small = rotation(r#"{"MaxSize": 1, "maxbackups": "3", "compress": true}"#).unwrap();
    assert_eq!((small.bytes_max, small.backups_max, small.compresses), (1 << 20, 3, true));
    for text in ["{maxsize: 1}", r#"{"maxsize": -1}"#, r#"{"max-size": 1}"#] {
        assert!(rotation(text).unwrap_err().contains("--log-rotation-config-json"));
    }
}

const FLAGS: [&str; 11] = [
    "--name=no",
    "--listen-client-urls=http://a:1,http://b:2",
    "--snapshot-catchup-entries=7",
    "--watch-progress-notify-interval=5s",
    "--pre-vote=false",
    "--cipher-suites=A,B",
    "--cert-file=c",
    "--key-file=k",
    "--client-cert-auth",
    "--peer-cert-allowed-cn=x,y",
    "--peer-auto-tls",
];

const YAML: &str = "\
# A comment.
name: no
data-dir:
listen-client-urls: http://a:1, http://b:2,
experimental-snapshot-catchup-entries: '7'
watch-progress-notify-interval: 5000000000
Pre-Vote: no
self-signed-cert-validity: 0
force-new-cluster: off
cipher-suites:
  - A
  - B
client-transport-security:
  cert-file: c # Another one.
  key-file: \"k\"
  client-cert-auth: yes
peer-transport-security:
  allowed-cn: [x, y]
  auto-tls: true
log-outputs: [stderr]
";

const JSON: &str = r#"{
	"name": "no", "listen-client-urls": "http://a:1,http://b:2", "snapshot-catchup-entries": 7,
	"watch-progress-notify-interval":5000000000, "pre-vote": false, "cipher-suites": ["A", "B"],
	"client-transport-security": {"cert-file": "c", "key-file": "k", "client-cert-auth": true},
	"peer-transport-security": {"allowed-cn": ["x", "y"], "auto-tls": true}, "wal-dir": null
}"#;

#[test]
fn a_file_says_the_same_as_flags_however_it_is_saved() {
    let expected = parse(&FLAGS).unwrap().values;
    for text in [YAML, JSON] {
        let (windows, document) = (text.replace('\n', "\r\n"), format!("---\n{text}\n\n"));
        for text in [text, text.trim_end(), &windows, &format!("\u{feff}{windows}"), &document] {
            let Settings { values, warnings, .. } = with_file(text, &[]).unwrap();
            assert_eq!((&values, warnings), (&expected, Vec::new()), "{text}");
        }
    }
    let utf16: Vec<_> =
        format!("\u{feff}{YAML}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(with_file(utf16, &[]).unwrap().values, expected);
    for empty in ["", "# Nothing.\n", "---\n", "{}"] {
        assert_eq!(with_file(empty, &[]).unwrap().values, Values::default());
    }
}

/// A file with the keys that k3s and RKE2 write, and with extra arguments of a user.
const K3S: &str = "\
auto-compaction-retention: 8
client-transport-security: {cert-file: c, client-cert-auth: true, key-file: k, trusted-ca-file: ca}
experimental-initial-corrupt-check: true
experimental-watch-progress-notify-interval: 5e+09
listen-client-http-urls: https://127.0.0.1:2382
listen-metrics-urls: http://127.0.0.1:2381
log-outputs:
- stderr
logger: zap
quota-backend-bytes: 8.589934592e+09
socket-options:
  reuse-address: true
  reuse-port: true
";

#[test]
fn the_file_of_k3s_has_no_key_without_effect() {
    let flags = "--auto-compaction-retention=8 --cert-file=c --client-cert-auth --key-file=k \
        --trusted-ca-file=ca --experimental-initial-corrupt-check --watch-progress-notify-interval=5s \
        --listen-client-http-urls=https://127.0.0.1:2382 --listen-metrics-urls=http://127.0.0.1:2381 \
        --quota-backend-bytes=8589934592 --socket-reuse-address --socket-reuse-port";
    let settings = with_file(K3S, &[]).unwrap();
    assert_eq!(settings.values, parse(&flags.split(' ').collect::<Vec<_>>()).unwrap().values);
    assert_eq!(settings.all_warnings(), [""; 0]);
}

#[test]
fn the_file_has_the_keys_of_discovery_and_keeps_a_password_as_it_is() {
    let file = "discovery-config:\n  token: 007\n  client:\n    endpoints: [a, b]\n    \
        dial-timeout: 3000000000\n    secure: {insecure-transport: false, cacert: ca}\n    \
        auth: {username: u, password: \"'p' \"}";
    let flags = "--discovery-token=007;--discovery-endpoints=a,b;--discovery-dial-timeout=3s;\
        --discovery-insecure-transport=false;--discovery-cacert=ca;--discovery-user=u;\
        --discovery-password='p' ";
    let values = with_file(file, &[]).unwrap().values;
    assert_eq!(values, parse(&flags.split(';').collect::<Vec<_>>()).unwrap().values);
    assert_eq!(values.founding.registry.password.unwrap().0, "'p' ");
}

#[test]
fn a_file_replaces_all_flags_with_a_word() {
    let text = "name: a\nwings: 2\npeer-transport-security:\n  trusted-ca-file:\nauto-tls: no\n";
    let Settings { values, warnings, .. } = with_file(text, &["--max-txn-ops=3"]).unwrap();
    assert_eq!(values, parse(&["--name=a"]).unwrap().values);
    let begins = [
        "--max-txn-ops: ",
        "wings in line 2 of ",
        "peer-transport-security.trusted-ca-file in line 4",
        "auto-tls in line 5",
    ];
    assert_eq!(warnings.len(), begins.len());
    for (warning, begin) in warnings.iter().zip(begins) {
        assert!(warning.starts_with(&format!("ignored {begin}")), "{warning}");
    }
}

#[test]
fn an_error_in_a_file_names_its_line() {
    let deep = format!("a: {}", "{a: ".repeat(100));
    for (text, reason) in [
        ("name: a\nmax-txn-ops: many", "(see max-txn-ops in line 2 of "),
        ("name: a\nproxy: on", "cannot honour proxy in line 2 of "),
        ("discovery-config:\n  endpoints: a", "cannot honour discovery-config.endpoints in line 2"),
        ("discovery-token: a", "Its key is discovery-config.token"),
        ("initial-cluster:\n  a: http://a:1", "initial-cluster has no keys below it"),
        (
            "socket-options:\n  a: 1\nSocket-Options:\n  b: 1",
            "line 3 repeats Socket-Options in line 1",
        ),
        ("data-dir: a\ndata-dir:", "line 2 repeats data-dir in line 1"),
        ("max-learners: 1\nexperimental-max-learners: 2", "repeats max-learners in line 1"),
        ("enable-log-rotation: true\nlog-rotation-config-json: '{a'", "config-json in line 2"),
        ("\nclient-cert-auth: true", "cannot honour client-cert-auth in line 2"),
        ("client-transport-security:\n  allowed-cn: [a]", ".allowed-cn in line 2"),
        ("peer-transport-security: true", "cannot honour peer-transport-security in line 1"),
        ("ClientTLSInfo:\n  CRLFile: a", "cannot honour clienttlsinfo.crlfile in line 2"),
        ("peer-transport-security:\n  allowed-cn: ['Acme, Inc']", "a name has a comma"),
        ("peer-transport-security:\n  tls-min-version: TLS1.3", "this member has only"),
        ("client-transport-security:\n  data-dir: a", "this member has only"),
        ("client-transport-security:\n  tls:\n    cert-file: a", "this member has only"),
        ("client-transport-security:\n  allowed-hostname: ['']", "or is empty"),
        ("<<: {wal-dir: a}", "which is no name"),
        ("name: a\n\u{a0}\u{a0}client-cert-auth: true", "line 2 has the key"),
        ("{\n// Small.\n\"max-txn-ops\": 1}", "names: line "),
        ("client-transports-security:\n  auto-tls: true", "looks like a key for TLS"),
        ("socket-options:\n  trusted-ca-file: a", "looks like a key for TLS"),
        ("quota-backend-bytes: 010", "as octal"),
        ("name: a\nname: b", "repeats name in line 1"),
        ("data-dir: [a, b]", "needs one value"),
        ("name: &n a\ndata-dir: *n", "line 2 has an alias"),
        ("name: a\n---\nname: b", "line 3 begins a second document"),
        ("ETCD_NAME=a", "line 1 is not of the form"),
        ("- name: a", "line 1 is not of the form"),
        (&deep, "line 1 is not of the form"),
        ("name: a\n b: c", "names: line 2: "),
        ("n\0a\0", "not UTF-8"),
        (&"#".repeat(2 << 20), "longer than 1 MiB"),
    ] {
        let error = with_file(text, &[]).unwrap_err();
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

#[test]
fn no_change_of_a_file_panics() {
    let mut random = fastrand::Rng::with_seed(7);
    let refused = (0..100).filter(|_| {
        let mut bytes = random.choice([YAML, JSON]).unwrap().as_bytes().to_vec();
        let position = random.usize(..bytes.len());
        bytes[position] = *random.choice(b"{}[]:,-?&*!|\"'\n\t #").unwrap();
        with_file(bytes, &[]).is_err()
    });
    assert!(refused.count() > 10);
}

#[test]
fn a_mistake_beside_a_password_does_not_print_it() {
    for args in [&["--discovery-password SECRET"][..], &["--discovery-password", "a", "SECRET"]] {
        let error = Settings::parse(["etcd"].iter().chain(args).map(OsString::from)).unwrap_err();
        assert!(!error.to_string().contains("SECRET"), "{error}");
    }
}
