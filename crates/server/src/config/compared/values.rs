//! The form in which nodes compare their settings: a set of strings for each name.

use std::collections::BTreeSet;
use std::fmt::Debug;

use headwater_replication::layout::SettingValues;

/// The BLAKE3 context of a digest. The hash of a root key signs links, so it is a secret too.
const DIGEST_CONTEXT: &str = "headwater 2027 published setting";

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

    pub(super) fn is_set(self, name: &str) -> bool {
        !self.get(name).is_empty()
    }
}

/// Values in the syntax of their flag, which other nodes can parse.
pub(super) fn texts(values: impl IntoIterator<Item = impl ToString>) -> Values {
    values.into_iter().map(|value| value.to_string()).collect()
}

/// Secrets, which other nodes can only compare.
pub(super) fn digests(values: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Values {
    let digest = |value: &[u8]| blake3::Hash::from(blake3::derive_key(DIGEST_CONTEXT, value));
    texts(values.into_iter().map(|value| digest(value.as_ref())))
}

/// A setting that has a value only while it is on.
pub(super) fn switch(is_on: bool) -> Values {
    texts(is_on.then_some(true))
}

/// A value that no node parses.
pub(super) fn debug(value: impl Debug) -> Values {
    [format!("{value:?}")].into()
}
