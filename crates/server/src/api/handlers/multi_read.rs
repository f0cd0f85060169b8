//! `POST /-/read/{bucket}` (`protocol.md` §28.2): reads many streams in one request, at once, by
//! long-poll or as server-sent events.

mod page;
mod place;
mod reader;
mod source;
mod sources;
mod stalled;
mod watch;

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::OptionFuture;
use futures_util::{StreamExt as _, stream};
use headwater_core::ids::BucketId;
use headwater_core::wire::headers::Fields;
use headwater_core::wire::multi::{StreamRead, live, parse_read};
use headwater_core::wire::query::Live;
use headwater_core::wire::sse::RETRY;
use http::StatusCode;
use tokio::time::Instant;

use self::page::{Entries, Framing, MultiPage};
use self::reader::Reader;
use self::source::Source;
use self::watch::{WaitResult, Watches};
use super::long_poll;
use super::sse::{self, Piece};
use crate::api::{App, Call};
use crate::common::limits::MemoryPermit;
use crate::common::metrics::{LiveKind, OpenGuard};
use crate::http::bodies::SizeLimit;
use crate::http::request::head::check_encoding;
use crate::http::request::substitute::Substitute;
use crate::http::response::encode::encode;
use crate::http::response::encoders::Candidate;
use crate::http::response::signals::ConnectionSignals;
use crate::http::{Body, Encoders, Failure, HandlerResult, Head, Reply, respond};
use crate::node::EngineHandle;

/// The size limit of a body. It has room for the most streams with the longest names.
const BODY: SizeLimit = SizeLimit::fixed(2 << 20);

/// The size of a page of events, in bytes. A client that does not read keeps it in memory.
const WRITE_BYTES_MAX: u64 = 256 * 1024;

/// The event without streams.
const KEEP_ALIVE: &[u8] = b"event: streams\ndata:{\"streams\":[]}\n\n";

pub(crate) async fn read(engine: &EngineHandle, call: Call<'_>, bucket: BucketId) -> HandlerResult {
    let Call { app, head, body } = call;
    let live = live(head.uri.query())?;
    let with_times = head.query().wants_times.clone()?;
    engine.require_storage(|| with_times)?;
    check_encoding(Fields::of(&head.headers))?;
    let kind = if live == Some(Live::Sse) { LiveKind::Sse } else { LiveKind::LongPoll };
    // A live read has no permit of a request, so it takes its own before the body.
    let permit = live.map(|_| app.access.live_permit(head)).transpose()?;
    let check_bucket = engine.same_bucket(&bucket);
    let reads = parse_read(&bucket, &app.bodies.take(body, BODY).await?.bytes, engine.salt())?;
    engine.bucket_must_exist(&bucket).await?;
    let reads = app.permissions(engine, head).reads(reads, check_bucket).await?;
    let mut reader = Reader { with_times, ..Reader::new(engine, app, &bucket, reads) };
    if reader.permitted() == 0 {
        Box::pin(engine.count_as_denied(&app.access, head, &bucket)).await?;
    }
    let Some((live, permit)) = live.zip(permit) else {
        let page =
            page::read(&mut reader, Entries::Plain, Framing::Object, app.config.read_page_bytes)
                .await?;
        reader.count_streams(head, page.with_messages).await;
        return Ok(reply(&app.encoders, head, page));
    };
    // The share of a bucket might never cover its watches, and the owner needs none.
    engine.require_storage(|| reader.permitted() > app.config.limits.watches_max / 2)?;
    let bucket_reader = engine.bucket_reader(bucket.as_str()).await?;
    let held = (permit, bucket_reader, OpenGuard::reader(app.telemetry.worker(), kind, None));
    let watches = Watches::new(&reader, head, held)?;
    let follower = Follower { reader, watches, must_reconnect: false };
    match live {
        Live::LongPoll => follower.long_poll(head).await,
        Live::Sse => follower.events(head).await,
    }
}

/// Reads those of the streams whose messages are at hand, for the response to another request.
/// Returns the JSON array of their entries, and the memory that was reserved for it.
pub(super) async fn read_at_hand(
    engine: &EngineHandle,
    app: &Arc<App>,
    head: &Head,
    bucket: &BucketId,
    reads: Vec<StreamRead>,
    page_bytes: u64,
) -> Result<(Bytes, MemoryPermit), Failure> {
    let reads = app.permissions(engine, head).reads(reads, engine.same_bucket(bucket)).await?;
    let mut reader = Reader::new(engine, app, bucket, reads);
    let page = page::read(&mut reader, Entries::AtHand, Framing::Array, page_bytes).await?;
    reader.count_streams(head, page.with_messages).await;
    Ok((page.text, page.memory))
}

fn reply(encoders: &Encoders, head: &Head, page: MultiPage) -> Reply {
    let candidate = Candidate { bytes: page.text.len() as u64, compressible: true };
    let mut reply = respond::json_body(StatusCode::OK, Body::Full(page.memory.fit(page.text)));
    if let Some(compressor) = encoders.compressor(encoders.coding(head, &candidate)) {
        encode(&mut reply, compressor);
    }
    encoders.vary_by(reply.headers_mut(), true);
    reply
}

