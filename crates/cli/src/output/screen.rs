//! Output: data to stdout, other text to stderr. Terminals get colour, and no control characters of
//! the data.

use std::fmt;
use std::io::{self, IsTerminal as _, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use serde::Serializer as _;
use serde_json::{Serializer, Value};

use crate::failure::{Failure, Outcome};
use crate::output::escape::{Escaper, escape};
use crate::passwords::hide_passwords;
pub(crate) use crate::text::printable;
use crate::text::{escape_bidi, push_printable};

/// When to use colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum ColorChoice {
    Auto,
    Always,
    Never,
}

/// Whether stdout and stderr are terminals, and whether they get colour.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Screen {
    stdout_is_terminal: bool,
    stdout_colour: bool,
    stderr_colour: bool,
}

/// A named result value. The name is the JSON member, which never changes.
pub(crate) type Field = (&'static str, Value);

/// Meanings with a colour.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Paint {
    Error,
    Hint,
    Open,
    Closed,
    Heading,
}

impl Screen {
    pub(crate) fn new(choice: ColorChoice) -> Self {
        let allowed = |is_terminal: bool| match choice {
            ColorChoice::Always => true,
            ColorChoice::Never => false,
            ColorChoice::Auto => {
                is_terminal && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
            }
        };
        let stdout_is_terminal = io::stdout().is_terminal();
        Self {
            stdout_is_terminal,
            stdout_colour: allowed(stdout_is_terminal),
            stderr_colour: allowed(io::stderr().is_terminal()),
        }
    }

    pub(crate) fn stdout_is_terminal(self) -> bool {
        self.stdout_is_terminal
    }

    pub(crate) fn stderr_colour(self) -> bool {
        self.stderr_colour
    }

    /// Like [`say`], after a label that has colour if stderr gets it.
    pub(crate) fn say_labelled(self, paint: Paint, label: &str, text: &str) {
        let label = painted(paint, label, self.stderr_colour);
        write_stderr(&format!("{label} {}\n", escape_message(text)));
    }

    /// Colours `text` if stdout gets colour.
    pub(super) fn paint_stdout(self, paint: Paint, text: &str) -> String {
        painted(paint, text, self.stdout_colour)
    }

    /// Prints one result: a JSON object on a line, or one field per line. Terminals get no null
    /// fields, pipes get all fields.
    pub(crate) fn record(self, fields: &[Field], json: bool) -> Outcome {
        if json {
            return print(json_line(fields).as_bytes());
        }
        let mut out = String::new();
        let shown = fields.iter().filter(|(_, value)| !self.stdout_is_terminal || !value.is_null());
        let width = shown.clone().map(|(name, _)| name.len()).max().unwrap_or(0);
        for (name, value) in shown {
            let value = cell(value);
            let line = if self.stdout_is_terminal {
                format!("{:width$}  {}\n", name.replace('_', " "), terminal_cell(&value))
            } else {
                format!("{name}\t{value}\n")
            };
            out.push_str(&line);
        }
        print(out.as_bytes())
    }
}

/// Prints a line on stderr.
pub(crate) fn say(text: impl fmt::Display) {
    write_stderr(&escape_message(&format!("{text}\n")));
}

/// Text for stderr, which can have names and words of the server.
pub(crate) fn escape_message(text: &str) -> String {
    escape(escape_bidi(&without_secrets(text)).as_bytes())
}

pub(crate) fn without_secrets(text: &str) -> String {
    hide_passwords(&headwater_server::hide_tokens(text))
}

/// In a server, the log writes the text, so that the caller never waits.
fn write_stderr(text: &str) {
    if !headwater_os::log::say(text) {
        // If stderr is closed, the work continues.
        let _closed = io::stderr().write_all(text.as_bytes()).is_err();
    }
}

/// From now on, [`print`] escapes its data if stdout is a terminal.
pub(crate) fn escape_on_terminal() {
    *escaper() = io::stdout().is_terminal().then(Escaper::new);
}

fn escaper() -> MutexGuard<'static, Option<Escaper>> {
    ESCAPER.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Writes all of `data` to stdout and flushes it.
pub(crate) fn print(data: &[u8]) -> Outcome {
    match &mut *escaper() {
        Some(escaper) => print_unescaped(escaper.push(data).as_bytes()),
        None => print_unescaped(data),
    }
}

/// For text with colour, whose values have passed [`terminal_cell`].
pub(super) fn print_unescaped(data: &[u8]) -> Outcome {
    if let Some(&last) = data.last() {
        IS_IN_LINE.store(last != b'\n', Ordering::Relaxed);
    }
    write_all(&mut io::stdout().lock(), data).map_err(Failure::stdout)
}

/// A value as a terminal gets it.
pub(super) fn terminal_cell(text: &str) -> String {
    if escaper().is_some() { escape_bidi(&printable(text)) } else { text.to_owned() }
}

/// Ends an unfinished line on a terminal, so that the prompt or a message gets its own line.
pub(crate) fn end_line() -> Outcome {
    if let Some(escaper) = &mut *escaper() {
        print_unescaped(escaper.finish().as_bytes())?;
    }
    let is_needed = IS_IN_LINE.load(Ordering::Relaxed) && io::stdout().is_terminal();
    if is_needed { print(b"\n") } else { Ok(()) }
}

