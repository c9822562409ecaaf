//! Draws throughput as an SVG bar chart with one panel per benchmark scenario.

use crate::system::Kind;
use crate::table::number;

const COLUMNS: usize = 2;
const MARGIN: usize = 20;
const HEADER_HEIGHT: usize = 84;
const PANEL_WIDTH: usize = 440;
const ROW_HEIGHT: usize = 22;
const LABEL_WIDTH: usize = 192;
const LONGEST_BAR: f64 = 165.0;

/// The legend text and colour for the bars of systems in one durability category. The colours remain distinct with
/// colour blindness.
type Group = (&'static str, &'static str);
const MUSTER: Group = ("Muster: synced on 2 of 3 nodes", "#0072b2");
const DURABLE: Group = ("Others: synced on 2 of 3 nodes", "#e69f00");
const WEAKER: Group = ("Not synced or not replicated", "#b8bec6");

/// One panel of the throughput chart, which compares all systems in one benchmark scenario.
pub struct Panel {
    pub title: String,
    /// The median jobs per second of each system, or `None` if the system failed in every round.
    pub rates: Vec<(Kind, Option<f64>)>,
}

/// Returns the throughput bar chart as an SVG document. It has an opaque background, so it is readable on light and
/// dark pages.
pub fn svg(subtitle: &str, panels: &[Panel]) -> String {
    let systems = panels.iter().map(|panel| panel.rates.len()).max().unwrap_or(0);
    let panel_height = (systems + 2) * ROW_HEIGHT;
    let width = 2 * MARGIN + COLUMNS * PANEL_WIDTH;
    let height = HEADER_HEIGHT + panels.len().div_ceil(COLUMNS) * panel_height + MARGIN / 2;
    let mut lines = vec![
        format!(
            r##"<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}" font-family="Helvetica, Arial, sans-serif" font-size="13" fill="#1f2328">"##
        ),
        r##"<rect width="100%" height="100%" rx="8" fill="#fff"/>"##.to_owned(),
        format!(
            r#"<text x="{MARGIN}" y="30" font-size="17" font-weight="bold">Throughput in jobs per second (higher is better)</text>"#
        ),
        format!(r##"<text x="{MARGIN}" y="50" fill="#59636e">{subtitle}</text>"##),
    ];
    for (index, (name, colour)) in [MUSTER, DURABLE, WEAKER].into_iter().enumerate() {
        let x = MARGIN + index * 240;
        lines.push(format!(
            r#"<rect x="{x}" y="62" width="12" height="12" fill="{colour}"/><text x="{}" y="73">{name}</text>"#,
            x + 18
        ));
    }
    for (index, panel) in panels.iter().enumerate() {
        let x = MARGIN + index % COLUMNS * PANEL_WIDTH;
        let y = HEADER_HEIGHT + index / COLUMNS * panel_height + ROW_HEIGHT;
        lines.push(format!(r#"<g transform="translate({x} {y})">"#));
        lines.extend(panel.elements());
        lines.push("</g>".to_owned());
    }
    lines.join("\n") + "\n</svg>\n"
}

impl Panel {
    fn elements(&self) -> Vec<String> {
        let fastest = self.rates.iter().filter_map(|(_, rate)| *rate).fold(1.0, f64::max);
        let (initial, rest) = self.title.split_at_checked(1).unwrap_or_default();
        let title = initial.to_uppercase() + rest;
        let mut lines = vec![format!(r#"<text font-size="14" font-weight="bold">{title}</text>"#)];
        for (row, (kind, rate)) in self.rates.iter().enumerate() {
            let (_, colour) = match kind {
                Kind::Muster => MUSTER,
                Kind::Rabbitmq | Kind::Graphile | Kind::NatsSynced => DURABLE,
                Kind::Nats | Kind::Redis => WEAKER,
            };
            let y = (row + 1) * ROW_HEIGHT;
            let length = rate.map_or(0.0, |rate| (rate / fastest * LONGEST_BAR).max(1.0));
            lines.push(format!(
                r#"<text y="{y}">{}</text><rect x="{LABEL_WIDTH}" y="{}" width="{length:.1}" height="15" fill="{colour}"/><text x="{:.1}" y="{y}">{}</text>"#,
                kind.name(),
                y - 12,
                LABEL_WIDTH as f64 + length + 6.0,
                rate.map_or_else(|| "failed".to_owned(), |rate| number(rate, 0)),
            ));
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_are_proportional_and_failures_are_labelled() {
        let panel = Panel {
            title: "drain".into(),
            rates: vec![
                (Kind::Muster, Some(1_000.0)),
                (Kind::Redis, Some(2_000.0)),
                (Kind::Nats, None),
            ],
        };
        let lines = panel.elements();
        assert!(lines[0].contains(">Drain<"));
        assert!(lines[1].contains(r#"width="82.5""#) && lines[1].contains(">1,000<"));
        assert!(lines[2].contains(r#"width="165.0""#) && lines[2].contains(">2,000<"));
        assert!(lines[3].contains(r#"width="0.0""#) && lines[3].contains(">failed<"));
    }
}
