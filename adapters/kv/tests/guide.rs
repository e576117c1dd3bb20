//! Compares the code in docs/openraft.md, docs/raft-rs.md and README.md with the files that are compiled.

const OPENRAFT: &str = include_str!("../../../docs/openraft.md");
const RAFT_RS: &str = include_str!("../../../docs/raft-rs.md");
const README: &str = include_str!("../README.md");

fn blocks(page: &'static str, language: &str) -> Vec<&'static str> {
    let blocks = page.split("```").skip(1).step_by(2);
    let blocks: Vec<_> = blocks.filter_map(|block| block.strip_prefix(language)).collect();
    assert!(!blocks.is_empty(), "the guide has no {language}");
    blocks
}

fn without_indentation(text: &str) -> String {
    text.lines().flat_map(|line| [line.trim(), "\n"]).collect()
}

#[test]
fn each_block_of_rust_is_a_part_of_a_compiled_file() {
    let files = [
        include_str!("../src/prompt.rs"),
        include_str!("../src/state.rs"),
        include_str!("../src/api.rs"),
        include_str!("../src/node.rs"),
        include_str!("../../switch-tests/src/openraft/node.rs"),
        include_str!("../../switch-tests/src/raft_rs/main.rs"),
    ];
    let files = files.map(without_indentation);
    for block in [OPENRAFT, RAFT_RS, README].into_iter().flat_map(|page| blocks(page, "rust")) {
        let lines = without_indentation(block);
        assert!(files.iter().any(|file| file.contains(&lines)), "no file has:{block}");
    }
}

#[test]
fn the_dependencies_for_openraft_are_those_of_the_examples() {
    let manifests = [include_str!("../../kv-09/Cargo.toml"), include_str!("../Cargo.toml")];
    let blocks = blocks(README, "toml");
    assert_eq!(blocks.len(), manifests.len());
    for (block, manifest) in blocks.iter().zip(manifests) {
        let block = block.replace("../raftwire/adapters/", "../");
        // Only `cargo package` needs the version.
        let manifest =
            manifest.replace(concat!(", version = \"", env!("CARGO_PKG_VERSION"), "\""), "");
        assert!(manifest.contains(&block), "the manifest lacks:{block}");
    }
}
