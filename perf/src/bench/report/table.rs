//! Tables made from rows, as text and as Markdown.

use std::fmt;

use comfy_table::{CellAlignment, TableStyle};

use super::row::{
    ALLOCATED, ALLOCATIONS, BARE_FSYNC, BARE_RAFT, BARE_SOCKET, BUFFA, CEILING, CLOSED_BY_LEADER,
    COLD_RESTART, COPIED, CPU, CPU_ABOVE_RAFT, DURING_COMPACTION, DURING_FIRST_COMPACTION,
    DURING_SNAPSHOT, ETCD, FAILED, FIRST_READ, FOLLOWER_FSYNCS, FOLLOWER_MEMORY, FOLLOWER_WRITES,
    GAP, IDLE_GROUPS, IN_GROUPS, INVALID_SAMPLES, JSON_HTTP, LAST_P50, LAST_RELEASE, LATENCY,
    LEADER_ALLOCATIONS, LEADER_CPU, LEADER_FSYNCS, LEADER_MEMORY, LEADER_SYSCALLS, LEADER_WRITES,
    MAX, MEMORY, Measure, Metric, OFF_FOLLOWER, OFF_LEADER_WAL, OURS, P50, P99, P999, PACKED,
    PHASES, PHASES_MEAN, PLAIN, PLAIN_SOCKET, Part, QUICK_PROTOBUF, QUIET, RATE, RELAYED,
    RELAYED_PER_BYTE, RESTART, ROUND_TRIPS, Row, SAME_WORK_MEMORY, SENT, SERIAL_CPU,
    SHARE_OF_TONIC, SLOWEST, SWITCHES, SYSCALLS, THREAD_CPU, THREADS, THROUGHPUT, TIME, TONIC,
    UNARY_TONIC, UPKEEP, WRITTEN, operations, ratio,
};

#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    pub(crate) title: String,
    pub(crate) note: String,
    /// The first columns are names and aligned left. Figures are aligned right.
    pub(crate) names: usize,
    pub(crate) header: Vec<String>,
    pub(crate) groups: Vec<Vec<Vec<String>>>,
}

/// How many columns a table has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Detail {
    /// As many as fit a terminal.
    Terminal,
    All,
}

/// The width of running text.
pub(crate) const SCREEN_COLUMNS: usize = 100;

const DISTANCE_NOTE: &str = " Round trips: the latency divided by the round trip between the members. \
    Relayed: the bytes between all members, for one operation and for one byte of a value.";

const UPKEEPS: [&str; 4] = [QUIET, DURING_FIRST_COMPACTION, DURING_COMPACTION, DURING_SNAPSHOT];

/// The columns in their order, and whether a terminal shows them.
const COLUMNS: [(&str, &Measure, bool); 41] = [
    ("ns", &TIME, true),
    ("first read ms", &FIRST_READ, true),
    ("per s", &RATE, true),
    ("MB/s", &THROUGHPUT, true),
    ("round trips", &ROUND_TRIPS, true),
    ("relayed B", &RELAYED, true),
    ("per value B", &RELAYED_PER_BYTE, true),
    ("p50 us", &P50, true),
    ("p99", &P99, true),
    ("p99.9", &P999, true),
    ("max", &MAX, false),
    ("CPU us", &CPU, true),
    ("of leader", &LEADER_CPU, false),
    ("above raft", &CPU_ABOVE_RAFT, true),
    ("share", &SHARE_OF_TONIC, true),
    ("allocs", &ALLOCATIONS, true),
    ("of leader", &LEADER_ALLOCATIONS, false),
    ("alloc. B", &ALLOCATED, false),
    ("copied B", &COPIED, true),
    ("syscalls", &SYSCALLS, true),
    ("of leader", &LEADER_SYSCALLS, false),
    ("leader writes", &LEADER_WRITES, true),
    ("follower writes", &FOLLOWER_WRITES, true),
    ("sent B", &SENT, false),
    ("leader fsyncs", &LEADER_FSYNCS, true),
    ("follower fsyncs", &FOLLOWER_FSYNCS, false),
    ("switches", &SWITCHES, true),
    ("written B", &WRITTEN, true),
    ("same work MiB", &SAME_WORK_MEMORY, true),
    ("MiB", &MEMORY, true),
    ("of leader", &LEADER_MEMORY, false),
    ("of follower", &FOLLOWER_MEMORY, false),
    ("latency", &LATENCY, true),
    ("upkeep ms", &UPKEEP, true),
    ("CPU us", &THREAD_CPU, true),
    ("serial us", &SERIAL_CPU, true),
    ("ceiling", &CEILING, true),
    ("no write for ms", &GAP, true),
    ("slowest ms", &SLOWEST, true),
    ("p50 at the end ms", &LAST_P50, true),
    ("failed", &FAILED, true),
];

