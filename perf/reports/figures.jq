# Reads the reports, and formats their figures. The other jq programs of this folder include this file.

def magnitude: log10 | floor;

# Rounds to a multiple of 10^$exponent, and keeps trailing zeros.
def rounded($exponent):
    (. * pow(10; -$exponent) | round | tostring) as $digits
    | if $exponent >= 0 then $digits + ([range($exponent) | "0"] | join(""))
        | if length > 4 then gsub("(?<digit>\\d)(?=(\\d{3})+$)"; "\(.digit) ") else . end
    else ([range(1 - $exponent - ($digits | length)) | "0"] | join("")) + $digits | "\(.[:$exponent]).\(.[$exponent:])" end;

def figure($digits):
    if . == null then ""
    elif . == 0 then "0"
    elif . < 0 then "-" + (-. | figure($digits))
    else rounded(magnitude - $digits + 1) | if test("\\.") then sub("\\.?0+$"; "") else . end end;

# Formats a metric as "median (lowest–highest)". The last digit has the magnitude of half the range.
# A median has at most three digits. It has at least two if it begins with 1 or 2, because one digit would distort it.
# A single trial has no range, and gets two digits. A count stays exact.
def spread:
    if . == null then ""
    elif .min == .max then (if .unit == "count" then 9 else 2 end) as $digits | .value | figure($digits)
    else (if .value > 0 then .value else .max end) as $size
        | ([($size | magnitude - 2), ([(.max - .min) / 2, $size / 3] | min | magnitude)] | max) as $exponent
        | [.value, .min, .max | if . == 0 then "0" else rounded([$exponent, magnitude] | min) end]
        | "\(.[0]) (\(.[1])–\(.[2]))" end;

def divided($unit): if . then (.value, .min, .max) /= $unit else . end;

def line: "| " + join(" | ") + " |";

def header: line, "|" + (map("---|") | add);

def words: {allocated: "allocated bytes", copied: "copied bytes", written: "written bytes", sent: "sent bytes",
    relayed: "bytes between members", max: "slowest operation", pass_max: "slowest pass", syscalls: "system calls",
    gap: "time without writes"}[.] // (gsub("_"; " ") | sub("cpu"; "CPU"));

# Like group_by, but keeps the order in which the keys first appear.
def groups(key): to_entries | group_by(.value | key) | sort_by(.[0].key) | map(map(.value));

# A load is one operation on one input and medium. Its key `by` has the metrics of each contender.
def loads_of_report:
    # etcd always copies to decode, so that row also counts for `decode`.
    [.rows[] | ., (select(.operation == "decode with copy" and (.contender | startswith("etcd"))) | .operation = "decode")]
    | groups([.operation, .input, .medium])
    | map((.[0] | {part, operation, input, medium, distance}) + {by: (map({(.contender): .metrics}) | add)}
        | select(.by.raftwire)
        | .place = .input + (if .part == "commit" or .part == "client" or .medium == "TLS" then ", \(.medium)" else "" end));

def load_key: [.operation, .place] | tojson;

def goal_key: .promise | sub(",? at worst [^:]*"; "");

# Keeps each load and its losses only in the newest report that has the load. So a ratio never mixes two runs.
# The variants of `embed` repeat one of its loads, and never replace that load.
def without_replaced:
    sort_by((.name | startswith("embed-") | not), .run.started_unix_s) as $oldest_first
    | ([$oldest_first[] | {(.loads[] | load_key): .file}] | add) as $source
    | map(.file as $file | ([$source[.loads[] | load_key]] - [$file]) as $newer
        | reduce ("loads", "losses", "unclear_losses") as $list (.; .[$list] |= map(select(($source[load_key] // $file) == $file)))
        # A verdict names no load, so its goal identifies it.
        | if .name != "" then . else
            [$oldest_first[] | select(.file | IN($newer[])) | .verdicts[] | select(.outcome != "no_figure") | goal_key] as $goals
            | .verdicts |= map(select(goal_key | IN($goals[]) | not)) end);

# Reads all input files. The main report has only a date as its name, and comes first.
# If a file's name has no date, its first word is treated as the date.
# Of files that differ only in their date, the last one counts.
def reports:
    [inputs | .file = (input_filename | sub(".*/"; "")) | .loads = loads_of_report
        | .name = (.file | rtrimstr(".json") | sub("^([0-9-]{10}|[^-]+)-?"; ""))]
    | group_by(.name) | map(.[-1])
    | if .[0].name == "" and any(.[0].rows[]; .contender | startswith("etcd")) then without_replaced
    else error("there is no main report with etcd: run measure.sh") end;

# The loads of all reports.
def loads: [.[].loads[]] | groups([.operation, .place]) | map(.[0]);

def load($operation; $place):
    first(.[] | select(.operation == $operation and .place == $place)) // error("no report has \($operation), \($place): run measure.sh");

# One metric of a load, or null. The contender `etcd` is the better of its versions.
def metric($contender; $name):
    if $contender != "etcd" then .by[$contender][$name]
    else [.by | to_entries[] | select(.key | startswith("etcd")) | .value[$name] | values]
        | if .[0].better == "higher" then max_by(.value) else min_by(.value) end end;

def rivals: [.by | keys[] | select(test("^(raftwire|bare|last release)") | not) | sub("^etcd.*"; "etcd")] | unique;

# Keeps the contenders that occur in some of the loads.
def present($contenders): [.[] | (.by | keys[]), rivals[]] as $all | $contenders | map(select(IN($all[])));

def codec_rivals: present(["quick-protobuf", "buffa", "plain prost", "etcd"]);

def codec_operations: "encode", "decode", "decode with copy", "decode in place";

# Says how the reports were measured. Each machine is named with its own commits, and the newest run comes first.
def origin:
    sort_by(-.run.started_unix_s) | groups([.run.mode, .machine.cores, .machine.cpu])
    | map((map(.versions.commit // "unknown") | unique) as $commits | .[0]
        | "\(.run.mode) runs of \(if $commits[1] then "commits" else "commit" end) \($commits | join(" and ")) "
            + "on \(.machine.cores) cores of \(.machine.cpu | gsub("\\((R|TM)\\)| Processor"; ""))")
    | join(", and from ");

def disturbance: .run.used_by_others | select(. > 0.1) | "other programs took \(. * 100 | figure(3)) % of the processors' time";
