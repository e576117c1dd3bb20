//! The source of the server keeps to the layers that `lib.rs` describes, and does not bypass the simulator.

use std::fs;
use std::path::{Path, PathBuf};

/// Returns the modules in the order in which `lib.rs` lists them.
fn layers() -> Vec<&'static str> {
    let list = include_str!("../../src/lib.rs").split("```").nth(1).unwrap();
    list.lines().filter_map(|line| line.split_whitespace().nth(1)).collect()
}

fn files(path: &Path) -> Vec<PathBuf> {
    if !path.is_dir() {
        return Vec::from_iter((path.extension() == Some("rs".as_ref())).then(|| path.into()));
    }
    fs::read_dir(path).unwrap().flat_map(|entry| files(&entry.unwrap().path())).collect()
}

/// Returns the lines of a file, without its comments and its tests.
fn lines(file: &Path) -> Vec<String> {
    let text = fs::read_to_string(file).unwrap();
    let lines = text.lines().map(str::trim).take_while(|line| !line.ends_with("mod tests {"));
    lines.filter(|line| !line.starts_with("//")).map(Into::into).collect()
}

/// Returns each line of code outside of tests, with its layer and its file.
fn code() -> Vec<(usize, PathBuf, String)> {
    let (source, mut code) = (Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), Vec::new());
    for file in files(&source) {
        let top = file.strip_prefix(&source).unwrap().iter().next().unwrap().to_str().unwrap();
        if ["lib.rs", "main.rs", "fuzzing.rs"].contains(&top) || file.ends_with("tests.rs") {
            continue;
        }
        let layer = layers().iter().position(|it| *it == top.trim_end_matches(".rs"));
        let layer = layer.unwrap_or_else(|| panic!("lib.rs does not list {top}"));
        code.extend(lines(&file).into_iter().map(|line| (layer, file.clone(), line)));
    }
    assert!(code.len() > 5000);
    code
}

#[test]
fn a_module_uses_only_those_before_it() {
    let layers = layers();
    for (layer, file, line) in code() {
        for path in line.split("crate::").skip(1) {
            let name = path.split(|it: char| !it.is_alphanumeric()).next().unwrap();
            assert!(layers[..=layer].contains(&name), "{}: {line}", file.display());
        }
    }
}

#[test]
fn each_library_stays_in_its_layers() {
    let layers = layers();
    for (word, allowed) in [
        ("clap", &["config", "program"][..]),
        ("hyper", &["peer", "client", "bootstrap"]),
        ("tonic", &["error", "metrics", "client"]),
        ("raftwire_http2", &["client"]),
    ] {
        for (layer, file, line) in
            code().into_iter().filter(|it| it.2.contains(&format!("{word}::")))
        {
            assert!(allowed.contains(&layers[layer]), "{}: {line}", file.display());
        }
    }
}

#[test]
fn the_state_has_no_clock_and_no_member_has_global_state() {
    let layers = layers();
    for (layer, file, line) in code() {
        let is_global = line.split_whitespace().any(|word| word == "static");
        let has_clock =
            ["Instant", "SystemTime", "tokio", "std::net"].iter().any(|it| line.contains(it));
        let is_wrong = is_global || has_clock && layers[layer] == "state";
        assert!(!is_wrong, "{}: {line}", file.display());
    }
}

/// Source patterns that indicate a direct use of files, sockets or raw clocks, which the simulator cannot intercept.
const DIRECT_CALLS: &[&str] = &[
    "std::fs",
    "fs::",
    ".exists()",
    ").is_dir()",
    ".is_file()",
    ".canonicalize()",
    "symlink_metadata",
    "to_socket_addrs",
    "OsDisk",
    "tokio::net",
    "TcpStream",
    "TcpListener",
    "unix::net",
    "UdpSocket",
    "socket2",
    "rustix::time",
];

/// The files and folders that may make direct calls. Each entry is the start of a path.
const NOT_SIMULATED: &[&str] = &[
    // These files implement the real disk and the real network ports.
    "bolt/src/file.rs",
    "storage/src/disk/",
    "server/src/world.rs",
    "server/src/bootstrap/ports/",
    // These files have public functions that take a real TCP listener.
    "consensus/src/node/mod.rs",
    "server/src/parts.rs",
    "server/src/client/accept.rs",
    "server/src/member/node.rs",
    // These files read the settings, discover other members, or implement `raftwire-etcd check`.
    "server/src/config/",
    "server/src/fuzzing.rs",
    "server/src/bootstrap/founders/",
    "server/src/bootstrap/check",
    // These files write logs, collect metrics, or notify systemd.
    "consensus/src/trace.rs",
    "server/src/metrics/",
    "server/src/bootstrap/log/",
    "server/src/bootstrap/systemd.rs",
    // These files check the data directory, defragment it at startup, or keep small marker files in it.
    "server/src/bootstrap/data_dir.rs",
    "server/src/bootstrap/folders.rs",
    "server/src/bootstrap/format_0.rs",
    "server/src/bootstrap/defrag.rs",
    "server/src/bootstrap/stop_mark.rs",
    "server/src/member/patch.rs",
    "server/src/member/release.rs",
];

#[test]
fn only_the_listed_files_bypass_the_simulator() {
    let (root, mut found) = (Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap(), Vec::new());
    for name in ["raft", "storage", "bolt", "mvcc", "consensus", "http2", "v2", "server"] {
        for file in files(&root.join(name).join("src")) {
            let path = file.strip_prefix(root).unwrap().to_str().unwrap();
            let is_direct = |line: &String| DIRECT_CALLS.iter().any(|it| line.contains(it));
            let direct = lines(&file).into_iter().find(is_direct);
            let is_test = path.contains("/tests") || path.ends_with("/fixtures.rs");
            if let Some(line) = direct.filter(|_| !is_test) {
                let entry = NOT_SIMULATED.iter().find(|it| path.starts_with(*it));
                assert!(entry.is_some(), "{path} must use its `World` or `Disk`: {line}");
                found.extend(entry);
            }
        }
    }
    assert_eq!(NOT_SIMULATED.iter().find(|it| !found.contains(it)), None, "remove this entry");
}
