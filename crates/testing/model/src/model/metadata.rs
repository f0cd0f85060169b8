//! How responses describe a stream: in headers, and in the entries of listings.

use serde_json::{Value, json};

use super::{Life, Stream, identity, offset};
use crate::ask::{Ask, Expect};
use crate::json::elements;

/// Whether a listing or a change feed selects a stream with these attributes.
pub(super) fn matches_filter(ask: &Ask, attributes: &Value) -> bool {
    let Some(filter) = ask.param("attr") else { return true };
    let (name, wanted) = filter.split_once('=').unwrap_or(("", filter));
    let is_wanted =
        |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned) == wanted;
    let members = attributes.as_object().into_iter().flatten();
    let mut named = members.filter(|(member, _)| name.is_empty() || *member == name);
    named.any(|(_, value)| is_wanted(value) || elements(value).any(is_wanted))
}

/// A listing and a change feed repeat their filter.
pub(super) fn with_filter(ask: &Ask, mut body: Value) -> Value {
    if let Some(filter) = ask.param("attr") {
        body["attr"] = filter.into();
    }
    body
}

impl Stream {
    /// The answer to HEAD.
    pub(super) fn head(&self) -> Expect {
        let (ttl, until) = match &self.life {
            Life::Endless => (None, None),
            Life::Ttl { seconds, .. } => (Some(*seconds), None),
            Life::Until { text, .. } => (None, Some(text)),
        };
        let expect = Expect::empty(200)
            .with("content-type", &self.content_type)
            .with("stream-next-offset", offset(self.tail()))
            .with("etag", identity::ANY_TAG)
            .flag("stream-closed", self.closed)
            .flag("stream-imported", self.imported)
            .with_some("stream-retention", self.retention.rule.text())
            .with_some("stream-retention-waits-for", self.retention.waits_for.as_ref())
            .with_some("stream-ttl", ttl)
            .with_some("stream-expires-at", until)
            .with_some("stream-record-next", self.is_json().then(|| self.next()));
        self.facts(expect)
    }

    /// What HEAD and reads say of the stream.
    pub(super) fn facts(&self, expect: Expect) -> Expect {
        let retained = self.is_trimmed().then(|| offset(self.retained));
        let expect = self
            .name_snapshot(expect)
            .with_some("stream-retained-offset", retained)
            .with_some("stream-record-first", self.is_json().then(|| self.first()));
        let extension = "json-record-coordinates-v1";
        expect.with_some("stream-extensions", self.is_json().then_some(extension))
    }

    /// Its entry in the listing of its bucket.
    pub(super) fn entry(&self, id: &str) -> Value {
        let mut entry = json!({
            "stream_id": id,
            "incarnation": self.incarnation,
            "status": if self.closed { "Closed" } else { "Open" },
            "content_type": self.content_type,
            "tail_offset": self.tail(),
            "next_record": self.is_json().then_some(self.messages.len()),
            "created_at_ms": self.created_at,
            "last_write_at_ms": self.written_at,
            "snapshot_offset": self.snapshot.as_ref().map(|snapshot| snapshot.offset),
            "retained_offset": self.retained,
            "fork_offset": (self.inherited > 0).then_some(self.inherited),
        });
        if let Some(rule) = self.retention.rule.text() {
            entry["retention_rule"] = rule.into();
            entry["retention_waits_for"] = json!(self.retention.waits_for);
        }
        entry
    }

    /// Its entry in the response to `ask`, which may ask for the attributes too.
    pub(super) fn entry_for(&self, ask: &Ask, id: &str) -> Value {
        let mut entry = self.entry(id);
        if ask.param("attrs") == Some("true") {
            entry["attrs"] = self.attributes.clone();
        }
        entry
    }
}