/// Writes all of `data` and flushes it. Another program may have set a shared terminal or pipe to
/// non-blocking. Writes are then retried.
fn write_all(out: &mut impl io::Write, mut data: &[u8]) -> io::Result<()> {
    loop {
        let written = if data.is_empty() { out.flush().map(|()| 0) } else { out.write(data) };
        match written {
            Ok(0) if data.is_empty() => return Ok(()),
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(len) => data = &data[len..],
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => thread::sleep(REST),
            Err(error) => return Err(error),
        }
    }
}

/// Copies `reader` to stdout. `lost` converts a read error, and `inspect` sees each piece.
pub(crate) fn pump(
    reader: &mut dyn io::Read,
    lost: impl FnOnce(&io::Error) -> Failure,
    mut inspect: impl FnMut(&[u8]),
) -> Outcome {
    let mut buffer = vec![0; PUMP_BYTES];
    loop {
        match reader.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(len) => {
                inspect(&buffer[..len]);
                print(&buffer[..len])?;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(lost(&error)),
        }
    }
}

/// `fields` as one JSON object and a newline, in the given order.
pub(crate) fn json_line(fields: &[Field]) -> String {
    text_of(|out| push_json_line(out, fields.iter().map(|(name, value)| (*name, value))))
}

/// Appends the [`json_line`] of `members`.
pub(super) fn push_json_line<'a>(
    out: &mut Vec<u8>,
    members: impl Iterator<Item = (&'a str, &'a Value)>,
) {
    Serializer::new(&mut *out).collect_map(members).expect("memory takes any JSON");
    out.push(b'\n');
}

/// A value for display: no quotes, `-` for null, and control characters escaped, since they could
/// break a row or control the terminal.
pub(crate) fn cell(value: &Value) -> String {
    text_of(|out| push_cell(out, value))
}

/// Appends the [`cell`] of a value.
pub(super) fn push_cell(out: &mut Vec<u8>, value: &Value) {
    match value {
        Value::Null => out.push(b'-'),
        Value::String(text) => push_printable(out, text),
        other => serde_json::to_writer(out, other).expect("memory takes any JSON"),
    }
}

/// The text that `write` appends.
pub(super) fn text_of(write: impl FnOnce(&mut Vec<u8>)) -> String {
    let mut text = Vec::new();
    write(&mut text);
    String::from_utf8(text).expect("cells and JSON are UTF-8")
}

fn painted(paint: Paint, text: &str, colour: bool) -> String {
    if !colour {
        return text.to_owned();
    }
    let code = match paint {
        Paint::Error => "1;31",
        Paint::Hint => "1;36",
        Paint::Open => "32",
        Paint::Closed => "33",
        Paint::Heading => "1",
    };
    format!("\x1b[{code}m{text}\x1b[0m")
}

/// `None` for a pipe, and with `--raw`.
static ESCAPER: Mutex<Option<Escaper>> = Mutex::new(None);

/// Whether the output on stdout so far ends within a line.
static IS_IN_LINE: AtomicBool = AtomicBool::new(false);

const PUMP_BYTES: usize = 64 * 1024;

/// Wait before the next write to a full non-blocking stdout.
const REST: Duration = Duration::from_millis(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_keeps_the_order_and_escapes() {
        let line =
            json_line(&[("next_offset", "07".into()), ("a", Value::Null), ("text", "\"\n".into())]);
        assert_eq!(line, "{\"next_offset\":\"07\",\"a\":null,\"text\":\"\\\"\\n\"}\n");
    }

    #[test]
    fn control_characters_in_a_cell_are_escaped() {
        assert_eq!(cell(&"a\tb\nc\x1b[2J".into()), "a\\tb\\nc\\u{1b}[2J");
        assert_eq!(cell(&Value::Null), "-");
        assert_eq!(cell(&true.into()), "true");
        assert_eq!(cell(&"grün 🙂".into()), "grün 🙂");
    }

    /// Takes three bytes, then nothing for once, and so on.
    #[derive(Default)]
    struct Busy {
        taken: Vec<u8>,
        is_full: bool,
    }

    impl io::Write for Busy {
        fn write(&mut self, data: &[u8]) -> io::Result<usize> {
            self.flush()?;
            let len = data.len().min(3);
            self.taken.extend_from_slice(&data[..len]);
            Ok(len)
        }

        fn flush(&mut self) -> io::Result<()> {
            self.is_full = !self.is_full;
            if self.is_full { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
        }
    }

    #[test]
    fn a_nonblocking_output_gets_every_byte_once() {
        let mut busy = Busy::default();
        write_all(&mut busy, b"0123456789").unwrap();
        assert_eq!(busy.taken, b"0123456789");
    }

    #[test]
    fn escape_codes_are_written_only_with_colour() {
        assert_eq!(painted(Paint::Error, "error", false), "error");
        assert_eq!(painted(Paint::Error, "error", true), "\x1b[1;31merror\x1b[0m");
    }
}
