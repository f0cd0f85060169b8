//! The change feed. The model keeps a copy of the bucket for each token.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::metadata::{matches_filter, with_filter};
use super::{Model, live};
use crate::ask::{ANY, Ask, Expect};

/// What a client can see of each stream.
pub(super) type BucketCopy = BTreeMap<String, Value>;

/// The members of a response. [`Model::learn_changes`] checks their values.
pub(super) fn changes(ask: &Ask) -> Expect {
    let body = json!({ "bucket_id": ask.bucket, "next": ANY, "complete": ANY, "streams": ANY });
    Expect::json(200, with_filter(ask, body))
}

impl Model {
    /// Checks that a response has each changed stream once, with its present entry.
    pub(super) fn learn_changes(&mut self, ask: &Ask, body: &Value) -> Result<(), String> {
        let (now, streams) = (self.copy(&ask.bucket), live(&self.streams, &ask.bucket));
        let is_selected = |name: &str| {
            name.starts_with(ask.param("prefix").unwrap_or_default())
                && ask.param("stream").is_none_or(|only| only == name)
        };
        let mut reported = Vec::new();
        for entry in body["streams"].as_array().ok_or("the changes have no streams")? {
            let name = entry["stream_id"].as_str().unwrap_or_default();
            let wanted = match streams.get(name) {
                Some(it) if matches_filter(ask, &it.attributes) => it.entry_for(ask, name),
                _ if body["complete"] == true => return Err(format!("{entry} is in no listing")),
                Some(_) => json!({ "stream_id": name, "status": "Unmatched" }),
                None => json!({ "stream_id": name, "status": "Deleted" }),
            };
            if *entry != wanted || !is_selected(name) || reported.contains(&name) {
                return Err(format!(
                    "the change {entry} is not selected, repeated, or not {wanted}"
                ));
            }
            reported.push(name);
        }
        let before = match ask.param("after") {
            _ if body["complete"] == true => &BucketCopy::new(),
            Some("now") => &now,
            Some(token) => {
                &self.feed_tokens.iter().find(|it| it.0 == token).ok_or("no such token")?.1
            }
            None => return Err("the changes without a token are not complete".to_owned()),
        };
        for name in before.keys().chain(now.keys()).filter(|name| is_selected(name)) {
            let [old, new] = [before, &now]
                .map(|copy| copy.get(name).filter(|it| matches_filter(ask, &it["attributes"])));
            if old != new && !reported.contains(&name.as_str()) {
                return Err(format!("the change of {name} is missing"));
            }
            self.coverage.count("feed reports an ended stream", !now.contains_key(name));
        }
        // A live list continues with its own tokens, whatever it selects.
        if ask.param("prefix").or(ask.param("stream")).is_none() || ask.param("attr").is_some() {
            self.feed_tokens.push((body["next"].as_str().ok_or("no token")?.to_owned(), now));
        }
        Ok(())
    }

    fn copy(&self, bucket: &str) -> BucketCopy {
        let copies = live(&self.streams, bucket).into_iter().map(|(name, stream)| {
            let mut entry = stream.entry(name);
            entry["retention_waits_for"].take();
            let snapshot = stream.snapshot.as_ref().map(|it| (&it.digest, it.is_placeholder));
            let seen =
                json!({ "entry": entry, "snapshot": snapshot, "attributes": stream.attributes });
            (name.to_owned(), seen)
        });
        copies.collect()
    }
}
