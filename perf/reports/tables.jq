# The figures of a report as Markdown, for the place $mark in the file $file. publish.sh calls this.
# The rows and goals of further reports are added to those of the first.

def figure($digits):
    if . == null then ""
    elif . == 0 then "0"
    elif . < 0 then "-" + (-. | figure($digits))
    else ((log10 | floor) - $digits + 1) as $exponent
        | if $exponent > 0 then pow(10; $exponent) as $unit | (. / $unit | round) * $unit
            else pow(10; -$exponent) as $parts | (. * $parts | round) / $parts end | tostring
        | if test("\\.") then . else gsub("(?<digit>\\d)(?=(\\d{3})+$)"; "\(.digit) ") end
    end;

# The best figure of the contenders whose names begin with $against. etcd always copies to decode.
def best($rows; $metric; $against):
    (if .operation == "decode" and $against == "etcd" then .operation = "decode with copy" else . end) as $row
    | [$rows[] | select(.operation == $row.operation and .input == $row.input and .medium == $row.medium)
        | select(.contender | startswith($against)) | .metrics[$metric] // empty]
    | if .[0].better == "higher" then max_by(.value) else min_by(.value) end | .value;

# The report has bytes. The tables have MB of memory, and KB of what is written.
def scaled($metric): if . == null then . elif $metric | test("memory") then . / 1e6 elif $metric == "written" then . / 1e3 else . end;

def cells($rows; $metric; $against):
    .metrics[$metric].value as $ours
    | ($ours | scaled($metric) | figure(3)), ($against[] as $other | best($rows; $metric; $other)
        | if . == null or . == 0 or $ours == null then "" else $ours / . | figure(2) end);

def line: "| " + join(" | ") + " |";

def header: line, (map("---") | line);

# $metrics: [name, unit, contenders to compare with].
def table($part; $operations; $metrics):
    .rows as $rows
    | (["operation", "input", ($metrics[] | .[1], "x \(.[2][])")] | header),
    ($rows[] | select(.part == $part and .contender == "raftwire")
        | select(.operation as $operation | $operations | index([$operation]))
        | [.operation, .input + (if $part == "commit" or $part == "client" then ", \(.medium)" else "" end),
            ($metrics[] as $metric | cells($rows; $metric[0]; $metric[2]))] | line);

# One row for each shape, with the operations side by side.
def codec:
    .rows as $rows | ["encode", "decode", "decode with copy"] as $operations
    | [$rows[] | select(.part == "codec" and .contender == "raftwire")] as $ours
    | (["input", ($operations[] | "\(.) ns", "x etcd", "x plain")] | header),
    ($ours[] | select(.operation == "encode") | .input as $input
        | [$input, ($operations[] as $operation | $ours[] | select(.operation == $operation and .input == $input)
            | cells($rows; "time"; ["etcd", "plain"]))] | line);

# A row of the README. If its load has also run with etcd's Go client, that run counts. A row of clients names its client.
def summary($name; $operation; $input; $metric; $unit):
    .rows as $rows | [$rows[] | select(.contender == "raftwire" and .operation == $operation and .medium != "tmpfs")]
    | (map(select(.input == "\($input), Go client")) + map(select(.input == $input)))[0] // empty
    | [$name + (if .part != "client" then "" elif .input == $input then " (Rust client)" else " (etcd's Go client)" end),
        (.metrics[$metric].value, best($rows; $metric; "etcd") | figure(3) + $unit)] | line;

def words: {allocated: "allocated bytes", copied: "copied bytes", written: "written bytes", sent: "sent bytes", max: "slowest operation",
    pass_max: "slowest pass", syscalls: "system calls"}[.] // (gsub("_"; " ") | sub("cpu"; "CPU"));

# A table of the operations in which etcd is clearly better. Each figure has its worst load.
def etcd_is_better:
    ([.unclear_losses[] | select(.against == "etcd")] | length) as $unclear
    | [.losses[] | select(.against == "etcd") | .factor = ([.ours, .theirs] | if min > 0 then max / min else infinite end)]
    | if length == 0 then "etcd is clearly better in no figure of this run."
    else "etcd is clearly better in these figures:", "", (["operation", "figure, and etcd's largest lead as a factor"] | header),
        (group_by(.operation)[] | [.[0].operation, (group_by(.metric) | map(max_by(.factor)) | sort_by(-.factor)
            | map("\(.metric | words) \(.factor | if isinfinite then "(etcd has none)" else figure(2) end)") | join(", "))] | line)
    end,
    "", "The table leaves out \($unclear) more figures in which etcd leads by less than a factor of 1.25, may lead by chance, or leads by a tiny amount.",
    "[The full list](docs/results.md#where-raftwire-loses) has them all, with their loads and with the other rivals.";

# All losses of some reports, with a row for each load.
def losses($reports):
    def cell: group_by(.against) | map("**\(.[0].against):** " + (map("\(.metric | words) "
        + if .theirs > 0 and .ours > 0 then .ours / .theirs | figure(3) else "\(.ours | figure(3)) against \(.theirs | figure(3))" end) | join(", "))) | join(". ");
    "Each figure of raftwire is compared with the same figure of each rival, and this table has all that are worse.",
    "A number is raftwire's figure divided by the rival's. Limits such as `bare socket` are no rivals.",
    .loss_rule, "", (["operation", "input", "clear losses", "small or uncertain losses"] | header),
    ([$reports[] | (.losses[] | .is_clear = true), .unclear_losses[]] | group_by([.part, .operation, .place])[]
        | [.[0].operation, .[0].place, (map(select(.is_clear)), map(select(.is_clear | not)) | cell)] | line);

# Says where the rows of a report come from.
def source($file):
    "- [\($file | sub(".*/"; ""))](../\($file)): \(.machine.cpu), \(.machine.cores) shared cores, Linux \(.machine.kernel). "
        + "Commit \(.versions.commit // "unknown"), \(.versions.profile | if . then "profile `\(.)`, " else "" end)\(.versions.rustc | sub(" \\(.*"; "")).",
    "  `raftwire \(.run.command_line[1:] | join(" "))`",
    (.run.used_by_others * 100 | round | select(. > 10) | "  **Not reliable:** other programs took \(.) % of the processors' time.");

# A note of a report ends with the change of one of etcd's figures since earlier runs.
def warnings:
    [.notes[] | select(test("earlier .* %\\)$")) | test("rate is") == test("\\(-[0-9]+ %")] | group_by(.)[]
    | "The report has \(length) warnings that etcd was over 25 % \(if .[0] then "slower" else "faster" end) than in earlier runs on another machine.";

def threads:
    [.rows[] | select(.medium == "disk")] as $rows
    | $rows[] | select(.metrics.computed_ceiling) | (": " + .input) as $load
    | "- For one put of \(.input), the leader's threads take "
        + ([$rows[] | select((.input | endswith($load)) and .metrics.thread_cpu.value >= 0.01)]
            | sort_by(-.metrics.thread_cpu.value)
            | map("\(.metrics.thread_cpu.value | figure(2)) µs (`\(.input | rtrimstr($load))`)") | join(", "))
        + ". The computed ceiling is \(.metrics.computed_ceiling.value | figure(3)) puts a second.";

def test_of: [.operation, .input, .medium];

def with_further_reports($reports):
    reduce $reports[1:][] as $more (.;
        if [.rows[] | test_of] - [$more.rows[] | test_of] != [.rows[] | test_of]
        then error("two reports measure the same row") else . end
        | .rows += $more.rows | .losses += $more.losses | .unclear_losses += $more.unclear_losses
        | .verdicts += [$more.verdicts[] | select(.value != null)]);

def outcomes($outcome): [.verdicts[] | select(.outcome == $outcome)] | length;

def missed:
    (["goal", "bound", "measured"] | header),
    (.verdicts[] | select(.outcome == "not_met")
        | [(.promise | sub("serial_cpu"; "µs of the leader's busiest thread") | gsub("_"; " ")), (.bound | to_entries[0] | "\(.key | sub("_"; " ")) \(.value | figure(3))"),
            (.value | figure(4))] | line);

def measured: outcomes("met") + outcomes("not_met");

# The tables of `bench embed`. Each of its reports has the rows of the groups, and those of the first one count.
def embed($reports):
    [$reports[].rows[]] as $rows
    | def value($contender; $metric): . as $row
        | [$rows[] | select(test_of == ($row | test_of) and .contender == $contender)][0].metrics[$metric].value;
    def of($contender; $metric): value($contender; $metric) | figure(3);
    def share($contender): value($contender; "share_of_tonic") | figure(2);
    def writes($contender): [value($contender; "leader_writes", "follower_writes") | values | figure(2)] | join(" + ");
    [$rows[] | select(.contender == "raftwire" and (.operation | startswith("commit")))] as $loads
    | def by_load($heads; cells): "", (["library", "load"] + $heads | header),
        ($loads | sort_by(.operation)[] | [(.operation | ltrimstr("commit with ")), .input, cells] | line);
    def within_goal($contender): [$loads[] | value($contender; "share_of_tonic") | values | select(. <= 0.5)] | length;
    ["raftwire", "raftwire, postcard", "tonic", "JSON over HTTP", "plain socket", "bare socket"] as $known
    | [$known[] | select(IN($rows[].contender))] as $networks
    | if any($loads[]; value("plain socket"; "cpu") == null) then error("a report has no plain socket: measure again") else . end
    | ($reports[] | source(.file)),
    "", "CPU time of a commit in µs. A share is the time above `bare raft`, divided by that of tonic. The goal is at most 0.5.",
    "raftwire meets it in \(within_goal("raftwire")) of \([$loads[] | value("raftwire"; "share_of_tonic") | values] | length) rows, and the bare socket in \(within_goal("bare socket")).",
    by_load($networks + ["bare raft", "raftwire's share", "the bare socket's share"];
        of($networks[], "bare raft"; "cpu"), share("raftwire", "bare socket")),
    "", "Commits per second, and raftwire's figures divided by those of the plain socket. The goals are 1.15 and 0.85.",
    by_load($networks + ["rate x plain", "CPU x plain"];
        of($networks[]; "rate"), (("rate", "cpu") as $metric | value("raftwire"; $metric) / value("plain socket"; $metric) | figure(3))),
    "", "Writes to sockets for each commit, of the leader + of both followers:", by_load($networks; writes($networks[])),
    "", (["a message to", "CPU µs"] | header),
    (.rows[] | select(.operation == "send in groups")
        | [if .contender == "raftwire" then .input else .contender | ltrimstr("raftwire, ") end, (.metrics.cpu.value | figure(3))] | line),
    "", losses($reports);

# The rows that are slower than the last release, by the rule of `--compare`.
def last_release:
    .rows as $rows
    | [$rows[] | select(.contender == "last release") as $old
        | $rows[] | select(.contender == "raftwire" and test_of == ($old | test_of))
        | ("rate", "p50", "p99", "cpu", "first_read") as $metric | [.metrics[$metric], $old.metrics[$metric]] as [$now, $before]
        | select($now and $before) | (if $now.better == "lower" then [$now, $before] else [$before, $now] end) as [$high, $low]
        | {operation, input, medium, $metric, factor: ($high.value / $low.value), is_apart: ($high.min > $low.max or $low.min > $high.max)}]
    | if length == 0 then error("the report lacks the last release: run bench with --last-release") else . end
    | map(select(.is_apart and .factor > 1.1)) as $worse
    | "The last release alternated with the other contenders. Both have \(length) rates, latencies (p50 and p99), CPU times and times of a restart.",
    "In the median, this build takes \(map(.factor) | sort | .[length / 2 | floor] | figure(3)) of the release's time.",
    "A figure differs if the change is above 10 % and the repetitions do not overlap. Then \(map(select(.is_apart and .factor < 1 / 1.1)) | length) are better, and \($worse | length) worse.",
    (select($worse != []) | "", (["operation", "input", "figure", "worse by a factor of"] | header),
        ($worse[] | [.operation, "\(.input), \(.medium)", (.metric | words), (.factor | figure(3))] | line));

# A row for each load. $columns: [title, metric, contender]. `etcd` is the better of its versions.
def side_by_side($columns):
    . as $rows | "", (["operation", "input", $columns[][0]] | header),
    (.[] | select(.contender == "raftwire") | [.operation, .input + (if .medium == "tmpfs" then ", tmpfs" else "" end), ($columns[] as [$_, $metric, $name]
        | best($rows | map(select($name == "etcd" or .contender == $name)); $metric; $name) | figure(3))] | line);

def columns($title; $metric; $names): [["\($title): raftwire", $metric, "raftwire"], ($names[] | [ltrimstr("raftwire, "), $metric, .])];

def round_trips:
    . as $rows | (["round trips at a follower", "raftwire with `RAFTWIRE_EARLY_COMMIT=auto`", "etcd"] | header),
    (.[] | select(.contender == "raftwire" and .medium == "disk" and (.input | test("^1 client, .*at a follower, 40ms round trip$")))
        | [{put: "put", range: "linearizable read", "lease keep-alive": "renewal of a lease"}[.operation]
            + (if .input | test("5 members") then ", five members" else ", three members" end),
            (.metrics.round_trips.value, best($rows; "round_trips"; "etcd") | figure(3))] | line);

def distance($reports):
    "raftwire, compressing" as $zstd
    | [$reports[] | select(all(.rows[]; .contender != $zstd)) | .rows[]] as $rows
    | if $file == "README.md" then $rows | round_trips else
    ($reports[] | source(.file)),
    "", "### Round trips",
    ($rows | map(select(.part != "embed" and .metrics.round_trips))
        | side_by_side(columns("round trips"; "round_trips"; ["etcd"]) + columns("slowest µs"; "max"; ["etcd"]))),
    "", "### The adapters at a distance",
    ($rows | map(select(.part == "embed" and .operation != "send in groups")) | ["raftwire, pipelined", "plain socket", "JSON over HTTP"] as $names
        | side_by_side(columns("round trips"; "round_trips"; $names) + columns("per second"; "rate"; $names))),
    "", "### Compression",
    ([$reports[].rows[] | select(.metrics.rate)] - $rows | [$zstd, "etcd"] as $names
        | side_by_side(columns("per second"; "rate"; $names) + columns("bytes per byte"; "relayed_per_byte"; $names) + columns("CPU µs"; "cpu"; $names))),
    "", "### Losses at a distance", "", losses($reports) end;

def failover:
    source(.file),
    (.rows | side_by_side(columns("no write for ms"; "gap"; ["etcd"]) + columns("slowest ms"; "slowest"; ["etcd"])
        + columns("p50 at the end ms"; "last_p50"; ["etcd"]) + columns("failed"; "failed"; ["etcd"])));

[. + {file: input_filename}, (inputs | .file = input_filename)] as $reports
| if $mark == "distance" then distance($reports)
elif $mark == "embed" then embed($reports)
elif any($reports[].rows[]; .distance) then error("a report with a round trip or a bandwidth needs -distance in its name")
elif $mark == "failover" then $reports[0] | failover
else with_further_reports($reports)
| if any(.rows[]; .contender | startswith("etcd")) | not then
    error("the report has no etcd: run bench with --against etcd")
elif $file == "README.md" then
    (["", "raftwire", "etcd"] | header),
    summary("Kubernetes: updates per second, 64 clients"; "kubernetes"; "64 clients of 4KiB, TLS"; "rate"; ""),
    summary("Kubernetes: CPU time of three members for one of 500 updates a second"; "kubernetes";
        "64 clients of 4KiB, 500/s, TLS"; "cpu"; " µs"),
    summary("Puts per second, 256 clients"; "put"; "256 clients"; "rate"; ""),
    summary("CPU time of three members for a put of 256 clients"; "put"; "256 clients"; "cpu"; " µs"),
    summary("Median latency of a put, 1 client"; "put"; "1 client"; "p50"; " µs"),
    summary("CPU time to send and answer one entry of 256 B"; "send"; "1x256"; "cpu"; " µs"),
    summary("Time to copy and decode a message of 64 entries of 1 KiB"; "decode with copy"; "64x1KiB"; "time"; " ns"),
    "", etcd_is_better,
    "", "Machine: \(.machine.cpu), \(.machine.cores) shared cores, so read the ratios rather than the times.", warnings
else
    "All tables of this section come from this report of \(.run.started_unix_s | todate[:10]):", "", ($reports[0] | source(.file)),
    ("", warnings),
    ($reports[1:][] | "", "Only the rows with the input \([.rows[].input] | unique | map("`\(.)`") | join(" or ")) come from this one:", "", source(.file)),
    "", "### Clients", "",
    table("client"; ["kubernetes", "list", "put", "range", "watch"]; [["rate", "per second", ["etcd"]],
        ["p50", "p50 µs", ["etcd"]], ["p99", "p99 µs", ["etcd"]], ["cpu", "CPU µs", ["etcd"]]]),
    "",
    table("client"; ["kubernetes", "list", "put", "range", "watch"]; [["written", "written KB", ["etcd"]],
        ["context_switches", "context switches", ["etcd"]], ["same_work_memory", "memory MB, same work", ["etcd"]],
        ["memory", "memory MB, same time", ["etcd"]]]),
    "", threads,
    "", "### Codec", "",
    codec,
    "", "### Streams", "",
    table("stream"; ["send"]; [["rate", "messages/s", ["etcd", "tonic", "plain"]],
        ["cpu", "CPU µs", ["etcd", "tonic", "plain", "bare"]], ["syscalls", "system calls", ["etcd"]]]),
    "",
    table("stream"; ["round trip"]; [["p50", "p50 µs", ["etcd", "tonic", "plain", "bare"]],
        ["cpu", "CPU µs", ["etcd", "tonic", "plain", "bare"]]]),
    "", "### Commits", "",
    table("commit"; ["commit"]; [["rate", "puts/s", ["etcd", "bare"]], ["p50", "p50 µs", ["etcd", "bare"]],
        ["p99", "p99 µs", ["etcd"]], ["cpu", "CPU µs", ["etcd"]], ["allocations", "allocations", ["etcd"]]]),
    "", "### Database", "",
    table("database"; ["bolt put", "bolt open", "bolt compaction", "mvcc put", "mvcc range", "mvcc scan", "mvcc watch"];
        [["cpu", "CPU µs", ["etcd"]], ["memory", "memory MB", ["etcd"]]]),
    "", "### One member with much data", "", "A row without a ratio was measured without etcd.", "",
    table("database"; ["restart", "cold restart"]; [["first_read", "first read ms", ["etcd"]], ["memory", "memory MB", ["etcd"]]]),
    (select(any(.rows[]; .operation == "put when quiet")) | "",
        table("database"; ["put when quiet", "put during the first compaction", "put during a compaction", "put during a snapshot"];
            [["p99", "p99 µs", ["etcd"]], ["max", "max µs", ["etcd"]], ["upkeep", "upkeep ms", ["etcd"]]])),
    "", "### Beside the last release", "", last_release,
    "", "### Where raftwire loses", "", losses($reports),
    "", "### Missed goals", "",
    "`raftwire bench` checks goals for speed and memory, and `--verbose` lists them all.",
    "The run has a figure for \(measured) goals. It meets \(outcomes("met")), and misses \(outcomes("not_met")).",
    "", missed
end end
