//! Generates retention rules whose limits a simulation reaches.

use headwater_core::command::{Command, Target};
use headwater_core::ids::Offset;
use headwater_core::retention_rule::RetentionRule;

use super::Workload;
use crate::model::{Action, Model};

const DIRECTIVES: [(&str, [&str; 3]); 5] = [
    ("max-age", ["200ms", "2s", "9s"]),
    ("max-bytes", ["1", "100", "2KiB"]),
    ("max-messages", ["1", "2", "6"]),
    ("delete-after", ["3s", "20s", "30d"]),
    ("max-unacked-age", ["5s", "40s", "60d"]),
];

impl Workload {
    /// Changes the rule of a stream, or the default of a bucket.
    pub(crate) fn change_rule(&mut self, model: &Model) -> Action {
        Action::plain(if self.rng.one_in(4) {
            Command::SetDefaultRule(self.rng.pick(&self.buckets).clone(), self.rule())
        } else {
            Command::SetRule(self.name(model), self.rule())
        })
    }

    /// Replaces a snapshot that a rule may wait for, without discarding anything.
    pub(crate) fn publish_at_tail(&mut self, model: &Model) -> Option<Action> {
        let (name, stream) = model.streams.iter().find(|(_, stream)| {
            stream.rule != RetentionRule::default()
                && stream.application_snapshot().is_some_and(|it| it.record < stream.next())
        })?;
        let mut action = self.publish(model);
        if let Command::Publish(publish) = &mut action.command {
            (publish.name, publish.target) = (name.clone(), Target::Offset(Offset(stream.tail())));
            (publish.expected, publish.retain) = (None, false);
        }
        Some(action)
    }

    /// The rule in a request that creates a stream or a bucket.
    pub(super) fn initial_rule(&mut self) -> Option<RetentionRule> {
        (self.has_features && self.rng.one_in(2)).then(|| self.rule())
    }

    /// Any combination of directives. An invalid one gives `none`.
    fn rule(&mut self) -> RetentionRule {
        let mut directives = Vec::new();
        for (name, values) in DIRECTIVES {
            if self.rng.below(5) < 2 {
                directives.push(format!("{name}={}", self.rng.pick(&values)));
            }
        }
        RetentionRule::parse(&directives.join(",")).unwrap_or_default()
    }
}
