//! Formats recent job counts and wait times for `muster stats`, as JSON and as small bar charts.

use std::fmt::Write;
use std::time::{Duration, SystemTime};

use muster_client::{Stats, StatsPoint};
use serde_json::{Value, json};

use crate::output::human;
use crate::output::json;

/// The maximum width of a bar chart, in characters. Adjacent time intervals are merged into one bar until the chart
/// fits.
const WIDTH: usize = 74;
const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

pub(crate) fn json(stats: &Stats) -> Value {
    let points = stats.points.iter().map(|point| {
        json!({
            "from": json::instant(point.from),
            "enqueued": point.enqueued,
            "started": point.started,
            "succeeded": point.succeeded,
            "failed": point.failed,
            "dead": point.dead,
            "cancelled": point.cancelled,
            "expired": point.expired,
            "mean_wait_ms": point.mean_wait.map(json::millis),
            "longest_wait_ms": point.longest_wait.map(json::millis),
            "at_least": point.at_least,
        })
    });
    json!({ "step_ms": json::millis(stats.step), "points": points.collect::<Value>() })
}

/// Draws a line of bars scaled to the largest value. Zero is drawn as a space.
pub(crate) fn bars(values: &[u64]) -> String {
    let top = values.iter().copied().max().unwrap_or_default();
    let bar = |value: &u64| match (u128::from(*value) * BARS.len() as u128).div_ceil(u128::from(top.max(1))) {
        0 => ' ',
        height => BARS[height as usize - 1],
    };
    values.iter().map(bar).collect()
}

/// One series of the statistics chart, such as enqueued jobs: a value for each time interval, and the function that
/// merges adjacent intervals into one bar.
struct Line {
    name: &'static str,
    values: Vec<u64>,
    merge: fn(&[u64]) -> u64,
    show: fn(u64) -> String,
}

pub(crate) fn page(stats: &Stats, scope: &str) -> String {
    let sum = |name, of: fn(&StatsPoint) -> u64| Line {
        name,
        values: stats.points.iter().map(of).collect(),
        merge: |values| values.iter().sum(),
        show: human::count,
    };
    let longest = Line {
        name: "longest wait",
        values: stats
            .points
            .iter()
            .map(|point| point.longest_wait.map_or(0, json::millis))
            .collect(),
        merge: |values| values.iter().copied().max().unwrap_or_default(),
        show: |ms| human::duration(Duration::from_millis(ms)),
    };
    let lines = [
        sum("enqueued", |point| point.enqueued),
        sum("started", |point| point.started),
        sum("succeeded", |point| point.succeeded),
        sum("failed", |point| point.failed),
        sum("dead", |point| point.dead),
        sum("cancelled", |point| point.cancelled),
        sum("expired", |point| point.expired),
        longest,
    ];
    let steps_per_bar = stats.points.len().div_ceil(WIDTH).max(1);
    let bar = stats.step * steps_per_bar as u32;
    let mut page = format!("{scope}: {} per bar", human::duration(bar));
    let start = stats.points.first().and_then(|point| point.from);
    if let Some(length) = start.and_then(|from| SystemTime::now().duration_since(from).ok()) {
        let _ = write!(page, ", starting {} ago", human::duration(length));
    }
    page.push('\n');
    for line in lines {
        let bars_of: Vec<u64> = line.values.chunks(steps_per_bar).map(line.merge).collect();
        let total = (line.show)((line.merge)(&line.values));
        let _ = write!(page, "\n{:<12} {total:>10}  {}", line.name, bars(&bars_of));
        page.truncate(page.trim_end_matches(' ').len());
    }
    if stats.points.iter().any(|point| point.at_least) {
        page.push_str(
            "\n\nMore than 1,000 tenants were active in one interval, so this tenant's figures may be incomplete.",
        );
    }
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bar_height_is_relative_to_maximum() {
        assert_eq!(bars(&[0, 1, 50, 100]), " ▁▄█");
        assert_eq!(bars(&[0, 0]), "  ");
        assert_eq!(bars(&[u64::MAX, 1]), "█▁");
        assert_eq!(bars(&[]), "");
    }

    #[test]
    fn steps_are_merged_to_fit_chart_width() {
        let mut stats = Stats::default();
        stats.step = Duration::from_mins(10);
        let mut point = StatsPoint::default();
        (point.enqueued, point.longest_wait) = (1_000, Some(Duration::from_secs(5)));
        stats.points = vec![point; 145];
        let page = page(&stats, "tenant \"shop\"");
        let lines: Vec<&str> = page.lines().collect();
        assert_eq!(lines[0], "tenant \"shop\": 20m per bar");
        assert!(lines[2].starts_with("enqueued        145,000  █"), "{page}");
        assert!(lines[2].chars().count() <= 100 && lines[2].ends_with('▄'), "{page}");
        assert!(lines[9].starts_with("longest wait         5s  █"), "{page}");
        assert_eq!(lines[3], "started               0");
        assert_eq!(json(&stats)["points"][0]["longest_wait_ms"], 5_000);
    }
}