/// The columns after the phases of a commit.
const OFF_PATH: [(&str, &Measure); 4] = [
    ("off: leader's WAL", &OFF_LEADER_WAL),
    ("off: other follower", &OFF_FOLLOWER),
    ("closed by leader", &CLOSED_BY_LEADER),
    ("invalid samples", &INVALID_SAMPLES),
];

/// The columns of the table of ratios.
const RATIOS: [(&str, &Measure); 18] = [
    ("time", &TIME),
    ("first read", &FIRST_READ),
    ("rate", &RATE),
    ("round trips", &ROUND_TRIPS),
    ("relayed", &RELAYED),
    ("p50", &P50),
    ("p99", &P99),
    ("p99.9", &P999),
    ("CPU", &CPU),
    ("above raft", &CPU_ABOVE_RAFT),
    ("allocs", &ALLOCATIONS),
    ("syscalls", &SYSCALLS),
    ("fsyncs", &LEADER_FSYNCS),
    ("switches", &SWITCHES),
    ("written", &WRITTEN),
    ("same work memory", &SAME_WORK_MEMORY),
    ("memory", &MEMORY),
    ("slowest", &SLOWEST),
];

/// Returns a table for each operation, and a table of ratios for each part.
pub(crate) fn tables(rows: &[Row], detail: Detail) -> Vec<Table> {
    let mut tables = Vec::new();
    for part in rows.chunk_by(|a, b| a.part == b.part) {
        let is_shown = |operation: &&str| {
            detail == Detail::All || !operation.starts_with("phases") || *operation == PHASES_MEAN
        };
        let operations = operations(part).into_iter().filter(is_shown);
        tables.extend(operations.map(|operation| figures(part, operation, detail)));
        tables.extend(Some(ratios(part)).filter(|table| !table.groups.is_empty()));
    }
    // A note is about all tables until the next one.
    for at in (1..tables.len()).rev() {
        if tables[at].note == tables[at - 1].note {
            tables[at].note.clear();
        }
    }
    tables
}

fn figures(rows: &[Row], operation: &str, detail: Detail) -> Table {
    let rows: Vec<&Row> = rows.iter().filter(|row| row.operation == operation).collect();
    // A short upkeep has too few puts for a p99, and a single stall matters there.
    let has_max = |measure: &Measure| *measure == MAX && UPKEEPS.contains(&operation);
    let shown = COLUMNS.iter().filter(|it| it.2 || has_max(it.1) || detail == Detail::All);
    let phases = PHASES.iter().map(|phase| (phase.name, phase));
    let off_path = OFF_PATH.into_iter().filter(|_| detail == Detail::All);
    let columns: Vec<(&str, &Measure)> =
        shown.map(|(head, measure, _)| (*head, *measure)).chain(phases).chain(off_path).collect();
    // The phases are measured of raftwire alone.
    let has_peers = rows.iter().any(|row| row.contender != rows[0].contender);
    let names = if has_peers { 2 } else { 1 };
    let mut header = vec!["input", "contender"];
    header.truncate(names);
    for (head, measure) in &columns {
        header.push(head);
        header.extend((**measure == TIME || **measure == RATE).then_some("range"));
    }
    let cells = |row: &&Row| {
        let mut cells = vec![row.place(), row.contender.clone()];
        cells.truncate(names);
        for (_, measure) in &columns {
            let metric = row.get(measure);
            let value = metric.map(|metric| match measure.unit {
                "B" if measure.name.ends_with("memory") => metric.value / f64::from(1 << 20),
                _ => metric.value,
            });
            cells.push(value.map_or_else(String::new, figure));
            if **measure == TIME || **measure == RATE {
                cells.push(metric.map_or_else(String::new, range));
            }
        }
        cells
    };
    let is_far = rows.iter().any(|row| row.get(&RELAYED).is_some());
    let part = rows.first().map_or(Part::Codec, |row| row.part);
    Table {
        title: capitalized(operation),
        note: [note(part, operation), if is_far { DISTANCE_NOTE } else { "" }].concat(),
        names,
        header: header.into_iter().map(str::to_owned).collect(),
        groups: rows
            .chunk_by(|a, b| a.is_same_test(b))
            .map(|group| group.iter().map(cells).collect())
            .collect(),
    }
    .without_empty_columns()
}

