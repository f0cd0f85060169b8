//! Buckets and the listing of their streams.

use serde_json::json;

use super::metadata::{matches_filter, with_filter};
use super::retention::Rule;
use super::{Answer, Model, feed, parse_number};
use crate::ask::{Ask, Body, Expect};

const LIMIT_MAX: u64 = 1000;

impl Model {
    pub(super) fn bucket(&mut self, ask: &Ask) -> Answer {
        let id = &ask.bucket;
        let there = self.buckets.get(id).cloned();
        let rule = Rule::of(ask)?.unwrap_or_default();
        match (ask.method, ask.resource.as_str(), there) {
            ("PUT", "", Some(_)) => Err(Expect::problem(409, "BUCKET_EXISTS")),
            ("PUT", "", None) => {
                self.buckets.insert(id.clone(), (self.now, rule));
                let expect = bucket(201, id, 0, &self.buckets[id]);
                Ok(expect.with("location", format!("http://HOST{}", ask.home())))
            }
            (_, _, None) => Err(Expect::problem(404, "BUCKET_NOT_FOUND")),
            ("GET" | "HEAD", "", Some(found)) => Ok(bucket(200, id, self.count(id), &found)),
            ("GET", "changes", Some(_)) => Ok(feed::changes(ask)),
            ("PUT", "retention-rule", Some((created, _))) => {
                self.buckets.insert(id.clone(), (created, rule.clone()));
                Ok(Expect::empty(204).with("stream-retention", rule.0))
            }
            ("DELETE", "", Some(_)) if self.count(id) > 0 => {
                Err(Expect::problem(409, "BUCKET_NOT_EMPTY"))
            }
            ("DELETE", "", Some(_)) => {
                self.buckets.remove(id);
                self.limits.remove(id);
                self.removed_bytes.remove(id);
                self.usage_incarnations.remove(id);
                self.subscriptions.retain(|key, _| key.0 != *id);
                Ok(Expect::empty(204))
            }
            (_, "limits", Some(_)) => Ok(self.bucket_limits(ask)),
            ("GET", "usage", Some((created, _))) => Ok(self.usage(id, created)),
            ("GET", "streams", Some(_)) => self.list(ask),
            _ => unreachable!("nobody asks {ask}"),
        }
    }

    /// Number of streams, including soft-deleted ones.
    pub(super) fn count(&self, id: &str) -> usize {
        self.streams.keys().filter(|(bucket, _)| bucket == id).count()
    }

    fn list(&self, ask: &Ask) -> Answer {
        let invalid = || Expect::problem(400, "INVALID_QUERY");
        let limit = ask.param("limit").map_or(Some(LIMIT_MAX), |text| parse_number(text, 4));
        let limit = limit.filter(|limit| (1..=LIMIT_MAX).contains(limit)).ok_or_else(invalid)?;
        let limit = usize::try_from(limit).expect("a small number");
        let prefix = ask.param("prefix").unwrap_or_default();
        let mut entries: Vec<_> = self
            .streams
            .iter()
            .filter(|((bucket, id), stream)| {
                *bucket == ask.bucket
                    && !stream.deleted
                    && id.starts_with(prefix)
                    && matches_filter(ask, &stream.attributes)
                    && ask.param("after").is_none_or(|after| id.as_str() > after)
            })
            .map(|((_, id), stream)| stream.entry_for(ask, id))
            .collect();
        let has_more = entries.len() > limit;
        entries.truncate(limit);
        let last = entries.last().filter(|_| has_more).map(|entry| entry["stream_id"].clone());
        let mut expect = Expect::empty(200).with("content-type", "application/json");
        let page = json!({
            "bucket_id": ask.bucket,
            "prefix": prefix,
            "stream_count": entries.len(),
            "streams": entries,
            "next_cursor": last,
            "has_more": has_more,
        });
        expect.body = Body::Json(with_filter(ask, page));
        Ok(expect)
    }
}

fn bucket(status: u16, id: &str, streams: usize, (created, rule): &(u64, Rule)) -> Expect {
    let mut body = json!({ "bucket_id": id, "streams": streams, "created_at_ms": created });
    if let Some(rule) = rule.text() {
        body["retention_rule"] = rule.into();
    }
    Expect::json(status, body)
}
