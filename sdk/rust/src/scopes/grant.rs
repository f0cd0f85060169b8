//! The scopes of a scope stream, as the server understands them (docs/users.md).

use std::collections::{BTreeSet, HashSet};
use std::fmt::{self, Write as _};

use percent_encoding::percent_decode_str;

const ACTIONS: [&str; 6] = ["read", "append", "create", "delete", "publish", "snapshot"];
/// The server ignores a longer scope. It counts some bytes as `%XX`.
const MAX_SCOPE_BYTES: usize = 512;

/// What one scope allows. `Display` gives its text.
pub(super) struct Grant {
    /// `team/doc-7`, or `/orders/7` under `/v1/stream`. Nothing in it is escaped.
    name: String,
    is_prefix: bool,
    actions: Vec<&'static str>,
}

impl Grant {
    /// The error says why such a scope can give no access. `bucket` is empty for `/v1/stream`.
    pub(super) fn new<'a>(
        bucket: &str,
        id: &str,
        is_prefix: bool,
        named_actions: impl IntoIterator<Item = &'a str>,
    ) -> Result<Self, String> {
        let mut actions = Vec::new();
        for named in named_actions {
            let Some(action) = ACTIONS.into_iter().find(|action| *action == named) else {
                return Err(format!("has the action {named:?}, not {}", ACTIONS.join(", ")));
            };
            if !actions.contains(&action) {
                actions.push(action);
            }
        }
        if !bucket.is_empty() && id.contains('/') {
            return Err("has a slash: leave out the bucket".to_owned());
        }
        let grant = Self { name: format!("{bucket}/{id}"), is_prefix, actions };
        let length = |byte: u8| if byte.is_ascii_graphic() && byte != b'"' { 1 } else { 3 };
        if grant.to_string().bytes().map(length).sum::<usize>() > MAX_SCOPE_BYTES {
            return Err(format!("is longer than {MAX_SCOPE_BYTES} bytes"));
        }
        Ok(grant)
    }

    /// `None` for a text that the server ignores.
    pub(super) fn parse(scope: &str, bucket: &str) -> Option<Self> {
        let (pattern, actions) = scope.rsplit_once(':')?;
        let escaped = pattern.strip_suffix('*').unwrap_or(pattern);
        if escaped.contains('*') {
            return None;
        }
        let is_prefix = escaped.len() < pattern.len();
        let name = percent_decode_str(escaped).decode_utf8().ok()?;
        let (id, is_prefix) = match name.strip_prefix(bucket)? {
            "" if !bucket.is_empty() && !is_prefix => ("", true),
            rest => (rest.strip_prefix('/')?, is_prefix),
        };
        Self::new(bucket, id, is_prefix, actions.split(',')).ok()
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for character in self.name.chars() {
            match character {
                '%' | '*' | ':' | ',' => write!(f, "%{:02X}", u32::from(character))?,
                _ => f.write_char(character)?,
            }
        }
        write!(f, "{}:{}", if self.is_prefix { "*" } else { "" }, self.actions.join(","))
    }
}

/// Whether `before` allows an action on some stream that `after` does not allow.
pub(super) fn removes_access(before: &[Grant], after: &[Grant]) -> bool {
    let mut kept = HashSet::new();
    for Grant { name, is_prefix, actions } in after {
        let included = actions.contains(&"snapshot").then_some(&"publish");
        kept.extend(actions.iter().chain(included).map(|it| (*it, *is_prefix, name.as_str())));
    }
    let prefixes = after.iter().filter(|grant| grant.is_prefix);
    let lengths: BTreeSet<usize> = prefixes.map(|grant| grant.name.len()).collect();
    let is_kept = |action: &'static str, Grant { name, is_prefix, .. }: &Grant| {
        let mut beginnings = lengths.iter().filter_map(|length| name.get(..*length));
        kept.contains(&(action, *is_prefix, name.as_str()))
            || beginnings.any(|beginning| kept.contains(&(action, true, beginning)))
    };
    before.iter().any(|grant| !grant.actions.iter().all(|action| is_kept(action, grant)))
}
