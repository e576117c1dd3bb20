//! The latency of puts over time: a row for each fault, and a column for each contender.

use std::time::Duration;

use super::fault::LeaderFault;
use super::outage::{BEFORE, Outage};
use crate::bench::report::About;
use crate::bench::report::row::ETCD;
use crate::svg::{Span, Svg};

const WIDTH: f64 = 900.0;
/// Where the first panel begins, and the size of a panel with its margins.
const LEFT: f64 = 130.0;
const TOP: f64 = 104.0;
const ROW_HEIGHT: f64 = 124.0;
const COLUMN_GAP: f64 = 20.0;
const CAPTION_HEIGHT: f64 = 22.0;
/// The bars of a panel. Each shows the slowest put that has ended in its time.
const BARS: u32 = 120;
/// The lines of the logarithmic scale, each with its power of ten seconds.
const GRID: [(f64, &str); 5] =
    [(-3.0, "1 ms"), (-2.0, "10 ms"), (-1.0, "0.1 s"), (0.0, "1 s"), (1.0, "10 s")];
/// The power of ten seconds at the bottom of a panel, and at its top.
const POWERS: Span = -3.5..1.0;

/// Returns the plot. Each fault has an outage for each contender, which was measured for `time`.
pub(super) fn draw(
    contenders: &[About],
    faults: &[(LeaderFault, Vec<Outage>)],
    time: Duration,
    about: &[String; 2],
) -> String {
    let bottom = TOP + ROW_HEIGHT * faults.len() as f64;
    let title = "How long puts take when the leader fails";
    let mut svg = Svg::new(WIDTH, bottom + 50.0, title, about);
    let width = (WIDTH - LEFT) / contenders.len() as f64;
    for (column, contender) in contenders.iter().enumerate() {
        let left = LEFT + width * column as f64;
        let heading = r#"font-size="14" font-weight="600""#;
        svg.text(left, TOP - 8.0, heading, &contender.contender);
        let class = if contender.contender.starts_with(ETCD) { "etcd" } else { "raftwire" };
        let mut panel = Panel { x: left..left + width - COLUMN_GAP, y: 0.0..0.0, time };
        for (row, (fault, outages)) in faults.iter().enumerate() {
            let top = TOP + ROW_HEIGHT * row as f64;
            panel.y = top + CAPTION_HEIGHT..top + ROW_HEIGHT - 6.0;
            panel.draw(&mut svg, class, &outages[column]);
            if column == 0 {
                svg.text(
                    16.0,
                    top + ROW_HEIGHT / 2.0 + 12.0,
                    r#"font-weight="600""#,
                    &fault.to_string(),
                );
                for (power, label) in GRID {
                    svg.text(
                        LEFT - 6.0,
                        panel.y(power) + 4.0,
                        r#"class="note" text-anchor="end""#,
                        label,
                    );
                }
            }
        }
        let step = time.as_secs_f64().max(4.0) / 4.0;
        for seconds in (0..=4).map(|at| (f64::from(at) * step).floor()) {
            if seconds <= time.as_secs_f64() {
                let centred = r#"class="note" text-anchor="middle""#;
                svg.text(panel.x(seconds), bottom + 10.0, centred, &format!("{seconds} s"));
            }
        }
    }
    let legend = "The fault begins at 0 s. A bar is the slowest put that has ended at that time.";
    svg.text(LEFT, bottom + 36.0, "", legend);
    svg.cross(LEFT + 520.0, bottom + 32.0);
    svg.text(LEFT + 530.0, bottom + 36.0, "", "failed put");
    svg.finish()
}

struct Panel {
    x: Span,
    y: Span,
    /// The time after the fault.
    time: Duration,
}

impl Panel {
    /// Returns the place of a time since the fault. Later times are at the edge.
    fn x(&self, seconds: f64) -> f64 {
        let part = (seconds + BEFORE.as_secs_f64()) / (BEFORE + self.time).as_secs_f64();
        self.x.start + (self.x.end - self.x.start) * part.clamp(0.0, 1.0)
    }

    /// Returns the place of a power of ten seconds.
    fn y(&self, power: f64) -> f64 {
        let part = (power - POWERS.start) / (POWERS.end - POWERS.start);
        self.y.end - (self.y.end - self.y.start) * part.clamp(0.0, 1.0)
    }

    fn draw(&self, svg: &mut Svg, class: &str, outage: &Outage) {
        svg.rect("step", self.x(0.0)..self.x.end, self.y.clone());
        for (power, _) in GRID {
            svg.grid_line(self.x.clone(), self.y(power));
        }
        let points = outage.puts.iter().map(|put| {
            let x = self.x(put.time.end.as_secs_f64() - outage.time.start.as_secs_f64());
            let y = self.y((put.time.end - put.time.start).as_secs_f64().log10());
            (x, y, put.outcome.is_ok())
        });
        let points: Vec<_> = points.collect();
        let width = (self.x.end - self.x.start) / f64::from(BARS);
        let bar_of = |x: f64| ((x - self.x.start) / width).floor().min(f64::from(BARS - 1));
        for bar in points.chunk_by(|a, b| bar_of(a.0).total_cmp(&bar_of(b.0)).is_eq()) {
            let left = self.x.start + width * bar_of(bar[0].0);
            let top = bar.iter().map(|point| point.1).fold(self.y.end, f64::min);
            svg.rect(class, left..left + width, top..self.y.end);
        }
        for (x, y, _) in points.into_iter().filter(|(_, _, is_ok)| !is_ok) {
            svg.cross(x, y);
        }
        let (slowest, failed) = (outage.slowest().as_secs_f64(), outage.failed());
        let caption = format!("slowest put {slowest:.2} s, {failed} failed");
        svg.text(self.x.start, self.y.start - 6.0, "", &caption);
    }
}

#[cfg(test)]
mod tests {
    use super::super::outage::tests::outage;
    use super::*;

    #[test]
    fn draws_a_bar_for_each_time_with_puts_and_a_cross_for_each_failure() {
        let contenders = ["raftwire", "etcd 3.7"].map(|name| About::new(name, "", ""));
        let ours = outage(&[(500..500, true), (990..1030, true), (1000..1031, true)]);
        let faults = [(LeaderFault::Kill, vec![ours, outage(&[(990..11_000, false)])])];
        let plot = draw(&contenders, &faults, Duration::from_secs(8), &Default::default());
        let count = |text| plot.matches(text).count();
        assert_eq!(
            [count(r#"class="raftwire""#), count(r#"class="etcd""#), count("l7 7")],
            [2, 1, 2]
        );
        assert!(plot.contains("slowest put 10.01 s, 1 failed"), "{plot}");
        assert_eq!(count("NaN") + count("inf"), 0, "{plot}");
    }
}
