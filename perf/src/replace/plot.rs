//! The plot of a run over time, as SVG.

use std::time::Duration;

use crate::member::Kind;
use crate::runner::timeline::{MEMBERS, Sample, Timeline};
use crate::svg::{Span, Svg};

const WIDTH: f64 = 900.0;
const HEIGHT: f64 = 690.0;
/// Where the time axis begins and ends.
const LEFT: f64 = 84.0;
const RIGHT: f64 = WIDTH - 20.0;
/// The top of the rows that show the programs, and the height of a row.
const ROWS_TOP: f64 = 84.0;
const ROW_HEIGHT: f64 = 22.0;
/// The bottom of the last panel.
const BOTTOM: f64 = 634.0;

/// People who confuse red and green can tell these colours apart.
const COLOURS: [&str; MEMBERS] = ["#2f81f7", "#d98a00", "#b765c9"];

/// Returns the plot. `about` has the two lines that describe the run.
pub(super) fn draw(timeline: &Timeline, about: &[String; 2]) -> String {
    let end =
        timeline.stages.last().map_or_else(|| Duration::from_secs(1), |stage| stage.phase.end);
    let title = "Replacing each member of an etcd cluster under load, and putting etcd back";
    let mut plot = Plot { timeline, end, svg: Svg::new(WIDTH, HEIGHT, title, about) };
    plot.programs();
    plot.panel("p50 of a put, ms", 184.0..344.0, Scale::Linear, |sample, at| {
        sample.figures[at].p50_ms
    });
    plot.panel("p99 of a put, ms", 378.0..488.0, Scale::Logarithmic, |sample, at| {
        sample.figures[at].p99_ms
    });
    plot.panel("CPU, % of a core", 524.0..BOTTOM, Scale::Linear, |sample, at| {
        Some(sample.cpu_percent(at))
    });
    plot.footer();
    plot.svg.finish()
}

#[derive(Clone, Copy)]
enum Scale {
    Linear,
    Logarithmic,
}

impl Scale {
    /// Returns the values of the grid lines, from the bottom to the top. `values` are sorted.
    fn ticks(self, values: &[f64]) -> Vec<f64> {
        let (Some(least), Some(most)) = (values.first(), values.last()) else {
            return vec![1.0, 10.0];
        };
        match self {
            Self::Linear => {
                // A few peaks during the steps must not flatten the phases.
                let top = (values[values.len() * 97 / 100] * 1.1).max(0.01);
                let step = round_up(top / 5.0);
                (0..=5)
                    .map(|at| f64::from(at) * step)
                    .take_while(|tick| *tick < top + step)
                    .collect()
            }
            Self::Logarithmic => {
                let powers = (-3..=6).map(|power| 10_f64.powi(power));
                powers.filter(|tick| tick * 10.0 > *least && tick / 10.0 <= *most).collect()
            }
        }
    }

    fn position(self, value: f64) -> f64 {
        match self {
            Self::Linear => value,
            Self::Logarithmic => value.log10(),
        }
    }
}

/// Rounds up to 1, 2 or 5 times a power of ten.
fn round_up(value: f64) -> f64 {
    let power = 10_f64.powf(value.log10().floor());
    [1.0, 2.0, 5.0].into_iter().find(|factor| factor * power >= value).unwrap_or(10.0) * power
}

struct Plot<'a> {
    timeline: &'a Timeline,
    end: Duration,
    svg: Svg,
}

