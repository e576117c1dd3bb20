# The figures of a report as Markdown, for the file $file. publish.sh calls this.

def figure($digits):
    if . == null then ""
    elif . == 0 then "0"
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

def cells($rows; $metric; $against):
    .metrics[$metric].value as $ours
    | ($ours | figure(3)), ($against[] as $other | best($rows; $metric; $other)
        | if . == null or . == 0 or $ours == null then "" else $ours / . | figure(2) end);

def line: "| " + join(" | ") + " |";

# $metrics: [name, unit, contenders to compare with].
def table($part; $operations; $metrics):
    .rows as $rows
    | (["operation", "input", ($metrics[] | .[1], "x \(.[2][])")] | line, (map("---") | line)),
    ($rows[] | select(.part == $part and .contender == "raftwire")
        | select(.operation as $operation | $operations | index([$operation]))
        | [.operation, .input + (if $part == "commit" or $part == "client" then ", \(.medium)" else "" end),
            ($metrics[] as $metric | cells($rows; $metric[0]; $metric[2]))] | line);

def summary($name; $operation; $input; $metric; $unit):
    .rows as $rows | $rows[]
    | select(.contender == "raftwire" and .operation == $operation and .input == $input and .medium != "tmpfs")
    | [$name, (.metrics[$metric].value, best($rows; $metric; "etcd") | figure(3) + $unit)] | line;

def outcomes($outcome): [.verdicts[] | select(.outcome == $outcome)] | length;

def missed:
    (["promise", "bound", "measured"] | line, (map("---") | line)),
    (.verdicts[] | select(.outcome != "met")
        | [.promise, (.bound | to_entries[0] | "\(.key | sub("_"; " ")) \(.value | figure(2))"),
            (.value | if . == null then "no figure" else figure(3) end)] | line);

if any(.rows[]; .contender | startswith("etcd")) | not then
    error("the report has no etcd: run bench with --against etcd")
elif $file == "README.md" then
    (["", "raftwire", "etcd"] | line, (map("---") | line)),
    summary("Puts per second, 256 clients"; "put"; "256 clients"; "rate"; ""),
    summary("CPU time of three members for a put of 256 clients"; "put"; "256 clients"; "cpu"; " µs"),
    summary("Median latency of a put, 1 client"; "put"; "1 client"; "p50"; " µs"),
    summary("CPU time to send and answer one entry of 256 B"; "send"; "1x256"; "cpu"; " µs"),
    summary("Time to decode a message of 64 entries of 1 KiB"; "decode"; "64x1KiB"; "time"; " ns"),
    "", "Machine: \(.machine.cpu), \(.machine.cores) cores. The run [misses \(outcomes("not_met")) of its"
        + " \(.verdicts | length) promises of speed and memory](BENCHMARKING.md#missed-promises)."
else
    "Source: [\($report)](\($report)), \(.run.started_unix_s | todate[:10]), commit \(.versions.commit // "unknown").",
    "Machine: \(.machine.cpu), \(.machine.cores) cores, Linux \(.machine.kernel), \(.versions.rustc).",
    "Command: `\(.run.command_line | join(" "))`.",
    (.run.used_by_others * 100 | round | select(. > 10)
        | "**Not reliable:** other programs took \(.) % of the processors' time."),
    "", "### Clients", "",
    table("client"; ["put", "range"]; [["rate", "per second", ["etcd"]], ["p50", "p50 µs", ["etcd"]],
        ["p99", "p99 µs", ["etcd"]], ["cpu", "CPU µs", ["etcd"]], ["memory", "memory B", ["etcd"]]]),
    "", "### Codec", "",
    table("codec"; ["encode", "decode", "decode with copy"]; [["time", "ns", ["etcd", "plain"]]]),
    "", "### Streams", "",
    table("stream"; ["send"]; [["rate", "messages/s", ["etcd", "tonic", "plain"]],
        ["cpu", "CPU µs", ["etcd", "tonic", "plain"]], ["syscalls", "system calls", ["etcd"]]]),
    "",
    table("stream"; ["round trip"]; [["p50", "p50 µs", ["etcd", "tonic", "plain"]],
        ["cpu", "CPU µs", ["etcd", "tonic", "plain"]]]),
    "", "### Commits", "",
    table("commit"; ["commit"]; [["rate", "puts/s", ["etcd"]], ["p50", "p50 µs", ["etcd"]],
        ["p99", "p99 µs", ["etcd"]], ["cpu", "CPU µs", ["etcd"]], ["allocations", "allocations", ["etcd"]]]),
    "", "### Database", "",
    table("database"; ["bolt put", "bolt open", "bolt compaction", "mvcc put", "mvcc range", "mvcc scan", "mvcc watch"];
        [["cpu", "CPU µs", ["etcd"]], ["memory", "memory B", ["etcd"]]]),
    "", "### Missed promises", "",
    "The run checks \(.verdicts | length) promises. It meets \(outcomes("met")), misses \(outcomes("not_met")),"
        + " and has no figure for \(outcomes("no_figure")).",
    "", missed
end
