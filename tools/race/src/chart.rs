//! docs/reference/benchmarks.svg: a panel of bars for each figure. Lengths are in pixels.
//!
//! Each bar has its name and its value beside it, so no reader depends on a colour. The chart has a background of its
//! own, because the theme of a page need not be the one that the browser reports.

use std::fmt::Write as _;

use crate::numbers::rough;
use crate::readme::Row;

const MARGIN: usize = 20;
const HEAD_HEIGHT: usize = 70;
const PANEL_WIDTH: usize = 410;
const PANEL_HEIGHT: usize = 106;
const LONGEST_BAR: f64 = 210.0;

/// Names and fills in the order of [`Row::medians`]. Blue and grey stay apart for colour-blind readers.
const BARS: [(&str, &str); 2] = [("Chronik", "#1f7fc4"), ("Kafka's default", "#8c959f")];

const TITLE: &str = "Chronik beside Apache Kafka, on three nodes with Java's client";
const STYLE: &str = "\
text { font: 13px system-ui, Helvetica, Arial, sans-serif; fill: #1f2328 }
.title { font-size: 17px; font-weight: 600 }
.head { font-size: 14px; font-weight: 600 }
.note { fill: #59636e }
.ground { fill: #ffffff }
@media (prefers-color-scheme: dark) { text { fill: #f0f6fc } .note { fill: #b1bac4 } .ground { fill: #0d1117 } }";

/// The chart, in two columns that are filled from the top.
pub(crate) fn render(rows: &[Row<'_>]) -> String {
    let lines = rows.len().div_ceil(2);
    let (width, height) = (MARGIN + 2 * PANEL_WIDTH, HEAD_HEIGHT + lines * PANEL_HEIGHT);
    let mut out = format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}" role="img">
<title>{TITLE}</title>
<desc>Bars for Chronik and Kafka's default. benchmarks.md has the same figures in tables.</desc>
<style>
{STYLE}
</style>
<rect class="ground" width="{width}" height="{height}" rx="6"/>
<text class="title" x="{MARGIN}" y="30">{TITLE}</text>
<text class="note" x="{MARGIN}" y="50">Chronik syncs before it acknowledges, and Kafka's default does not. Bars are medians, and each panel has its own scale.</text>
"#
    );
    for (index, row) in rows.iter().enumerate() {
        let x = MARGIN + index / lines * PANEL_WIDTH;
        let y = HEAD_HEIGHT + index % lines * PANEL_HEIGHT;
        let panel = panel(row);
        let _infallible = writeln!(out, "<g transform=\"translate({x} {y})\">\n{panel}</g>");
    }
    out + "</svg>\n"
}

/// Bars begin at zero. None is shorter than a pixel.
fn panel(row: &Row<'_>) -> String {
    let words = row.title().replace('`', "");
    let words = words.replace('&', "&amp;").replace('<', "&lt;");
    let better = if row.metric.is_more_better() {
        "more"
    } else {
        "less"
    };
    let mut out = format!(
        "<text class=\"head\" y=\"14\">{words}</text>\n\
         <text class=\"note\" y=\"32\">{}: {better} is better</text>\n",
        row.metric.title()
    );
    let medians = row.medians();
    let highest = medians.into_iter().flatten().fold(0.0, f64::max);
    for (((name, fill), median), top) in BARS.into_iter().zip(medians).zip([42, 64]) {
        let y = top + 13;
        let _infallible = write!(out, r#"<text y="{y}">{name}</text>"#);
        let _infallible = match median {
            None => writeln!(
                out,
                r#"<text class="note" x="108" y="{y}">not measured</text>"#
            ),
            Some(value) => {
                let length = (value / highest * LONGEST_BAR).max(1.0);
                let (x, value) = (114.0 + length, rough(value));
                writeln!(
                    out,
                    r#"<rect x="108" y="{top}" width="{length:.1}" height="17" fill="{fill}"/><text x="{x:.1}" y="{y}">{value}</text>"#
                )
            }
        };
    }
    out
}
