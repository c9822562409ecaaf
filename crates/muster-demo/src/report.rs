//! Formats the demo's final table of results.

use std::fmt;

/// One line of the demo's results table: a measurement or the outcome of a check.
#[derive(Debug)]
struct Line {
    what: String,
    value: String,
    /// The expected value, or a remark.
    expected: String,
    /// Whether the check passed, or `None` for an informational line.
    passed: Option<bool>,
}

/// The table of measurements and check results that the demo prints at the end.
#[derive(Debug, Default)]
pub struct Report {
    lines: Vec<Line>,
}

impl Report {
    /// Adds an informational line.
    pub fn add_info(&mut self, what: impl Into<String>, value: impl Into<String>, remark: impl Into<String>) {
        self.lines.push(Line {
            what: what.into(),
            value: value.into(),
            expected: remark.into(),
            passed: None,
        });
    }

    /// Adds the result of a check, with the expected value.
    pub fn add_check(
        &mut self,
        what: impl Into<String>,
        value: impl Into<String>,
        expected: impl Into<String>,
        passed: bool,
    ) {
        self.lines.push(Line {
            what: what.into(),
            value: value.into(),
            expected: expected.into(),
            passed: Some(passed),
        });
    }

    /// Returns true if every check passed.
    pub fn all_passed(&self) -> bool {
        self.lines.iter().all(|line| line.passed != Some(false))
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = |of: fn(&Line) -> &str| {
            self.lines
                .iter()
                .map(|line| of(line).chars().count())
                .max()
                .unwrap_or(0)
        };
        let (what, value) = (width(|line| &line.what), width(|line| &line.value));
        for line in &self.lines {
            let verdict = match line.passed {
                Some(true) => "ok  ",
                Some(false) => "FAIL",
                None => "    ",
            };
            let text = format!(
                "  {verdict}  {:<what$}  {:>value$}  {}",
                line.what, line.value, line.expected
            );
            writeln!(f, "{}", text.trim_end())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_failed_check_fails_the_report() {
        let mut report = Report::default();
        report.add_info("files", "12", "");
        report.add_check("lost", "0", "must be 0", true);
        assert!(report.all_passed());
        report.add_check("wrong results", "1", "must be 0", false);
        assert!(!report.all_passed());
        assert_eq!(
            report.to_string(),
            "        files          12\n  ok    lost            0  must be 0\n  FAIL  wrong results   1  must be 0\n"
        );
    }
}
