//! What the search of one stream has found, and whether a reader may still get the text from it.

use std::ops::Range;

use headwater_contract::member;
use headwater_core::content::Mode;
use serde_json::Value;

use super::reader::Reader;
use super::search::{Matches, RANGES_MAX, Search};
use super::text::Text;
use crate::address::StreamAddress;
use crate::client::Client;
use crate::failure::Failure;

/// The command fails if the parts in one stream cover so much of the text. Less is often harmless,
/// such as the public prefix of a key.
const HARMFUL_PERCENT: usize = 50;

/// Where a stream has the text or parts of it.
pub(super) struct Finding {
    pub(super) stream: StreamAddress,
    pub(super) incarnation: String,
    pub(super) is_closed: bool,
    pub(super) has_forks: bool,
    /// The path of its source, if the stream has inherited something to overwrite.
    pub(super) source_path: Option<String>,
    messages: Matches,
    snapshot: Matches,
    attributes: Matches,
    percent_covered: usize,
    /// Whether the parts are to be overwritten too.
    with_parts: bool,
}

/// A reason why a reader may still get the text from a stream.
pub(super) struct Fault {
    pub(super) reason: String,
    pub(super) remedy: Remedy,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Remedy {
    Parts,
    Answer,
    Document,
    Manual,
}

impl Finding {
    /// `None` if the stream is deleted or has expired.
    pub(super) fn of(
        client: &Client,
        stream: &StreamAddress,
        text: &Text,
    ) -> Result<Option<Self>, Failure> {
        Reader::with(client, stream, |reader| {
            let messages = reader.search_messages(text)?;
            let snapshot = reader.search_snapshot(text)?.map(|it| it.matches).unwrap_or_default();
            let attributes = Search::of_document(text.pattern(), Mode::Json, &reader.attributes()?);
            let source = &reader.info[member!(StreamInfo.source)];
            let first = messages.ranges(text.includes_parts()).first();
            let is_inherited = |end| first.is_some_and(|it| it.start < end);
            let has_inherited =
                source[member!(ForkSource.offset)].as_u64().is_some_and(is_inherited);
            let source_path = source[member!(ForkSource.path)].as_str().filter(|_| has_inherited);
            let searches = [&messages, &snapshot, &attributes];
            Ok(Self {
                stream: stream.clone(),
                incarnation: reader.member(member!(StreamEntry.incarnation), Value::as_str)?.into(),
                is_closed: reader.is_closed(),
                has_forks: reader.info[member!(StreamInfo.has_forks)] == true,
                source_path: source_path.map(str::to_owned),
                percent_covered: Matches::percent_covered(text.pattern(), &searches),
                with_parts: text.includes_parts(),
                messages,
                snapshot,
                attributes,
            })
        })
    }

    /// Whether there is nothing to say about the stream.
    pub(super) fn is_clean(&self) -> bool {
        self.percent_covered == 0 && self.faults(None).is_empty()
    }

    /// Whether the stream has the whole text.
    pub(super) fn has_text(&self) -> bool {
        self.places().iter().any(|(_, matches)| matches.has_text())
    }

    /// The ranges of its messages to overwrite.
    pub(super) fn ranges(&self) -> &[Range<u64>] {
        self.messages.ranges(self.with_parts)
    }

    /// A change of the attributes must not send the text, so it has to remove every match.
    pub(super) fn can_clean_attributes(&self) -> bool {
        !self.attributes.ranges(self.with_parts).is_empty() && self.attributes.outside().is_none()
    }

    /// The lines that the user gets before the question.
    pub(super) fn listing(&self) -> impl Iterator<Item = String> {
        let in_messages = match self.messages.ranges(false) {
            [] => self.messages.has_text().then(|| "its messages".to_owned()),
            [only] => Some(format!("1 range at offset {}", only.start)),
            all @ [first, ..] => Some(format!("{} ranges from offset {}", all.len(), first.start)),
        };
        let others = self.places().into_iter().skip(1).filter(|(_, matches)| matches.has_text());
        let places: Vec<_> =
            in_messages.as_deref().into_iter().chain(others.map(|(place, _)| place)).collect();
        let whole = self.has_text().then(|| format!("the text in {}", places.join(", ")));
        let name = self.stream.printable();
        whole.into_iter().chain(self.parts()).map(move |found| format!("{name} has {found}"))
    }

    /// Names the parts that stay, unless they are a fault.
    pub(super) fn harmless_parts(&self) -> Option<String> {
        let parts = self.parts().filter(|_| !self.has_harmful_parts())?;
        Some(format!("note: {} still has {parts}", self.stream.printable()))
    }

