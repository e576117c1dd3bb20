# Prints the document $page with new figures between each pair of lines `<!-- figures:NAME -->` and `<!-- /figures -->`.
include "figures";

def spreads($contenders; $name; $unit): metric($contenders[]; $name) | divided($unit) | spread;

def beside_etcd($name; $unit): spreads(["raftwire", "etcd"]; $name; $unit);

# A table with a row for each load, and a column for each contender.
def compared($title; row_name; $name; $others):
    if length == 0 then error("no report has the table \"\($title)\": run measure.sh") else . end
    | present(["raftwire"] + $others) as $all
    | ([$title] + $all | header), (.[] | [row_name, spreads($all; $name; 1)] | line);

def row($title; $operation; $input; $name; $unit): load($operation; "\($input), disk") | [$title, beside_etcd($name; $unit)] | line;

def headlines:
    (["three members", "raftwire", "etcd"] | header),
    row("Kubernetes' updates per second, 64 Go clients"; "kubernetes"; "64 clients of 4KiB, TLS, Go client"; "rate"; 1),
    row("puts per second, 256 Rust clients"; "put"; "256 clients"; "rate"; 1),
    row("ms for a put, 1 Rust client"; "put"; "1 client"; "p50"; 1e3);

def clients:
    headlines,
    row("CPU µs for a put, 256 Rust clients"; "put"; "256 clients"; "cpu"; 1),
    row("CPU ms for an update of Kubernetes, Go clients at 500/s"; "kubernetes"; "64 clients of 4KiB, 500/s, TLS, Go client"; "cpu"; 1e3),
    row("puts of 64 KiB per second, 16 Go clients"; "put"; "16 clients of 64KiB, Go client"; "rate"; 1),
    row("linearizable reads per second, 256 Rust clients"; "range"; "256 clients"; "rate"; 1),
    row("pages of a list per second, 4 Go clients"; "list"; "4 clients of 4KiB, TLS, Go client, scattered"; "rate"; 1);

def codec:
    [codec_operations as $operation | .[] | select(.operation == $operation and (.input | IN("1x64", "64x1KiB")))]
    | compared("ns for a message"; "\(.operation), \(.input)"; "time"; codec_rivals);

def streams:
    [load("send"; "1x256", "64x1KiB", "1x1MiB"), load("round trip"; "1x64")]
    | compared("CPU µs for a message and its answer"; "\(.operation), \(.input)"; "cpu"; ["plain prost", "tonic", "etcd", "bare socket"]);

def adapters:
    [("openraft", "openraft 0.9", "raft-rs") as $raft | load("commit with \($raft)"; "1 proposer", "256 proposers")]
    | map(.by[].rate |= divided(1e3))
    | compared("1000 commits per second"; "\(.operation | ltrimstr("commit with ")), \(.input)"; "rate"; ["raftwire, postcard", "plain socket", "tonic"]);

def restarts:
    (["after `kill -9`", "seconds until a read: raftwire", "etcd", "memory MB: raftwire", "etcd"] | header),
    (.[] | select(.by.raftwire.first_read) | ["\(.operation), \(.input)", beside_etcd("first_read"; 1e3), beside_etcd("memory"; 1e6)] | line);

def distance:
    (["round trips at a follower", "raftwire with `RAFTWIRE_EARLY_COMMIT=auto`", "etcd"] | header),
    ((["", 3], ["5 members, ", 5]) as [$members, $count]
        | (["put", "put"], ["range", "linearizable read"], ["lease keep-alive", "lease renewal"]) as [$operation, $title]
        | row("\($title), \($count) members"; $operation; "1 client, \($members)at a follower, 40ms round trip"; "round_trips"; 1));

def compression:
    map(select(.medium == "disk" and .by["raftwire, compressing"].rate))
    | compared("writes per second"; .input | sub("^64 clients of 4KiB, (\\d+ objects, )?"; ""); "rate"; ["raftwire, compressing", "etcd"]);

def failover:
    (["fault", "ms without writes: raftwire", "etcd", "slowest put, ms: raftwire", "etcd", "failed puts: raftwire", "etcd"] | header),
    (load("put while the leader fails"; "killed", "stopped", "paused", "log hangs", "slow disk")
        | [.input, beside_etcd("gap", "slowest", "failed"; 1)] | line);

# The clear losses of all reports. Operations that a user would not tell apart have the same `subject`.
def clear_losses:
    [.[] | .loads as $loads | .losses[] | . as $loss
        | .load = ($loads | load($loss.operation; $loss.place))
        | .factor = ([.ours, .theirs] | if min > 0 then max / min else infinite end)
        | .subject = if .part == "codec" or .part == "stream" then .part else .operation | sub("^(bolt|mvcc) .*"; "database") end];

def largest_losses:
    {rate: "per second", time: "ns", p50: "median µs", first_read: "ms", gap: "ms without writes", failed: "failed puts"} as $units
    | (["load", "raftwire", "rival"] | header),
    (clear_losses | map(select($units[.metric])) | group_by(.subject) | map(max_by(.factor)) | sort_by(-.factor)[:5][]
        | . as {$metric, $against}
        | ["\(.operation), \($units[$metric]) (\(.place | rtrimstr(", disk")))",
            (.load | (metric("raftwire"; $metric) | spread), "\($against): \(metric($against; $metric) | spread)")] | line);

def losses:
    def size: if .factor | isinfinite then "(the rival has none)" else .factor | rounded([magnitude - 1, -1] | max) end;
    (["operation", "rival", "the rival's largest lead, as a factor"] | header),
    # These metrics are parts of others, or follow from others.
    (clear_losses | map(select(.metric | test("^(leader|follower|pass)_|^(cpu_above_raft|share_of_tonic|relayed_per_byte|round_trips|throughput)$") | not))
        | group_by([.part, .subject, .against])[]
        | [.[0].subject, .[0].against, (group_by(.metric) | map(max_by(.factor)) | sort_by(-.factor) | map("\(.metric | words) \(size)") | join(", "))] | line);

def block($name; $loads):
    if $name == "origin" then "The figures come from \(origin)."
    elif $name == "disturbances" then .[] | "`\(.file)` is not reliable: \(disturbance)."
    elif $name == "libraries" then "The reports have \([.[].parts[].conditions["openraft, raft-rs"] | values | split(", ")[]] | unique | join(", "))."
    elif $name == "largest-losses" then largest_losses
    elif $name == "losses" then losses
    else $loads
        | if $name == "headlines" then headlines,
            row("round trips for a put at a distant follower, with `RAFTWIRE_EARLY_COMMIT=auto`"; "put"; "1 client, at a follower, 40ms round trip"; "round_trips"; 1)
        elif $name == "clients" then clients
        elif $name == "codec" then codec
        elif $name == "streams" then streams
        elif $name == "adapters" then adapters
        elif $name == "restarts" then restarts
        elif $name == "distance" then distance
        elif $name == "compression" then compression
        elif $name == "failover" then failover
        else error("pages.jq has no figures with the name \($name)") end
    end;

reports | . as $reports | loads as $loads
| $page | split("<!-- figures:")
| .[0], (.[1:][] | split(" -->")[0] as $name | split("<!-- /figures -->")
    | if length != 2 then error("figures:\($name) needs exactly one <!-- /figures -->") else . end
    | "<!-- figures:\($name) -->\n", ($reports | block($name; $loads) + "\n"), "<!-- /figures -->", .[1])
