//! The scopes in the last message of a scope stream: `{"scopes": ["demo/doc-1:read", …]}`.
//!
//! A list can have thousands of scopes, and a server keeps the lists of many users. So all names
//! share one string, and a check is a binary search.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use serde::Deserialize;

use super::scope::Pattern;
use super::{Action, Scope, Subject};
use crate::ids::BucketId;
use crate::json::RawJson;

/// The longest message of a scope stream that grants anything, in bytes.
pub const SCOPE_LIST_BYTES_MAX: usize = 256 * 1024;

/// The most characters that are kept of an ignored entry.
const IGNORED_CHARS_MAX: usize = 100;

/// Why a scope stream grants nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoScopeList {
    /// The stream does not exist, or has no message.
    Missing,
    /// It is no JSON stream, or its last message is no object with the array `scopes`.
    Malformed,
    /// Its last message is longer than [`SCOPE_LIST_BYTES_MAX`].
    TooLong,
}

/// Scopes within one bucket, without the actions `admin` and `subscribe`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScopeList {
    bucket: BucketId,
    /// The names of all entries without their bucket, in the order of the message.
    names: Box<str>,
    /// Sorted by kind and name, without duplicates.
    entries: Box<[Entry]>,
    /// The lengths that the prefixes have, in ascending order.
    prefix_lens: Box<[u16]>,
    /// The actions of all entries together.
    actions: Actions,
    /// See [`Self::first_ignored`].
    first_ignored: Option<Arc<str>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Entry {
    /// Where its name is in [`ScopeList::names`].
    start: u32,
    len: u16,
    kind: Kind,
    actions: Actions,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Bucket,
    Prefix,
    Stream,
}

/// One bit for each action.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
struct Actions(u8);

/// Other members are for the application.
#[derive(Deserialize)]
struct Message<'a> {
    #[serde(borrow)]
    scopes: Vec<RawJson<&'a str>>,
}

impl ScopeList {
    /// Parses a message of a scope stream in `bucket`. It leaves out each entry that is no scope,
    /// reaches beyond the bucket, or names `admin` or `subscribe`.
    pub fn parse(bucket: &BucketId, message: &[u8]) -> Result<Self, NoScopeList> {
        if message.len() > SCOPE_LIST_BYTES_MAX {
            return Err(NoScopeList::TooLong);
        }
        // Serde would also accept an array in place of the object.
        if !message.trim_ascii_start().starts_with(b"{") {
            return Err(NoScopeList::Malformed);
        }
        let Message { scopes } =
            serde_json::from_slice(message).map_err(|_invalid| NoScopeList::Malformed)?;
        let (mut names, mut entries, mut first_ignored) = (String::new(), Vec::new(), None);
        for RawJson(json) in scopes {
            let text = serde_json::from_str::<String>(json).ok();
            let scope = text.and_then(|text| Scope::parse(&text).ok());
            match scope.and_then(|scope| Entry::add(&scope, bucket, &mut names)) {
                Some(entry) => entries.push(entry),
                None => first_ignored = first_ignored.or(Some(json)),
            }
        }
        entries.sort_by_key(|entry| (entry.key(&names), entry.actions));
        entries.dedup_by_key(|entry| (entry.key(&names), entry.actions));

        let prefixes = entries.iter().filter(|entry| entry.kind == Kind::Prefix);
        let mut prefix_lens: Vec<u16> = prefixes.map(|entry| entry.len).collect();
        prefix_lens.sort_unstable();
        prefix_lens.dedup();
        Ok(Self {
            bucket: bucket.clone(),
            actions: entries.iter().map(|entry| entry.actions).collect(),
            names: names.into(),
            entries: entries.into(),
            prefix_lens: prefix_lens.into(),
            first_ignored: first_ignored.map(shortened),
        })
    }

    /// The JSON text of the first entry that was left out, shortened and on one line.
    pub fn first_ignored(&self) -> Option<&Arc<str>> {
        self.first_ignored.as_ref()
    }

    /// Whether any scope allows `action` on `subject`.
    pub fn allow(&self, action: Action, subject: Subject<'_>) -> bool {
        self.actions_on(subject).include(action)
    }

    /// Whether any scope allows any action on `subject`.
    pub fn touch(&self, subject: Subject<'_>) -> bool {
        self.actions_on(subject) != Actions::default()
    }

    /// Whether any scope allows `action` on some stream of `bucket`.
    pub fn allow_within(&self, action: Action, bucket: &BucketId) -> bool {
        self.bucket == *bucket && self.actions.include(action)
    }

