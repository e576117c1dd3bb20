//! Collects what raftwire logs in a test.

use std::cell::RefCell;
use std::io;

/// The log of the current thread, on which a test runs all its nodes.
pub(crate) struct Lines;

thread_local! {
    static LINES: RefCell<String> = RefCell::default();
}

impl Lines {
    /// The subscriber is global, because tracing turns a line off if a thread without a subscriber reaches it first.
    pub(crate) fn collect() {
        use tracing_subscriber::prelude::*;

        let ours = tracing_subscriber::filter::Targets::new()
            .with_target("raftwire", tracing::Level::INFO);
        let _ = tracing_subscriber::fmt()
            .with_ansi(false)
            .with_writer(|| Self)
            .finish()
            .with(ours)
            .try_init();
        LINES.take();
    }

    pub(crate) fn text() -> String {
        LINES.with_borrow(String::clone)
    }

    pub(crate) fn count(line: &str, cause: &str) -> usize {
        let matches = |it: &&str| it.contains(line) && it.contains(cause);
        LINES.with_borrow(|text| text.lines().filter(matches).count())
    }
}

impl io::Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LINES.with_borrow_mut(|text| text.push_str(&String::from_utf8_lossy(bytes)));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
