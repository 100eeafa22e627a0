//! Lays out tables.
//!
//! `Display` prints every column at its full width, which is the layout that scripts parse.
//! [`Table::fitted`] is for a terminal, and uses the first of these layouts that fits:
//!
//! 1. The full table.
//! 2. Narrower gaps and no empty columns.
//! 3. Also without optional columns. A last line names the columns that were hidden.
//! 4. The last column wrapped onto more lines.
//! 5. One block of `HEADING  value` lines for each row.

use std::fmt;

use crate::output::text::printable;

const GAP: usize = 3;
const NARROW_GAP: usize = 2;
/// The minimum width of a wrapped column. Below it, each row is printed as a block of lines.
const WRAPPED_WIDTH_MIN: usize = 24;

#[derive(Clone, Debug)]
pub struct Table {
    /// The first row is the heading.
    rows: Vec<Vec<String>>,
    /// The columns that a narrow terminal can omit, least important first.
    optional: Vec<usize>,
}

impl Table {
    pub fn new(heading: &[&str]) -> Table {
        Table {
            rows: vec![heading.iter().map(|cell| (*cell).to_owned()).collect()],
            optional: Vec::new(),
        }
    }

    /// Names the columns that a narrow terminal can omit, least important first.
    pub fn optional(mut self, names: &[&str]) -> Table {
        let column = |name: &&str| self.rows[0].iter().position(|title| title == name);
        self.optional = names.iter().filter_map(column).collect();
        self
    }

    /// Adds a row. Cells are untrusted, so control characters and line breaks are escaped.
    pub fn row(&mut self, cells: Vec<String>) {
        let within = |cell: &String| printable(cell).replace('\n', "\\n");
        self.rows.push(cells.iter().map(within).collect());
    }

    /// Returns the table in a layout that is at most `width` characters wide.
    pub fn fitted(&self, width: usize) -> String {
        let widths = self.widths();
        let total = |columns: &[usize], gap: usize| {
            columns
                .iter()
                .map(|it| widths[*it] + gap)
                .sum::<usize>()
                .saturating_sub(gap)
        };
        let mut columns = Vec::from_iter(0..widths.len());
        if total(&columns, GAP) <= width || self.rows.len() == 1 {
            return self.to_string();
        }
        columns.retain(|column| {
            self.rows[1..]
                .iter()
                .any(|row| !cell(row, *column).is_empty())
        });
        let mut kept = columns.clone();
        let mut hidden = Vec::new();
        for column in &self.optional {
            if total(&kept, NARROW_GAP) > width {
                hidden.extend(kept.extract_if(.., |index| index == column));
            }
        }
        if total(&kept, NARROW_GAP) <= width {
            return self.aligned(&kept, NARROW_GAP, usize::MAX) + &self.note(&hidden, width);
        }
        let before_last = total(&columns[..columns.len() - 1], NARROW_GAP) + NARROW_GAP;
        match width.saturating_sub(before_last) {
            left @ WRAPPED_WIDTH_MIN.. => self.aligned(&columns, NARROW_GAP, left),
            _ => self.blocks(&columns, width),
        }
    }

    fn widths(&self) -> Vec<usize> {
        let columns = self.rows.iter().map(Vec::len).max().unwrap_or(0);
        let width = |column| {
            self.rows
                .iter()
                .map(|row| cell(row, column).chars().count())
                .max()
        };
        (0..columns).filter_map(width).collect()
    }

    /// Aligns `columns`, and wraps the last one at `last_width`.
    fn aligned(&self, columns: &[usize], gap: usize, last_width: usize) -> String {
        let widths = self.widths();
        let mut text = String::new();
        let Some((last, others)) = columns.split_last() else {
            return text;
        };
        for row in &self.rows {
            let start = others
                .iter()
                .map(|column| padded(cell(row, *column), widths[*column] + gap));
            text += &hanging(&String::from_iter(start), cell(row, *last), last_width);
        }
        text
    }

    fn blocks(&self, columns: &[usize], width: usize) -> String {
        let name = |column: &usize| cell(&self.rows[0], *column);
        let indent = columns.iter().map(|it| name(it).len()).max().unwrap_or(0) + NARROW_GAP;
        let left = width.saturating_sub(indent).max(1);
        let block = |row: &Vec<String>| {
            let line = |column| hanging(&padded(name(column), indent), cell(row, *column), left);
            String::from_iter(columns.iter().map(line))
        };
        Vec::from_iter(self.rows[1..].iter().map(block)).join("\n")
    }

    fn note(&self, hidden: &[usize], width: usize) -> String {
        if hidden.is_empty() {
            return String::new();
        }
        let names = Vec::from_iter(hidden.iter().map(|it| cell(&self.rows[0], *it))).join(", ");
        hanging("", &format!("(Widen the terminal to see {names}.)"), width)
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let columns = Vec::from_iter(0..self.widths().len());
        f.write_str(&self.aligned(&columns, GAP, usize::MAX))
    }
}

fn cell(row: &[String], column: usize) -> &str {
    row.get(column).map_or("", String::as_str)
}

/// `format!` cannot pad to more than 65,535 characters, and a cell can be longer.
fn padded(text: &str, width: usize) -> String {
    text.to_owned() + &" ".repeat(width - text.chars().count())
}

/// Returns `start` followed by `text`, which is wrapped at `width` and indented to the end of
/// `start`. Lines break after a space where possible.
fn hanging(start: &str, mut text: &str, width: usize) -> String {
    let mut lines = String::new();
    let mut start = start.to_owned();
    loop {
        let end = match text.char_indices().nth(width) {
            Some((limit, _)) => text[..limit].rfind(' ').map_or(limit, |space| space + 1),
            None => text.len(),
        };
        lines += format!("{start}{}", &text[..end]).trim_end();
        lines.push('\n');
        text = &text[end..];
        if text.is_empty() {
            return lines;
        }
        start = " ".repeat(start.chars().count());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(name: &str, text: &str) -> Table {
        let mut table = Table::new(&["NAME", "TERM", "ERRORS", "TEXT"]).optional(&["TERM"]);
        table.row([name, "7", "", text].map(str::to_owned).to_vec());
        table
    }

    #[test]
    fn empty_columns_are_hidden_before_optional_ones() {
        let table = table("a", &"x".repeat(30));
        assert_eq!(table.fitted(80), table.to_string());
        assert!(
            table
                .fitted(42)
                .starts_with("NAME  TERM  TEXT\na     7     xxx")
        );
        let narrow = table.fitted(40);
        assert!(narrow.starts_with("NAME  TEXT\n"), "{narrow}");
        assert!(
            narrow.ends_with("(Widen the terminal to see TERM.)\n"),
            "{narrow}"
        );
    }

    #[test]
    fn a_long_last_column_wraps_between_words() {
        assert_eq!(
            table("a", "the quota is exceeded, so writes are rejected").fitted(40),
            "NAME  TERM  TEXT\na     7     the quota is exceeded, so\n            writes are \
             rejected\n"
        );
    }

    #[test]
    fn every_layout_fits_and_keeps_the_required_cells() {
        let table = table(&"ü".repeat(70), &"ß".repeat(200));
        for width in 10..300 {
            let text = table.fitted(width);
            assert!(text.lines().all(|it| it.chars().count() <= width), "{text}");
            assert_eq!(['ü', 'ß'].map(|it| text.matches(it).count()), [70, 200]);
        }
    }
}
