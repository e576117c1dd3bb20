use super::*;
use crate::config::parsers::duration;
use std::time::Duration;

fn read(args: &[&str], variables: &[(&str, &str)]) -> Result<Settings, String> {
    let args = ["raftwire-etcd"].iter().chain(args).map(OsString::from);
    let variables = variables.iter().map(|(name, value)| (name.into(), value.into()));
    Settings::read(args, variables).map_err(|error| error.to_string())
}

pub(in crate::config) fn parse(args: &[&str]) -> Result<Settings, String> {
    read(args, &[])
}

fn with_file(bytes: impl AsRef<[u8]>, args: &[&str]) -> Result<Settings, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, bytes).unwrap();
    read(args, &[("ETCD_CONFIG_FILE", file.path().to_str().unwrap())])
}

#[test]
fn each_lacking_flag_is_refused_or_gets_one_warning() {
    for setting in Lacking::all().filter(|setting| !setting.takes_any_value()) {
        let flag = format!("--{}", setting.name);
        let is_on = !setting.is_honoured("true");
        let arg =
            if setting.is_switch { format!("{flag}={is_on}") } else { format!("{flag}=secret") };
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
    let flags = parse(&["--host-whitelist=a,b", "--host-whitelist", "c,d"]);
    assert_eq!(flags.unwrap().values.clients.host_whitelist, ["c", "d"]);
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
    assert_eq!(read(&["--name=b"], &variables[..1]).unwrap().warnings, [""; 0]);
    let error = read(&[], &variables).unwrap_err();
    assert!(error.contains("ETCD_KEY_FILE needs --cert-file too"), "{error}");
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
    let spelt = ["HTTP://a:1/,http://b:2//", "http://u:p@a:1,http://b:2,http://a:1/"];
    let founders = ["a = HTTP://a:1/ ,\n b= http://b:2,"];
    for (flag, plain, typed) in [
        ("quota-backend-bytes", "8000000000", &big[..]),
        ("quota-backend-bytes", "8589934592", &["8.589934592e+09"]),
        ("max-txn-ops", "7", &["007", "+7", "7.0", "0o7"]),
        ("snapshot-count", "10000", &["0", "", " "]),
        ("snapshot-catchup-entries", "5000", &["0"]),
        ("listen-client-urls", "http://a:1,http://b:2", &urls),
        ("listen-metrics-urls", "http://a:1,http://b:2", &spelt),
        ("initial-cluster", "a=http://a:1,b=http://b:2", &founders),
        ("advertise-client-urls", "http://u:%21p%40@a:1", &["http://%75:!p@@a:1/"]),
        ("cors", "https://a", &["HTTPS://a/"]),
        ("max-txn-ops", "8", &["010"]),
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
        ("max-txn-ops", "1.500", "separate thousands"),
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
fn an_invalid_value_is_named_with_what_to_write() {
    for (flag, value, advice) in [
        ("quota-backend-bytes", "8GB", "a number of bytes without a unit: 8589934592"),
        ("max-request-bytes", "1.5 Mi", "a number of bytes without a unit: 1572864"),
        ("election-timeout", "99999", "from 1 to 50000"),
        ("quota-backend-bytes", "8e+99", "too large"),
        ("bootstrap-defrag-threshold-megabytes", "1GB", "MiB without a unit: 1024"),
        ("heartbeat-interval", "100ms", "milliseconds without a unit: 100"),
        ("election-timeout", "2.5s", "milliseconds without a unit: 2500"),
        ("auth-token-ttl", "5m", "seconds without a unit: 300"),
        ("max-txn-ops", "1.5", "a whole number"),
        ("max-wals", "-1", "not negative"),
        ("corrupt-check-time", "1d", "such as 1h30m"),
        ("auto-compaction-retention", "1d", "such as 30m"),
        ("pre-vote", "sure", "true or false"),
        ("initial-cluster-state", "exists", "one of new, existing"),
        ("log-level", "loud", "one of debug, info, warn, error"),
        ("tls-min-version", "1.2", "TLS1.2 or TLS1.3"),
        ("initial-cluster", "a=http://a:1,http://b:1", "item 2: write each member as NAME=URL"),
        ("initial-cluster", "a=http://a", "http://HOST:PORT"),
        ("listen-client-urls", "0.0.0.0:2379", "http://HOST:PORT"),
    ] {
        let origins = [format!("--{flag}"), variables::name(flag), format!("{flag} in line 1")];
        for (values, origin) in in_each_source(flag, value).into_iter().zip(origins) {
            let error = values.unwrap_err();
            assert!(error.contains(&format!("{value:?} for {origin}")), "{error}");
            assert!(error.contains(advice), "{error}");
        }
    }
    assert!(parse(&["--corrupt-check-time=5"]).unwrap_err().contains("as in 5s or 5ms"));
    assert!(parse(&["--pre-vote", "false"]).unwrap_err().contains(r#""false", after --pre-vote"#));
    let error = crate::config::Config::new(&parse(&["--election-timeout=400"]).unwrap());
    let error = error.unwrap_err().to_string();
    assert!(error.contains("is 400 ms") && error.contains("is 100 ms"), "{error}");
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
    let begins = ["--max-txn-ops: ", "wings in line 2 of "];
    assert_eq!(warnings.len(), begins.len());
    for (warning, begin) in warnings.iter().zip(begins) {
        assert!(warning.starts_with(&format!("ignored {begin}")), "{warning}");
    }
}

#[test]
fn an_error_in_a_file_names_its_line() {
    let deep = format!("a: {}", "{a: ".repeat(100));
    for (text, reason) in [
        ("name: a\nmax-txn-ops: many", "for max-txn-ops in line 2 of "),
        ("name: a\nproxy: on", "cannot honour proxy in line 2 of "),
        ("discovery-config:\n  endpoints: a", "cannot honour discovery-config.endpoints in line 2"),
        ("discovery-token: a", "Its key is discovery-config.token"),
        ("initial-cluster:\n  a: http://a:1", "initial-cluster has no keys below it"),
        (
            "peer-transport-security: {auto-tls: true}\npeer-transport-security: {}",
            "line 2 replaces",
        ),
        ("name: a\n---\npeer-transport-security: {auto-tls: true}", "only the first document"),
        ("---\n---\nname: a", "line 3 is in a second document"),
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
        ("<<: a", "line 1 merges something without keys"),
        ("name: a\n\u{a0}\u{a0}client-cert-auth: true", "line 2 has a key that is no name"),
        ("{\n// Small.\n\"max-txn-ops\": 1}", "names: line "),
        ("client-transports-security:\n  auto-tls: true", "looks like a key for TLS"),
        ("socket-options:\n  trusted-ca-file: a", "looks like a key for TLS"),
        ("data-dir: [a, b]", "needs one value"),
        ("name: &a:b c", "line 1 has an invalid anchor"),
        (&format!("a: [{}]", "b,".repeat(30_000)), "limit of 20000 keys and values"),
        ("a: &a [*a]", "line 1 has an alias inside of its anchor"),
        ("client-transports-security: &a {auto-tls: true}\nb: *a", "looks like a key for TLS"),
        ("name: a\u{2028}b", "line 1 has a line separator"),
        ("ETCD_NAME=a", "line 1 is not of the form"),
        ("- name: a", "line 1 is not of the form"),
        (&deep, "line 1 is nested too deeply"),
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
fn a_mistake_beside_a_secret_does_not_print_it() {
    let pem = "-----BEGIN PRIVATE KEY-----\nSECRET\n-----END PRIVATE KEY-----";
    for args in [
        &["--discovery-password SECRET"][..],
        &["--discovery-password", "a", "SECRET"],
        &["--discovery-password", "-secret"],
        &["--discovery-pasword=SECRET"],
        &["discovery-password=SECRET"],
        &["--key-file", pem],
        &["--cert-file", pem],
        &["--key-file=a", "SECRET"],
        &["--auth-token jwt,priv-key=SECRET"],
        &["--listen-client-urls http://u:SECRET@a:1"],
        &["--name=a", "http://u:SECRET@a:1"],
    ] {
        let error = parse(args).unwrap_err();
        assert!(!error.to_uppercase().contains("SECRET"), "{error}");
    }
}

#[test]
fn no_error_and_no_warning_has_a_secret() {
    let pem = "-----BEGIN PRIVATE KEY-----\nSECRET\n-----END PRIVATE KEY-----";
    let base64 = "SECRETsecret".repeat(6);
    let urls = ["http://u:SECRET@a", "a=https://u:SECRET,SECRET@a:1", "u:SECRET@a:1"];
    let mut cases = Vec::new();
    for arg in command::all().get_arguments().filter(|arg| arg.get_long() != Some(CONFIG_FILE)) {
        let values = [pem, &base64].into_iter().chain(urls);
        cases.extend(values.map(|value| (arg.get_long().unwrap().to_owned(), value.to_owned())));
    }
    for options in ["priv-key=SECRET", "priv-key=SE/SECRET", "SECRET0=,SECRET0=", "ttl=SECRET0"] {
        cases.push(("auth-token".to_owned(), format!("jwt,sign-method=HS256,{options}")));
    }
    cases
        .extend([pem, &base64, "a: b\npassword: SECRET"].map(|it| (CONFIG_FILE.into(), it.into())));
    for (flag, value) in cases {
        let said = read(&[], &[(&variables::name(&flag), &value)]);
        let said = said.map_or_else(|error| error, |settings| settings.all_warnings().concat());
        assert!(!said.contains("SECRET"), "{said}");
    }
    for said in in_each_source("peer-trusted-ca-file", pem).map(Result::unwrap_err) {
        assert!(said.contains("write the path") && !said.contains("SECRET"), "{said}");
    }
    let settings = parse(&["--discovery-password=SECRET"]).unwrap();
    assert!(!format!("{settings:?}").contains("SECRET"));
}

#[test]
fn only_a_member_with_data_may_advertise_what_etcd_refuses() {
    let [new, old] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    std::fs::create_dir_all(old.path().join("member/snap/db")).unwrap();
    for (url, advice) in [
        ("a:2379", "must begin with http://"),
        ("http://u:secret@a", "needs a port"),
        ("http://a:1/v3", "nothing may follow the port"),
    ] {
        let [new, old] = [&new, &old].map(|dir| {
            let flags =
                format!("etcd --advertise-client-urls={url} --data-dir={}", dir.path().display());
            Settings::parse(flags.split(' ').map(Into::into)).unwrap()
        });
        crate::config::Config::new(&old).unwrap();
        for text in
            [crate::config::Config::new(&new).unwrap_err().to_string(), old.all_warnings().concat()]
        {
            assert!(text.contains(advice) && text.contains("--advertise-client-urls"), "{text}");
            assert!(!text.contains("secret"), "{text}");
        }
    }
}
