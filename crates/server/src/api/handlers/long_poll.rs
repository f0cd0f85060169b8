//! `GET {stream}?live=long-poll` (`protocol.md` §10): returns data as soon as there is some, or 204
//! after the timeout.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use headwater_core::ids::Boundary;
use headwater_core::stream::read::{Beyond, Start, StreamMetadata};
use headwater_core::wire::cursor;
use headwater_core::wire::headers::{self as h, Fields};
use headwater_core::wire::query::{OffsetToken, ReadQuery, ReadStart};
use headwater_os::random;
use http::{StatusCode, header};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::api::App;
use crate::api::stream::metadata::stream_headers;
use crate::api::stream::page::{ReadKind, page_reply};
use crate::auth::CredentialWatch;
use crate::common::metrics::{LiveKind, OpenGuard};
use crate::config::Config;
use crate::http::access::admission::principal;
use crate::http::response::signals::ConnectionSignals;
use crate::http::{Body, Encoders, Failure, HandlerResult, Head, Reply, respond};
use crate::node::EngineHandle;
use crate::node::engine_handle::watch::reached;

pub(crate) async fn read(
    engine: &EngineHandle,
    app: &App,
    head: &Head,
    mut metadata: StreamMetadata,
    start: Start,
    query: ReadQuery,
) -> HandlerResult {
    let wait = Wait::begin(&app.config, head);
    let draining = app.shutdown.live_reads_end();
    // `now` is the tail at the time of the request, not a later one.
    let mut position = match &start {
        Start::Beyond(beyond) => Position::Beyond(beyond),
        start => Position::At(engine.place(&metadata, start).await?),
    };
    let _permit = app.access.live_permit(head)?;
    engine.check_stream_readers(metadata.id)?;
    let _bucket_reader = engine.bucket_reader(metadata.name.bucket_str()).await?;
    // After all refusals, as these do not extend a sliding TTL.
    engine.renew(&metadata).await?;
    let watch = engine.watch(metadata.id).await?;
    let _counted = OpenGuard::reader(
        app.telemetry.worker(),
        LiveKind::LongPoll,
        app.telemetry.bucket_metrics(&metadata.name),
    );
    let mut poll = LongPoll::begin(engine, app, head, &query, draining);
    loop {
        let changed = pin!(watch.changed());
        metadata = match watch.lookup(engine).await? {
            Ok(newest) if newest.revision == metadata.revision => newest,
            // A response has one revision. The next request finds out about the redaction.
            Ok(_redacted) if position.is_up_to_date(&metadata) => break,
            Ok(_redacted) => metadata,
            // As at a failover, the client gets its position. Its next request waits.
            Err(refusal)
                if refusal.is_of_placement()
                    && poll.needs_position
                    && position.is_up_to_date(&metadata) =>
            {
                break;
            }
            Err(refusal) => return Err(refusal.into()),
        };
        if let Some(start) = position.reached_by(&metadata) {
            position = Position::At(engine.place(&metadata, &start).await?);
        }
        if let Some(from) = position.first_unread(&metadata, &query)? {
            return Ok(wait.confirm(poll.messages(&metadata, from).await?));
        }
        let event = poll.next_event(&metadata, changed, wait.deadline).await;
        if !poll.is_cut_off() {
            engine.confirm_lease().await?;
        }
        match event {
            Event::Change => {}
            // Data that has arrived at the same time as the timeout is delivered.
            Event::Timeout if watch.lookup(engine).await??.tail > metadata.tail => {}
            Event::Timeout | Event::End => break,
        }
    }
    Ok(wait.confirm(nothing(engine, &app.encoders, &metadata, &query)))
}

/// Where the client waits.
enum Position<'a> {
    At(Boundary),
    /// The stream has not grown this far.
    Beyond(&'a Beyond),
}

impl Position<'_> {
    fn is_up_to_date(&self, metadata: &StreamMetadata) -> bool {
        match self {
            Self::At(from) => from.offset == metadata.tail,
            Self::Beyond(_) => true,
        }
    }

    /// Where the read starts, if the stream has now grown to a position that was beyond it.
    fn reached_by(&self, metadata: &StreamMetadata) -> Option<Start> {
        match self {
            Self::At(_) => None,
            Self::Beyond(beyond) => reached(metadata, beyond),
        }
    }

    /// Where the messages for the client begin, if there are any. Fails if it has missed some.
    fn first_unread(
        &mut self,
        metadata: &StreamMetadata,
        query: &ReadQuery,
    ) -> Result<Option<Boundary>, Failure> {
        // This client has no position yet, so a trim makes it miss nothing that it asked for.
        let begins_at_oldest = match (&query.start, &*self) {
            (Some(ReadStart::Offset(OffsetToken::Oldest)), _) => true,
            (Some(ReadStart::TailBytes(1..)), Self::At(from)) => from.offset < metadata.retained,
            _ => false,
        };
        if begins_at_oldest {
            *self = Self::At(metadata.boundary_of_retention());
        }
        let Self::At(from) = *self else { return Ok(None) };
        if from.offset < metadata.retained {
            return Err(metadata.trimmed().into());
        }
        // A client that waits at the beginning may have missed a snapshot that was published there.
        metadata.start(query.start.as_ref())?;
        Ok((from.offset < metadata.tail).then_some(from))
    }
}

