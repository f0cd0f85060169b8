//! The limits and API keys of a bucket, which stay on the server of the source.

use headwater_contract::{Key, member};
use headwater_core::access::{Scope, Scopes};
use headwater_core::ids::BucketId;
use http::Method;
use serde_json::Value;

use super::{Names, Summary};
use crate::client::{Client, retry, typed};
use crate::failure::Failure;

impl Summary {
    /// Names the limits of the bucket `from` that its copy `to` lacks.
    pub(crate) fn compare_limits(
        &mut self,
        source: &Client,
        from: &str,
        target: &Client,
        to: &str,
    ) {
        let missing = match limits(source, from) {
            Ok(of_source) => {
                let of_target = limits(target, to).unwrap_or_default();
                let missing = of_source.into_iter().filter(|limit| !of_target.contains(limit));
                missing.collect::<Vec<_>>().join(", ")
            }
            Err(_) => "cannot read them".to_owned(),
        };
        if !missing.is_empty() {
            self.notes.insert(format!("the limits of {from} are not copied: {missing}"));
        }
    }

    /// Names the keys of the source that have a scope for `bucket`.
    pub(crate) fn note_keys(&mut self, source: &Client, bucket: &str) {
        let ids = match key_ids(source, bucket) {
            Ok(ids) => Names::from_iter(&ids).text(),
            Err(_) => "cannot list them without the scope *:admin".to_owned(),
        };
        if !ids.is_empty() {
            self.notes.insert(format!("the API keys for {bucket} are not copied: {ids}"));
        }
    }
}

/// The limits that are set for a bucket, each as `name=value`.
fn limits(client: &Client, bucket: &str) -> Result<Vec<String>, Failure> {
    let path = format!("/-/limits/{bucket}");
    let get = || client.call(Method::GET, &path, "show the limits").send()?.json();
    let answer: Value = retry::repeatable(get)?;
    let members = answer.as_object().into_iter().flatten();
    let limits = members.filter(|(name, value)| name.starts_with("max_") && value.is_number());
    Ok(limits.map(|(name, value)| crate::text::printable(&format!("{name}={value}"))).collect())
}

fn key_ids(client: &Client, bucket: &str) -> Result<Vec<String>, Failure> {
    let mut ids = Vec::new();
    let listing = client.call(Method::GET, "/-/keys", "list the keys");
    listing.each_page(member!(KeyListing.keys), |keys| {
        for key in keys {
            let key: Key = typed::parse(key)?;
            ids.extend((!key.expired && has_scope(&key, bucket)).then_some(key.key_id));
        }
        Ok(())
    })?;
    Ok(ids)
}

/// Whether a key has a scope for this bucket, for streams in it, or for everything.
fn has_scope(key: &Key, bucket: &str) -> bool {
    let scopes = key.scopes.iter().filter_map(|text| Scope::parse(text).ok()).collect();
    let (Ok(scopes), Ok(bucket)) = (Scopes::new(scopes), BucketId::parse(bucket)) else {
        return false;
    };
    scopes.touch_within(&bucket)
}