impl Plot<'_> {
    fn x(&self, time: Duration) -> f64 {
        LEFT + (RIGHT - LEFT) * time.div_duration_f64(self.end).min(1.0)
    }

    /// Draws the steps, and a row for each member with its program and its failed puts.
    fn programs(&mut self) {
        let timeline = self.timeline;
        let middle_of = |member: usize| ROWS_TOP + ROW_HEIGHT * (member as f64 + 0.5);
        for (at, stage) in timeline.stages.iter().enumerate() {
            let phase = self.x(stage.phase.start)..self.x(stage.phase.end);
            if at > 0 {
                self.svg.rect("step", self.x(stage.began)..phase.start, ROWS_TOP..BOTTOM);
            }
            for (member, kind) in stage.kinds.into_iter().enumerate() {
                let y = middle_of(member);
                let class = if kind == Kind::Etcd { "etcd" } else { "raftwire" };
                self.svg.rect(class, phase.start..phase.end - 1.0, y - 9.5..y + 9.5);
                let name =
                    format!("{kind}{}", if stage.leader == Some(member) { " ★" } else { "" });
                let middle = phase.start.midpoint(phase.end);
                // The longest name is about 6 times as wide as its font is high.
                let size = ((phase.end - phase.start) / 6.2).min(12.0);
                let attributes =
                    format!(r#"class="name" font-size="{size:.1}" text-anchor="middle""#);
                self.svg.text(middle, y + size / 3.0, &attributes, &name);
            }
        }
        for (member, colour) in COLOURS.into_iter().enumerate() {
            let attributes =
                format!(r#"style="fill:{colour}" font-weight="600" text-anchor="end""#);
            self.svg.text(
                LEFT - 8.0,
                middle_of(member) + 4.0,
                &attributes,
                &format!("member {}", member + 1),
            );
        }
        for put in timeline.puts.iter().filter(|put| put.outcome.is_err()) {
            // Halfway to the failure, so that the cross is not hidden in the phase before.
            self.svg.cross(self.x((put.time.start + put.time.end) / 2), middle_of(put.member()));
        }
    }

    /// Draws a line for each member. A line has a gap where the member has no value.
    fn panel(
        &mut self,
        title: &str,
        y: Span,
        scale: Scale,
        value: fn(&Sample, usize) -> Option<f64>,
    ) {
        let samples = &self.timeline.samples;
        let values =
            samples.iter().flat_map(|sample| (0..MEMBERS).filter_map(move |at| value(sample, at)));
        let mut values: Vec<_> = values.collect();
        values.sort_by(f64::total_cmp);
        let ticks = scale.ticks(&values);
        let [low, high] =
            [ticks.first(), ticks.last()].map(|tick| scale.position(*tick.unwrap_or(&1.0)));
        let y_of = |value| {
            y.end
                - (y.end - y.start)
                    * ((scale.position(value) - low) / (high - low)).clamp(0.0, 1.03)
        };
        self.svg.text(LEFT, y.start - 9.0, r#"font-weight="600""#, title);
        for tick in ticks {
            let y = y_of(tick);
            self.svg.grid_line(LEFT..RIGHT, y);
            let label = ((tick * 1e3).round() / 1e3).to_string();
            self.svg.text(LEFT - 8.0, y + 4.0, r#"class="note" text-anchor="end""#, &label);
        }
        for (member, colour) in COLOURS.into_iter().enumerate() {
            let (mut path, mut pen) = (String::new(), 'M');
            for sample in samples {
                let x = self.x((sample.time.start + sample.time.end) / 2);
                let point =
                    value(sample, member).map(|value| format!("{pen}{x:.1} {:.1}", y_of(value)));
                pen = if point.is_some() { 'L' } else { 'M' };
                path.extend(point);
            }
            self.svg.line(colour, &path);
        }
    }

    /// Draws the time axis and the legend.
    fn footer(&mut self) {
        let step = Duration::from_secs_f64(round_up(self.end.as_secs_f64() / 12.0).max(1.0));
        let end = self.end;
        for time in (0..).map(|at| step * at).take_while(|time| *time <= end) {
            let label = format!("{} s", time.as_secs());
            self.svg.text(
                self.x(time),
                BOTTOM + 17.0,
                r#"class="note" text-anchor="middle""#,
                &label,
            );
        }
        let (all, y) = (self.timeline.puts.len(), HEIGHT - 14.0);
        let failed = self.timeline.puts.iter().filter(|put| put.outcome.is_err()).count();
        self.svg.text(LEFT, y, "", "★ leader");
        self.svg.rect("step", LEFT + 90.0..LEFT + 110.0, y - 11.0..y + 3.0);
        self.svg.text(LEFT + 116.0, y, "", "a member is replaced, or the leader changes");
        self.svg.cross(LEFT + 420.0, y - 4.0);
        self.svg.text(LEFT + 430.0, y, "", &format!("failed put: {failed} of {all}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_text_and_needs_no_samples() {
        let plot = draw(&Timeline::new(MEMBERS), &["etcd 3.7.<b>&".to_owned(), String::new()]);
        assert!(plot.contains(">etcd 3.7.&lt;b&gt;&amp;</text>"), "{plot}");
        assert!(!plot.contains("NaN"), "{plot}");
    }

    #[test]
    fn the_grid_covers_the_values() {
        assert_eq!(Scale::Linear.ticks(&[3.0, 30.0]), [0.0, 10.0, 20.0, 30.0, 40.0]);
        assert_eq!(Scale::Logarithmic.ticks(&[2.0, 300.0]), [1.0, 10.0, 100.0, 1000.0]);
        assert_eq!(Scale::Logarithmic.ticks(&[1.0]), [1.0, 10.0]);
    }
}