    /// Whether any scope allows any action on some stream of `bucket`.
    pub fn touch_within(&self, bucket: &BucketId) -> bool {
        self.bucket == *bucket && !self.entries.is_empty()
    }

    /// The scopes, in the order of the message.
    pub fn scopes(&self) -> Vec<Scope> {
        let mut entries = self.entries.to_vec();
        entries.sort_by_key(|entry| (entry.start, entry.len));
        let scope = |entry: &Entry| {
            let name = match entry.key(&self.names) {
                (Kind::Bucket, _) => self.bucket.as_str().to_owned(),
                (_, local) => format!("{}/{local}", self.bucket.as_str()),
            };
            Scope::for_name(&name, entry.kind == Kind::Prefix, entry.actions.iter().collect()).ok()
        };
        entries.iter().filter_map(scope).collect()
    }

    /// The memory that it has allocated, in bytes.
    pub fn heap_bytes(&self) -> usize {
        let ignored = self.first_ignored.as_deref().map_or(0, str::len);
        self.names.len() + size_of_val(&*self.entries) + size_of_val(&*self.prefix_lens) + ignored
    }

    /// The actions of all scopes that cover `subject`.
    fn actions_on(&self, subject: Subject<'_>) -> Actions {
        let (bucket, local) = match subject {
            Subject::Node => return Actions::default(),
            Subject::Bucket(bucket) => (bucket.as_str(), None),
            Subject::Listing(bucket, prefix) => (bucket.as_str(), Some(prefix)),
            Subject::Stream(name) => (name.bucket_str(), Some(name.local())),
        };
        if bucket != self.bucket.as_str() {
            return Actions::default();
        }
        let prefixes = self.prefix_lens.iter().filter_map(|len| local?.get(..usize::from(*len)));
        let stream = local.filter(|_| matches!(subject, Subject::Stream(_)));
        let keys = prefixes
            .map(|prefix| (Kind::Prefix, prefix))
            .chain(stream.map(|name| (Kind::Stream, name)))
            .chain([(Kind::Bucket, "")]);
        keys.map(|key| self.actions_of(key)).collect()
    }

    fn actions_of(&self, key: (Kind, &str)) -> Actions {
        let first = self.entries.partition_point(|entry| entry.key(&self.names) < key);
        let equal = self.entries[first..].iter().take_while(|entry| entry.key(&self.names) == key);
        equal.map(|entry| entry.actions).collect()
    }
}

fn shortened(json: &str) -> Arc<str> {
    let mut chars = json.chars().map(|char| if char.is_control() { ' ' } else { char });
    let mut text: String = chars.by_ref().take(IGNORED_CHARS_MAX).collect();
    text.extend(chars.next().map(|_| '…'));
    text.into()
}

impl Entry {
    /// Adds the name of `scope` to `names`. `None` if a list of `bucket` cannot grant the scope.
    fn add(scope: &Scope, bucket: &BucketId, names: &mut String) -> Option<Self> {
        let (kind, own_bucket, local) = match &scope.pattern {
            Pattern::Everything => return None,
            Pattern::Bucket(own) => (Kind::Bucket, own.as_str(), ""),
            Pattern::Prefix(prefix) => {
                let (own, local) = prefix.split_once('/')?;
                (Kind::Prefix, own, local)
            }
            Pattern::Stream(name) => (Kind::Stream, name.bucket_str(), name.local()),
        };
        if own_bucket != bucket.as_str() || !scope.actions.iter().all(|it| it.can_be_listed()) {
            return None;
        }
        let entry = Self {
            start: u32::try_from(names.len()).ok()?,
            len: u16::try_from(local.len()).ok()?,
            kind,
            actions: scope.actions.iter().copied().map(Actions::of).collect(),
        };
        names.push_str(local);
        Some(entry)
    }

    fn key(self, names: &str) -> (Kind, &str) {
        let start = self.start as usize;
        (self.kind, &names[start..start + usize::from(self.len)])
    }
}

impl Actions {
    fn of(action: Action) -> Self {
        Self(1 << action as u8)
    }

    fn iter(self) -> impl Iterator<Item = Action> {
        Action::ALL.into_iter().filter(move |action| self.0 & Self::of(*action).0 != 0)
    }

    fn include(self, action: Action) -> bool {
        self.iter().any(|own| own.includes(action))
    }
}

/// The union.
impl FromIterator<Self> for Actions {
    fn from_iter<I: IntoIterator<Item = Self>>(all: I) -> Self {
        Self(all.into_iter().fold(0, |bits, actions| bits | actions.0))
    }
}
