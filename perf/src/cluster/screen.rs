//! Prints answers and events on standard output, and with `--verbose` the members' logs on standard error.
//!
//! Each log line begins with the number of the member. On a terminal, each member has a colour. Output errors
//! are ignored, so the cluster keeps running if nobody reads its output.

use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::sync::Arc;

/// The colour codes of members 1 to 6. Further members begin again with the first colour.
const COLOURS: [u8; 6] = [36, 33, 35, 32, 34, 31];

/// The two outputs.
pub(super) struct Screen {
    has_colours: bool,
    is_verbose: bool,
}

impl Screen {
    pub(super) fn new(is_verbose: bool) -> Arc<Self> {
        // A value that is not empty turns colours off: https://no-color.org
        let is_plain = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        Arc::new(Self { has_colours: io::stderr().is_terminal() && !is_plain, is_verbose })
    }

    /// Prints lines about the cluster.
    pub(super) fn say(&self, lines: fmt::Arguments<'_>) {
        let text = format!("{lines}\n");
        let mut stdout = io::stdout().lock();
        let _ = stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush());
    }

    /// Prints an error of the command.
    pub(super) fn complain(&self, what: fmt::Arguments<'_>) {
        let _ = io::stderr().write_all(format!("raftwire cluster: {what}\n").as_bytes());
    }

    /// Prints a line of a member's log, if the command has `--verbose`.
    pub(super) fn log(&self, number: u64, line: &str) {
        if self.is_verbose {
            let _ = io::stderr().write_all(line_of(number, line, self.has_colours).as_bytes());
        }
    }
}

fn line_of(number: u64, line: &str, has_colours: bool) -> String {
    if !has_colours {
        return format!("{number} | {line}\n");
    }
    // Members are numbered from 1.
    let index = usize::try_from(number).unwrap_or_default().saturating_sub(1);
    let colour = COLOURS[index % COLOURS.len()];
    format!("\x1b[{colour}m{number} | {line}\x1b[0m\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prints_the_number_and_colour_of_the_member() {
        assert_eq!(line_of(2, "text", false), "2 | text\n");
        assert_eq!(line_of(1, "text", true), "\x1b[36m1 | text\x1b[0m\n");
        assert_eq!(line_of(7, "text", true), "\x1b[36m7 | text\x1b[0m\n");
    }
}