    /// The faults after the command's redactions. `refusal` is why the server has refused one.
    pub(super) fn faults(&self, refusal: Option<&str>) -> Vec<Fault> {
        let obstacles = refusal.map_or_else(|| self.obstacles(), |it| vec![it.to_owned()]);
        let mut faults: Vec<_> = obstacles.into_iter().map(|it| Remedy::Manual.of(it)).collect();
        if let Some(parts) = self.parts().filter(|_| self.has_harmful_parts()) {
            let remedy = if self.with_parts { Remedy::Manual } else { Remedy::Parts };
            faults.push(remedy.of(format!("it has {parts}")));
        }
        for (place, matches) in self.places() {
            let (remedy, why) = if matches.is_binary {
                (Remedy::Document, "binary content")
            } else if matches.has_dropped_beginning {
                (Remedy::Manual, "too many JSON paths to join all their strings")
            } else if matches.has_cut_line {
                (Remedy::Manual, "a line that is too long to join its strings")
            } else {
                continue;
            };
            faults.push(remedy.of(format!("not searchable, because of {why} in {place}")));
        }
        faults
    }

    fn has_harmful_parts(&self) -> bool {
        self.with_parts || (self.percent_covered >= HARMFUL_PERCENT && !self.has_text())
    }

    /// Why the stream still has something that the command was to overwrite.
    fn obstacles(&self) -> Vec<String> {
        let mut obstacles = Vec::new();
        if self.messages.has_too_many(self.with_parts) {
            obstacles.push(format!("it is in more than {RANGES_MAX} ranges, which is the limit"));
        } else if !self.ranges().is_empty() || self.can_clean_attributes() {
            obstacles.push("it comes back after each redaction; stop the writer".to_owned());
        } else if self.snapshot.has_text() {
            obstacles.push("the snapshot has it, and covers no message to redact".to_owned());
        }
        if let Some(offset) = self.messages.outside() {
            obstacles.push(format!("at offset {offset}, it is not inside one JSON string"));
        }
        if self.attributes.outside().is_some() {
            let why = "in the attributes, it is not inside one JSON string";
            obstacles.push(format!("{why}; change them with `headwater attrs set`"));
        }
        obstacles
    }

    /// Describes the parts, for example as "2 parts of 14 to 20 bytes in its snapshot".
    fn parts(&self) -> Option<String> {
        let mut places = Vec::new();
        for (index, (place, matches)) in self.places().into_iter().enumerate() {
            let Some((offset, first)) = matches.parts().next() else { continue };
            let (shortest, longest) = matches
                .parts()
                .fold((first, first), |(min, max), (_, len)| (min.min(len), max.max(len)));
            let count = match matches.parts().len() {
                1 => "1 part".to_owned(),
                RANGES_MAX => format!("{RANGES_MAX} or more parts"),
                count => format!("{count} parts"),
            };
            let from = if shortest == longest { String::new() } else { format!("{shortest} to ") };
            let place =
                if index == 0 { format!("from offset {offset}") } else { format!("in {place}") };
            places.push(format!("{count} of {from}{longest} bytes {place}"));
        }
        // The windows of a whole copy count too, so the share would tell nothing about the parts.
        let share = if self.has_text() {
            "parts".to_owned()
        } else {
            format!("{} %", self.percent_covered)
        };
        (!places.is_empty()).then(|| format!("{share} of the text: {}", places.join(", ")))
    }

    fn places(&self) -> [(&'static str, &Matches); 3] {
        [
            ("its messages", &self.messages),
            ("its snapshot", &self.snapshot),
            ("its attributes", &self.attributes),
        ]
    }
}

impl Fault {
    pub(super) fn running_answer() -> Self {
        Remedy::Answer.of("this answer is still running, and can repeat the text".to_owned())
    }
}

impl Remedy {
    pub(super) fn hint(self) -> &'static str {
        match self {
            Self::Parts => {
                "--parts overwrites the parts too, and if they are harmless, leave them out of the \
                 file"
            }
            Self::Answer => {
                "repeat the command when the answer has ended, or after `headwater close` if \
                 nothing writes it any more"
            }
            Self::Document => {
                "for a shared document, follow the recipe in the manual, at \
                 docs/guides/documents.md#remove-a-secret"
            }
            Self::Manual => {
                "the manual's page \"Deletion and erasure\" lists the remedies, such as the recipe \
                 \"Discard the history\" for a snapshot"
            }
        }
    }

    fn of(self, reason: String) -> Fault {
        Fault { reason, remedy: self }
    }
}
