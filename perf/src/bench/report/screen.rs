//! The report as text: one screen, the tables of one part, or everything.

use super::answer::{Answer, CONTENDERS, LIMIT_NOTE, answers};
use super::headline::{bounds, doubt, title};
use super::row::{ETCD, Row};
use super::table::{Detail, escape, figure, tables, wrapped};
use super::{Comparison, Report, loss};

const LABEL_COLUMNS: usize = 45;
const FIGURE_COLUMNS: usize = 11;

const BAR_COLUMNS: f64 = 72.0;
/// The character that draws each step of a commit. Neighbouring characters are easy to tell apart.
const BAR_SIGNS: [char; 6] = ['.', '>', 'w', '#', '<', '+'];

/// More lines of losses would push the answers off the screen.
const LOSSES_MAX: usize = 9;

/// How much of a report is printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum View {
    Answers,
    /// For a run of one part.
    Tables,
    Everything,
}

impl Report {
    /// Returns the report as text, the conclusions last.
    pub(crate) fn text(&self, view: View, change: Option<&Comparison>) -> String {
        self.render(view, Detail::Terminal, change)
    }

    /// Returns `report.html`: the whole text, with all columns of the tables.
    pub(super) fn page(&self, change: Option<&Comparison>) -> String {
        let title = escape(&title(self));
        let text = escape(&self.render(View::Everything, Detail::All, change));
        format!(
            "<!DOCTYPE html>\n<html lang=en>\n<meta charset=utf-8>\n\
             <title>{title}</title>\n<pre>\n{text}</pre>\n</html>\n"
        )
    }

    fn render(&self, view: View, detail: Detail, change: Option<&Comparison>) -> String {
        let mut blocks = Vec::new();
        if view == View::Everything {
            let conditions = self.conditions().into_iter();
            blocks.push(conditions.map(|(name, value)| format!("{name:<10} {value}\n")).collect());
        }
        if view != View::Answers {
            blocks.extend(tables(&self.rows, detail).iter().map(ToString::to_string));
        }
        if view == View::Everything {
            let decided = self.verdicts.iter().filter(|verdict| verdict.value.is_some());
            blocks.push(decided.map(|verdict| verdict.line() + "\n").collect());
        }
        if view != View::Tables {
            blocks.push(title(self) + "\n");
            blocks.extend(side_by_side(&answers(&self.rows)));
        }
        blocks.push(self.lost(view));
        if let Some(change) = change {
            let table = if view == View::Answers { &change.changed } else { &change.table };
            blocks.extend((!table.groups.is_empty()).then(|| table.to_string()));
            blocks.push(change.sentence() + "\n");
        }
        blocks.push(self.closing(view));
        blocks.retain(|block| !block.is_empty());
        blocks.join("\n")
    }

    fn lost(&self, view: View) -> String {
        let Some(left_out) = self.left_out() else { return String::new() };
        let list = |title: &str, lines: Vec<String>| match &lines[..] {
            [] => format!("{title}: nowhere\n"),
            _ => format!("{title}\n  {}\n", lines.join("\n  ")),
        };
        let figures_max = if view == View::Answers { 1 } else { usize::MAX };
        let mut lines = loss::lines(&self.losses, figures_max);
        if view == View::Answers && lines.len() > LOSSES_MAX {
            let more = lines.drain(LOSSES_MAX - 1..).count();
            lines.push(format!("and in {more} places by less"));
        }
        let clear = list("Where raftwire loses clearly", lines);
        if view != View::Everything {
            return format!("{clear}{left_out} --verbose lists all.\n");
        }
        let unclear = list(
            "Where it loses by less, or by chance",
            loss::lines(&self.unclear_losses, figures_max),
        );
        format!("{clear}{unclear}{}", wrapped(&self.loss_rule))
    }

    fn closing(&self, view: View) -> String {
        let mut lines: Vec<String> =
            self.shown_notes().map(|note| format!("Note: {note}")).collect();
        if view != View::Tables && self.rows.iter().any(Row::is_limit) {
            lines.push(LIMIT_NOTE.to_owned());
        }
        let has_etcd = self.rows.iter().any(|row| row.contender.starts_with(ETCD));
        let hint = match view {
            View::Answers if has_etcd => "--verbose shows all figures.",
            View::Answers => "--verbose shows all figures, and --against etcd adds etcd.",
            View::Tables => "--verbose shows the settings, and each bound.",
            View::Everything => "",
        };
        lines.push(format!("{} {hint}", bounds(self).unwrap_or_default()));
        lines.extend(doubt(self));
        lines.iter().map(|line| wrapped(line)).collect()
    }
}

