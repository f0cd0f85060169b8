//! The claim on all pools of one name. A case has one bucket, so it has to get what a claim on the
//! pool of that bucket would get.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::pool::Waiting;
use super::{Subscription, invalid};
use crate::ask::{ANY, Expect};
use crate::json::elements;
use crate::model::{Answer, Key, Model};

/// The response to a claim that does not wait.
pub(super) fn claim(body: &Value) -> Answer {
    body["limit"].as_u64().filter(|limit| *limit <= 500).ok_or_else(invalid)?;
    let reply =
        json!({ "wakes": ANY, "streams": ANY, "ready": ANY, "cluster": null, "neighbors": [] });
    Ok(Expect::json(200, reply).with("preference-applied", "wait=0"))
}

impl Subscription {
    /// Checks the member `ready`. The server chooses when exactly a delay ends.
    pub(super) fn check_ready(&self, is_ready: bool, now: u64) -> Result<(), String> {
        let may_be = |it: &Waiting| it.delay.as_ref().is_none_or(|delay| *delay.start() <= now);
        let must_be = |it: &Waiting| it.delay.as_ref().is_none_or(|delay| *delay.end() <= now);
        let mut queue = self.pool.queue.values().filter(|_| !self.paused);
        let is_right = if is_ready { queue.any(may_be) } else { !queue.any(must_be) };
        if is_right { Ok(()) } else { Err(format!("ready is {is_ready}")) }
    }
}

/// The member `streams` of a response, with the exact text of each bucket's messages.
#[derive(Deserialize)]
struct Pages<'a> {
    #[serde(borrow)]
    streams: BTreeMap<String, &'a RawValue>,
}

impl Model {
    /// Checks the first messages like those of an ack. They count as a read.
    pub(in crate::model) fn learn_messages_by_bucket(
        &mut self,
        bucket: &str,
        body: &Value,
        text: &[u8],
    ) -> Result<(), String> {
        let Pages { streams } = serde_json::from_slice(text).map_err(|error| error.to_string())?;
        let Some(page) = streams.get(bucket) else { return Ok(()) };
        let of_bucket = json!({ "wakes": body["wakes"], "streams": body["streams"][bucket] });
        let text = format!(r#"{{"streams":{page}}}"#);
        self.learn_first_messages(bucket, &of_bucket, text.as_bytes())
    }

    /// Checks the buckets of the wakes, and returns the response of a claim on that one pool.
    pub(super) fn without_buckets(key: &Key, mut body: Value) -> Result<Value, String> {
        for wake in body["wakes"].as_array_mut().into_iter().flatten() {
            let bucket = wake.as_object_mut().and_then(|it| it.remove("bucket_id"));
            if bucket.is_none_or(|bucket| bucket != key.0) {
                return Err(format!("a wake is not of the bucket {}", key.0));
            }
        }
        let has_messages = |entry: &Value| {
            elements(&body["wakes"]).any(|wake| wake["streams"][0]["path"] == entry["stream"])
        };
        let mut pages = body["streams"].as_object().into_iter().flatten();
        if !pages.all(|(bucket, entries)| *bucket == key.0 && elements(entries).all(has_messages)) {
            return Err("the response has messages without a wake".to_owned());
        }
        Ok(body)
    }
}
