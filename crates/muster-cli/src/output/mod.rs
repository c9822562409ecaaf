//! Prints results as a table fitted to the terminal, as a plain table when piped, or as JSON.

pub(crate) mod human;
pub(crate) mod json;
pub(crate) mod lines;
pub(crate) mod message;
pub(crate) mod table;

use std::io::IsTerminal;

use comfy_table::{Attribute, Cell, ColumnConstraint, ContentArrangement, Table, Width, presets};
use muster_client::Stale;

use crate::input::global::Format;
use crate::output::json::Json;

/// The number of spaces between two columns of a table.
const GAP: u16 = 2;
/// The length of the longest word that a table never splits across lines, which is the length of a job id.
const WORD_MAX: usize = 36;

/// Prints a command's results in the format that `--output` selects.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Output {
    pub(crate) format: Format,
    /// Whether standard output is a terminal. If so, headings are bold and cells wrap to its width.
    terminal: bool,
}

impl Output {
    pub(crate) fn new(format: Format) -> Self {
        Self {
            format,
            terminal: std::io::stdout().is_terminal(),
        }
    }

    /// Prints a result: `value` if the output format is JSON, and otherwise a table of `rows` under `headings`.
    pub(crate) fn rows(self, value: impl Into<Json>, headings: &[&str], rows: Vec<Vec<String>>) {
        match self.format {
            Format::Json => self.json(value),
            Format::Table => {
                let width = self.terminal.then(|| Table::new().width().unwrap_or(u16::MAX));
                muster_print::styled_line(&layout(headings, rows, width));
            }
        }
    }

    /// Prints a result: `value` if the output format is JSON, and otherwise `text`.
    pub(crate) fn text(self, value: impl Into<Json>, text: &str) {
        match self.format {
            Format::Json => self.json(value),
            Format::Table => muster_print::line(text),
        }
    }

    /// Prints a table as `rows` does, adding the freshness of the result if it came from a stale read.
    pub(crate) fn rows_with_freshness<T>(
        self,
        value: impl Into<Json>,
        headings: &[&str],
        rows: Vec<Vec<String>>,
        stale: Option<&Stale<T>>,
    ) {
        match stale {
            None => self.rows(value, headings, rows),
            Some(stale) => {
                self.rows(json::stale(value, stale), headings, rows);
                self.remark(&table::stale(stale));
            }
        }
    }

    /// Like [`Output::text`], but also prints the freshness of a stale read.
    pub(crate) fn stale_text<T>(self, value: impl Into<Json>, text: &str, stale: &Stale<T>) {
        self.text(json::stale(value, stale), text);
        self.remark(&table::stale(stale));
    }

    /// Prints a note to standard error, unless the format is JSON.
    pub(crate) fn remark(self, text: &str) {
        if self.format == Format::Table {
            muster_print::remark(text);
        }
    }

    /// Prints JSON, indented on a terminal and on a single line when piped.
    fn json(self, value: impl Into<Json>) {
        let value = value.into();
        let text = if self.terminal {
            serde_json::to_string_pretty(&value)
        } else {
            serde_json::to_string(&value)
        };
        // Serialisation cannot fail, because the value contains only JSON types.
        muster_print::line(text.unwrap_or_default());
    }
}

/// Lays out a table with escaped cells. `width` is that of the terminal, or `None` for a file or pipe.
fn layout(headings: &[&str], mut rows: Vec<Vec<String>>, width: Option<u16>) -> String {
    for cell in rows.iter_mut().flatten() {
        *cell = muster_print::escape_line(cell).into_owned();
    }
    let longest_word = |(column, heading): (usize, &&str)| {
        let cells = rows.iter().filter_map(|row| row.get(column)).map(String::as_str);
        let words = cells.chain([*heading]).flat_map(|cell| cell.split(' '));
        words.map(|word| word.chars().count().min(WORD_MAX)).max().unwrap_or(0) as u16 + GAP
    };
    let narrowest: Vec<u16> = headings.iter().enumerate().map(longest_word).collect();
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    if width.is_some() {
        table.set_header(
            headings
                .iter()
                .map(|heading| Cell::new(heading).add_attribute(Attribute::Bold)),
        );
    } else {
        table.force_no_tty().set_header(headings);
    }
    table.add_rows(rows);
    for column in table.column_iter_mut() {
        column.set_padding((0, GAP));
    }
    // If even the words do not fit, the terminal wraps whole rows, which keeps ids intact for copying.
    if let Some(width) = width.filter(|width| narrowest.iter().sum::<u16>() <= *width) {
        table
            .set_content_arrangement(ContentArrangement::Dynamic)
            .set_width(width);
        table.set_constraints(
            narrowest
                .iter()
                .map(|least| ColumnConstraint::LowerBoundary(Width::Fixed(*least))),
        );
    }
    table.trim_fmt()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn piped_table_has_no_styling() {
        let rows = vec![
            vec!["mail".to_owned(), "3".to_owned()],
            vec!["a-longer-name".to_owned(), "12".to_owned()],
        ];
        assert_eq!(
            layout(&["QUEUE", "RUNNING"], rows, None),
            "QUEUE          RUNNING\nmail           3\na-longer-name  12"
        );
    }

    #[test]
    fn narrow_terminal_keeps_ids_whole_and_escapes_cells() {
        let id = "0197f0c2-7c1e-7000-8000-000000000001";
        for width in [40, 60, 80] {
            let row = [id, "default", "a long error message ".repeat(4).trim(), "\x1b[2J\n"].map(str::to_owned);
            let table = layout(&["ID", "QUEUE", "ERROR", "KEY"], vec![row.to_vec()], Some(width));
            assert!(table.contains(id) && table.contains(r"\u001b[2J\n"), "{table}");
        }
    }
}
