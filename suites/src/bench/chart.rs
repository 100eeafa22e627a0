//! Draws the failed requests of Quorate and etcd in each outage as an SVG bar chart.
//!
//! The chart has an opaque background, so that it is readable on both light and dark pages.

use super::publish::number;

/// Where `--publish` writes the chart, relative to the repository.
pub const PATH: &str = "docs/pictures/outages.svg";

const WIDTH: f64 = 820.0;
const MARGIN: f64 = 16.0;
const LINE: f64 = 22.0;
/// The y coordinate of the chart's first row.
const TOP: f64 = 62.0;
/// The x coordinate at which the bars start.
const BAR_X: f64 = 330.0;
const BAR_WIDTH: f64 = 420.0;
const INK: &str = "#1f2328";
const BLUE: &str = "#4493f8";
const ORANGE: &str = "#e16f24";
const SMALL: &str = " font-size=\"11\"";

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

    #[test]
    fn svg_chart_escapes_xml_characters_in_text() {
        let svg = draw_failures(&[("a < b & c", [0.0, 1.0])], "2 x <cpu>").unwrap();
        assert!(svg.contains(">a &lt; b &amp; c<"), "{svg}");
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
    fn no_chart_is_drawn_without_an_outage() {
        assert_eq!(draw_failures(&[], ""), None);
    }
}
