//! The extent and the body of a page. An owner streams it from storage; a standby gets all its
//! messages first.

use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{Either, ready};
use futures_util::{FutureExt as _, StreamExt as _, stream};
use headwater_core::ids::{Boundary, Offset};
use headwater_core::stream::read::StreamMetadata;
use headwater_storage::{Chunk, Ends, Reader};
use smallvec::SmallVec;

use super::lookup::Collected;
use super::{EngineHandle, Via};
use crate::common::limits::{SMALL_BYTES, Tenant};
use crate::common::metrics::WorkerMetrics;
use crate::http::response::blocking::next;
use crate::http::response::format::{Form, Page};
use crate::http::response::page_copy::PageCopy;
use crate::http::response::sendfile::SendfileBody;
use crate::http::{Body, Budgets, Failure};

/// A page of up to this many bytes is read before the response begins. Its length is then known,
/// and errors get a proper status.
pub(crate) const SMALL_PAGE_BYTES: u64 = 256 * 1024;

/// What the body of a page is made of, besides its messages.
pub(crate) struct BodyOptions {
    pub(crate) form: Form,
    pub(crate) with_times: bool,
    /// Whether it may be sent directly from files.
    pub(crate) allows_sendfile: bool,
}

impl EngineHandle {
    /// The page of at most `bytes_max` bytes from `from`. A single message may be longer.
    pub(crate) async fn page(
        &self,
        metadata: &StreamMetadata,
        from: Boundary,
        bytes_max: u64,
        max_records: Option<u64>,
    ) -> Result<Page, Failure> {
        if from.offset >= metadata.tail {
            return Ok(Page { from, to: from });
        }
        // The usual case of a live reader needs no lookup: all remaining messages fit.
        let left = metadata.next.0.saturating_sub(from.record.0);
        let all_records = max_records.is_none_or(|max| left <= max);
        if all_records && metadata.tail.since(from.offset) <= bytes_max {
            return Ok(Page { from, to: metadata.end() });
        }
        let messages_max = max_records.unwrap_or(u64::MAX);
        Ok(Page { from, to: self.page_end(metadata, from.offset, bytes_max, messages_max).await? })
    }

    /// The body of a page. Most are short and in memory, so only the others get a boxed future.
    pub(crate) fn page_body<'a>(
        &'a self,
        budgets: &'a Budgets,
        metadata: &'a StreamMetadata,
        page: Page,
        options: BodyOptions,
    ) -> impl Future<Output = Result<Body, Failure>> + Send + use<'a> {
        let BodyOptions { form, with_times, allows_sendfile } = options;
        let Via::Local(local) = &self.0 else {
            return Either::Right(collected_body(self, budgets, metadata, page, form).boxed());
        };
        let mut reader = local.engine.log.range(metadata, page.from.offset, page.to.offset);
        if !form.needs_messages() {
            reader = reader.bytes_only();
        } else if with_times {
            reader = reader.with_times();
        }
        let tenant = || self.tenant(metadata.name.bucket_str());
        if page.to.offset.since(page.from.offset) > SMALL_BYTES {
            let metrics = local.telemetry.worker();
            let body = body(budgets, tenant(), metrics, reader, page, form, allows_sendfile);
            return Either::Right(body.boxed());
        }
        let mut copy = PageCopy::new(form, page);
        match copy.add_ready(&mut reader) {
            Ok(()) if reader.is_at_end() => Either::Left(ready(Ok(copy.finish()))),
            Ok(()) => Either::Right(copy.complete(tenant(), reader).boxed()),
            Err(failure) => Either::Left(ready(Err(failure))),
        }
    }

    /// The length of a page's body in a format that only its messages tell. It reads them once, and
    /// keeps none.
    pub(crate) async fn body_len(
        &self,
        metadata: &StreamMetadata,
        page: Page,
        options: BodyOptions,
    ) -> Result<u64, Failure> {
        let BodyOptions { mut form, with_times, .. } = options;
        let tenant = self.tenant(metadata.name.bucket_str());
        let mut reader = self.storage()?.log.range(metadata, page.from.offset, page.to.offset);
        if with_times {
            reader = reader.with_times();
        }
        let mut len = form.begin().len() + form.finish().len();
        while let Some((chunk, rest)) = next(tenant, reader).await? {
            form.give(chunk);
            len += std::iter::from_fn(|| form.take()).map(|piece| piece.len()).sum::<usize>();
            reader = rest;
        }
        Ok(len as u64)
    }

    /// Reads a page and keeps nothing of it, so that a later read finds it in the cache.
    pub(crate) async fn prefetch(
        &self,
        budgets: &Budgets,
        metadata: &StreamMetadata,
        Page { from, to }: Page,
    ) -> Result<(), Failure> {
        let tenant = self.tenant(metadata.name.bucket_str());
        let Some(mut reader) = self.protect(metadata, from.offset, to.offset) else {
            let _memory = budgets.room_for_event(tenant, to.offset.since(from.offset)).await?;
            return self.collect(metadata, from.offset, to.offset).await.map(drop);
        };
        while let Some((_, rest)) = next(tenant, reader.0).await? {
            reader.0 = rest;
        }
        Ok(())
    }

    /// Keeps the files of this node that have these messages, until the result is dropped.
    pub(crate) fn protect(
        &self,
        metadata: &StreamMetadata,
        from: Offset,
        to: Offset,
    ) -> Option<Protected> {
        let Via::Local(local) = &self.0 else { return None };
        Some(Protected(local.engine.log.range(metadata, from, to)))
    }

    /// Opens the messages from `from` to the tail. `None` if some were discarded after the lookup.
    /// Otherwise later changes do not affect them. A standby serves only as many as a small page.
    pub(crate) fn open_updates(
        &self,
        metadata: &StreamMetadata,
        from: Offset,
    ) -> Result<Option<OpenUpdates>, Failure> {
        self.require_storage(|| metadata.tail.since(from) > SMALL_PAGE_BYTES)?;
        let Via::Local(local) = &self.0 else { return Ok(Some(OpenUpdates(None))) };
        let reader = local.engine.log.range(metadata, from, metadata.tail).for_copying();
        // Data discarded before the reader was created is not protected by it.
        let now = local.engine.lookup_by_id(metadata.id).peek();
        Ok(now.filter(|now| now.retained <= from).map(|_| OpenUpdates(Some(reader))))
    }

    /// The first chunk of `updates`, which begin at `from`, and the reader of the others.
    pub(crate) async fn first_updates(
        &self,
        metadata: &StreamMetadata,
        from: Boundary,
        updates: OpenUpdates,
    ) -> Result<(Option<Chunk>, Option<Reader>), Failure> {
        if let OpenUpdates(Some(reader)) = updates {
            return Ok(next(self.tenant(metadata.name.bucket_str()), reader).await?.unzip());
        }
        let Boundary { offset, record } = from;
        let collected = self.collect(metadata, offset, metadata.tail).await;
        // The owner finds out whether the messages are damaged, or were discarded meanwhile.
        self.require_storage(|| collected.is_err())?;
        let Collected { bytes, ends } = collected?;
        let ends = Ends::Many(ends);
        Ok((Some(Chunk { offset, record, bytes, ends, continues: 0, times: Vec::new() }), None))
    }
}