/// A client that waits for messages of many streams.
struct Follower {
    reader: Reader,
    watches: Watches,
    /// A stream has failed for a while. The response ends, so that the client asks for it again.
    must_reconnect: bool,
}

impl Follower {
    async fn long_poll(mut self, head: &Head) -> HandlerResult {
        let wait = long_poll::Wait::begin(&self.reader.app.config, head);
        let page_bytes = self.reader.app.config.read_page_bytes;
        let mut page =
            page::read(&mut self.reader, Entries::All, Framing::Object, page_bytes).await?;
        while !page.has_news && Instant::now() < wait.deadline {
            // A page without news is made again later, so that a waiting client takes no memory.
            // A start such as `now` cannot be read again, so the client may need its positions.
            Substitute::offer(head, || {
                let positions = Body::Full(Bytes::copy_from_slice(&page.text));
                wait.confirm(respond::json_body(StatusCode::OK, positions))
            });
            drop(page);
            let result;
            (page, result) = self.next_page(head, wait.deadline).await?;
            if result == WaitResult::Stop {
                break;
            }
        }
        self.reader.count_streams(head, page.with_messages).await;
        Ok(wait.confirm(reply(&self.reader.app.encoders, head, page)))
    }

    /// The page of a long-poll after one wait.
    async fn next_page(
        &mut self,
        head: &Head,
        deadline: Instant,
    ) -> Result<(MultiPage, WaitResult), Failure> {
        self.watches.update(&mut self.reader).await;
        self.reader.engine.forbid_retry();
        let signals = head.extensions.get::<Arc<ConnectionSignals>>();
        let closed = OptionFuture::from(signals.map(|signals| signals.closed()));
        let result = tokio::select! {
            result = self.watches.wait(&mut self.reader, deadline) => result?,
            Some(()) = closed => WaitResult::Stop,
        };
        let page_bytes = self.reader.app.config.read_page_bytes;
        let page = page::read(&mut self.reader, Entries::All, Framing::Object, page_bytes).await?;
        self.watches.check_access(&self.reader)?;
        Ok((page, result))
    }

    async fn events(mut self, head: &Head) -> HandlerResult {
        let until = sse::deadline(&self.reader.app.config);
        let page = self.page(Entries::All).await?;
        self.reader.count_streams(head, page.with_messages).await;
        // Denied streams have no permit, so they must not take memory while the client waits.
        self.reader.sources.remove_ended();
        let first = self.event(page).await;
        let backlog = Candidate {
            bytes: first.as_ref().map_or(0, |it| it.text.len() as u64),
            compressible: true,
        };
        let gzip = sse::Gzip::for_backlog(&self.reader.app.encoders, head, &backlog);
        let later = stream::unfold(self, move |mut follower| async move {
            match follower.next_event(until).await {
                Ok(event) => Some((event?, follower)),
                // The client gets the reason when it reconnects.
                Err(failure) => {
                    failure.broke_off(follower.reader.app.telemetry.worker());
                    None
                }
            }
        });
        let begin = [Piece { text: Bytes::from_static(RETRY), is_up_to_date: false }]
            .into_iter()
            .chain(first);
        Ok(sse::reply_with(gzip, stream::iter(begin).chain(later)))
    }

    /// The next event, which has no streams if it is a keep-alive. `None` ends the response.
    async fn next_event(&mut self, until: Instant) -> Result<Option<Piece>, Failure> {
        let keep_alive = Instant::now() + self.reader.app.config.sse_keep_alive;
        let has_ended =
            |it: &Self| it.must_reconnect || it.reader.sources.iter().all(Source::has_ended);
        while Instant::now() < until && !has_ended(self) {
            let deadline = keep_alive.min(until);
            if self.watches.wait(&mut self.reader, deadline).await? == WaitResult::Stop {
                break;
            }
            let page = self.page(Entries::Changed).await?;
            let event = self.event(page).await;
            self.watches.check_access(&self.reader)?;
            self.reader.engine.confirm_lease().await?;
            if event.is_some() {
                return Ok(event);
            }
            if Instant::now() >= keep_alive {
                return Ok(Some(Piece {
                    text: Bytes::from_static(KEEP_ALIVE),
                    is_up_to_date: true,
                }));
            }
        }
        Ok(None)
    }

    /// Reads the page of an event.
    async fn page(&mut self, entries: Entries) -> Result<MultiPage, Failure> {
        let page_bytes = self.reader.app.config.read_page_bytes.min(WRITE_BYTES_MAX);
        page::read(&mut self.reader, entries, Framing::Events, page_bytes).await
    }

    /// Watches the streams that may have more than `page`. `None` if it has no entries.
    async fn event(&mut self, page: MultiPage) -> Option<Piece> {
        self.watches.update(&mut self.reader).await;
        self.must_reconnect = page.has_temporary_failure;
        let MultiPage { text, memory, is_up_to_date, .. } = page;
        page.has_entries.then(|| Piece { text: memory.fit(text), is_up_to_date })
    }
}
