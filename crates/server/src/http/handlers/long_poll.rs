//! `GET {stream}?live=long-poll` (`protocol.md` §10): returns data as soon as there is some, or 204
//! after the timeout.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use headwater_core::stream::read::{Start, StreamMetadata};
use headwater_core::wire::cursor;
use headwater_core::wire::headers::{self as h, Fields};
use headwater_core::wire::query::{OffsetToken, ReadQuery, ReadStart};
use headwater_system::random;
use http::request::Parts;
use http::{StatusCode, header};
use tokio::time::Instant;

use crate::auth::CredentialWatch;
use crate::http::App;
use crate::http::response::respond::{self, Answer, Failure, Reply};
use crate::http::response::signals::ConnectionSignals;
use crate::http::stream::metadata::stream_headers;
use crate::http::stream::page::ReadKind;
use crate::http::stream::watch::Watch;
use crate::metrics::{LiveKind, OpenGuard};

pub(crate) async fn read(
    app: &Arc<App>,
    head: &Parts,
    metadata: StreamMetadata,
    start: Start,
    query: ReadQuery,
) -> Answer {
    let (deadline, wait) = deadline(app, head);
    let mut draining = app.draining.clone();
    let (mut metadata, mut start) = (metadata, start);
    // `now` is the tail at the time of the request, not a later one.
    let mut from = match &start {
        Start::Beyond(_) => None,
        _ => Some(app.place(&metadata, &start).await?),
    };
    let _permit = app.live_reader_permit(head, metadata.id)?;
    let _bucket_reader = app.bucket_reader(metadata.name.bucket_str()).await?;
    // After all refusals, as these do not extend a sliding TTL.
    app.renew(&metadata).await?;
    let watch = app.watch(metadata.id).await?;
    let _counted = OpenGuard::reader(
        &app.worker_metrics,
        LiveKind::LongPoll,
        app.bucket_metrics(&metadata.name),
    );
    let mut credential_watch = app.credential_watch(head);
    let signals = head.extensions.get::<Arc<ConnectionSignals>>();
    let mut closed = pin!(OptionFuture::from(signals.map(|signals| signals.closed())));
    let mut over = false;
    // If the uplink of a standby ends, such a client gets its position instead of another attempt.
    let relative = app.uplink.as_ref().filter(|_| ReadKind::by(&query) == ReadKind::Relative);
    if let Some(uplink) = relative {
        uplink.forbid_retry();
    }
    loop {
        let changed = watch.changed();
        metadata = watch.lookup(app).await??;
        if let Start::Beyond(beyond) = &start
            && let Some(reached) = App::reached(&metadata, beyond)
        {
            from = Some(app.place(&metadata, &reached).await?);
            start = reached;
        }
        // This client has no position yet, so a trim makes it miss nothing that it asked for.
        if query.start == Some(ReadStart::Offset(OffsetToken::Oldest)) {
            from = Some((metadata.retained, metadata.first));
        }
        if let Some(from) = from {
            if from.0 < metadata.retained {
                return Err(metadata.trimmed().into());
            }
            // A client that waits at the beginning may have missed a snapshot that was published
            // there.
            metadata.start(query.start.as_ref())?;
            if from.0 < metadata.tail {
                // A standby may get a revocation together with later messages.
                if credential_watch.as_ref().is_some_and(|credential| credential.is_over()) {
                    return Err(app.deny_ended_credential());
                }
                let page = app
                    .page(&metadata, from, app.config.read_page_bytes, query.max_records)
                    .await?;
                let reply = app.page_reply(head, &metadata, page, ReadKind::by(&query));
                let mut reply = Box::pin(reply).await?;
                add_cursor(&mut reply, app, &query);
                confirm_wait(&mut reply, wait);
                return Ok(reply);
            }
        }
        over |= relative.is_some() && app.lacks_lease();
        over |= metadata.closed || *draining.borrow_and_update();
        let timeout = if over {
            true
        } else {
            tokio::select! {
                () = changed => false,
                () = tokio::time::sleep_until(deadline) => true,
                _ = draining.changed() => false,
                () = CredentialWatch::over_if_any(&mut credential_watch) => {
                    over = true;
                    true
                }
                Some(()) = &mut closed => {
                    over = true;
                    true
                }
            }
        };
        if relative.is_none() {
            app.check_lease()?;
        }
        if timeout && (over || !grew(app, &watch, &metadata).await?) {
            let mut reply = nothing(app, &metadata, &query);
            confirm_wait(&mut reply, wait);
            return Ok(reply);
        }
    }
}

/// The end of a long-poll that begins now, and the timeout of the client if that applies.
pub(crate) fn deadline(app: &App, head: &Parts) -> (Instant, Option<Duration>) {
    let longest = app.config.long_poll_timeout;
    let wait = Fields::of(&head.headers).wait().map(Duration::from_secs);
    let wait = wait.filter(|wait| *wait <= longest);
    (Instant::now() + wait.unwrap_or(longest), wait)
}

/// Confirms in the headers that the timeout of the client was applied.
pub(crate) fn confirm_wait(reply: &mut Reply, wait: Option<Duration>) {
    if let Some(wait) = wait {
        let applied = format!("wait={}", wait.as_secs());
        respond::insert(reply.headers_mut(), h::PREFERENCE_APPLIED, applied);
    }
}

/// Whether data arrived at the same time as the timeout. It is then delivered.
async fn grew(app: &App, watch: &Watch, metadata: &StreamMetadata) -> Result<bool, Failure> {
    Ok(watch.lookup(app).await??.tail > metadata.tail)
}

/// The response without data. It names the tail, also to a client that has waited beyond it.
fn nothing(app: &App, metadata: &StreamMetadata, query: &ReadQuery) -> Reply {
    let mut reply = respond::status(StatusCode::NO_CONTENT);
    let headers = reply.headers_mut();
    respond::next_offset(headers, metadata.tail);
    headers.insert(h::STREAM_UP_TO_DATE, respond::TRUE);
    headers.insert(header::CACHE_CONTROL, respond::NO_STORE);
    stream_headers(headers, metadata);
    app.vary(headers, metadata);
    if metadata.is_json() {
        respond::insert(headers, h::STREAM_RECORD_START, metadata.next);
        respond::insert(headers, h::STREAM_RECORD_NEXT, metadata.next);
    }
    if metadata.closed {
        headers.insert(h::STREAM_CLOSED, respond::TRUE);
    } else {
        add_cursor(&mut reply, app, query);
    }
    reply
}

fn add_cursor(reply: &mut Reply, app: &App, query: &ReadQuery) {
    let now = app.engine.now().wall.0;
    let cursor = cursor::next(query.cursor.as_deref(), now, random::number());
    respond::insert(reply.headers_mut(), h::STREAM_CURSOR, cursor);
}
