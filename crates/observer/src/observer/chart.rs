//! Line charts over time, as SVG, with axes. `chart.js` shows the values under the pointer.

use std::fmt::Write;

use maud::{Html, html};

use super::history::POINTS;

/// The size of the drawing in its own units.
const WIDTH: f64 = 300.0;
const HEIGHT: f64 = 60.0;

/// A chart of the last 15 minutes, with one value every 5 seconds.
pub(super) struct Chart<'a> {
    pub(super) title: &'a str,
    /// The page that shows the cause of high values.
    pub(super) cause: &'a str,
    /// The unit of the values, such as `ms`.
    pub(super) unit: &'a str,
    /// For a chart of durations, the text for a time without requests. Their value is zero, which
    /// is drawn as a gap.
    pub(super) idle: Option<&'a str>,
    /// The name and the values of each line, oldest first.
    pub(super) lines: &'a [(&'a str, Vec<f64>)],
}

impl Chart<'_> {
    pub(super) fn render(&self) -> Html {
        let Self { title, cause, unit, idle, lines } = self;
        let top = ceiling(lines.iter().flat_map(|(_, values)| values).copied().fold(0.0, f64::max));
        let now = self.now();
        html! {
            figure.chart {
                figcaption { a href=(cause) { (title) } " " strong { (now) } }
                @if lines.len() > 1 {
                    div.swatches { @for (name, _) in *lines { span data-name=(name) { (name) } } }
                }
                div.plot tabindex="0" role="img" aria-label={ (title) ": now " (now) ", scale up to " (short(top)) " " (unit) } data-unit=(unit) data-idle=[idle] {
                    div.scale aria-hidden="true" { span { (short(top)) " " (unit.replace("per second", "/s")) } span { (short(top / 2.0)) } span { "0" } }
                    svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } preserveAspectRatio="none" aria-hidden="true" {
                        @for height in [0.0, HEIGHT / 2.0, HEIGHT] {
                            path.grid d={ "M0 " (height) " H" (WIDTH) } vector-effect="non-scaling-stroke" {}
                        }
                        @for (name, values) in lines.iter().filter(|(_, values)| values.len() > 1) {
                            path.line d=(line(values, top, idle.is_some())) data-name=(name) data-values=(numbers(values)) vector-effect="non-scaling-stroke" {}
                        }
                        path.cursor vector-effect="non-scaling-stroke" {}
                    }
                }
                div.axis { span { "15 min ago" } span { "10" } span { "5" } span { "now" } }
                p.readout hidden {}
            }
        }
    }

    /// Returns the newest value of each line: `12 per second`, `median 2.1 ms, p99 8 ms`.
    fn now(&self) -> String {
        let is_idle =
            self.lines.iter().filter_map(|(_, values)| values.last()).all(|now| *now == 0.0);
        if let Some(idle) = self.idle.filter(|_| is_idle) {
            return idle.to_owned();
        }
        let values = self.lines.iter().map(|(name, values)| {
            let value = short(values.last().copied().unwrap_or_default());
            let name = if name.is_empty() { String::new() } else { format!("{name} ") };
            format!("{name}{value} {}", self.unit).trim_end().to_owned()
        });
        values.collect::<Vec<_>>().join(", ")
    }
}

/// Returns the smallest of 0.1, 0.2, 0.5, 1, 2, 5, 10 and so on that is not below a value. The
/// scale of a chart without values ends with 1.
fn ceiling(value: f64) -> f64 {
    let value = if value == 0.0 { 1.0 } else { value };
    let power = 10_f64.powf(value.max(0.1).log10().floor());
    let steps = [1.0, 2.0, 5.0].map(|step| step * power);
    steps.into_iter().find(|step| *step >= value).unwrap_or(10.0 * power)
}

fn numbers(values: &[f64]) -> String {
    values.iter().map(|value| short(*value)).collect::<Vec<_>>().join(" ")
}

/// Returns the path of a line. The newest value is always at the right.
#[expect(clippy::cast_precision_loss, reason = "there are 180 values")]
fn line(values: &[f64], top: f64, has_gaps: bool) -> String {
    let step = WIDTH / (POINTS - 1) as f64;
    let begin = WIDTH - values.len().saturating_sub(1) as f64 * step;
    let mut path = String::new();
    let is_gap = |at: usize| has_gaps && values[at] == 0.0;
    for (at, value) in values.iter().enumerate().filter(|(at, _)| !is_gap(*at)) {
        // A line of no length is a dot, so that a single value between gaps is visible.
        let (command, dot) = if at == 0 || is_gap(at - 1) { ('M', "h0") } else { ('L', "") };
        let x = begin + at as f64 * step;
        let y = HEIGHT * (1.0 - value / top);
        // Writing to a string cannot fail.
        let _ = write!(path, "{command}{x:.1} {y:.1}{dot}");
    }
    path
}

/// Formats a number with about three digits.
fn short(value: f64) -> String {
    match value {
        value if value >= 10_000.0 => format!("{:.0}k", value / 1000.0),
        value if value >= 1000.0 => format!("{:.1}k", value / 1000.0),
        value if value >= 10.0 || value.fract() == 0.0 => format!("{value:.0}"),
        value if value >= 0.1 => format!("{value:.1}"),
        value => format!("{value:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_short() {
        for (value, text) in [
            (0.0, "0"),
            (0.05, "0.05"),
            (0.25, "0.2"),
            (2.0, "2"),
            (9.96, "10.0"),
            (42.0, "42"),
            (1234.0, "1.2k"),
            (56_789.0, "57k"),
        ] {
            assert_eq!(short(value), text);
        }
    }

    #[test]
    fn the_scale_ends_with_a_round_number() {
        for (value, top) in
            [(0.0, 1.0), (0.05, 0.1), (0.3, 0.5), (1.0, 1.0), (3.0, 5.0), (51.0, 100.0)]
        {
            assert!((ceiling(value) - top).abs() < 1e-9, "{value}: {}", ceiling(value));
        }
    }

    #[test]
    fn a_time_without_requests_has_no_duration() {
        let values = [0.0, 1.0, 0.0, 2.0, 2.0];
        assert_eq!(line(&values, 2.0, true), "M295.0 30.0h0M298.3 0.0h0L300.0 0.0");
        assert_eq!(line(&values, 2.0, false).matches('L').count(), 4);
    }

    #[test]
    fn a_chart_has_a_line_for_each_value_and_says_what_it_shows() {
        let chart = |lines| Chart {
            title: "Reads",
            cause: "streams",
            unit: "ms",
            idle: Some("no reads"),
            lines,
        };
        let empty = [("", Vec::new())];
        let empty = chart(&empty).render().into_string();
        assert!(!empty.contains("class=\"line\""), "{empty}");
        assert!(empty.contains("Reads: now no reads,"), "{empty}");
        let full = [("median", vec![0.1, 0.2]), ("p99", vec![0.4, 8.0])];
        let full = chart(&full).render().into_string();
        assert!(full.contains("Reads: now median 0.2 ms, p99 8 ms, scale up to 10 ms"), "{full}");
        assert!(full.contains("<span data-name=\"p99\">p99</span>"), "{full}");
        assert_eq!(full.matches("path class=\"line\"").count(), 2, "{full}");
    }
}
