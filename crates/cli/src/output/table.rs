//! Prints rows: aligned on terminals, separated by tabs in pipes, or as one JSON object per line.

use std::ops::Index;

use console::{Term, measure_text_width};
use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::failure::Outcome;
use crate::output::screen::{
    Paint, Screen, print, print_unescaped, push_cell, push_json_line, terminal_cell, text_of,
};

/// A column: JSON member of an entry, and display format.
#[derive(Debug)]
pub(crate) struct Column {
    pub(crate) member: &'static str,
    kind: Kind,
    /// See [`Column::optional`].
    rank: Option<u8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Text,
    /// A list, separated by spaces.
    Texts,
    /// Aligned to the right.
    Number,
    /// `Open`, `Closed` or `Deleted`.
    Status,
    /// Milliseconds since the Unix epoch; shown as RFC 3339.
    Time,
    /// Any value. It is printed with `--json` only, and follows the other columns.
    JsonOnly,
}

/// The values of a row, by the names of their members. A missing one is null.
pub(crate) trait Row: Index<&'static str, Output = Value> {}

impl<T: Index<&'static str, Output = Value>> Row for T {}

/// A table that is printed in pages.
pub(crate) struct Table {
    columns: &'static [Column],
    screen: Screen,
    json: bool,
    /// The widest value of each column so far, so that later pages stay aligned if possible.
    widths: Vec<usize>,
    /// The indexes of the columns in the last heading.
    shown: Vec<usize>,
}

/// The space between two columns.
const GAP: &str = "  ";

impl Table {
    pub(crate) fn new(columns: &'static [Column], screen: Screen, json: bool) -> Self {
        Self { columns, screen, json, widths: vec![0; columns.len()], shown: Vec::new() }
    }

    /// Prints a row for each entry.
    pub(crate) fn print(&mut self, entries: &[impl Row]) -> Outcome {
        if !self.json && self.screen.stdout_is_terminal() && !entries.is_empty() {
            return print_unescaped(self.aligned(entries).as_bytes());
        }
        let mut text = Vec::new();
        for entry in entries {
            if self.json {
                let members = self.columns.iter().map(|it| (it.member, &entry[it.member]));
                push_json_line(&mut text, members);
            } else {
                self.push_tabbed_line(&mut text, entry);
            }
        }
        print(&text)
    }

    fn push_tabbed_line(&self, out: &mut Vec<u8>, entry: &impl Row) {
        for (index, column) in self.text_columns().enumerate() {
            out.extend((index > 0).then_some(b'\t'));
            column.push_cell(out, entry);
        }
        out.push(b'\n');
    }

    fn cells(&self, entry: &impl Row) -> Vec<String> {
        self.text_columns().map(|column| column.cell(entry)).collect()
    }

    fn text_columns(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().take_while(|column| column.kind != Kind::JsonOnly)
    }

    /// The rows for a terminal, after a heading if they have other columns than those before.
    fn aligned(&mut self, entries: &[impl Row]) -> String {
        for (column, width) in self.columns.iter().zip(&mut self.widths) {
            for entry in entries.iter().filter(|entry| !entry[column.member].is_null()) {
                *width = measure_text_width(&terminal_cell(&column.cell(entry))).max(*width);
            }
        }
        let room = Term::stdout().size_checked().map_or(usize::MAX, |(_, width)| width.into());
        let fitting = self.fitting(room);
        let mut lines = Vec::new();
        if fitting != self.shown {
            self.shown = fitting;
            let heading: Vec<String> = self.columns.iter().map(Column::heading).collect();
            lines.push(self.screen.paint_stdout(Paint::Heading, &self.line(&heading)));
        }
        lines.extend(entries.iter().map(|entry| self.line(&self.cells(entry))));
        lines.join("\n") + "\n"
    }

    /// The indexes of the columns to show on a terminal that is `room` characters wide.
    fn fitting(&self, room: usize) -> Vec<usize> {
        let mut indexes: Vec<usize> = (0..self.text_columns().count()).collect();
        indexes.sort_by_key(|&index| self.columns[index].rank);
        let mut used = 0;
        indexes.retain(|&index| {
            let end = used + self.width(index);
            let is_shown =
                self.columns[index].rank.is_none() || (self.widths[index] > 0 && end <= room);
            if is_shown {
                used = end + GAP.len();
            }
            is_shown
        });
        indexes.sort_unstable();
        indexes
    }

