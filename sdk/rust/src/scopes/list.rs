//! The message of a scope stream.

use std::collections::HashMap;

use headwater_raw_json::RawJson;
use serde::Serialize;
use serde_json::Value;

use super::grant::Grant;
use crate::error::HeadwaterError;
use crate::message::Message;

/// A longer message grants nothing.
const MAX_LIST_BYTES: usize = 256 << 10;

/// What a user may do with one stream, or with all streams whose names have a prefix.
///
/// The actions are `read`, `append`, `create`, `delete`, `publish` and `snapshot`. A share without
/// actions is left out. Names are literal, and have no bucket: it is that of the scope stream.
/// Under `/v1/stream`, they are paths there, such as `orders/7`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Share {
    name: String,
    is_prefix: bool,
    actions: Vec<String>,
}

impl Share {
    /// Allows `actions` on the stream with this name, such as `doc-7`.
    pub fn stream(
        name: impl Into<String>,
        actions: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Self {
        let actions = actions.into_iter().map(|action| action.as_ref().to_owned()).collect();
        Self { name: name.into(), is_prefix: false, actions }
    }

    /// Allows `actions` on all streams whose names begin with `prefix`, such as `project-3.`.
    pub fn prefix(
        prefix: impl Into<String>,
        actions: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Self {
        Self { is_prefix: true, ..Self::stream(prefix, actions) }
    }

    fn grant(&self, bucket: &str) -> Result<Grant, String> {
        let path = self.name.strip_prefix('/').filter(|_| bucket.is_empty());
        match path.unwrap_or(&self.name) {
            "" => Err("has an empty name".to_owned()),
            id => Grant::new(bucket, id, self.is_prefix, self.actions.iter().map(String::as_str)),
        }
    }
}

/// As much of the application's list as can be stored.
pub(super) struct List {
    pub(super) message: Message,
    pub(super) grants: Vec<Grant>,
    /// Says what is left out.
    pub(super) flaw: Option<HeadwaterError>,
}

impl List {
    /// `bucket` is empty for `/v1/stream`.
    pub(super) fn new(shares: &[Share], members: &impl Serialize, bucket: &str) -> Self {
        let (mut grants, mut flaw) = (Vec::new(), None);
        for (index, share) in shares.iter().enumerate() {
            match share.grant(bucket) {
                Ok(_) if share.actions.is_empty() => {}
                Ok(grant) => grants.push(grant),
                Err(reason) => {
                    let text = format!("the list was stored without share {index}, which {reason}");
                    flaw.get_or_insert(text);
                }
            }
        }
        let mut members = further_members(members).unwrap_or_else(|cause| {
            flaw.get_or_insert(format!("the list was stored without its further members: {cause}"));
            String::new()
        });
        let mut scopes: Vec<_> =
            grants.iter().map(|grant| Value::from(grant.to_string()).to_string()).collect();
        if message_of(&scopes, &members).len() > MAX_LIST_BYTES {
            let (count, total) = (count_fitting(&scopes), scopes.len());
            // Scopes that do not fit matter more than any other flaw.
            if flaw.is_none() || count < total {
                flaw = Some(format!(
                    "the list is larger than 256 KiB: only {count} of its {total} scopes were \
                     stored, and no further members"
                ));
            }
            members.clear();
            scopes.truncate(count);
            grants.truncate(count);
        }
        let message = message_of(&scopes, &members).into();
        Self { message, grants, flaw: flaw.map(HeadwaterError::bad_argument) }
    }
}

fn message_of(scopes: &[String], further_members: &str) -> String {
    format!("{{\"scopes\":[{}]{further_members}}}", scopes.join(","))
}

/// The text that follows the member `scopes`, with its comma.
fn further_members(members: &impl Serialize) -> serde_json::Result<String> {
    let text = serde_json::to_string(members)?;
    let names: Option<HashMap<String, RawJson<&str>>> = serde_json::from_str(&text)?;
    let names = names.unwrap_or_default();
    if names.contains_key("scopes") {
        return Err(serde::ser::Error::custom("one of them is called `scopes`"));
    }
    let inner = text.trim().strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
    Ok(inner.filter(|_| !names.is_empty()).map(|inner| format!(",{inner}")).unwrap_or_default())
}

/// How many of the first scopes fit into a message without further members.
fn count_fitting(scopes: &[String]) -> usize {
    // The first scope has no comma.
    let mut bytes = message_of(&[], "").len() - 1;
    let end = scopes.iter().position(|scope| {
        bytes += scope.len() + 1;
        bytes > MAX_LIST_BYTES
    });
    end.unwrap_or(scopes.len())
}

/// What a stored message grants. Any program can have written it.
pub(super) fn grants_in(message: &Message, bucket: &str) -> Vec<Grant> {
    let entries = || -> Option<Vec<RawJson<&str>>> {
        let members: HashMap<String, RawJson<&str>> = message.parse().ok()?;
        serde_json::from_str(members.get("scopes")?.0).ok()
    };
    let entries = entries().filter(|_| message.0.len() <= MAX_LIST_BYTES).unwrap_or_default();
    let scopes = entries.iter().filter_map(|it| serde_json::from_str::<String>(it.0).ok());
    scopes.filter_map(|scope| Grant::parse(&scope, bucket)).collect()
}
