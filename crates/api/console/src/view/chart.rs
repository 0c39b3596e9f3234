//! Draws one series of a history.
//!
//! Holds: the axis begins at zero, and no line crosses a step without a value. The script only adds local times, and reads
//! out the step under the pointer.

use maud::{Html, html};
use thalweg_client::UnixMillis;
use thalweg_client::history::{HistoryMetric, HistorySeries};

use super::units;

/// The height of the drawing in its own units. A step is two units wide.
const HEIGHT: f64 = 400.0;
/// Distances between the marks of the time axis, in seconds.
const TICKS_S: [u64; 6] = [30, 60, 120, 180, 900, 21_600];
const TICKS_MAX: u64 = 4;
/// Round times for the middle of an axis, in seconds.
const ROUND_S: [f64; 16] =
    [1.0, 2.0, 5.0, 10.0, 15.0, 30.0, 45.0, 120.0, 300.0, 600.0, 900.0, 1_800.0, 3_600.0, 10_800.0, 21_600.0, 43_200.0];

fn title(metric: HistoryMetric) -> &'static str {
    match metric {
        HistoryMetric::Records => "Records written",
        HistoryMetric::Bytes => "Bytes written",
        HistoryMetric::MillisBehind => "Lag",
        HistoryMetric::DiskUsed => "Used by the node",
        HistoryMetric::DiskFree => "Free on its disk",
        HistoryMetric::Unspecified => "",
    }
}

fn amount(metric: HistoryMetric, value: f64) -> String {
    match metric {
        HistoryMetric::MillisBehind => units::duration(value as u64),
        HistoryMetric::Records if value > 0.0 && value < 0.01 => "<0.01".to_owned(),
        HistoryMetric::Records if value < 10.0 => ((value * 100.0).round() / 100.0).to_string(),
        HistoryMetric::Records => units::number(value.round() as u64),
        _ => units::bytes(value.round() as u64).replace(".00", ""),
    }
}

fn reading(metric: HistoryMetric, value: f32) -> String {
    match metric {
        _ if !value.is_finite() => "no data".to_owned(),
        HistoryMetric::Records | HistoryMetric::Bytes => format!("{}/s", amount(metric, value.into())),
        _ => amount(metric, value.into()),
    }
}

/// The top of the axis: at least `peak`, and twice a round value of the metric's unit.
fn axis_top(metric: HistoryMetric, peak: f64) -> f64 {
    let round = |value: f64| {
        let power = 10_f64.powf(value.max(1.0).log10().floor());
        (value / power).ceil().max(1.0) * power
    };
    let half = peak / 2.0;
    let middle = match metric {
        HistoryMetric::Records => round(half * 10.0) / 10.0,
        HistoryMetric::MillisBehind => {
            let days = round(half / 86_400_000.0) * 86_400_000.0;
            ROUND_S.iter().map(|seconds| seconds * 1_000.0).find(|ms| *ms >= half).unwrap_or(days)
        }
        _ => {
            let unit = 1_024_f64.powf(half.max(1.0).log(1_024.0).floor());
            let count = round(half / unit);
            unit * if count > 500.0 { 1_024.0 } else { count }
        }
    };
    2.0 * middle
}

/// Paths of SVG.
#[derive(Debug, Default)]
struct Shapes {
    line: String,
    area: String,
    gaps: String,
}

fn shapes(values: &[f32], top: f64) -> Shapes {
    let y = |value: f32| (HEIGHT * (1.0 - f64::from(value) / top)).round();
    let mut shapes = Shapes::default();
    let mut left = 0;
    for run in values.chunk_by(|one, next| one.is_finite() == next.is_finite()) {
        let right = left + 2 * run.len();
        if run[0].is_finite() {
            // The first and the last value lie on the edges. A flat end would look like a trend that has stopped.
            let inner = run[..run.len() - 1].iter().enumerate().skip(1);
            let mut points: Vec<_> =
                inner.map(|(step, value)| format!("{},{}", left + 2 * step + 1, y(*value))).collect();
            points.push(format!("{right},{}", y(run[run.len() - 1])));
            let line = format!("M{left},{} {}", y(run[0]), points.join(" "));
            shapes.area += &format!("{line}V{HEIGHT}H{left}Z");
            shapes.line += &line;
        } else {
            shapes.gaps += &format!("M{left},0H{right}V{HEIGHT}H{left}Z");
        }
        left = right;
    }
    shapes
}

fn ticks(series: &HistorySeries) -> Html {
    let span_ms = (series.step_ms * series.values.len() as u64).max(1);
    let apart_ms =
        TICKS_S.iter().map(|seconds| seconds * 1_000).find(|ms| span_ms <= ms * TICKS_MAX).unwrap_or(span_ms);
    let end = if apart_ms < 60_000 { 19 } else { 16 };
    html! {
        @for at in (series.start_ms.next_multiple_of(apart_ms)..series.start_ms + span_ms).step_by(apart_ms as usize) {
            @let percent = (at - series.start_ms) as f64 * 100.0 / span_ms as f64;
            @let x = format!("{percent:.1}%");
            line x1=(x) x2=(x) y2="100%" {}
            @if percent < 96.0 { text x=(x) y="100%" dy="18" data-at=(at) { (thalweg_input::time::format(UnixMillis(at)).get(11..end).unwrap_or_default()) } }
        }
    }
}

pub(crate) fn chart(series: &HistorySeries) -> Html {
    let metric = series.metric();
    let peak = series.values.iter().copied().fold(f32::NAN, f32::max);
    let top = axis_top(metric, if peak > 0.0 { peak.into() } else { 2.0 });
    let Shapes { line, area, gaps } = shapes(&series.values, top);
    let readings: Vec<_> = series.values.iter().map(|value| reading(metric, *value)).collect();
    let latest = readings.last().map_or("", String::as_str);
    html! {
        figure.chart.card data-start=(series.start_ms) data-step=(series.step_ms) data-values=(readings.join("|")) tabindex="0" {
            figcaption {
                strong { (title(metric)) }
                span.summary { "peak " b { (reading(metric, peak)) } " · latest " b { (latest) } }
                output {}
            }
            svg.plot aria-hidden="true" {
                (ticks(series))
                @for (y, part) in [("0", 1.0), ("50%", 0.5), ("100%", 0.0)] {
                    line x2="100%" y1=(y) y2=(y) {}
                    text.level x="-8" y=(y) dy="4" { (amount(metric, top * part)) }
                }
                svg viewBox=(format!("0 0 {} {HEIGHT}", 2 * series.values.len())) preserveAspectRatio="none" {
                    path.gaps d=(gaps) {}
                    path.area d=(area) {}
                    path.line d=(line) {}
                }
                line.cursor y2="100%" {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_gap_breaks_the_line_and_a_zero_does_not() {
        let shapes = shapes(&[2.0, 0.0, f32::NAN, 1.0], 2.0);
        assert_eq!(shapes.line, "M0,0 4,400M6,200 8,200");
        assert_eq!(shapes.gaps, "M4,0H6V400H4Z");
    }

    proptest! {
        #[test]
        fn the_peak_is_on_the_axis_and_above_its_lowest_third(exponent in 3.0..14.0_f64) {
            let peak = 10_f64.powf(exponent);
            for metric in [HistoryMetric::Records, HistoryMetric::Bytes, HistoryMetric::MillisBehind] {
                prop_assert!((0.999..=3.0).contains(&(axis_top(metric, peak) / peak)));
            }
        }
    }
}
