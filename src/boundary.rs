//! Checks that only `transport` and `tls` use a clock, a lock, a channel or the operating system.
//!
//! The test reads the sources, so it covers all features. `docs/design.md` has the reasons.

use std::fs;
use std::path::{Path, PathBuf};

/// The parts of `src` that the rule does not cover.
const OUTSIDE: [&str; 6] = ["transport", "tls", "fuzzing", "fuzzing.rs", "lib.rs", "boundary.rs"];

/// All streams share the pools, and any thread may return memory to them.
const POOLS: &[&str] = &["buf/pool.rs", "buf/vec_pool.rs"];

/// What is forbidden, the words that reveal it, and the files that may use them.
const RULES: [(&str, &str, &[&str]); 6] = [
    ("a clock", "Instant_now SystemTime elapsed jiff", &[]),
    ("a lock", "Mutex RwLock Once OnceLock LazyLock crossbeam_queue thread_local", POOLS),
    ("a channel or a wait", "mpsc Condvar Barrier thread tokio", &[]),
    ("the operating system", "env fs net os Command exit abort nix socket2 fastrand", &[]),
    ("a terminal or a log", "stdin stdout stderr print println eprint eprintln tracing", &[]),
    ("a module that does I/O", "transport tls", &[]),
];

fn files(path: &Path) -> Vec<PathBuf> {
    if path.is_dir() {
        fs::read_dir(path).unwrap().flat_map(|entry| files(&entry.unwrap().path())).collect()
    } else {
        vec![path.to_owned()]
    }
}

/// Returns the numbered lines outside `mod tests`. rustfmt puts the module's closing brace in the first column.
fn production_lines(text: &str) -> impl Iterator<Item = (u32, &str)> {
    let mut is_test = false;
    (1_u32..).zip(text.lines()).filter(move |&(_, line)| {
        is_test = if is_test { line != "}" } else { line == "mod tests {" };
        !is_test
    })
}

/// Returns what `line` uses although `file` must not. Comments and strings do not count.
fn violation(file: &Path, line: &str) -> Option<&'static str> {
    // Some quotes do not start or end a string: escaped ones, and those in character literals. Remove them first.
    let line = line.replace(r"\\", " ").replace(r#"\""#, " ").replace(r#"'"'"#, " ");
    // An odd number of quotes means that a string spans several lines. The test then checks the whole line as code.
    let step = if line.matches('"').count() % 2 == 1 { 1 } else { 2 };
    let code = line.split('"').step_by(step).collect::<Vec<_>>().join(" ");
    // An `Instant` as an argument is allowed, so only the call counts as a word.
    let code = code.split("//").next().unwrap().replace("Instant::now", "Instant_now");
    let words: Vec<_> = code.split(|it: char| !it.is_alphanumeric() && it != '_').collect();
    RULES.into_iter().find_map(|(what, forbidden, exceptions)| {
        let is_used = forbidden.split(' ').any(|word| words.contains(&word));
        (is_used && !exceptions.iter().any(|it| file == Path::new(it))).then_some(what)
    })
}

#[test]
fn only_transport_and_tls_do_io() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut lines_checked = 0;
    for path in files(&source) {
        let file = path.strip_prefix(&source).unwrap();
        let is_code = file.extension().is_some_and(|it| it == "rs") && !file.ends_with("tests.rs");
        if !is_code || OUTSIDE.iter().any(|it| file.starts_with(it)) {
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        for (number, line) in production_lines(&text) {
            if let Some(what) = violation(file, line) {
                panic!("src/{}:{number} uses {what}: move that to `transport`", file.display());
            }
            lines_checked += 1;
        }
    }
    assert!(lines_checked > 5000, "the test has found the sources");
}

#[test]
fn the_pools_may_lock_but_not_read_the_clock() {
    let (pool, codec) = (Path::new("buf/pool.rs"), Path::new("codec/mod.rs"));
    assert_eq!(violation(pool, "use std::sync::{Arc, Mutex};"), None);
    assert_eq!(violation(codec, "use std::sync::{Arc, Mutex};"), Some("a lock"));
    assert_eq!(violation(pool, "let now = Instant::now();"), Some("a clock"));
}

#[test]
fn a_quote_hides_no_code() {
    let codec = Path::new("codec/mod.rs");
    for literal in [r#"'"'"#, r#"'\"'"#, r#""\"""#, r#""\\""#, r#""//""#] {
        let line = format!(r#"f({literal}, Mutex::new("elapsed"), {literal})"#);
        assert_eq!(violation(codec, &line), Some("a lock"), "{line}");
    }
    assert_eq!(violation(codec, r#"the end of a string", Mutex::new(0))"#), Some("a lock"));
}

#[test]
fn code_after_the_tests_is_checked() {
    let text = "before\nmod tests {\n    }\n    test\n}\nafter";
    assert_eq!(Vec::from_iter(production_lines(text)), [(1, "before"), (5, "}"), (6, "after")]);
}
