//! Finds a text and its parts in the messages of a stream, however it is split and escaped.
//!
//! In JSON, the search joins the strings that belong together (`json`). In other streams, it joins
//! all messages, and also the strings of the JSON in their lines (`lines`). `joins` collects the
//! joined bytes. `joined` searches them as they are, and again after each level of `escapes`.

#![expect(clippy::inline_always, reason = "for a short string, a call costs as much as the work")]

mod binary;
mod escapes;
mod firsts;
mod joined;
mod joins;
mod json;
mod lines;
mod matches;
mod pattern;
#[cfg(test)]
mod tests;

use headwater_core::content::Mode;

use self::binary::BinaryCheck;
use self::joins::{Joins, Key};
use self::json::{Role, Walker};
use self::lines::{Line, Lines};
pub(super) use self::matches::{Matches, RANGES_MAX};
pub(super) use self::pattern::Pattern;

/// The search of one stream, which gets the messages in their order.
pub(super) struct Search<'a> {
    mode: Mode,
    strings: Strings<'a>,
    lines: Lines,
    binary: BinaryCheck,
}

/// Adds each string of a JSON text to the joins that it belongs to.
struct Strings<'a> {
    pattern: &'a Pattern,
    walker: Walker,
    joins: Joins<'a>,
    /// In a single JSON text, no two strings have the same path with the same indexes.
    is_single_text: bool,
}

impl<'a> Search<'a> {
    pub(super) fn new(pattern: &'a Pattern, mode: Mode) -> Self {
        // In JSON, adjacent bytes of a match are in one string. Elsewhere they can be in two
        // messages, which one range must not span.
        let joins = Joins::new(pattern, Matches::new(mode == Mode::Json));
        let strings = Strings { pattern, walker: Walker::default(), joins, is_single_text: false };
        Self { mode, strings, lines: Lines::default(), binary: BinaryCheck::default() }
    }

    /// Searches a snapshot or the attributes.
    pub(super) fn of_document(pattern: &'a Pattern, mode: Mode, document: &[u8]) -> Matches {
        let mut search = Self::new(pattern, mode);
        search.strings.is_single_text = mode == Mode::Json;
        search.add(0, document);
        search.finish()
    }

    /// Searches the message that begins at `offset`.
    pub(super) fn add(&mut self, offset: u64, message: &[u8]) {
        if self.mode == Mode::Json {
            self.strings.add(&Line::in_message(offset, message));
            if self.strings.pattern.can_be_outside_of_strings() {
                self.strings.find_outside(offset, message);
            }
            return;
        }
        if self.mode == Mode::Binary {
            self.binary.add(offset, message);
        }
        self.strings.joins.add(Key::Messages, offset, message);
        self.lines.add(offset, message, |line| self.strings.add_line(line));
    }

    pub(super) fn finish(mut self) -> Matches {
        self.lines.end_line(|line| self.strings.add_line(line));
        let mut matches = self.strings.joins.finish();
        matches.is_binary = self.binary.is_binary();
        matches.has_cut_line = self.lines.has_cut_json();
        matches
    }
}

impl Strings<'_> {
    /// Adds a line of a stream that is not JSON, such as NDJSON or server-sent events.
    fn add_line(&mut self, line: &Line<'_>) {
        if let Some(data) = line.plain_event_data() {
            line.add_to(&mut self.joins, Key::EventData, data);
        }
        if memchr::memchr(b'"', line.bytes()).is_some() {
            self.add(line);
        }
    }

    fn add(&mut self, json: &Line<'_>) {
        let Self { pattern, walker, joins, is_single_text } = self;
        let shortest_match = pattern.shortest_match();
        walker.each_string(
            json.bytes(),
            #[inline(always)]
            |content, role| match role {
                Role::Name if content.len() < shortest_match => {}
                Role::Name => {
                    json.add_to(joins, Key::Names, content.clone());
                    joins.end_name();
                }
                Role::Value(path) => {
                    json.add_to(joins, Key::Path(path.without_indexes), content.clone());
                    if path.exact != path.without_indexes && !*is_single_text {
                        json.add_to(joins, Key::Path(path.exact), content.clone());
                    }
                }
                Role::BesideId(hash) => json.add_to(joins, Key::Id(hash), content.clone()),
            },
        );
    }

    /// A match in the undecoded message shows the text in a number, or around a quote.
    fn find_outside(&mut self, offset: u64, message: &[u8]) {
        for finder in self.pattern.spellings() {
            let len = finder.needle().len();
            if message.len() < len || finder.find(message).is_none() {
                continue;
            }
            let (mut starts, mut outside) = (finder.find_iter(message).peekable(), None);
            self.walker.each_string(message, |content, _| {
                while let Some(start) = starts.next_if(|start| *start < content.end) {
                    if start < content.start || start + len > content.end {
                        outside.get_or_insert(start);
                    }
                }
            });
            if let Some(start) = outside.or(starts.next()) {
                self.joins.matches.add_outside(offset + start as u64);
            }
        }
    }
}
