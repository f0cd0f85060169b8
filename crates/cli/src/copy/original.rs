//! The settings of a stream that is copied, and which of them the copy gets.

use headwater_core::values::Properties;

use crate::copy::copy_of::{CopyOf, SourcePath};
use crate::copy::differences::{Difference, Differences};
use crate::units::has_passed;

/// A stream on another server or in a backup.
pub(crate) struct Original {
    pub(crate) content_type: String,
    pub(crate) incarnation: Option<String>,
    /// Its path, if its server is not Headwater.
    pub(crate) path: Option<SourcePath>,
    /// The retained offset and its record, if readers cannot start at `-1`.
    pub(crate) trimmed_at: Option<Position>,
    /// Whether the application has published a snapshot.
    pub(crate) has_snapshot: bool,
    pub(crate) properties: Properties,
    pub(crate) ttl: Option<String>,
    pub(crate) expires_at: Option<String>,
    pub(crate) rule: Option<String>,
    /// Whether its rule is keeping messages for a subscription right now.
    pub(crate) is_awaited: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct Position {
    pub(crate) offset: u64,
    pub(crate) record: u64,
}

/// Which retention rules are copied.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct Rules {
    /// Also set retention rules that wait for subscriptions. They discard unacknowledged messages
    /// unless the target has subscriptions whose cursors are before those messages.
    #[arg(long)]
    all_rules: bool,
}

impl Original {
    pub(crate) fn retained(&self) -> u64 {
        self.trimmed_at.map_or(0, |start| start.offset)
    }

    /// A copy names the original as its source, and not the stream that the original was copied
    /// from.
    pub(crate) fn properties_of_copy(&self) -> Properties {
        let Properties { is_imported, copy_of: _ } = self.properties;
        let source = CopyOf { incarnation: self.incarnation.as_deref(), path: self.path.clone() };
        Properties { is_imported, copy_of: source.text().map(Box::from) }
    }

    /// A past expiry would delete the copy at once. A stream cannot also have a TTL, which never
    /// ends the copy before its source.
    pub(crate) fn expiry_of_copy(&self) -> Option<&str> {
        self.expires_at.as_deref().filter(|at| self.ttl.is_none() && !has_passed(at))
    }

    /// The rule, unless it would discard messages that a subscription of the original needs.
    pub(crate) fn rule_of_copy(&self, rules: Rules) -> Option<&str> {
        self.rule.as_deref().filter(|rule| rules.all_rules || !self.waits_for_subscriptions(rule))
    }

    /// The rule, if a copy gets it only because of `--all-rules`.
    pub(crate) fn requested_rule(&self, rules: Rules) -> Option<&str> {
        self.rule_of_copy(rules).filter(|rule| self.waits_for_subscriptions(rule))
    }

    /// The differences that each copy has.
    pub(crate) fn differences(&self, rules: Rules) -> Differences {
        let (mut found, rule) = (Differences::default(), self.rule_of_copy(rules));
        let has_age = |rule: &str| rule.contains("-age=") || rule.contains("delete-after=");
        let is_endless = self.ttl.is_none() && self.expiry_of_copy().is_none();
        found.add_if(rule != self.rule.as_deref(), Difference::RuleOmitted);
        found.add_if(rule.is_some_and(has_age), Difference::AgesRestart);
        found.add_if(self.retained() > 0 && !self.has_snapshot, Difference::BeginningDiscarded);
        found.add_if(self.ttl.is_some(), Difference::TtlRestarts);
        found.add_if(self.expires_at.is_some() && is_endless, Difference::ExpiryOmitted);
        found
    }

    /// `max-unacked-age` counts even if no subscription is known: a credential may not see all of
    /// them, and the server notices a wait only some time after a write. Most limits of size have
    /// no subscription, so they count only during a wait.
    fn waits_for_subscriptions(&self, rule: &str) -> bool {
        self.is_awaited || rule.contains("max-unacked-age=")
    }
}
