//! The form in which a node publishes its settings for a split: a set of strings for each name.

use std::collections::BTreeSet;

use headwater_replication::layout::SettingValues;

use super::released::{self, ComparedText};

/// The values of one setting.
pub(super) type Values = BTreeSet<String>;

/// The settings of one node.
#[derive(Clone, Copy)]
pub(super) struct Settings<'a>(pub(super) &'a SettingValues);

impl<'a> Settings<'a> {
    pub(super) fn get(self, name: &str) -> &'a Values {
        static NONE: Values = Values::new();
        self.0.get(name).unwrap_or(&NONE)
    }

    /// Like [`Self::get`], without the values that are only for older releases.
    pub(super) fn values(self, name: &str) -> impl Iterator<Item = &'a String> {
        self.get(name).iter().filter(|value| !released::is_marker(value))
    }

    pub(super) fn is_set(self, name: &str) -> bool {
        !self.get(name).is_empty()
    }
}

/// Values that other nodes can read. Other releases parse them, so they have the syntax of a flag.
pub(super) fn texts(values: impl IntoIterator<Item = impl ToString>) -> Values {
    values.into_iter().map(|value| value.to_string()).collect()
}

/// Values that other nodes can only compare.
pub(super) fn digests(values: impl IntoIterator<Item = impl ComparedText>) -> Values {
    values.into_iter().map(|value| digest(&value.text())).collect()
}

pub(super) fn digest(text: &str) -> String {
    blake3::Hash::from(blake3::derive_key(released::SPLIT_CONTEXT, text.as_bytes())).to_string()
}
