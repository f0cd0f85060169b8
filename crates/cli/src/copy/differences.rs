//! How copies differ from their sources. `import`, `export` and `restore-stream` report it.

mod access;
pub(crate) mod namespace;

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::address::StreamAddress;
use crate::output::screen::say;

/// A difference between one stream and its copy. `--json` prints these names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Difference {
    RuleOmitted,
    RuleReplaced,
    OwnRule,
    OwnLifetime,
    OwnSnapshot,
    OwnClose,
    OwnRetention,
    BeginningDiscarded,
    OffsetsNew,
    OldOffsetsAccepted,
    BoundariesNew,
    SnapshotOmitted,
    AttributesOmitted,
    KeysOmitted,
    NotCompared,
    AgesRestart,
    TtlRestarts,
    ExpiryOmitted,
    LineBreaksReplaced,
    NotInSource,
    OnlyInBackup,
    CountedAsAppended,
    ScopeStreamSkipped,
}

/// The differences of one stream.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Differences(BTreeSet<Difference>);

/// The differences of all streams of a command.
#[derive(Default)]
pub(crate) struct Summary {
    streams: BTreeMap<Difference, Names>,
    /// Whether the copies have the times of messages, as with `export --records`.
    pub(crate) has_times: bool,
    /// Whether the copies get idempotency keys, unless [`Difference::KeysOmitted`] applies.
    pub(crate) has_keys: bool,
    /// Notes that are not about single streams.
    notes: BTreeSet<String>,
}

/// The first names of a list, and its length.
#[derive(Default)]
pub(crate) struct Names {
    first: Vec<String>,
    count: usize,
}

/// A note lists this many names, and counts the others.
const NAMES_MAX: usize = 5;

/// Applies to all copies. A server does not show whether a stream has producers or is a fork.
const NEVER_COPIED: &str = "are not copied, so producers have to start at sequence number 0; \
    the copy of a fork is an independent stream";

impl Difference {
    fn text(self) -> &'static str {
        match self {
            Self::RuleOmitted => {
                "the retention rule is not set, since it waits for subscriptions, which are not \
                 copied; create them, set their cursors, and repeat the command with --all-rules"
            }
            Self::RuleReplaced => "the copy's earlier retention rule no longer applies",
            Self::OwnRule => "the copy keeps its retention rule, which the source does not have",
            Self::OwnLifetime => "the copy has another TTL or expiry than the source",
            Self::OwnSnapshot => "the copy keeps its snapshot, since the source has no newer one",
            Self::OwnClose => "the copy is closed, and the source is not",
            Self::OwnRetention => "copy and source have discarded messages up to different offsets",
            Self::BeginningDiscarded => {
                "the source had discarded its first messages, and no snapshot covers them"
            }
            Self::OffsetsNew => {
                "offsets that clients have saved are invalid, unless the source counts bytes as \
                 Ursula does and the copy keeps its message boundaries; subscriptions of the \
                 source are not copied"
            }
            Self::OldOffsetsAccepted => {
                "the copy does not refuse offsets of the source, so they can skip messages; a new \
                 copy avoids this"
            }
            Self::BoundariesNew => {
                "the copy has new message boundaries where the source does not show them or the \
                 target refuses their size; a saved offset inside a new message gets 400"
            }
            Self::SnapshotOmitted => {
                "the snapshot is not copied, since a server has refused it; if the copy has no \
                 message boundary at its offset, delete the copy, and repeat the command"
            }
            Self::AttributesOmitted => "the attributes are not copied, since they were refused",
            Self::KeysOmitted => {
                "the copy may lack idempotency keys, so a repeated append can be stored twice; it \
                 gets only keys whose messages it gets, and the newest ones up to half of the \
                 target's --max-producers; import also needs a JSON stream, and the action append \
                 at the source"
            }
            Self::NotCompared => {
                "the copy or the source has discarded messages before they were compared"
            }
            Self::AgesRestart => "the retention rule counts ages from the time of the copy",
            Self::TtlRestarts => {
                "the TTL starts again, even if it had run out; the copy expires unless it is used"
            }
            Self::ExpiryOmitted => "the copy has no expiry, since the original one has passed",
            Self::NotInSource => "only on the target; import does not copy deletions",
            Self::OnlyInBackup => {
                "the existing stream has discarded messages that the backup has; to get them, \
                 restore it with --as, to a server with --paused if it has a rule"
            }
            Self::CountedAsAppended => {
                "the messages count in the bucket's appended_bytes and for its limits; a key with \
                 *:admin avoids this"
            }
            Self::ScopeStreamSkipped => {
                "skipped, since an old scope stream readmits members who were removed; let your \
                 backend write the current scopes, or restore such a stream by its own name"
            }
            Self::LineBreaksReplaced => "line breaks between JSON tokens have become spaces",
        }
    }
}

/// The result of copying one stream.
pub(crate) struct Copied<Row> {
    /// What is printed.
    pub(crate) row: Row,
    pub(crate) differences: Differences,
}

impl Differences {
    pub(crate) fn add_if(&mut self, applies: bool, difference: Difference) {
        if applies {
            self.0.insert(difference);
        }
    }
}

impl Summary {
    /// Adds a stream that was copied.
    pub(crate) fn add(&mut self, stream: &StreamAddress, differences: &Differences) {
        let producers = if self.has_keys {
            "producers other than idempotency keys"
        } else {
            "idempotency keys, producers"
        };
        let others = if self.has_times {
            " and Stream-Seq"
        } else {
            ", Stream-Seq and the times of messages"
        };
        self.notes.insert(format!("{producers}{others} {NEVER_COPIED}"));
        for difference in &differences.0 {
            self.add_one(stream, *difference);
        }
    }

    /// Adds a note that is not about single streams.
    pub(crate) fn note(&mut self, text: String) {
        self.notes.insert(text);
    }

    pub(crate) fn add_one(&mut self, stream: &StreamAddress, difference: Difference) {
        self.streams.entry(difference).or_default().push(stream.printable());
    }

    /// Prints a line on stderr for each kind of difference.
    pub(crate) fn print(&self) {
        for (difference, names) in &self.streams {
            say(format_args!("note: {}: {}", names.text(), difference.text()));
        }
        for note in &self.notes {
            say(format_args!("note: {note}"));
        }
    }
}

impl Names {
    fn push(&mut self, name: String) {
        self.count += 1;
        if self.count <= NAMES_MAX {
            self.first.push(name);
        }
    }

    pub(crate) fn text(&self) -> String {
        match self.count - self.first.len() {
            0 => self.first.join(", "),
            more => format!("{} and {more} more", self.first.join(", ")),
        }
    }
}

impl<'a> FromIterator<&'a String> for Names {
    fn from_iter<I: IntoIterator<Item = &'a String>>(all: I) -> Self {
        let mut names = Self::default();
        for name in all {
            names.push(crate::text::printable(name));
        }
        names
    }
}
