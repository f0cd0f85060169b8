//! Checks the lines of the input for a JSON stream, and turns them into messages.

use std::borrow::Cow;
use std::fs::File;

use headwater_core::json::count;

use crate::failure::{Exit, Failure, Outcome};
use crate::input::{Lines, split_lines};
use crate::json;

/// Checks that all `lines` are JSON.
pub(super) fn check(lines: &mut Lines<File>, mut checked: Checked<'_>) -> Outcome {
    while let Some(block) = lines.next_block()? {
        if let Some(wrong) = checked.messages(block).wrong {
            return Err(wrong);
        }
    }
    Ok(())
}

/// The messages of a block, up to its first line that is not JSON and without blank lines.
pub(super) struct Block<'a> {
    pub(super) messages: Vec<Cow<'a, [u8]>>,
    /// The error for that line.
    pub(super) wrong: Option<Failure>,
}

/// Checks and counts the lines for a JSON stream.
pub(super) struct Checked<'a> {
    what: &'a str,
    keep_arrays: bool,
    /// Number of lines checked so far.
    count: u64,
}

impl<'a> Checked<'a> {
    pub(super) fn new(what: &'a str, keep_arrays: bool) -> Self {
        Self { what, keep_arrays, count: 0 }
    }

    pub(super) fn messages<'b>(&mut self, block: &'b [u8]) -> Block<'b> {
        let mut messages = Vec::new();
        for line in split_lines(block) {
            self.count += 1;
            let line = if self.count == 1 { json::without_mark(line) } else { line };
            if line.trim_ascii().is_empty() {
                continue;
            }
            let wrong = match count(line) {
                Err(error) => {
                    let wrong = Failure::because(Exit::Failed, self.at("is not JSON"), &error);
                    // jq begins an object or an array with a line of its own.
                    match line.trim_ascii() {
                        b"{" | b"[" => wrong.hint("`jq -c .` prints each value on one line"),
                        _ => wrong,
                    }
                }
                Ok(0) if !self.keep_arrays => {
                    Failure::new(Exit::Failed, self.at("is an empty array, without a message"))
                }
                Ok(_) => {
                    messages.push(if self.keep_arrays {
                        json::as_one_message(line)
                    } else {
                        line.into()
                    });
                    continue;
                }
            };
            return Block { messages, wrong: Some(wrong) };
        }
        Block { messages, wrong: None }
    }

    /// Error text for the last counted line.
    fn at(&self, wrong: &str) -> String {
        format!("cannot {}: line {} {wrong}", self.what, self.count)
    }
}
