# Writes tables.md: the long tables of all reports. $replace is the file with the output of `raftwire replace`.
include "figures";

# The report has bytes. The tables have MB of memory, and KB of what is written.
def median($contender; $name):
    metric($contender; $name) | divided(if $name | test("memory") then 1e6 elif $name == "written" then 1e3 else 1 end) | .value;

def quotient: if .[0] and .[1] > 0 then .[0] / .[1] | figure(2) else "" end;

def ratio($contender; $name): [median("raftwire", $contender; $name)] | quotient;

def table(heads; cells): select(length > 0) | "", (["operation", "input", heads] | header), (.[] | [.operation, .place, cells] | line);

# Both tables take columns of the form [metric, title, other contenders].
def ratios($columns):
    table($columns[] | .[1], "x \(.[2][])"; $columns[] as [$name, $_, $others] | (median("raftwire"; $name) | figure(3)), ratio($others[]; $name));

def side_by_side($columns):
    table($columns[] | "\(.[1]): raftwire", .[2][]; $columns[] as [$name, $_, $others] | median("raftwire", $others[]; $name) | figure(3));

def beside($others): map(. + [$others]);

def only(operations): [operations as $operation | .[] | select(.operation == $operation)];

def section($title): "", "## \($title)";

def source:
    "- [\(.file)](\(.file)): \(.machine.cpu), \(.machine.cores) cores, Linux \(.machine.kernel). "
        + "Commit \(.versions.commit // "unknown"), profile `\(.versions.profile // "unknown")`, \(.versions.rustc | sub(" \\(.*"; "")). "
        + "Trials: \([.parts[].repetitions | tostring] | unique | join(" or ")).",
    "  `raftwire \(.run.command_line[1:] | join(" "))`",
    "  **Not reliable:** \(disturbance).";

def threads:
    map(select(.medium == "disk")) as $loads
    | $loads[] | select(.by.raftwire.computed_ceiling) | (": " + .input) as $suffix
    | "- For one put of \(.input), the leader's threads take "
        + ([$loads[] | select(.input | endswith($suffix)) | .time = median("raftwire"; "thread_cpu") | select(.time >= 0.01)]
            | sort_by(-.time) | map("\(.time | figure(2)) µs (`\(.input | rtrimstr($suffix))`)") | join(", "))
        + ". The computed ceiling is \(median("raftwire"; "computed_ceiling") | figure(3)) puts a second.";

def on_loopback:
    ["etcd", "tonic", "plain prost", "bare socket"] as $streams
    | section("Codec"), (only(codec_operations) | ratios([["time", "ns", codec_rivals]])),
    section("Streams"),
    (only("send") | ratios([["rate", "messages/s", $streams[:3]], ["cpu", "CPU µs", $streams], ["syscalls", "system calls", ["etcd"]]])),
    (only("round trip") | ratios([["p50", "p50 µs"], ["cpu", "CPU µs"]] | beside($streams))),
    section("Clients"),
    (only("put", "range", "watch", "kubernetes", "list")
        | ratios([["rate", "per second"], ["p50", "p50 µs"], ["p99", "p99 µs"], ["cpu", "CPU µs"]] | beside(["etcd"])),
        ratios([["written", "written KB"], ["context_switches", "context switches"],
            ["same_work_memory", "memory MB, same work"], ["memory", "memory MB, same time"]] | beside(["etcd"]))),
    "", threads,
    section("Commits"),
    (only("commit") | ratios(([["rate", "puts/s"], ["p50", "p50 µs"]] | beside(["etcd", "bare fsync"]))
        + ([["p99", "p99 µs"], ["cpu", "CPU µs"], ["allocations", "allocations"]] | beside(["etcd"])))),
    section("Database"),
    (map(select(.operation | test("^(bolt|mvcc) "))) | ratios([["cpu", "CPU µs"], ["memory", "memory MB"]] | beside(["etcd"]))),
    (only("restart", "cold restart") | ratios([["first_read", "first read ms"], ["memory", "memory MB"]] | beside(["etcd"]))),
    (map(select(.operation | test("^put (when|during) ")))
        | ratios([["p99", "p99 µs"], ["max", "max µs"], ["upkeep", "upkeep ms"]] | beside(["etcd"]))),
    section("When the leader fails"),
    (map(select(.part == "failover")) | side_by_side([["gap", "no write for ms"], ["slowest", "slowest ms"],
        ["last_p50", "p50 at the end ms"], ["failed", "failed"]] | beside(["etcd"])));

def adapters:
    (map(select(.operation | startswith("commit with"))) | sort_by(.operation, .distance != null)
        | present(["raftwire, postcard", "raftwire, pipelined", "tonic", "JSON over HTTP", "plain socket", "bare socket", "bare raft"]) as $others
        | (["rate", "per second"], ["p50", "p50 µs"], ["p99", "p99 µs"], ["max", "max µs"],
            ["cpu", "CPU µs"], ["share_of_tonic", "share of tonic"], ["round_trips", "round trips"],
            ["leader_writes", "writes of the leader"], ["follower_writes", "writes of the followers"]) as $column
        | map(select(.by.raftwire[$column[0]])) | side_by_side([$column] | beside($others))),
    (only("send in groups") | side_by_side([["cpu", "CPU µs", ["raftwire, 1 group", "raftwire, no groups"]]]));

# Lists the figures that are more than 10 % worse than in the last release.
def last_release:
    [.[] | ("rate", "p50", "p99", "max", "cpu", "first_read", "gap", "slowest", "memory", "same_work_memory") as $name
        | [metric("raftwire", "last release"; $name)] as [$now, $before]
        | select($now.value > 0 and $before.value > 0) | (if $now.better == "lower" then [$now, $before] else [$before, $now] end) as [$high, $low]
        | {operation, place, $name, factor: ($high.value / $low.value), is_apart: ($high.min > $low.max or $low.min > $high.max)}]
    | if length == 0 then error("the main report lacks the last release: run measure.sh") else . end
    | map(select(.is_apart and .factor > 1.1)) as $worse
    | "", "Both builds have \(length) rates, latencies (p50, p99 and max), CPU times, times of an outage and peaks of memory.",
    "In the median, the measured build takes \(map(select(.name | test("memory") | not).factor) | sort | .[length / 2 | floor] | figure(2)) of the release's time.",
    "A figure differs if the change is above 10 % and the trials do not overlap. With few trials, that can happen by chance.",
    "Most maxima and memory peaks are single values, so any change above 10 % counts. A faster build stores more data in a trial, which raises its memory.",
    "Better figures: \(map(select(.is_apart and .factor < 1 / 1.1)) | length). Worse figures: \($worse | length).",
    ($worse | table("figure", "worse by a factor of"; (.name | words), (.factor | figure(2))));

# Compares the loads that the last release has measured by itself. $released holds those reports.
def released_library:
    # Several reports have the load `send in groups`. Take it from the largest one, `embed`, as for the measured build.
    ([$released | sort_by(.rows | length)[] | loads_of_report[] | {(load_key): .}] | add) as $old
    | def change($contender; $name): [., $old[load_key] | median($contender; $name)] | quotient;
    def changes($rival; $columns):
        $columns[] as [$name, $title]
        | table("\($title): release", "now", "now / release", "the same for \($rival)";
            ($old[load_key], . | metric("raftwire"; $name) | if .min == .max then .value | figure(2) else spread end),
            change("raftwire", $rival; $name));
    map(select($old[load_key]))
    | "", "`codec` and `embed` cannot alternate with another build, and `--last-release` adds nothing to them. So the release has [its own reports](last-release), from \($released | origin).",
    "The rival's column shows how much the machine and the benchmark have changed between the runs. A change beyond that may be raftwire's.",
    "Ratios come from the medians before rounding. The slowest pass is a single sample.",
    "The release has \([$released[].parts[].conditions["openraft, raft-rs"] | values] | unique | join(", ")).",
    "It reports no percentiles of commits, and lacks `--pack`, `--vector`, `--prost`, `--at-follower` and `--production`.",
    (only(codec_operations) | changes("plain prost"; [["time", "ns"], ["pass_p99", "p99 of a pass"], ["pass_max", "slowest pass"]])),
    (map(select(.part == "embed")) | sort_by(.operation, .distance != null)
        | changes("plain socket"; [["rate", "per second"], ["cpu", "CPU µs"], ["allocations", "allocations"], ["memory", "memory, bytes"]]));

def losses:
    def size: if .theirs > 0 and .ours > 0 then .ours / .theirs | figure(3) else "\(.ours | figure(3)) against \(.theirs | figure(3))" end;
    def cell: group_by(.against) | map("**\(.[0].against):** " + (map("\(.metric | words) \(size)") | join(", "))) | join(". ");
    .file as $file | [(.losses[] | .is_clear = true), .unclear_losses[]] | select(length > 0)
    | "", "### \($file)",
    (group_by([.part, .operation, .place]) | map(.[0] + {all: .})
        | table("clear losses", "small or uncertain losses"; .all | map(select(.is_clear)), map(select(.is_clear | not)) | cell));

def missed_goals:
    [.[] | .file as $file | .verdicts[] | select(.outcome != "no_figure") | .file = $file] | map(select(.outcome == "not_met")) as $missed
    | "", "The reports have \(length) figures with a goal, and \($missed | length) of them miss it.",
    "", (["goal", "bound", "measured", "report"] | header),
    ($missed[] | [(.promise | sub("serial_cpu"; "µs of the leader's busiest thread") | gsub("_"; " ")),
        (.bound | to_entries[0] | "\(.key | sub("_"; " ")) \(.value | figure(3))"), (.value | figure(4)), .file] | line);

"raftwire, compressing" as $compressing
| reports
| "# All tables", "",
"`publish.sh` writes this page from the reports. [docs/results.md](../../docs/results.md) has the main figures with their spread.", "",
"- The figures are medians from \(origin). The last digits are often noise. The reports have each trial.",
"- *x etcd* is raftwire's figure divided by that of the better etcd, and likewise for other contenders. Lower is better, except for rates.",
"- An empty cell was not measured, or would divide by 0. [The schema](../../docs/report-schema.md#rowsmetrics) defines each figure.",
section("Reports"), "", (.[] | source), "- [\($replace)](\($replace)): the output of `raftwire replace`.",
(loads
    | (map(select(.distance or .by[$compressing] | not)) | on_loopback),
    section("Adapters"), adapters,
    section("At a distance"), "", "With a round trip, the members of raftwire have `RAFTWIRE_EARLY_COMMIT=auto`.",
    (map(select(.part != "embed" and .by.raftwire.round_trips and (.by[$compressing] | not)))
        | side_by_side([["round_trips", "round trips"], ["max", "slowest µs"]] | beside(["etcd"]))),
    section("Compression"),
    (map(select(.by[$compressing].rate))
        | side_by_side([["rate", "per second"], ["relayed_per_byte", "bytes per byte"], ["cpu", "CPU µs"]] | beside([$compressing, "etcd"]))),
    section("Beside the last release"), last_release,
    section("The library beside the last release"), released_library),
section("All losses"), "",
"A number is raftwire's figure divided by the rival's.", "",
.[0].loss_rule,
(.[] | losses),
section("Missed goals"), missed_goals
