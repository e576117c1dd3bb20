# Draws docs/speed.svg: the library beside its three fastest rivals, in four loads.
include "figures";

def panels: [
    ["encode", "64x1KiB", "Encode 64 entries of 1 KiB, µs", "time", 1e3],
    ["decode with copy", "64x1KiB", "Copy and decode 64 entries of 1 KiB, µs", "time", 1e3],
    ["send", "1x256", "Send and answer an entry of 256 B, CPU µs", "cpu", 1],
    ["commit with openraft", "256 proposers", "Commit with openraft 0.10 and 256 writers, CPU µs", "cpu", 1]];

def text($x; $y; $attributes): "<text x=\"\($x)\" y=\"\($y)\" \($attributes)>\(@html)</text>";

# Draws one load. Each bar begins at 0 and ends at the median. A line shows the range of the trials.
def panel($left; $top; $title; $name; $unit):
    def bar($contender): metric($contender; $name) | divided($unit) + {$contender};
    [bar("raftwire")] + ([bar(rivals[])] | sort_by(.value)[:3]) | (map(.max) | max) as $longest
    | ($left + 104) as $zero
    | def width: . / $longest * 170 | round;
    ($title | text($left; $top; "font-weight=\"600\"")),
    (sort_by(.value) | to_entries[] | ($top + 19 + 18 * .key) as $y | .value
        | (.contender | text($zero - 6; $y; "text-anchor=\"end\"")),
        "<rect class=\"\(if .contender == "raftwire" then "raftwire" else "rival" end)\" x=\"\($zero)\" y=\"\($y - 10)\" width=\"\(.value | width)\" height=\"12\"/>",
        "<path d=\"M\($zero + (.min | width)) \($y - 4)H\($zero + (.max | width))\"/>",
        (($zero + (.max | width) + 6) as $x | spread | text($x; $y; "class=\"note\"")));

# The caption names only the reports that supply a panel.
reports | map(select(any(.loads[]; [.operation, .place] | IN(panels[][:2]))))
| "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 800 256\" width=\"800\" height=\"256\" font-size=\"12\" role=\"img\">",
"<title>The time that raftwire and its fastest rivals take to encode, decode, send and commit</title>",
"<style>text{font-family:system-ui,Helvetica,Arial,sans-serif;fill:#1f2328}path{stroke:#1f2328}.page{fill:#fff}.note{fill:#59636e}.rival{fill:#afb8c1}.raftwire{fill:#1f9d77}"
    + "@media(prefers-color-scheme:dark){text{fill:#f0f6fc}path{stroke:#f0f6fc}.page{fill:#0d1117}.note{fill:#9198a1}.rival{fill:#656d76}}</style>",
"<rect class=\"page\" width=\"800\" height=\"256\"/>",
(loads | range(4) as $at | panels[$at] as [$operation, $place, $title, $name, $unit]
    | load($operation; $place) | panel(10 + 395 * ($at % 2); 20 + 104 * ($at / 2 | floor); $title; $name; $unit)),
("Shorter is better. Each figure is a median, with the range of its trials." | text(10; 228; "class=\"note\"")),
("From \(origin)." | text(10; 245; "class=\"note\"")),
"</svg>"
