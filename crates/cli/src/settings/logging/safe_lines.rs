//! Keeps credentials out of the log, and the characters with which a client's text could control a
//! terminal, forge a line or reorder one. That is done here for all lines, whoever logs them.

use std::{fmt, io};

use headwater_server::{escape_controls, hide_tokens};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

/// Formats the fields of the text log. The rest of a line may have the escape codes of colours.
pub(super) struct SafeFields;

impl<'writer> FormatFields<'writer> for SafeFields {
    fn format_fields<R: RecordFields>(&self, mut out: Writer<'writer>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        out.write_str(&safe(&text))
    }
}

/// Writes the lines of the JSON log. Each write is one line.
pub(super) struct SafeLines<W>(pub(super) W);

impl<W: io::Write> io::Write for SafeLines<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = safe(String::from_utf8_lossy(line).trim_end_matches('\n')) + "\n";
        self.0.write_all(text.as_bytes()).map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

fn safe(text: &str) -> String {
    escape_controls(&hide_tokens(text))
}
