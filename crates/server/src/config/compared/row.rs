//! The columns of the table of compared settings.

use super::released::ComparedText;
use super::values::{Values, digest, texts};
use super::weaker::Sides;
use crate::config::Config;

/// One setting, and who compares it.
#[derive(Clone, Copy)]
pub(super) struct Row {
    /// The name that nodes exchange. It is that of the flag, if there is one.
    pub(super) name: &'static str,
    /// The flag that messages name.
    pub(super) flag: &'static str,
    value: Value,
    is_for_uplink: bool,
    is_for_split: bool,
    pub(super) is_weaker: Option<fn(Sides<'_>) -> bool>,
}

#[derive(Clone, Copy)]
enum Value {
    Text(fn(&Config) -> String),
    Switch(fn(&Config) -> bool),
    /// `None` if the setting does not apply to the node.
    Set(fn(&Config) -> Option<Values>),
}

/// A setting of which nodes learn only whether it is equal. `ComparedText::text` gives its text.
pub(super) const fn text(name: &'static str, text: fn(&Config) -> String) -> Row {
    Row::new(name, Value::Text(text))
}

/// A setting that is on or off. It is off on a node that is too old to know it.
pub(super) const fn switch(name: &'static str, is_on: fn(&Config) -> bool) -> Row {
    Row::new(name, Value::Switch(is_on))
}

/// A setting whose values the source of a split can read, to tell whether they admit more. A secret
/// has to be one of `digests`.
pub(super) const fn split_values(name: &'static str, values: fn(&Config) -> Option<Values>) -> Row {
    Row::new(name, Value::Set(values)).split()
}

impl Row {
    const fn new(name: &'static str, value: Value) -> Self {
        Self { name, flag: name, value, is_for_uplink: false, is_for_split: false, is_weaker: None }
    }

    /// The setting decides responses, so an owner refuses the uplink of a standby that differs.
    pub(super) const fn uplink(self) -> Self {
        assert!(!matches!(self.value, Value::Set(_)), "an uplink compares texts and switches");
        Self { is_for_uplink: true, ..self }
    }

    /// The clients of a moved bucket, or its operator, would notice a difference. A split reports
    /// it in a note, and goes on.
    pub(super) const fn split(self) -> Self {
        Self { is_for_split: true, ..self }
    }

    /// A split asks for the operator's consent if `is_weaker` finds that its target admits more.
    pub(super) const fn weaker(self, is_weaker: fn(Sides<'_>) -> bool) -> Self {
        Self { is_weaker: Some(is_weaker), ..self }
    }

    /// For a setting without a flag of its own.
    pub(super) const fn shown_as(self, flag: &'static str) -> Self {
        Self { flag, ..self }
    }

    /// Whether somebody compares the setting.
    #[cfg(test)]
    pub(super) fn is_compared(&self) -> bool {
        self.is_for_uplink || self.is_for_split
    }

    pub(super) fn is_switch(&self) -> bool {
        matches!(self.value, Value::Switch(_))
    }

    /// The text whose hash an uplink compares.
    pub(super) fn uplink_text(&self, config: &Config) -> Option<String> {
        match self.value {
            _ if !self.is_for_uplink => None,
            Value::Text(text) => Some(text(config)),
            Value::Switch(is_on) => Some(is_on(config).text()),
            Value::Set(_) => None,
        }
    }

    /// What a node publishes for a split.
    pub(super) fn published(&self, config: &Config) -> Option<Values> {
        match self.value {
            _ if !self.is_for_split => None,
            Value::Text(text) => Some([digest(&text(config))].into()),
            Value::Switch(is_on) => Some(texts(is_on(config).then_some(true))),
            Value::Set(values) => values(config),
        }
    }

    /// The text whose digest a node publishes, if it publishes one.
    #[cfg(test)]
    pub(super) fn split_text(&self, config: &Config) -> Option<String> {
        let Value::Text(text) = self.value else { return None };
        self.is_for_split.then(|| text(config))
    }
}
