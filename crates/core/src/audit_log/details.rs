//! The details that a command adds to its record: the new values, without secrets and content.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{AuditRecord, stream_digest};
use crate::access::{Key, KeyId, Scope};
use crate::command::{Command, Target};
use crate::glob::Glob;
use crate::ids::{BucketId, StreamName};
use crate::lifetime::rfc3339;
use crate::split::SplitStep;
use crate::state::View;
use crate::subscription::{Position, SubscriptionCommand, Verb};
use crate::values::Split;
use crate::values::{Destination, Subscription, SubscriptionConfig};

/// The most streams that a record names in its details.
const STREAMS_MAX: usize = 32;

impl AuditRecord {
    /// Adds what `command` changes. `view` has the shards of its decision, before the change.
    pub fn add_command(&mut self, command: &Command, view: &View<'_>) {
        match command.unconditional() {
            Command::CreateBucket(bucket, rule) => {
                self.bucket = Some(bucket.clone());
                self.add("retention_rule", rule.map(|rule| rule.to_string()));
            }
            Command::SetDefaultRule(_, rule) | Command::SetRule(_, rule) => {
                self.add("retention_rule", rule.to_string());
            }
            Command::SetLimits(_, changes) => {
                // Null resets a limit. A later value for the same limit replaces an earlier one.
                let changes =
                    changes.iter().map(|(it, value)| (it.name().to_owned(), json!(value)));
                self.details.extend(changes);
            }
            Command::Retain(retain) => self.add_boundary(retain.target),
            Command::Publish(publish) => self.add_boundary(publish.target),
            Command::Redact(redact) => {
                let ranges = redact.ranges.ranges();
                let bytes: u64 = ranges.iter().map(|range| range.end.since(range.start)).sum();
                self.add("range_count", ranges.len());
                self.add("redacted_bytes", bytes);
            }
            Command::CreateKey { key, .. } => self.add_key(key),
            Command::RevokeKey(id) => {
                if let Some(key) = view.shard(KeyId::shard()).ok().and_then(|it| it.key(*id)) {
                    self.add_key(key);
                }
            }
            Command::Subscription(command) => self.add_verb(command, view),
            Command::Split(step) => {
                if let SplitStep::Begin(split) = &**step {
                    self.add_split(split);
                }
            }
            _ => {}
        }
    }

    /// Adds the bucket of a restored data directory, with the totals of its usage.
    pub fn add_totals(&mut self, bucket: BucketId, appended_bytes: u64, read_bytes: u64) {
        self.bucket = Some(bucket);
        self.add("appended_bytes", appended_bytes);
        self.add("read_bytes", read_bytes);
    }

    /// Adds a detail, unless it is null.
    fn add(&mut self, name: &str, value: impl Into<Value>) {
        let value = Some(value.into()).filter(|value| !value.is_null());
        self.details.extend(value.map(|value| (name.to_owned(), value)));
    }

    /// Like [`Self::add`], for a value that contains names of streams.
    fn add_with_names(&mut self, name: &str, value: impl Into<Value>) {
        let value = Some(value.into()).filter(|value| !value.is_null());
        self.details_with_names.extend(value.map(|value| (name.to_owned(), value)));
    }

    fn add_boundary(&mut self, target: Target) {
        match target {
            Target::Offset(offset) => self.add("offset", offset.to_string()),
            Target::Record(record) => self.add("record", record),
            Target::Beyond => {}
        }
    }

    /// A key belongs to a bucket if all its scopes are or were in that bucket. Any other key lists
    /// its buckets in the details.
    fn add_key(&mut self, key: &Key) {
        let deleted = key.deleted_buckets.iter().cloned().map(Some);
        let buckets: BTreeSet<_> = key.scopes.iter().map(Scope::bucket).chain(deleted).collect();
        if buckets.len() == 1 {
            self.bucket = buckets.into_iter().next().flatten();
        } else {
            let ids: Vec<_> = buckets.iter().flatten().map(BucketId::as_str).collect();
            self.add("bucket_ids", Some(ids).filter(|ids| !ids.is_empty()));
        }
        let scopes = |text: fn(&Scope) -> String| key.scopes.iter().map(text).collect::<Value>();
        self.add("key_id", key.id.to_string());
        self.add("label", key.label.as_str());
        self.add("scopes", scopes(Scope::without_names));
        self.add_with_names("scopes", scopes(Scope::to_string));
        self.add("expires_at", key.expires_at.map(rfc3339));
    }

    fn add_split(&mut self, split: &Split) {
        self.add("source", &*split.source.url);
        self.add("target", &*split.target.url);
        self.add("bucket_count", split.buckets.len());
        let ids = split.buckets.iter().take(STREAMS_MAX).map(BucketId::as_str);
        self.add("moved_buckets", ids.collect::<Value>());
    }

    /// This adds only the host and port of a webhook's URL, since the rest can be a secret.
    fn add_verb(&mut self, command: &SubscriptionCommand, view: &View<'_>) {
        let SubscriptionCommand { name, verb, .. } = command;
        match verb {
            Verb::Create(definition, _) => self.add_subscription(&definition.config),
            Verb::Update(update) => {
                self.add("webhook_host", update.url.as_ref().map(|url| url.authority().to_owned()));
                self.add("paused", update.paused);
                self.add("retry_now", update.retry_now.then_some(true));
                self.add("lease_ttl_ms", update.lease_ttl_ms);
            }
            Verb::Seek(positions) => {
                self.add_streams(positions.iter().map(|it| &it.name).collect());
                let shard = view.shard(name.bucket().shard()).ok();
                if let Some(subscription) = shard.and_then(|it| it.subscription(name).ok()) {
                    self.add_cursor_moves(subscription, positions);
                }
            }
            Verb::Link(streams, _) => self.add_streams(streams.iter().collect()),
            _ => {}
        }
    }

    /// Adds where each cursor of a seek was, where it goes, and any alarms, in the order of the
    /// streams.
    fn add_cursor_moves(&mut self, subscription: &Subscription, positions: &[Position]) {
        let named = || positions.iter().take(STREAMS_MAX);
        let from = named().map(|position| subscription.acked_offset(position).to_string());
        self.add("from_offsets", from.collect::<Value>());
        self.add("to_offsets", named().map(|it| it.offset.to_string()).collect::<Value>());
        let alarms: Vec<_> = named().map(|position| position.alarm.member()).collect();
        self.add("alarms_at_ms", alarms.iter().any(Option::is_some).then_some(alarms));
    }

    fn add_subscription(&mut self, config: &SubscriptionConfig) {
        match &config.destination {
            Destination::Webhook(url) => self.add("webhook_host", url.authority()),
            Destination::WakeStream(name) => {
                self.add("wake_stream_digest", stream_digest(name));
                self.add_with_names("wake_stream", name.local());
            }
            Destination::Pool => self.add("pool", true),
        }
        self.add_with_names("pattern", config.pattern.as_ref().map(Glob::as_str));
        self.add_streams(config.streams.iter().collect());
    }

    fn add_streams(&mut self, mut streams: Vec<&StreamName>) {
        if !streams.is_empty() {
            self.add("stream_count", streams.len());
            streams.truncate(STREAMS_MAX);
            self.add_with_names("streams", streams.iter().map(|it| it.local()).collect::<Value>());
            self.add("stream_digests", streams.into_iter().map(stream_digest).collect::<Value>());
        }
    }
}