    fn width(&self, index: usize) -> usize {
        self.widths[index].max(self.columns[index].heading().len())
    }

    fn line(&self, cells: &[String]) -> String {
        let padded = |&index: &usize| {
            let text = terminal_cell(&cells[index]);
            let padding = " ".repeat(self.width(index).saturating_sub(measure_text_width(&text)));
            let painted = |paint| self.screen.paint_stdout(paint, &text);
            match (self.columns[index].kind, text.as_str()) {
                (Kind::Number, _) => padding + &text,
                (Kind::Status, "Open") => painted(Paint::Open) + &padding,
                (Kind::Status, "Closed" | "Deleted") => painted(Paint::Closed) + &padding,
                _ => text + &padding,
            }
        };
        self.shown.iter().map(padded).collect::<Vec<_>>().join(GAP).trim_end().to_owned()
    }
}

impl Column {
    pub(crate) const fn new(member: &'static str, kind: Kind) -> Self {
        Self { member, kind, rank: None }
    }

    /// Terminals get this column only if it has values and fits. Lower ranks get room first.
    pub(crate) const fn optional(self, rank: u8) -> Self {
        Self { rank: Some(rank), ..self }
    }

    /// `TAIL OFFSET` for `tail_offset`, `CREATED` for `created_at_ms`.
    fn heading(&self) -> String {
        let name = self.member.strip_suffix("_at_ms").unwrap_or(self.member);
        name.replace('_', " ").to_ascii_uppercase()
    }

    fn cell(&self, entry: &impl Row) -> String {
        text_of(|out| self.push_cell(out, entry))
    }

    fn push_cell(&self, out: &mut Vec<u8>, entry: &impl Row) {
        let value = &entry[self.member];
        match self.kind {
            Kind::Time => push_time(out, value).unwrap_or_else(|| push_cell(out, value)),
            Kind::Text | Kind::Number | Kind::Status | Kind::JsonOnly => push_cell(out, value),
            Kind::Texts => {
                let texts = value.as_array().into_iter().flatten().filter_map(Value::as_str);
                out.extend_from_slice(texts.collect::<Vec<_>>().join(" ").as_bytes());
            }
        }
    }
}

/// Appends nothing unless the value is a time that RFC 3339 can show.
fn push_time(out: &mut Vec<u8>, milliseconds: &Value) -> Option<()> {
    let nanos = i128::from(milliseconds.as_i64()?) * 1_000_000;
    OffsetDateTime::from_unix_timestamp_nanos(nanos).ok()?.format_into(out, &Rfc3339).ok().map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const COLUMNS: &[Column] = &[
        Column::new("stream_id", Kind::Text),
        Column::new("tail_offset", Kind::Number),
        Column::new("created_at_ms", Kind::Time),
    ];

    #[test]
    fn a_column_is_named_after_its_member() {
        let headings: Vec<String> = COLUMNS.iter().map(Column::heading).collect();
        assert_eq!(headings, ["STREAM ID", "TAIL OFFSET", "CREATED"]);
    }

    #[test]
    fn times_are_rfc_3339_and_invalid_values_are_printed_unchanged() {
        let entry =
            json!({"stream_id": "a\tb", "tail_offset": 7, "created_at_ms": 1_728_432_000_000_i64});
        let cells: Vec<String> = COLUMNS.iter().map(|c| c.cell(&entry)).collect();
        assert_eq!(cells, ["a\\tb", "7", "2024-10-09T00:00:00Z"]);
        let entry = json!({"created_at_ms": "soon"});
        let cells: Vec<String> = COLUMNS.iter().map(|c| c.cell(&entry)).collect();
        assert_eq!(cells, ["-", "-", "soon"]);
        let entry = json!({"stream_id": "grün\u{9b}", "created_at_ms": -100_000_000_000_000_i64});
        let cells: Vec<String> = COLUMNS.iter().map(|c| c.cell(&entry)).collect();
        assert_eq!(cells, ["grün\\u{9b}", "-", "-100000000000000"]);
    }
}