/// What ends one wait.
enum Event {
    /// The stream or the state of the server may have changed.
    Change,
    Timeout,
    /// The stream, the credential, the connection, the uplink or the server has come to its end.
    End,
}

/// A request that was admitted as a live reader.
struct LongPoll<'a> {
    engine: &'a EngineHandle,
    app: &'a App,
    head: &'a Head,
    query: &'a ReadQuery,
    /// The start is relative, such as `now`, so a second attempt could miss messages. If this node
    /// can no longer serve the stream, the client gets its position instead of an error.
    needs_position: bool,
    draining: watch::Receiver<bool>,
    credential: Option<Box<CredentialWatch>>,
}

impl<'a> LongPoll<'a> {
    fn begin(
        engine: &'a EngineHandle,
        app: &'a App,
        head: &'a Head,
        query: &'a ReadQuery,
        draining: watch::Receiver<bool>,
    ) -> Self {
        let credential = app.access.credential_watch(head);
        let needs_position = query.start.as_ref().is_some_and(ReadStart::is_relative);
        if needs_position {
            engine.forbid_retry();
        }
        Self { engine, app, head, query, needs_position, draining, credential }
    }

    /// Whether a standby has lost its uplink, and has to answer without the owner.
    fn is_cut_off(&self) -> bool {
        self.needs_position && self.engine.is_disconnected()
    }

    async fn next_event(
        &mut self,
        metadata: &StreamMetadata,
        changed: Pin<&mut impl Future<Output = ()>>,
        deadline: Instant,
    ) -> Event {
        if self.is_cut_off() || metadata.closed || *self.draining.borrow_and_update() {
            return Event::End;
        }
        let connection = self.head.extensions.get::<Arc<ConnectionSignals>>();
        tokio::select! {
            () = changed => Event::Change,
            () = tokio::time::sleep_until(deadline) => Event::Timeout,
            _ = self.draining.changed() => Event::Change,
            () = CredentialWatch::over_if_any(&mut self.credential) => Event::End,
            Some(()) = OptionFuture::from(connection.map(|signals| signals.closed())) => Event::End,
        }
    }

    /// The response with the page that begins at `from`.
    async fn messages(&self, metadata: &StreamMetadata, from: Boundary) -> HandlerResult {
        let Self { engine, app, head, query, .. } = *self;
        // A standby may get a revocation together with later messages.
        if self.credential.as_ref().is_some_and(|credential| credential.is_over()) {
            return Err(app.access.deny_ended(principal(head)));
        }
        let page_bytes = query.page_bytes(app.config.read_page_bytes);
        let page = engine.page(metadata, from, page_bytes, query.max_records).await?;
        let mut reply =
            Box::pin(page_reply(engine, app, head, metadata, page, ReadKind::by(query))).await?;
        add_cursor(&mut reply, engine, query);
        Ok(reply)
    }
}

/// How long a long-poll waits.
#[derive(Clone, Copy)]
pub(crate) struct Wait {
    pub(crate) deadline: Instant,
    /// The timeout in `Prefer`, if it applies.
    preferred: Option<Duration>,
}

impl Wait {
    /// The shortest of three times applies: the server's, `timeout_ms`, and that in `Prefer`.
    pub(crate) fn begin(config: &Config, head: &Head) -> Self {
        let requested = head.query().timeout_ms.map_or(Duration::MAX, Duration::from_millis);
        let longest = config.long_poll_timeout.min(requested);
        let preferred = Fields::of(&head.headers).wait().map(Duration::from_secs);
        let preferred = preferred.filter(|wait| *wait <= longest);
        Self { deadline: Instant::now() + preferred.unwrap_or(longest), preferred }
    }

    /// Confirms in the headers that the timeout of the client was applied.
    pub(crate) fn confirm(self, mut reply: Reply) -> Reply {
        if let Some(wait) = self.preferred {
            let applied = format!("wait={}", wait.as_secs());
            respond::insert(reply.headers_mut(), h::PREFERENCE_APPLIED, applied);
        }
        reply
    }
}

/// The response without data. It names the tail, also to a client that has waited beyond it.
fn nothing(
    engine: &EngineHandle,
    encoders: &Encoders,
    metadata: &StreamMetadata,
    query: &ReadQuery,
) -> Reply {
    let mut reply = respond::to_read(StatusCode::NO_CONTENT, Body::empty());
    let headers = reply.headers_mut();
    respond::next_offset(headers, metadata.tail);
    headers.insert(h::STREAM_UP_TO_DATE, respond::TRUE);
    headers.insert(header::CACHE_CONTROL, respond::NO_STORE);
    stream_headers(headers, metadata);
    encoders.vary(headers, metadata);
    if metadata.is_json() {
        respond::insert_number(headers, h::STREAM_RECORD_START, metadata.next.0);
        respond::insert_number(headers, h::STREAM_RECORD_NEXT, metadata.next.0);
    }
    if metadata.closed {
        headers.insert(h::STREAM_CLOSED, respond::TRUE);
    } else {
        add_cursor(&mut reply, engine, query);
    }
    reply
}

fn add_cursor(reply: &mut Reply, engine: &EngineHandle, query: &ReadQuery) {
    let now = engine.wall_time().0;
    let cursor = cursor::next(query.cursor.as_deref(), now, random::jitter());
    respond::insert_number(reply.headers_mut(), h::STREAM_CURSOR, cursor);
}