pub(crate) struct Protected(Reader);

/// The messages after a snapshot. A standby has no reader for them.
pub(crate) struct OpenUpdates(Option<Reader>);

/// The body of a page that counts as response memory. `allows_sendfile` permits sending it directly
/// from files.
async fn body(
    budgets: &Budgets,
    tenant: Tenant,
    worker_metrics: &Arc<WorkerMetrics>,
    mut reader: Reader,
    page: Page,
    mut form: Form,
    allows_sendfile: bool,
) -> Result<Body, Failure> {
    let len = page.to.offset.since(page.from.offset);
    if allows_sendfile
        && !form.needs_messages()
        && let Some(first) = reader.next_file_range()
    {
        let page = SendfileBody::new(
            form,
            first,
            reader,
            budgets.response_memory().clone(),
            tenant,
            Arc::clone(worker_metrics),
        );
        return Ok(Body::Sendfile(Box::new(page)));
    }
    let mut room = budgets.room(tenant, len).await?;
    // The first chunk is read before the headers are sent, so that damaged data gets its own
    // status.
    let Some((first, mut reader)) = room.covering(next(tenant, reader)).await? else {
        return Ok(Body::Full(form.empty()));
    };
    form.give(first);
    if len > SMALL_PAGE_BYTES {
        return Ok(Body::bounded(
            budgets.response_memory(),
            tenant,
            room,
            pieces(tenant, form, reader, Arc::clone(worker_metrics)),
        ));
    }
    let mut all: SmallVec<[Bytes; 1]> = std::iter::from_fn(|| form.take()).collect();
    while let Some((chunk, rest)) = next(tenant, reader).await? {
        form.give(chunk);
        all.extend(std::iter::from_fn(|| form.take()));
        reader = rest;
    }
    // A small slice would keep the whole buffer in memory that it was read or written with.
    if all.iter().any(|piece| piece.len() as u64 <= SMALL_BYTES) {
        all = SmallVec::from([Bytes::from(all.concat())]);
    }
    if let Some(last) = all.last_mut() {
        // The last piece holds the memory permit, as it leaves last.
        *last = room.hold(mem::take(last));
    }
    let content = [form.begin()].into_iter().chain(all).chain([form.finish()]);
    Ok(Body::several(content.collect()))
}

/// The body of a page on a standby, which gets all its messages first.
async fn collected_body(
    engine: &EngineHandle,
    budgets: &Budgets,
    metadata: &StreamMetadata,
    Page { from: Boundary { offset, record }, to: Boundary { offset: end, .. } }: Page,
    mut form: Form,
) -> Result<Body, Failure> {
    if offset == end {
        return Ok(Body::Full(form.empty()));
    }
    let tenant = engine.tenant(metadata.name.bucket_str());
    let room = budgets.room_for_event(tenant, end.since(offset)).await?;
    let Collected { bytes, ends } = engine.collect(metadata, offset, end).await?;
    let (ends, times) = (Ends::Many(ends), Vec::new());
    form.give(Chunk { offset, record, bytes, ends, continues: 0, times });
    let mut all = vec![form.begin()];
    all.extend(std::iter::from_fn(|| form.take()));
    all.push(form.finish());
    Ok(Body::Full(room.fit(all.concat().into())))
}

/// Streams a long page piece by piece. `form` has its first chunk.
fn pieces(
    tenant: Tenant,
    form: Form,
    reader: Reader,
    worker_metrics: Arc<WorkerMetrics>,
) -> impl futures_util::Stream<Item = std::io::Result<Bytes>> + Send {
    let begin = stream::iter([Ok(form.begin())]);
    let rest = stream::unfold(Some((form, reader, worker_metrics)), move |state| async move {
        let (mut form, mut reader, worker_metrics) = state?;
        loop {
            if let Some(piece) = form.take() {
                return Some((Ok(piece), Some((form, reader, worker_metrics))));
            }
            match next(tenant, reader).await {
                Ok(Some((chunk, rest))) => {
                    form.give(chunk);
                    reader = rest;
                }
                Ok(None) => return Some((Ok(form.finish()), None)),
                Err(failure) => return Some((Err(failure.broke_off(&worker_metrics)), None)),
            }
        }
    });
    begin.chain(rest)
}