fn note(part: Part, operation: &str) -> &'static str {
    match part {
        _ if operation.starts_with("phases") => {
            "The latency of sampled commits in us, divided along the critical path: through the \
             follower that completed the quorum, or through the leader's own fsync if that ended \
             later."
        }
        _ if operation == THREADS => "For one put. Threads with the same name are added up.",
        _ if operation == RESTART => {
            "One member after kill -9, from its start until it has answered a read. MiB: the peak of \
             anonymous memory."
        }
        _ if operation == COLD_RESTART => "A restart after the files have left the page cache.",
        _ if UPKEEPS.contains(&operation) => {
            "One member. Puts of 4 KiB at a fixed rate, and their latency since they were due."
        }
        _ if operation == IN_GROUPS => {
            "For one append of 256 B and its answer, both processes together. The groups alternate."
        }
        _ if operation == IDLE_GROUPS => {
            "For one group and one heartbeat interval: 100 ms with raft-rs, and 500 ms with openraft. All three nodes \
             together. The ticks set the rate."
        }
        Part::Embed => {
            "For one value, all three nodes together. The logs are in memory, unless the input \
             says \"service\" or \"fsync\". \"bare raft\" has all \
             nodes on one thread and no network, so its CPU time is that of the library itself. \
             Above raft: what a network adds to that time. Share: the same, divided by what tonic \
             adds. \"bare socket\" shows the least that sockets cost."
        }
        Part::Failover => {
            "What the clients of the two other members notice. The input is the fault of the leader. \
             Slowest: until the answer or the failure. Failed: the puts of all repetitions."
        }
        Part::Codec => {
            "For one message. etcd's decoder copies out of a reader, so compare it with \"decode \
             with copy\". \"decode\" starts with the bytes where a socket read left them."
        }
        Part::Stream => {
            "For one message and its share of answers, both processes together. MB/s: payload."
        }
        Part::Snapshot => {
            "For one snapshot, both processes together. MiB: in addition to the idle processes."
        }
        Part::Database => {
            "For one record, key or event. Reading and watching include the encoding of the \
             response. MiB: anonymous memory at the end of the step."
        }
        Part::Client => {
            "For one operation, all members together. Latency: at the client. MiB: the peak of \
             anonymous memory in all trials, and before them during the same number of operations. \
             Ceiling: the computed rate at which the leader's busiest serial thread is never idle. \
             A percentile is empty if fewer than 25 operations took longer."
        }
        Part::Commit => {
            "For one value, all members together. Latency: from the proposal until it is applied \
             on the leader. A percentile is empty if fewer than 100 operations took longer."
        }
    }
}

/// Returns raftwire's figures divided by those of the others.
fn ratios(rows: &[Row]) -> Table {
    let mut groups = Vec::new();
    for row in rows.iter().filter(|row| [OURS, PACKED].contains(&row.contender.as_str())) {
        let mut group = Vec::new();
        let place = row.place() + row.contender.trim_start_matches(OURS);
        for against in [
            ETCD,
            TONIC,
            PLAIN,
            QUICK_PROTOBUF,
            BUFFA,
            PLAIN_SOCKET,
            UNARY_TONIC,
            JSON_HTTP,
            BARE_SOCKET,
            BARE_FSYNC,
            BARE_RAFT,
            LAST_RELEASE,
        ] {
            let figures = RATIOS.map(|(_, measure)| ratio(rows, row, measure, against));
            if figures.iter().any(Option::is_some) {
                let mut cells = vec![row.operation.clone(), place.clone(), against.to_owned()];
                cells.extend(figures.map(|ratio| ratio.map_or_else(String::new, figure)));
                group.push(cells);
            }
        }
        groups.extend(Some(group).filter(|group| !group.is_empty()));
    }
    let names = ["operation", "input", "relative to"].into_iter();
    Table {
        title: "Ratios".to_owned(),
        note: "raftwire's figure divided by the other's; for etcd by the better one of its \
               versions. A higher rate is better. Lower is better for everything else."
            .to_owned(),
        names: 3,
        header: names.chain(RATIOS.map(|column| column.0)).map(str::to_owned).collect(),
        groups,
    }
    .without_empty_columns()
}

