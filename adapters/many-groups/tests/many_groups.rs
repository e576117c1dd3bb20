//! Runs the program, and compares the code of its page with the source.

use std::process::Command;

const PAGE: &str = include_str!("../../../docs/tutorial-groups.md");

#[test]
fn the_program_prints_what_the_page_shows() {
    let output = Command::new(env!("CARGO_BIN_EXE_many-groups")).arg("1000").output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && printed.contains("1000"), "{output:?}");
    assert!(PAGE.contains(&format!("```text\n{printed}```")), "{printed}");
}

#[test]
fn the_program_refuses_a_wrong_number() {
    for number in ["0", "many", "100001"] {
        let output = Command::new(env!("CARGO_BIN_EXE_many-groups")).arg(number).output().unwrap();
        assert_eq!(output.status.code(), Some(1));
        assert!(String::from_utf8_lossy(&output.stderr).contains("from 1 to 100000"), "{output:?}");
    }
}

#[test]
fn the_code_of_the_page_is_that_of_the_program() {
    let without_indents = |text: &str| Vec::from_iter(text.lines().map(str::trim)).join("\n");
    let source =
        without_indents(concat!(include_str!("../src/lib.rs"), include_str!("../src/main.rs")));
    let blocks =
        Vec::from_iter(PAGE.split("```rust\n").skip(1).filter_map(|it| it.split("```").next()));
    assert!(blocks.len() >= 3);
    for block in blocks {
        assert!(source.contains(&without_indents(block)), "the program lacks:\n{block}");
    }
}
