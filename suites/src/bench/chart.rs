//! Draws Quorate's ratios to etcd, and the failed requests of both, as SVG bar charts.
//!
//! A chart has an opaque background, so that it is readable on both light and dark pages.

use super::publish::number;
use super::report::{Row, Table};
use super::stats::Ratio;

/// Where `--publish` writes the chart, relative to the repository.
pub const PATH: &str = "docs/pictures/benchmarks.svg";
/// Where `--publish` writes the chart of the disk workloads.
pub const DISKS_PATH: &str = "docs/pictures/slow-disks.svg";
/// Where `--publish` writes the chart of the outages.
pub const OUTAGES_PATH: &str = "docs/pictures/outages.svg";

const TITLE: &str = "Quorate's figure divided by etcd's (lower is better)";
const WIDTH: f64 = 820.0;
const MARGIN: f64 = 16.0;
const LINE: f64 = 22.0;
/// The y coordinate of the chart's first row.
const TOP: f64 = 62.0;
/// The x coordinate at which the bars start.
const BAR_X: f64 = 330.0;
const BAR_WIDTH: f64 = 420.0;
/// Longer bars are cut off at this ratio. Their labels still show the full value.
const RATIO_MAX: f64 = 2.0;
const INK: &str = "#1f2328";
const BLUE: &str = "#4493f8";
const ORANGE: &str = "#e16f24";
const SMALL: &str = " font-size=\"11\"";

fn heading(table: Table) -> &'static str {
    match table {
        Table::Requests => "CPU per request",
        Table::Kubernetes => "CPU per Kubernetes update or list",
        Table::Failover => "Median write gap when the leader stops",
        Table::Trials => "CPU per event or request",
        Table::Disk | Table::Floods => "p99 latency of a client with all endpoints",
        Table::Outages => "Failed requests",
        Table::Large | Table::Sustained => "Sustained rate",
        Table::Realistic => "CPU per write between zones",
        Table::Restart => "Time to recover from a restart",
        Table::Counts => "Work per request",
        Table::Expiry | Table::Size | Table::Background | Table::Pods => "Time to complete",
    }
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
}

fn text(x: f64, y: f64, attributes: &str, content: &str) -> String {
    format!(
        "<text x=\"{x:.1}\" y=\"{y:.1}\"{attributes}>{}</text>\n",
        escape(content)
    )
}

/// Draws one row with its baseline at `y`. `x` maps a ratio to its position.
fn bar(title: &str, ratio: Ratio, y: f64, x: impl Fn(f64) -> f64) -> String {
    let mut svg = text(BAR_X - 8.0, y, " text-anchor=\"end\"", title);
    let color = if ratio.value <= 1.0 { BLUE } else { ORANGE };
    let top = y - 12.0;
    let width = x(ratio.value) - BAR_X;
    svg += &format!(
        "<rect x=\"{BAR_X}\" y=\"{top}\" width=\"{width:.1}\" height=\"15\" fill=\"{color}\"/>\n"
    );
    if ratio.min < ratio.max {
        let from = x(ratio.min);
        let to = x(ratio.max);
        let y = y - 4.5;
        svg += &format!("<path d=\"M{from:.1} {y}H{to:.1}\" stroke=\"{INK}\"/>\n");
    }
    svg + &text(
        x(ratio.max) + 6.0,
        y,
        "",
        &ratio.without_spread().to_string(),
    )
}

/// Returns the chart of all rows that have a ratio, or `None` if no row has one.
pub fn draw(rows: &[Row], caption: &str) -> Option<String> {
    let bars = Vec::from_iter(rows.iter().filter_map(|row| Some((row, row.ratio?))));
    let largest = bars.iter().map(|(_, ratio)| ratio.max).reduce(f64::max)?;
    let axis = largest.clamp(1.0, RATIO_MAX);
    let x = |ratio: f64| BAR_X + BAR_WIDTH * ratio.min(axis) / axis;
    let mut body = String::new();
    let mut y = TOP;
    for group in bars.chunk_by(|a, b| a.0.table == b.0.table) {
        body += &text(
            MARGIN,
            y,
            " font-weight=\"bold\"",
            heading(group[0].0.table),
        );
        for (row, ratio) in group {
            y += LINE;
            body += &bar(&row.title, *ratio, y, x);
        }
        y += 1.5 * LINE;
    }
    let etcd = x(1.0);
    let top = TOP - 8.0;
    let bottom = y - LINE;
    body += &format!(
        "<path d=\"M{etcd:.1} {top}V{bottom}\" stroke=\"{INK}\" stroke-dasharray=\"4\"/>\n"
    );
    body += &text(etcd, top - 6.0, " text-anchor=\"middle\"", "etcd = 1.0");
    let legend = "Thin lines span the best and the worst round.";
    Some(frame(TITLE, &body, y, [legend, caption]))
}