fn range(metric: &Metric) -> String {
    format!("±{:.0} %", (metric.max - metric.min) / metric.value * 50.0)
}

fn capitalized(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().map_or_else(String::new, |first| first.to_uppercase().chain(chars).collect())
}

impl Table {
    pub(crate) fn without_empty_columns(mut self) -> Self {
        let rows = || self.groups.iter().flatten();
        let is_kept: Vec<bool> = (0..self.header.len())
            .map(|at| at < self.names || rows().any(|row| !row[at].is_empty()))
            .collect();
        for row in self.groups.iter_mut().flatten().chain([&mut self.header]) {
            let mut kept = is_kept.iter();
            row.retain(|_| kept.next() == Some(&true));
        }
        self
    }

    pub(crate) fn markdown(&self) -> String {
        let line = |cells: &Vec<String>| format!("| {} |\n", cells.join(" | "));
        let rows: String = self.groups.iter().flatten().map(line).collect();
        format!("{}|{}\n{rows}", line(&self.header), "---|".repeat(self.header.len()))
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut table = comfy_table::Table::new();
        table.load_style(TableStyle::new()).set_header(&self.header);
        for (at, group) in self.groups.iter().enumerate() {
            if at > 0 && group.len() > 1 {
                table.add_row([""]);
            }
            table.add_rows(group);
        }
        for (at, column) in table.column_iter_mut().enumerate() {
            column.set_padding((0, 2));
            if at >= self.names {
                column.set_cell_alignment(CellAlignment::Right);
            }
        }
        let note = if self.note.is_empty() { String::new() } else { wrapped(&self.note) + "\n" };
        writeln!(f, "{}\n{note}{}", self.title.to_uppercase(), table.trim_fmt())
    }
}

/// Breaks running text into lines that fit the screen. Each line ends with a line feed.
pub(crate) fn wrapped(text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.len() + word.len() < SCREEN_COLUMNS => line.extend([" ", word]),
            _ => lines.push(word.to_owned()),
        }
    }
    lines.into_iter().map(|line| line + "\n").collect()
}

/// Replaces the characters that HTML gives a meaning to.
pub(crate) fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

/// Writes a figure with three significant digits, and thousands apart.
pub(crate) fn figure(value: f64) -> String {
    let magnitude = value.abs();
    if magnitude == 0.0 {
        return "0".to_owned();
    }
    if magnitude < 0.001 {
        return format!("{value:.0e}");
    }
    if magnitude < 100.0 {
        let decimals = if magnitude < 1.0 {
            3
        } else if magnitude < 10.0 {
            2
        } else {
            1
        };
        return format!("{value:.decimals$}");
    }
    let unit = 10_f64.powf(magnitude.log10().floor() - 2.0);
    let digits = format!("{:.0}", (value / unit).round() * unit);
    let mut out = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) && !out.ends_with('-') {
            out.push(' ');
        }
        out.push(digit);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::super::tests::report;
    use super::*;

    #[test]
    fn every_operation_and_part_has_a_table() {
        let tables = tables(&report().rows, Detail::Terminal);
        let titles: Vec<&str> = tables.iter().map(|table| &*table.title).collect();
        let expected = ["Encode", "Send", "Ratios", "Commit", "Ratios"];
        assert_eq!(titles, expected);
        assert_eq!(tables[1].header, ["input", "contender", "per s", "range", "allocs"]);
        let text = tables[1].to_string();
        assert!(text.contains("1x64   raftwire   900 000   ±5 %       0\n"), "{text}");
        assert_eq!(tables[4].groups[0][0], ["commit", "256 proposers, disk", "etcd", "3.00", "0"]);
    }

    #[test]
    fn wraps_between_words() {
        let long = "x".repeat(SCREEN_COLUMNS - 2);
        assert_eq!(wrapped(&format!("{long} a b c")), format!("{long} a\nb c\n"));
        assert_eq!(wrapped(""), "");
    }

    #[test]
    fn figures_have_three_digits() {
        let written = [0.0, 0.1234, 1.234, 12.34, 123.4, 1234.0, 1_234_567.0, -123.0].map(figure);
        assert_eq!(written, ["0", "0.123", "1.23", "12.3", "123", "1 230", "1 230 000", "-123"]);
    }
}
