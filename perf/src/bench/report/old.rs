//! Converts reports of the schemas `raftwire-bench/2` and `/3` to rows.
//!
//! Only what a comparison reads is converted.

use serde_json::{Error, Value};

use super::row::{
    ALLOCATIONS, COMMIT, CPU, DECODE, DECODE_COPIED, ENCODE, EVERY, Measure, OURS, P50, PLAIN,
    Part, RATE, ROUND_TRIP, Row, SPARSE, TIME, encode_for,
};
use super::{Report, SCHEMA};
use crate::bench::shape::load_name;

/// Where old rows keep their figures.
///
/// Each is a number, a list, or an object with `repetitions`.
const FIGURES: [(&Measure, &str); 8] = [
    (&TIME, "/ns_per_message_repetitions"),
    (&RATE, "/messages_per_s"),
    (&RATE, "/ops_per_s"),
    (&P50, "/round_trip/us_p50"),
    (&P50, "/latency/us_p50"),
    (&CPU, "/cpu_us_per_message"),
    (&CPU, "/cpu_us_per_op"),
    (&ALLOCATIONS, "/allocations_per_message"),
];

pub(super) fn convert(old: &Value) -> Result<Report, Error> {
    let mut report = Report {
        schema: SCHEMA.to_owned(),
        machine: serde_json::from_value(old["machine"].clone())?,
        versions: serde_json::from_value(old["versions"].clone())?,
        run: serde_json::from_value(old["run"].clone())?,
        ..Report::default()
    };
    for (part, rows) in [
        (Part::Codec, "/codec/rows"),
        (Part::Codec, "/codec/cluster"),
        (Part::Stream, "/stream/rows"),
        (Part::Commit, "/commit/rows"),
    ] {
        let rows = old.pointer(rows).and_then(Value::as_array);
        report.rows.extend(rows.into_iter().flatten().filter_map(|old| row(part, old)));
    }
    Ok(report)
}

/// Returns nothing for a row without a counterpart today, such as shared encoding.
fn row(part: Part, old: &Value) -> Option<Row> {
    let text = |key: &str| old[key].as_str();
    let number = |key: &str| old[key].as_u64();
    let mut row = match part {
        Part::Codec => {
            let (operation, contender) = match (text("operation"), text("way")) {
                (Some("encode"), _) => (ENCODE.to_owned(), text("contender")?),
                (Some("decode_filled"), _) => (DECODE.to_owned(), text("contender")?),
                (Some(_), _) => (DECODE_COPIED.to_owned(), text("contender")?),
                (None, Some("apart")) => (encode_for(number("members")?), OURS),
                (None, Some("plain prost, apart")) => (encode_for(number("members")?), PLAIN),
                (None, _) => return None,
            };
            Row::new(part, &operation, text("input")?, "memory", contender)
        }
        Part::Snapshot | Part::Client | Part::Database | Part::Embed | Part::Failover => {
            return None;
        }
        Part::Stream => {
            let operation = match text("answers")? {
                "every" => EVERY,
                "sparse" => SPARSE,
                _ => ROUND_TRIP,
            };
            Row::new(part, operation, text("input")?, "loopback", text("contender")?)
        }
        Part::Commit => {
            let [members, bytes, proposers] =
                ["members", "value_bytes", "proposers"].map(|key| number(key).unwrap_or(0));
            let input = load_name(members, bytes, proposers, "proposer", number("rate"));
            Row::new(part, COMMIT, input, text("medium")?, text("contender")?)
        }
    };
    for (measure, place) in FIGURES {
        row.set(measure, old.pointer(place).map(figures).unwrap_or_default());
    }
    if part == Part::Commit {
        let allocations =
            ["leader", "followers"].map(|of| old[format!("{of}_allocations_per_op")].as_f64());
        row.set(&ALLOCATIONS, allocations[0].zip(allocations[1]).map(|(a, b)| a + b));
    }
    Some(row)
}

fn figures(old: &Value) -> Vec<f64> {
    let list = old.as_array().or_else(|| old["repetitions"].as_array());
    list.map_or_else(
        || old.as_f64().into_iter().collect(),
        |list| list.iter().filter_map(Value::as_f64).collect(),
    )
}