/// Returns the chart with a bar for Quorate and one for etcd in each outage, or `None` without any.
pub fn draw_failures(outages: &[(&str, [f64; 2])], caption: &str) -> Option<String> {
    let counts = outages.iter().flat_map(|(_, counts)| *counts);
    let largest = counts.reduce(f64::max)?.max(1.0);
    let mut body = String::new();
    let mut y = TOP;
    for (title, counts) in outages {
        body += &text(BAR_X - 8.0, y + 7.0, " text-anchor=\"end\"", title);
        for (count, color) in counts.iter().zip([BLUE, ORANGE]) {
            let top = y - 10.0;
            let width = (BAR_WIDTH * count / largest).max(1.0);
            body += &format!(
                "<rect x=\"{BAR_X}\" y=\"{top}\" width=\"{width:.1}\" height=\"12\" \
                 fill=\"{color}\"/>\n"
            );
            body += &text(BAR_X + width + 6.0, y, SMALL, &number(*count, 0));
            y += 14.0;
        }
        y += 10.0;
    }
    let title = "Failed requests of a client with all three endpoints (lower is better)";
    let legend = "The upper, blue bar is Quorate. The lower, orange bar is etcd.";
    Some(frame(title, &body, y + 4.0, [legend, caption]))
}

/// Completes a chart with its background, its title, and two lines of notes from `y` on.
fn frame(title: &str, body: &str, y: f64, notes: [&str; 2]) -> String {
    let height = y + LINE + MARGIN;
    let parts = [
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{height}\" \
             viewBox=\"0 0 {WIDTH} {height}\" role=\"img\" font-family=\"sans-serif\" \
             font-size=\"13\" fill=\"{INK}\">\n<title>{title}</title>\n\
             <rect width=\"100%\" height=\"100%\" rx=\"8\" fill=\"#ffffff\"/>\n"
        ),
        text(
            MARGIN,
            28.0,
            " font-size=\"16\" font-weight=\"bold\"",
            title,
        ),
        body.to_owned(),
        text(MARGIN, y, SMALL, notes[0]),
        text(MARGIN, y + 18.0, SMALL, notes[1]),
        "</svg>\n".to_owned(),
    ];
    parts.concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::report::Report;

    fn chart(title: &str, ours: &[f64]) -> String {
        let mut report = Report::default();
        let ratio = Ratio::of(ours, &vec![1.0; ours.len()]);
        report.add(Table::Requests, title, Vec::new(), Some(ratio));
        report.add(Table::Size, "without a ratio", Vec::new(), None);
        draw(&report.rows, "2 x <cpu>").unwrap()
    }

    #[test]
    fn chart_bars_and_error_bars_are_scaled_to_the_etcd_baseline() {
        let svg = chart("put", &[0.2, 0.25, 0.5]);
        assert!(svg.contains(r#"width="105.0" height="15""#), "{svg}");
        assert!(svg.contains("M414.0 79.5H540.0"), "{svg}");
        assert!(svg.contains("M750.0 54V"), "{svg}");
        assert!(!svg.contains("a ratio"), "{svg}");
    }

    #[test]
    fn overlong_chart_bar_is_clipped_but_its_label_shows_the_full_value() {
        let svg = chart("put", &[5.0]);
        assert!(svg.contains(r#"width="420.0" height="15""#), "{svg}");
        assert!(
            svg.contains("M540.0 54V") && svg.contains(">5.00<"),
            "{svg}"
        );
    }

    #[test]
    fn svg_chart_escapes_xml_characters_in_text() {
        let svg = chart("a < b & c", &[0.5]);
        assert!(svg.contains(">A &lt; b &amp; c<"), "{svg}");
        assert!(svg.contains(">2 x &lt;cpu&gt;<"), "{svg}");
    }

    #[test]
    fn failures_of_both_servers_share_one_scale() {
        let outages = [("removal", [0.0, 500.0]), ("partition", [250.0, 2000.0])];
        let svg = draw_failures(&outages, "").unwrap();
        for width in ["1.0", "105.0", "52.5", "420.0"] {
            assert!(svg.contains(&format!("width=\"{width}\"")), "{svg}");
        }
        assert!(svg.contains(">2,000<"), "{svg}");
    }

    #[test]
    fn no_chart_is_drawn_if_no_result_is_compared_with_etcd() {
        assert_eq!(draw(&[], ""), None);
    }
}
