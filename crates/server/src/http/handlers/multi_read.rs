//! `POST /-/read/{bucket}` (`protocol.md` §28.2): reads many streams in one request, at once, by
//! long-poll or as server-sent events.

mod page;
mod source;
mod stalled;
mod watch;

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::future::OptionFuture;
use futures_util::{StreamExt as _, stream};
use headwater_core::access::{Action, Subject};
use headwater_core::ids::BucketId;
use headwater_core::wire::headers::Fields;
use headwater_core::wire::multi::{live, parse_read};
use headwater_core::wire::query::Live;
use headwater_core::wire::sse::{RETRY, streams as streams_event};
use http::StatusCode;
use http::request::Parts;
use tokio::time::Instant;

use self::page::{Entries, MultiPage};
use self::source::Source;
use self::watch::{WaitResult, Watches};
use super::{long_poll, sse};
use crate::http::App;
use crate::http::request::body::{RequestBody, SizeLimit};
use crate::http::request::head::check_encoding;
use crate::http::response::body::Body;
use crate::http::response::encode::{Candidate, encode};
use crate::http::response::respond::{self, Answer, Failure, Reply};
use crate::http::response::signals::ConnectionSignals;
use crate::metrics::LiveKind;

/// The size limit of a body. It has room for the most streams with the longest names.
const BODY: SizeLimit = SizeLimit::fixed(2 << 20);

/// The size of a page in an event, in bytes. A client that does not read keeps it in memory.
const EVENT_BYTES_MAX: u64 = 256 * 1024;

pub(crate) async fn read(
    app: &Arc<App>,
    head: &Parts,
    body: &mut RequestBody,
    bucket: BucketId,
) -> Answer {
    let live = live(head.uri.query())?;
    check_encoding(Fields::of(&head.headers))?;
    // A live read has no permit of a request, so it takes its own before the body.
    let permit = live.map(|_| app.live_permit(head)).transpose()?;
    let check_bucket = app.same_bucket(&bucket);
    let reads = parse_read(&bucket, &app.take_body(body, BODY).await?.bytes, app.salt())?;
    app.bucket_must_exist(&bucket).await?;
    check_bucket()?;
    app.count_reads(head, &bucket, reads.len()).await?;
    let source = |read| {
        let mut source = Source::new(read);
        if let Err(denied) = app.check(head, Action::Read, Subject::Stream(source.name())) {
            source.fail(app, denied);
        }
        source
    };
    let mut sources: Vec<Source> = reads.into_iter().map(source).collect();
    let Some((live, permit)) = live.zip(permit) else {
        return Ok(reply(
            app,
            head,
            page::read(app, &mut sources, Entries::Plain, app.config.read_page_bytes).await?,
        ));
    };
    let kind = if live == Live::Sse { LiveKind::Sse } else { LiveKind::LongPoll };
    let permits = (permit, app.bucket_reader(bucket.as_str()).await?);
    let watches = Watches::new(app, head, &bucket, (permits, kind), sources.len())?;
    let follower = Follower { app: Arc::clone(app), sources, watches, must_reconnect: false };
    match live {
        Live::LongPoll => follower.long_poll(head).await,
        Live::Sse => follower.events(head).await,
    }
}

fn reply(app: &App, head: &Parts, page: MultiPage) -> Reply {
    let candidate = Candidate { bytes: page.text.len() as u64, compressible: true };
    let mut reply = respond::json_body(StatusCode::OK, Body::Full(page.memory.fit(page.text)));
    if let Some(encoder_permit) = app.encoder(app.coding(head, &candidate)) {
        encode(&mut reply, encoder_permit);
    }
    app.vary_by(reply.headers_mut(), true);
    reply
}

/// The text of an event, and whether it reaches the tail of all its streams.
type Event = (Bytes, bool);

/// A client that waits for messages of many streams.
struct Follower {
    app: Arc<App>,
    sources: Vec<Source>,
    watches: Watches,
    /// A stream has failed for a while. The response ends, so that the client asks for it again.
    must_reconnect: bool,
}

