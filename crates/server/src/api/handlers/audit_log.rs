//! `GET /-/audit-log`: a page of the records of both streams of the audit log, in their order.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use headwater_core::audit_log::{AuditLogQuery, AuditStream, Cursor, RecordKeys};
use headwater_core::ids::Record;
use headwater_core::refusal::Refusal;
use headwater_core::stream::read::{Start, StreamMetadata};
use headwater_storage::Error;
use http::StatusCode;

use crate::http::{Body, Failure, HandlerResult, Head, Reply, respond};
use crate::node::OwnerHandle;
use crate::node::engine_handle::lookup::{ATTEMPTS_MAX, Collected};

/// The most records that one request looks at. With a filter, a page can so be empty and have more.
const SCANNED_RECORDS_MAX: usize = 16_384;

/// A page ends after the record that reaches this size.
const PAGE_BYTES: usize = 1 << 20;

/// The most records that are read from storage at a time.
const BATCH_RECORDS: u64 = 256;

pub(crate) async fn get(owner: &OwnerHandle, head: &Head) -> HandlerResult {
    let query = AuditLogQuery::parse(head.uri.query())?;
    if query.after.is_some_and(|cursor| !cursor.is_valid_for(owner.handle.salt())) {
        owner.engine.log.wait_for_lease().await?;
        return Err(outdated_cursor());
    }
    for _ in 0..ATTEMPTS_MAX {
        let mut sources = [Source::default(), Source::default()];
        for (source, stream) in sources.iter_mut().zip(AuditStream::ALL) {
            source.metadata = owner.engine.lookup(&stream.name()).wait().await?.ok();
        }
        // A read can fail because the retention rule has discarded its records meanwhile.
        let mut page = page(owner, &query, &mut sources).await.map(Some);
        for metadata in sources.iter().filter_map(|source| source.metadata.as_ref()) {
            page = owner.unless_outdated(metadata, page).await;
        }
        if let Some(reply) = page? {
            return Ok(reply);
        }
    }
    Err(Failure::unsettled())
}

fn outdated_cursor() -> Failure {
    let detail = "The cursor is from before a restore, or from another server. Read without it: \
                  the records from the action restore on are new.";
    Failure::problem(StatusCode::CONFLICT, "CURSOR_OUTDATED", "The cursor is outdated", detail)
}

async fn page(
    owner: &OwnerHandle,
    query: &AuditLogQuery,
    sources: &mut [Source; 2],
) -> HandlerResult {
    for (at, source) in sources.iter_mut().enumerate() {
        source.seek(owner, query, query.after.map(|cursor| cursor.records[at])).await?;
    }
    let (mut records, mut bytes) = (Vec::new(), 0);
    for _ in 0..SCANNED_RECORDS_MAX {
        for source in sources.iter_mut().filter(|source| source.batch.is_empty()) {
            source.read_batch(owner, query.is_newest_first).await?;
        }
        let Some((keys, json)) = take_next(sources, query.is_newest_first) else { break };
        if query.selects(&keys) {
            bytes += json.len();
            records.push(json);
        }
        if records.len() == query.limit || bytes >= PAGE_BYTES {
            break;
        }
    }
    Ok(reply(&records, sources, query.is_newest_first, owner.handle.salt()))
}

/// Removes the record that comes first in the order of the page.
fn take_next(sources: &mut [Source; 2], is_newest_first: bool) -> Option<(RecordKeys, Bytes)> {
    let rank = |seq: u64| if is_newest_first { u64::MAX - seq } else { seq };
    let ranked = sources.iter_mut().filter_map(|it| Some((rank(it.batch.front()?.0.seq), it)));
    ranked.min_by_key(|(rank, _)| *rank)?.1.batch.pop_front()
}

fn reply(records: &[Bytes], sources: &[Source; 2], is_newest_first: bool, salt: u64) -> Reply {
    let cursor = Cursor::new(sources.each_ref().map(|it| it.position(is_newest_first)), salt);
    let has_more = sources.iter().any(|it| !it.batch.is_empty() || !it.unread.is_empty());
    let count = records.len();
    let end =
        format!(r#"],"record_count":{count},"next_cursor":"{cursor}","has_more":{has_more}}}"#);
    let body = [br#"{"records":["#, &records.join(&b',')[..], end.as_bytes()].concat();
    respond::json_body(StatusCode::OK, Body::Full(body.into()))
}

/// One stream of the audit log while a page is read.
#[derive(Default)]
struct Source {
    /// `None` before its first record.
    metadata: Option<StreamMetadata>,
    /// The ordinals of the records that are still to be read from storage.
    unread: Range<u64>,
    /// Records that were read, in the order of the page.
    batch: VecDeque<(RecordKeys, Bytes)>,
}

impl Source {
    /// Selects the retained records after `cursor`, from the time of the query on.
    async fn seek(
        &mut self,
        owner: &OwnerHandle,
        query: &AuditLogQuery,
        cursor: Option<u64>,
    ) -> Result<(), Failure> {
        let Some(metadata) = &self.metadata else { return Ok(()) };
        let (mut first, end) = (metadata.first.0, metadata.next.0);
        if let Some(since) = query.since {
            match owner.handle.start_since(metadata, since).await {
                Ok(Start::Record(record)) => first = record.0.clamp(first, end),
                Ok(_) | Err(Failure::Refused(Refusal::Trimmed { .. })) => {}
                Err(failure) => return Err(failure),
            }
        }
        self.unread = match cursor.map(|cursor| cursor.clamp(first, end)) {
            None => first..end,
            Some(cursor) if query.is_newest_first => first..cursor,
            Some(cursor) => cursor..end,
        };
        Ok(())
    }

    async fn read_batch(
        &mut self,
        owner: &OwnerHandle,
        is_newest_first: bool,
    ) -> Result<(), Failure> {
        let Some(metadata) = self.metadata.as_ref().filter(|_| !self.unread.is_empty()) else {
            return Ok(());
        };
        let Range { start, end } = self.unread;
        let count = BATCH_RECORDS.min(end - start);
        let first = if is_newest_first { end - count } else { start };
        self.unread = if is_newest_first { start..first } else { first + count..end };
        let from = owner.handle.offset_of(metadata, Record(first)).await?;
        let to = owner.handle.offset_of(metadata, Record(first + count)).await?;
        let Collected { bytes, ends } = owner.handle.collect(metadata, from, to).await?;
        let mut at = 0;
        for end in ends.into_iter().map(|end| end as usize) {
            // Without the comma of a stored JSON message.
            let json = bytes.slice(std::mem::replace(&mut at, end)..end - 1);
            let keys = serde_json::from_slice(&json).map_err(|_malformed| {
                Error::corrupt(metadata.name.key(), from.0, "a record is no JSON object")
            })?;
            self.batch.push_back((keys, json));
        }
        if is_newest_first {
            self.batch.make_contiguous().reverse();
        }
        Ok(())
    }

    /// Its part of the cursor of the next page.
    fn position(&self, is_newest_first: bool) -> u64 {
        let unused = self.batch.len() as u64;
        if is_newest_first { self.unread.end + unused } else { self.unread.start - unused }
    }
}
