//! Tests invalid command lines. Each error names the argument or the file, and says what to do.

use crate::support::{assert_exit, run};
use std::net::TcpListener;

#[test]
fn explains_how_to_correct_the_command_line() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = taken.local_addr().unwrap().to_string();
    let scratch = tempfile::tempdir().unwrap();
    let place = |name: &str| scratch.path().join(name).to_str().unwrap().to_owned();
    let (file, empty, recording, new) =
        (place("file"), place("empty"), place("recording"), place("new"));
    std::fs::write(&file, "hello\n").unwrap();
    std::fs::write(&empty, "").unwrap();
    std::fs::create_dir(&recording).unwrap();
    std::fs::write(place("recording/index.jsonl"), "").unwrap();
    let dir = scratch.path().to_str().unwrap();
    let tap = ["tap", "--listen", "127.0.0.1:0", "--to", "127.0.0.1:1", "--out"];
    let tap_into = |out| [&tap[..], &[out]].concat();
    let tap_at = |listen, to| vec!["tap", "--listen", listen, "--to", to, "--out", &new];

    let (usage, malformed) = (2, 1);
    for (arguments, code, said) in [
        (
            tap_at("7402", "127.0.0.1:1"),
            usage,
            "'--listen <HOST:PORT>': expected a host and a port",
        ),
        (
            tap_at("127.0.0.1:0", "http://a:1"),
            usage,
            "'--to <HOST:PORT>': expected a host and a port",
        ),
        (tap_at(&taken, "127.0.0.1:1"), usage, "the port is in use; choose another one"),
        (tap_into(&recording), usage, "holds a recording already; name another directory"),
        (tap_into(&file), usage, "is a file; name a directory"),
        (vec!["cluster", "--dir", &file], usage, "is a file; name a directory"),
        (vec!["cluster", "--dir", dir], usage, "name a new or an empty directory"),
        (vec!["inspect", &new], usage, "new: No such file"),
        (vec!["inspect", &empty], 0, "empty is empty"),
        (vec!["inspect", dir], usage, "for a member's log, use --wal"),
        (vec!["inspect", &recording], usage, "says how each connection ended"),
        (vec!["inspect", &file], malformed, "the input is text; expected the raw bytes"),
        (vec!["inspect", "--wal", dir], usage, "holds no log; name a member's data directory"),
        (vec!["inspect", "--local", "8211f1d0f64f3269"], usage, "write 0x8211f1d0f64f3269"),
        (vec!["craft", dir], usage, "a file is needed, not a directory"),
        (vec!["craft", &file], malformed, "line 1: column 1: invalid JSON"),
        (vec!["scenes", "--list", "9-1"], usage, "a seed such as 7, or a range such as 1-100"),
        (
            vec!["scenes", "--etcd", &file, "--raftwire", &file, "--helper", &file, "1"],
            usage,
            "--etcd needs another program: cannot run",
        ),
        (vec!["bench", "client", "--round-trip", "40"], usage, "1ms to 300ms, such as 40ms"),
        (vec!["bench", "embed", "--bandwidth", "20MB"], usage, "100Gbit, such as 20Mbit"),
        (vec!["bench", "codec", "--out", &file], usage, "a file; --out needs a directory"),
        (
            vec!["bench", "codec", "--compare", &new],
            usage,
            "cannot use it as a report: No such file",
        ),
    ] {
        let output = run(arguments.iter().copied(), b"");
        assert_exit(&output, code, said);
        assert!(output.stdout.is_empty(), "{arguments:?}");
    }
    assert!(!std::path::Path::new(&new).exists(), "a refused command creates no directory");
}
