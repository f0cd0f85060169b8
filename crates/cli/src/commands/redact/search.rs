//! Finds a text in the messages of a stream, also if it is split over several of them.
//!
//! The search joins all messages of a stream of bytes. In JSON, it joins the decoded strings that
//! have the same path. It keeps no joined text, but only the beginning of a match that a later
//! message may complete.

mod beginnings;
mod json;
mod matches;
mod pattern;
#[cfg(test)]
mod tests;

use self::beginnings::Beginnings;
pub(super) use self::matches::{Matches, RANGES_MAX};
pub(super) use self::pattern::Pattern;
use self::pattern::{Beginning, Piece};

/// The search of one stream, which gets the messages in their order.
pub(super) struct Search<'a> {
    is_json: bool,
    /// Each pattern, with the matches of it that have begun.
    patterns: Vec<(&'a Pattern, Beginnings)>,
    walker: json::Walker,
    matches: Matches,
}

impl<'a> Search<'a> {
    pub(super) fn new(patterns: &'a [Pattern], is_json: bool) -> Self {
        Self {
            is_json,
            patterns: patterns.iter().map(|pattern| (pattern, Beginnings::default())).collect(),
            walker: json::Walker::default(),
            // In JSON, adjacent bytes of a match are in one string. Elsewhere they can be in two
            // messages, which one range must not span.
            matches: Matches::new(is_json),
        }
    }

    /// Searches a snapshot or the attributes.
    pub(super) fn of_document(patterns: &'a [Pattern], is_json: bool, document: &[u8]) -> Matches {
        let mut search = Self::new(patterns, is_json);
        search.add(0, document);
        search.finish()
    }

    /// Searches the message that begins at `offset`.
    pub(super) fn add(&mut self, offset: u64, message: &[u8]) {
        let matches = &mut self.matches;
        for (pattern, beginnings) in &mut self.patterns {
            if !self.is_json {
                let piece = Piece::literal(offset, message);
                beginnings.update(0, |beginning| pattern.advance(beginning, &piece, matches));
                continue;
            }
            // The matches in the undecoded message show the text in a number, or around a quote.
            let mut undecoded = pattern.find_all(message).peekable();
            self.walker.each_string(message, |string| {
                let json::Text { content, path, .. } = string;
                while let Some(found) = undecoded.next_if(|found| found.start < content.end) {
                    if found.start < content.start || found.end > content.end {
                        matches.add_outside(offset + found.start as u64);
                    }
                }
                let mut advance = |beginning: &mut Beginning| {
                    string
                        .each_piece(offset, message, |it| pattern.advance(beginning, it, matches));
                };
                match path {
                    Some(path) => {
                        beginnings.update(path.exact, &mut advance);
                        if path.without_indexes != path.exact {
                            beginnings.update(path.without_indexes, advance);
                        }
                    }
                    // The name of a member is joined with nothing.
                    None if content.len() >= pattern.text().len() => {
                        advance(&mut Beginning::default());
                    }
                    None => {}
                }
            });
            if let Some(found) = undecoded.next() {
                matches.add_outside(offset + found.start as u64);
            }
        }
    }

    /// Whether the search has dropped the beginning of a match, to limit its memory.
    pub(super) fn has_forgotten(&self) -> bool {
        self.patterns.iter().any(|(_, beginnings)| beginnings.has_forgotten())
    }

    pub(super) fn finish(mut self) -> Matches {
        self.matches.merge();
        self.matches
    }
}
