//! A retention rule, and what a stream keeps track of for its rule.

use crate::ask::{Ask, Expect};

/// A rule, in the spelling of responses. Its durations are in seconds.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Rule(pub(super) String);

impl Rule {
    /// The rule in a request, which can be `none`.
    pub(super) fn of(ask: &Ask) -> Result<Option<Self>, Expect> {
        match ask.header("stream-retention") {
            Some(text) if text.contains("=0") => {
                Err(Expect::problem(400, "INVALID_RETENTION_RULE"))
            }
            text => Ok(text.map(|text| Self(text.to_owned()))),
        }
    }

    pub(super) fn text(&self) -> Option<&str> {
        Some(self.0.as_str()).filter(|text| *text != "none")
    }

    pub(super) fn value(&self, name: &str) -> Option<u64> {
        let text = self.0.split(", ").find_map(|it| it.strip_prefix(name)?.strip_prefix('='))?;
        text.trim_end_matches(['s', 'B']).parse().ok()
    }
}

impl Default for Rule {
    fn default() -> Self {
        Self("none".to_owned())
    }
}

/// The rule of a stream, and the times that it depends on.
#[derive(Debug, Clone, Default)]
pub(super) struct Retention {
    pub(super) rule: Rule,
    /// `Stream-Retention-Waits-For`, as the server has sent it last.
    pub(super) waits_for: Option<String>,
    /// The time of each message.
    pub(super) times: Vec<u64>,
    /// Time and offset of the application's snapshots.
    pub(super) publishes: Vec<(u64, u64)>,
    /// The last write before the rule was set. Older messages may count as written then.
    pub(super) ages_from: u64,
    /// What the server has not done yet, and since when that is due.
    pub(super) overdue: Option<(Verdict, u64)>,
}

/// The state after a rule has acted.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Verdict {
    pub(super) ends: bool,
    pub(super) retained: u64,
    pub(super) waits_for: Option<String>,
}
