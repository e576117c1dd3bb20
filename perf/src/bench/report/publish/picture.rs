//! Draws `docs/speed.svg`, which shows messages per second and a service's commits per second.

use super::super::row::{
    ETCD, EVERY, JSON_HTTP, OPENRAFT, OPENRAFT_09, OURS, PACKED, PLAIN, PLAIN_SOCKET, RAFT_RS,
    RATE, TONIC, UNARY_TONIC,
};
use super::tables::{Line, SERVICE};
use super::{Published, spread};
use crate::svg::Svg;

const PANELS: [Line; 4] = [
    ("AppEntries of 256 B, sent and answered", EVERY, "1x256", &RATE, 1e3),
    ("Commits of a service on openraft 0.9", OPENRAFT_09, SERVICE, &RATE, 1e3),
    ("Commits of a service on openraft 0.10", OPENRAFT, SERVICE, &RATE, 1e3),
    ("Commits of a service on raft-rs", RAFT_RS, SERVICE, &RATE, 1e3),
];

/// The order of the bars. A panel omits a contender that has no figure for the panel's load.
const CONTENDERS: [&str; 8] =
    [PACKED, OURS, PLAIN, PLAIN_SOCKET, TONIC, UNARY_TONIC, JSON_HTTP, ETCD];

pub(super) fn draw(published: &Published) -> Result<String, String> {
    let about = [
        "Longer is better. Each figure is a median, with the range of its trials. The other networks do not pack.",
        "The service has 64 writers, a log that syncs, and a round trip of 0.5 ms between its nodes.",
    ];
    let mut svg = Svg::new(800.0, 330.0, "Thousands per second", &about.map(str::to_owned));
    for (at, (title, operation, input, measure, unit)) in (0_u8..).zip(PANELS) {
        let (left, mut y) = (16.0 + 392.0 * f64::from(at % 2), 94.0 + 122.0 * f64::from(at / 2));
        svg.text(left, y, r#"font-weight="600""#, title);
        let ours = published.load(operation, input)?;
        let bars = CONTENDERS.map(|name| Some((name, published.metric(ours, measure, name)?)));
        let longest = bars.iter().flatten().map(|bar| bar.1.value).fold(0.0, f64::max);
        for (name, metric) in bars.into_iter().flatten() {
            y += 18.0;
            let zero = left + 108.0;
            let end = zero + metric.value / longest * 150.0;
            let class = if name.starts_with(OURS) { "raftwire" } else { "etcd" };
            svg.text(zero - 6.0, y, r#"text-anchor="end""#, name);
            svg.rect(class, zero..end, y - 10.0..y + 2.0);
            svg.text(end + 6.0, y, r#"class="note""#, &spread(metric, unit));
        }
    }
    Ok(svg.finish())
}
