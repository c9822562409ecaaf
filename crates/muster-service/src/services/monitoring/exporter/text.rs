//! Writes Prometheus's text format, for metrics that are computed at scrape time.

use std::fmt::{Display, Write};

/// Metric families in Prometheus's text format.
#[derive(Debug, Default)]
pub struct Exposition {
    text: String,
    family: &'static str,
}

impl Exposition {
    /// Starts a metric family by writing its `HELP` and `TYPE` lines. The following samples belong to it.
    pub fn family(&mut self, name: &'static str, kind: &str, help: &str) -> &mut Self {
        self.family = name;
        let _ = writeln!(self.text, "# HELP {name} {help}\n# TYPE {name} {kind}");
        self
    }

    /// Adds a sample to the current family.
    pub fn sample(&mut self, labels: &[(&str, &str)], value: impl Display) -> &mut Self {
        self.suffixed("", labels, value)
    }

    pub(super) fn suffixed(&mut self, suffix: &str, labels: &[(&str, &str)], value: impl Display) -> &mut Self {
        self.text.extend([self.family, suffix]);
        for (position, (name, value)) in labels.iter().enumerate() {
            self.text.extend([if position == 0 { "{" } else { "," }, name, "=\""]);
            for character in value.chars() {
                match character {
                    '\n' => self.text.push_str("\\n"),
                    '\\' | '"' => self.text.extend(['\\', character]),
                    _ => self.text.push(character),
                }
            }
            self.text.push('"');
        }
        let end = if labels.is_empty() { "" } else { "}" };
        let _ = writeln!(self.text, "{end} {value}");
        self
    }

    /// Returns the rendered text.
    pub fn finish(self) -> String {
        self.text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_values_are_escaped() {
        let mut text = Exposition::default();
        text.family("jobs", "gauge", "Jobs.").sample(&[], 1);
        text.sample(&[("a", "\"\\\n"), ("b", "c")], 2.5);
        let expected = "# HELP jobs Jobs.\n# TYPE jobs gauge\njobs 1\njobs{a=\"\\\"\\\\\\n\",b=\"c\"} 2.5\n";
        assert_eq!(text.finish(), expected);
    }
}
