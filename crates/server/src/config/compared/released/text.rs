//! The text by which nodes compare a setting, for the standard types.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

/// A text that is the same in all releases, whatever the types and fields are called.
pub(crate) trait ComparedText {
    fn text(&self) -> String;
}

/// The standard library writes these. The tests notice if it changes their texts.
macro_rules! as_debug {
    ($($type:ty),*) => {$(
        impl ComparedText for $type {
            fn text(&self) -> String {
                format!("{self:?}")
            }
        }
    )*};
}

as_debug!(bool, u64, [u8; 32], String, PathBuf, Duration);

impl<T: ComparedText> ComparedText for &T {
    fn text(&self) -> String {
        T::text(self)
    }
}

impl<T: ComparedText> ComparedText for Option<T> {
    fn text(&self) -> String {
        self.as_ref().map_or_else(|| "None".to_owned(), |value| format!("Some({})", value.text()))
    }
}

impl<T: ComparedText> ComparedText for Vec<T> {
    fn text(&self) -> String {
        format!("[{}]", joined(self.iter().map(T::text)))
    }
}

impl<T: ComparedText> ComparedText for BTreeSet<T> {
    fn text(&self) -> String {
        format!("{{{}}}", joined(self.iter().map(T::text)))
    }
}

impl<T: ComparedText> ComparedText for BTreeMap<String, T> {
    fn text(&self) -> String {
        let entries = self.iter().map(|(key, value)| format!("{}: {}", key.text(), value.text()));
        format!("{{{}}}", joined(entries))
    }
}

pub(crate) fn joined(texts: impl Iterator<Item = String>) -> String {
    texts.collect::<Vec<_>>().join(", ")
}
