//! Shows progress on standard error: a bar on a terminal, and otherwise a line now and then.
//!
//! The measuring thread draws it between two measurements. A thread of its own would disturb them.

use std::cell::{Cell, RefCell};
use std::io::IsTerminal;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

/// The least time between two lines of a part.
const LINE_PAUSE: Duration = Duration::from_secs(10);

thread_local! {
    /// The name of the running part of the benchmark, and whether progress may be printed as lines of text.
    static PART: RefCell<(String, bool)> = const { RefCell::new((String::new(), false)) };
}

/// Names the part that the following bars and lines belong to.
pub(crate) fn begin_part(name: String, wants_lines: bool) {
    PART.set((name, wants_lines));
}

#[derive(Debug)]
pub(crate) struct Progress {
    bar: ProgressBar,
    /// When the next line may be written. Not set if there are no lines.
    next_line: Cell<Option<Instant>>,
}

impl Progress {
    pub(crate) fn new(inputs: usize) -> Self {
        let (part, wants_lines) = PART.with_borrow(Clone::clone);
        let bar = ProgressBar::with_draw_target(Some(inputs as u64), ProgressDrawTarget::stderr());
        let style = ProgressStyle::with_template("{prefix} {bar:20} {percent:>3} % {wide_msg}");
        bar.set_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
        bar.set_prefix(part);
        let has_lines = wants_lines && !std::io::stderr().is_terminal();
        Self { bar, next_line: Cell::new(has_lines.then(Instant::now)) }
    }

    pub(crate) fn show(&self, measuring: String) {
        if self.is_line_due(Instant::now()) {
            let percent = 100 * self.bar.position() / self.bar.length().unwrap_or(0).max(1);
            eprintln!("{} {percent:>3} % {measuring}", self.bar.prefix());
        }
        self.bar.set_message(measuring);
        // The bar skips an update that closely follows another one, and the next update may come much later.
        self.bar.force_draw();
    }

    fn is_line_due(&self, now: Instant) -> bool {
        let is_due = self.next_line.get().is_some_and(|next| now >= next);
        if is_due {
            self.next_line.set(Some(now + LINE_PAUSE));
        }
        is_due
    }

    pub(crate) fn input_done(&self) {
        self.bar.inc(1);
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_the_first_line_at_once_and_then_few() {
        let now = Instant::now();
        let progress = Progress { bar: ProgressBar::hidden(), next_line: Cell::new(Some(now)) };
        let due = [0, 1, 9, 10, 19, 40].map(|s| progress.is_line_due(now + Duration::from_secs(s)));
        assert_eq!(due, [true, false, false, true, false, true]);
    }
}