impl Follower {
    async fn long_poll(mut self, head: &Parts) -> Answer {
        let (deadline, wait) = long_poll::deadline(&self.app, head);
        let signals = head.extensions.get::<Arc<ConnectionSignals>>();
        let (app, page_bytes) = (&self.app, self.app.config.read_page_bytes);
        let mut page = page::read(app, &mut self.sources, Entries::All, page_bytes).await?;
        while !page.has_news && Instant::now() < deadline {
            // A page without news is made again later, so that a waiting client takes no memory.
            drop(page);
            self.watches.update(app, &mut self.sources).await;
            app.uplink.iter().filter(|it| !it.has_ended()).for_each(|it| it.forbid_retry());
            let closed = OptionFuture::from(signals.map(|signals| signals.closed()));
            let result = tokio::select! {
                result = self.watches.wait(app, &mut self.sources, deadline) => result?,
                Some(()) = closed => WaitResult::Stop,
            };
            page = page::read(app, &mut self.sources, Entries::All, page_bytes).await?;
            self.watches.check_access(app)?;
            if result == WaitResult::Stop {
                break;
            }
        }
        let mut reply = reply(app, head, page);
        long_poll::confirm_wait(&mut reply, wait);
        Ok(reply)
    }

    async fn events(mut self, head: &Parts) -> Answer {
        let until = sse::deadline(&self.app);
        let first = self.event(Entries::All).await?;
        let backlog = Candidate {
            bytes: first.as_ref().map_or(0, |(text, _)| text.len() as u64),
            compressible: true,
        };
        let gzip = sse::Gzip::for_backlog(&self.app, head, &backlog);
        let later = stream::unfold(self, move |mut follower| async move {
            match follower.next_event(until).await {
                Ok(event) => Some((event?, follower)),
                // The client gets the reason when it reconnects.
                Err(failure) => {
                    failure.broke_off(&follower.app.worker_metrics);
                    None
                }
            }
        });
        let begin = [(Bytes::from_static(RETRY), false)].into_iter().chain(first);
        let (events, mut reply) = (stream::iter(begin).chain(later), sse::reply());
        match gzip {
            Some(gzip) => gzip.set_body(&mut reply, events),
            None => *reply.body_mut() = Body::Live(Box::pin(events.map(|(text, _)| Ok(text)))),
        }
        Ok(reply)
    }

    /// The next event, which has no streams if it is a keep-alive. `None` ends the response.
    async fn next_event(&mut self, until: Instant) -> Result<Option<Event>, Failure> {
        let keep_alive = Instant::now() + self.app.config.sse_keep_alive;
        let has_ended = |it: &Self| it.must_reconnect || it.sources.iter().all(Source::has_ended);
        while Instant::now() < until && !has_ended(self) {
            let deadline = keep_alive.min(until);
            if self.watches.wait(&self.app, &mut self.sources, deadline).await? == WaitResult::Stop
            {
                break;
            }
            let event = self.event(Entries::Changed).await?;
            self.watches.check_access(&self.app)?;
            self.app.check_lease()?;
            if event.is_some() {
                return Ok(event);
            }
            if Instant::now() >= keep_alive {
                return Ok(Some((event_of(br#"{"streams":[]}"#), true)));
            }
        }
        Ok(None)
    }

    /// Reads a page, and watches the streams that may have more. `None` if it has no entries.
    async fn event(&mut self, entries: Entries) -> Result<Option<Event>, Failure> {
        let page_bytes = self.app.config.read_page_bytes.min(EVENT_BYTES_MAX);
        let page = page::read(&self.app, &mut self.sources, entries, page_bytes).await?;
        self.watches.update(&self.app, &mut self.sources).await;
        self.must_reconnect = page.has_temporary_failure;
        Ok(page.has_entries.then(|| (page.memory.fit(event_of(&page.text)), page.is_up_to_date)))
    }
}

fn event_of(object: &[u8]) -> Bytes {
    let mut event = BytesMut::new();
    streams_event(&mut event, object);
    event.freeze()
}
