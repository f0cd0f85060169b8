//! The metadata of a stream as clients get them: headers of HEAD and reads, and an entry of a
//! listing.

use headwater_contract::{StreamEntry, StreamStatus};
use headwater_core::ids::SubscriptionName;
use headwater_core::json::RawJson;
use headwater_core::state::{ClockStep, Life, wall_at};
use headwater_core::stream::read::StreamMetadata;
use headwater_core::values::WaitsFor;
use headwater_core::wire::headers as h;
use headwater_core::wire::path::encode_segment;
use http::{HeaderMap, HeaderValue};

use crate::auth::Principal;
use crate::http::access::subscription::may_name;
use crate::http::{Failure, respond};
use crate::node::{EngineHandle, OwnerHandle};

/// The headers of [`head_headers`].
pub(crate) const HEAD: &str = "stream-closed stream-expires-at stream-extensions \
    stream-next-offset stream-record-first stream-record-next stream-retained-offset \
    stream-retention stream-retention-waits-for stream-snapshot-digest stream-snapshot-offset \
    stream-ttl etag stream-imported stream-copy-of";

/// Sets the headers of `HEAD {stream}`.
pub(crate) fn head_headers(
    engine: &EngineHandle,
    principal: Option<&Principal>,
    headers: &mut HeaderMap,
    metadata: &StreamMetadata,
) -> Result<(), Failure> {
    respond::content_type(headers, metadata.content.as_str());
    respond::next_offset(headers, metadata.tail);
    if metadata.closed {
        headers.insert(h::STREAM_CLOSED, respond::TRUE);
    }
    match &metadata.life {
        Life::Endless => {}
        Life::Ttl { window, .. } => respond::insert(headers, h::STREAM_TTL, window),
        Life::Until { at, .. } => respond::insert(headers, h::STREAM_EXPIRES_AT, at.as_str()),
    }
    if let Some((rule, waits_for)) = metadata.rule.as_deref() {
        respond::insert(headers, h::STREAM_RETENTION, rule);
        if let Some(waits_for) = waits_for {
            let text = wait_text(waits_for, |name| engine.may_name(principal, name))?;
            respond::insert(headers, h::STREAM_RETENTION_WAITS_FOR, text);
        }
    }
    if let Some(properties) = &metadata.properties {
        for (name, value) in properties.headers() {
            respond::insert_text(headers, name, value);
        }
    }
    stream_headers(headers, metadata);
    if metadata.is_json() {
        respond::insert_number(headers, h::STREAM_RECORD_NEXT, metadata.next.0);
    }
    Ok(())
}

/// Sets the headers that reads and HEAD have: the snapshot, the retention boundary and the records.
pub(crate) fn stream_headers(headers: &mut HeaderMap, metadata: &StreamMetadata) {
    if let Some(snapshot) = &metadata.snapshot {
        respond::snapshot(headers, snapshot);
    }
    if metadata.is_trimmed {
        respond::insert_bytes(headers, h::STREAM_RETAINED_OFFSET, &metadata.retained.digits());
    }
    if metadata.is_json() {
        headers
            .insert(h::STREAM_EXTENSIONS, const { HeaderValue::from_static(h::EXTENSION_RECORDS) });
        respond::insert_number(headers, h::STREAM_RECORD_FIRST, metadata.first.0);
    }
}

/// An entry of a listing, without the attributes.
pub(crate) fn entry(
    owner: &OwnerHandle,
    principal: Option<&Principal>,
    metadata: &StreamMetadata,
    steps: &[ClockStep],
) -> StreamEntry {
    let (name, is_base) = (metadata.name.local(), metadata.name.bucket().is_base());
    let rule = metadata.rule.as_deref();
    let may_name = |name: &_| Ok(may_name(&owner.engine, principal, name));
    StreamEntry {
        stream_id: (!is_base).then(|| name.to_owned()),
        path: is_base.then(|| name.to_owned()),
        incarnation: owner.handle.incarnation(metadata.incarnation()).to_string(),
        status: if metadata.closed { StreamStatus::Closed } else { StreamStatus::Open },
        content_type: metadata.content.as_str().to_owned(),
        tail_offset: metadata.tail.0,
        next_record: metadata.is_json().then_some(metadata.next.0),
        created_at_ms: wall_at(steps, metadata.created_at).0,
        fork_offset: metadata.lineage.as_ref().map(|inherited| inherited.end.0),
        last_write_at_ms: wall_at(steps, metadata.written_at).0,
        snapshot_offset: metadata.snapshot.as_ref().map(|snapshot| snapshot.offset.0),
        retained_offset: metadata.retained.0,
        retention_rule: rule.map(|(rule, _)| rule.to_string()),
        retention_waits_for: rule
            .map(|(_, waits_for)| wait_text(waits_for.as_ref()?, may_name).ok()),
        attrs: None,
    }
}

/// The member `attrs` of an entry. The attributes were checked when they were set.
pub(crate) fn attributes(metadata: &StreamMetadata) -> RawJson<String> {
    let stored = metadata.attributes.as_deref().unwrap_or(b"{}");
    RawJson(String::from_utf8_lossy(stored).into_owned())
}

fn wait_text(
    waits_for: &WaitsFor,
    may_name: impl Fn(&SubscriptionName) -> Result<bool, Failure>,
) -> Result<String, Failure> {
    Ok(match waits_for {
        WaitsFor::Snapshot => "snapshot".into(),
        WaitsFor::SnapshotGrace => "snapshot-grace".into(),
        WaitsFor::Subscription(name) if !may_name(name)? => "subscription".into(),
        WaitsFor::Subscription(name) => format!("subscription={}", encode_segment(name.id())),
    })
}
