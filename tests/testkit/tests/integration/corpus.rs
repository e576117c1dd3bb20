//! Runs the fuzz targets on the committed corpus, without counting allocations.

use raftwire::fuzzing::{Env, check_corpus};
use raftwire_testkit::fuzzing::TARGETS;
use std::path::Path;
use std::time::Instant;

#[test]
#[allow(clippy::disallowed_methods, reason = "an origin is needed, and no more")]
fn every_committed_input_passes_its_target() {
    let env = Env::uncounted(Instant::now());
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus");
    check_corpus(TARGETS, &corpus, &env);
}