/// Returns a block for each answer. A contender has the same column in all of them.
fn side_by_side(answers: &[Answer]) -> Vec<String> {
    let has =
        |answer: &Answer, at: usize| answer.lines.iter().any(|line| line.figures[at].is_some());
    let columns = (0..CONTENDERS.len()).filter(|at| answers.iter().any(|answer| has(answer, *at)));
    let columns: Vec<usize> = columns.collect();
    let line = |label: &str, cell: &dyn Fn(usize) -> Option<String>| {
        let mut line = format!("{label:<LABEL_COLUMNS$}");
        for &at in &columns {
            // Each column is wider than its heading.
            let width = FIGURE_COLUMNS.max(CONTENDERS[at].1.len() + 2) - usize::from(at == 0) * 2;
            line += &format!("{:>width$}", cell(at).unwrap_or_default());
        }
        line.trim_end().to_owned() + "\n"
    };
    let block = |answer: &Answer| {
        let heading = |at| has(answer, at).then(|| CONTENDERS[at].1.to_owned());
        let mut block = line(answer.question, &heading);
        for it in &answer.lines {
            block += &line(&format!("  {}", it.label), &|at| it.figures[at].map(short));
        }
        block + &bar(&answer.steps)
    };
    answers.iter().map(block).collect()
}

/// Writes a figure like [`figure`], but a whole number without decimals.
fn short(value: f64) -> String {
    let text = if value < 0.005 { "0".to_owned() } else { figure(value) };
    match text.split_once('.') {
        Some((whole, decimals)) if decimals.bytes().all(|digit| digit == b'0') => whole.to_owned(),
        _ => text,
    }
}

/// Draws the steps of a commit as a bar, with a legend below it.
fn bar(steps: &[(&str, f64)]) -> String {
    let whole: f64 = steps.iter().map(|(_, us)| us).sum();
    if whole <= 0.0 {
        return String::new();
    }
    let (mut bar, mut legend, mut end) = (String::new(), String::new(), 0.0);
    for ((name, us), sign) in steps.iter().zip(BAR_SIGNS) {
        end += us / whole * BAR_COLUMNS;
        while (bar.len() as f64) < end.round().min(BAR_COLUMNS) {
            bar.push(sign);
        }
        legend += &format!("  {sign} {name} {:.0} %", us / whole * 100.0);
    }
    format!("  [{bar}] mean {} us\n{legend}\n", figure(whole))
}

#[cfg(test)]
mod tests {
    use super::super::compare;
    use super::super::row::TIME;
    use super::super::table::SCREEN_COLUMNS;
    use super::super::tests::{published, report};
    use super::*;

    #[test]
    fn the_answers_fit_one_screen() {
        let text = published().text(View::Answers, None);
        assert!(text.lines().count() <= 40, "{text}");
        assert!(text.lines().all(|line| line.chars().count() <= SCREEN_COLUMNS), "{text}");
        for words in ["an AppEntries cost?", "the stream?", "# fsync 59 %", "Where raftwire loses"]
        {
            assert!(text.contains(words), "{words}: {text}");
        }
    }

    #[test]
    fn tables_come_with_one_part_or_on_request() {
        let report = report();
        let has = |words| {
            [View::Answers, View::Tables, View::Everything]
                .map(|view| report.text(view, None).contains(words))
        };
        assert_eq!(has("RATIOS"), [false, true, true]);
        assert_eq!(has("bound at most"), [false, false, true]);
        assert_eq!(has("Note: a < b"), [true; 3]);
    }

    #[test]
    fn the_page_is_escaped() {
        let page = report().page(None);
        assert!(page.contains("Note: a &lt; b") && !page.contains("a < b"), "{page}");
        assert_eq!(escape("<&\">"), "&lt;&amp;&quot;&gt;");
    }

    #[test]
    fn the_page_has_the_columns_that_a_terminal_lacks() {
        let report = published();
        assert!(report.page(None).contains("alloc. B"));
        assert!(!report.text(View::Everything, None).contains("alloc. B"));
    }

    #[test]
    fn the_screen_shows_only_the_rows_that_changed() {
        let (old, mut new) = (report(), report());
        new.rows[0].set(&TIME, [10.0]);
        let text = new.text(View::Answers, Some(&compare(&old, &new, 10.0)));
        assert!(text.contains("-50 %") && !text.contains("+0 %"), "{text}");
        assert!(text.contains("Of 3 rows of raftwire, 0 are worse and 1 better."), "{text}");
    }

    #[test]
    fn the_bar_is_divided_like_the_time() {
        let bar = bar(&[("a", 1.0), ("b", 0.0), ("c", 3.0)]);
        let expected = format!("  [{}{}] mean 4.00 us\n", ".".repeat(18), "w".repeat(54));
        assert_eq!(bar, expected + "  . a 25 %  > b 0 %  w c 75 %\n");
    }
}
