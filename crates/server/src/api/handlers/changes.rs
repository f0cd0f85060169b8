//! `GET /-/changes/{bucket}` (`protocol.md` §24): the streams that have changed since a token, at
//! once, by long-poll or as server-sent events.

mod scanner;

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::OptionFuture;
use futures_util::{StreamExt as _, stream};
use headwater_contract::{DeletedStream, Either, StreamEntry};
use headwater_core::access::Action;
use headwater_core::ids::{BucketId, StreamName};
use headwater_core::invalid::{Invalid, code};
use headwater_core::refusal::Refusal;
use headwater_core::state::ClockStep;
use headwater_core::wire::changes::{After, ChangeToken, ChangesQuery, FeedId, Filter, Selection};
use headwater_core::wire::query::{self, Live};
use headwater_core::wire::resume::last_event_id;
use headwater_core::wire::sse::RETRY;
use headwater_engine::{FeedItem, FeedWatch};
use http::Method;
use tokio::time::Instant;

use self::scanner::Scanner;
use super::long_poll;
use super::sse::{self, Piece};
use crate::api::App;
use crate::api::stream::metadata;
use crate::auth::{CredentialWatch, Principal};
use crate::common::limits::{LiveReaderPermit, MemoryPermit, SMALL_BYTES};
use crate::common::metrics::{LiveKind, OpenGuard};
use crate::http::access::admission::principal;
use crate::http::response::encoders::Candidate;
use crate::http::response::signals::ConnectionSignals;
use crate::http::response::{PIECE_BYTES_MAX, encode};
use crate::http::{Body, Budgets, Failure, HandlerResult, Head, Reply, Telemetry, respond};
use crate::node::OwnerHandle;
use crate::node::engine_handle::usage::BucketReader;

/// The shortest time between two polls of one follower. Changes in between are sent together.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A piece with this many bytes ends even within one step of the scan, whose streams may have
/// megabytes of attributes.
const PIECE_BYTES_ENOUGH: usize = PIECE_BYTES_MAX / 4;

pub(crate) async fn get(
    owner: &OwnerHandle,
    app: &Arc<App>,
    head: &Head,
    bucket: BucketId,
) -> HandlerResult {
    let mut query = ChangesQuery::parse(&bucket, head.uri.query())?;
    if let Selection::Streams(names) = &query.selection {
        app.permissions(&owner.handle, head).require_all(Action::Read, names).await?;
    }
    match query.live.filter(|_| head.method == Method::GET) {
        None => {
            let ChangesQuery { selection, filter, after, .. } = &query;
            let polled = owner.engine.poll_feed(&bucket, selection, filter.as_ref(), *after);
            let mut scanner = Scanner::new(polled.wait().await??);
            scanner.check_listing(owner, max_listing(head)?).await?;
            let form = EntryForm::of(head, &query);
            let changes = Changes::begin(owner, &app.budgets, form, &bucket, scanner);
            Ok(changes.await?.into_reply(owner, app, head))
        }
        Some(Live::LongPoll) => {
            let follower =
                Follower::new(owner, app, head, bucket, query, LiveKind::LongPoll).await?;
            Box::pin(follower.long_poll(head)).await
        }
        Some(Live::Sse) => {
            let is_token = |id: &str| ChangeToken::parse(id).is_ok();
            if let Some(last) = last_event_id(&head.headers, head.uri.query(), is_token)? {
                query.after = After::Token(ChangeToken::parse(&last)?);
            }
            let follower = Follower::new(owner, app, head, bucket, query, LiveKind::Sse).await?;
            Box::pin(follower.events(head)).await
        }
    }
}

fn max_listing(head: &Head) -> Result<Option<u64>, Invalid> {
    let number = query::first(head.uri.query(), "max_listing").map(|text| text.parse());
    let invalid = |_| Invalid::new(code::INVALID_QUERY, "max_listing must be a number of streams");
    number.transpose().map_err(invalid)
}

/// What the entries of streams show.
#[derive(Clone)]
struct EntryForm {
    principal: Option<Principal>,
    with_attributes: bool,
}

impl EntryForm {
    fn of(head: &Head, query: &ChangesQuery) -> Self {
        Self { principal: principal(head).cloned(), with_attributes: query.with_attributes }
    }

    fn text(&self, owner: &OwnerHandle, item: FeedItem, steps: &[ClockStep]) -> String {
        let by_name = |status, name: StreamName| {
            Either::Right(DeletedStream { status, stream_id: name.local().to_owned() })
        };
        let entry = match item {
            FeedItem::Live(stream) => {
                let mut attrs = self.with_attributes.then(|| metadata::attributes(&stream));
                // A line break would end the data of an event. In JSON, it is only white space.
                if let Some(attrs) = &mut attrs {
                    attrs.0.retain(|it| !matches!(it, '\r' | '\n'));
                }
                let entry = metadata::entry(owner, self.principal.as_ref(), &stream, steps);
                Either::Left(StreamEntry { attrs, ..entry })
            }
            FeedItem::Deleted(name) => by_name("Deleted", name),
            FeedItem::Unmatched(name) => by_name("Unmatched", name),
        };
        respond::json_text(&entry)
    }
}

/// The JSON object of one response or event. It is encoded in pieces, since it may have all streams
/// of a bucket.
struct Changes {
    form: EntryForm,
    scanner: Scanner,
    /// The rest of the scan's last step.
    unencoded: VecDeque<FeedItem>,
    /// Encoded text that was not sent yet. It is empty after the last piece.
    text: String,
    has_streams: bool,
    /// The response memory of an object that needs several pieces.
    memory: MemoryPermit,
}

impl Changes {
    /// Encodes the first piece.
    async fn begin(
        owner: &OwnerHandle,
        budgets: &Budgets,
        form: EntryForm,
        bucket: &BucketId,
        scanner: Scanner,
    ) -> Result<Self, Failure> {
        let scan = &scanner.scan;
        let (bucket, next, complete) = (bucket.as_str(), scan.next, scan.is_whole_listing());
        let mut text = format!(
            r#"{{"bucket_id":"{bucket}","next":"{next}","complete":{complete},"streams":["#
        );
        if let Some(filter) = scan.filter() {
            // This shows a client that the filter was applied.
            text.insert_str(1, &format!(r#""attr":{},"#, respond::json_text(&filter.text)));
        }
        let mut changes = Self {
            form,
            scanner,
            unencoded: VecDeque::new(),
            text,
            has_streams: false,
            memory: MemoryPermit::default(),
        };
        changes.encode(owner).await?;
        if !changes.is_encoded() {
            changes.memory =
                budgets.room(owner.handle.tenant(bucket), PIECE_BYTES_MAX as u64).await?;
        }
        Ok(changes)
    }

    fn is_encoded(&self) -> bool {
        self.scanner.scan.is_finished() && self.unencoded.is_empty()
    }

    /// Whether the client learns more than a new token.
    fn has_content(&self) -> bool {
        self.has_streams || self.scanner.scan.is_whole_listing()
    }

    /// Adds streams to the text until it is long enough for a piece, or complete.
    async fn encode(&mut self, owner: &OwnerHandle) -> Result<(), Failure> {
        while !self.is_encoded() {
            // Only the first piece shows whether there are streams, however long the filter is.
            if self.has_streams && self.text.len() as u64 >= SMALL_BYTES {
                return self.scanner.wait_for_commit().await;
            }
            if self.unencoded.is_empty() {
                self.unencoded = self.scanner.step(owner).await?.into();
            }
            let steps =
                if self.unencoded.is_empty() { Vec::new() } else { owner.clock_steps().await? };
            while (self.text.len() < PIECE_BYTES_ENOUGH || !self.has_streams)
                && let Some(item) = self.unencoded.pop_front()
            {
                if std::mem::replace(&mut self.has_streams, true) {
                    self.text.push(',');
                }
                self.text += &self.form.text(owner, item, &steps);
            }
            if !self.is_encoded() {
                tokio::task::yield_now().await;
            }
        }
        self.text += "]}";
        self.scanner.wait_for_commit().await
    }

    /// The next piece. `None` after the last one.
    async fn piece(
        &mut self,
        owner: &OwnerHandle,
        telemetry: &Telemetry,
    ) -> io::Result<Option<String>> {
        if self.text.is_empty() && !self.is_encoded() {
            self.encode(owner).await.map_err(|failure| failure.broke_off(telemetry.worker()))?;
        }
        Ok(Some(std::mem::take(&mut self.text)).filter(|text| !text.is_empty()))
    }

    fn into_reply(self, owner: &OwnerHandle, app: &App, head: &Head) -> Reply {
        if self.is_encoded() {
            return encode::whole_listing(&app.encoders, head, self.text);
        }
        let first_bytes = self.text.len();
        let pieces =
            stream::try_unfold((self, owner.clone(), app.telemetry.clone()), |mut state| async {
                let (changes, owner, telemetry) = &mut state;
                Ok(changes.piece(owner, telemetry).await?.map(|piece| (piece.into(), state)))
            });
        encode::listing(&app.encoders, head, Body::pieces(pieces), first_bytes)
    }
}

/// A client that waits for changes.
struct Follower {
    owner: OwnerHandle,
    app: Arc<App>,
    form: EntryForm,
    watch: FeedWatch,
    filter: Option<Arc<Filter>>,
    after: After,
    max_listing: Option<u64>,
    /// The feed of the first poll, and the time of the last one.
    polled: Option<(FeedId, Instant)>,
    credential_watch: Option<Box<CredentialWatch>>,
    _permit: LiveReaderPermit,
    _bucket_reader: BucketReader,
    _counted: OpenGuard,
}

impl Follower {
    async fn new(
        owner: &OwnerHandle,
        app: &Arc<App>,
        head: &Head,
        bucket: BucketId,
        query: ChangesQuery,
        kind: LiveKind,
    ) -> Result<Self, Failure> {
        Ok(Self {
            _permit: app.access.live_permit(head)?,
            _bucket_reader: owner.handle.bucket_reader(bucket.as_str()).await?,
            _counted: OpenGuard::reader(app.telemetry.worker(), kind, None),
            form: EntryForm::of(head, &query),
            watch: owner.engine.feeds.watch(bucket, query.selection),
            filter: query.filter,
            after: query.after,
            max_listing: max_listing(head)?,
            polled: None,
            credential_watch: app.access.credential_watch(head),
            owner: owner.clone(),
            app: Arc::clone(app),
        })
    }

    /// The changes since the last poll.
    async fn poll(&mut self) -> Result<Changes, Failure> {
        let FeedWatch { bucket, selection, .. } = &self.watch;
        let polled =
            self.owner.engine.poll_feed(bucket, selection, self.filter.as_ref(), self.after);
        let scan = polled.wait().await??;
        // The request was authorized for one incarnation of the bucket.
        if self.polled.is_some_and(|(feed, _)| feed != scan.next.feed) {
            return Err(Refusal::BucketNotFound.into());
        }
        let (next, mut scanner) = (scan.next, Scanner::new(scan));
        scanner.check_listing(&self.owner, self.max_listing).await?;
        self.polled = Some((next.feed, Instant::now()));
        self.after = After::Token(next);
        Changes::begin(&self.owner, &self.app.budgets, self.form.clone(), bucket, scanner).await
    }

    /// Waits for changes. At `deadline`, returns only a new token. Returns `None` when the server
    /// drains, the credential ends, or the bucket moves.
    async fn wait(&mut self, deadline: Instant) -> Result<Option<Changes>, Failure> {
        let mut draining = self.app.shutdown.live_reads_end();
        loop {
            let changed = async {
                self.watch.changed().await;
                if let Some((_, at)) = self.polled {
                    tokio::time::sleep_until(at + POLL_INTERVAL).await;
                }
            };
            let engine = &self.owner.engine;
            let must_end = tokio::select! {
                biased;
                () = CredentialWatch::over_if_any(&mut self.credential_watch) => return Ok(None),
                _ = draining.wait_for(|drains| *drains || engine.log.has_lost_lease()) => true,
                _ = tokio::time::timeout_at(deadline, changed) => false,
            };
            if must_end {
                engine.log.confirm_lease().await?;
                return Ok(None);
            }
            let changes = match self.poll().await {
                Err(Failure::Refused(refusal)) if refusal.is_of_placement() => return Ok(None),
                polled => polled?,
            };
            if changes.has_content() || Instant::now() >= deadline {
                return Ok(Some(changes));
            }
        }
    }

    async fn long_poll(mut self, head: &Head) -> HandlerResult {
        let wait = long_poll::Wait::begin(&self.app.config, head);
        let signals = head.extensions.get::<Arc<ConnectionSignals>>();
        let mut changes = self.poll().await?;
        if !changes.has_content() {
            tokio::select! {
                later = self.wait(wait.deadline) => changes = later?.unwrap_or(changes),
                Some(()) = OptionFuture::from(signals.map(|signals| signals.closed())) => {}
            }
        }
        Ok(wait.confirm(changes.into_reply(&self.owner, &self.app, head)))
    }

    /// Only the first event is compressed, which may be a whole listing.
    async fn events(mut self, head: &Head) -> HandlerResult {
        let first = self.poll().await?;
        let backlog = Candidate { bytes: first.text.len() as u64, compressible: true };
        let gzip = sse::Gzip::for_backlog(&self.app.encoders, head, &backlog);
        let until = sse::deadline(&self.app.config);
        let events = Events { until, follower: self, event: Some(first), is_new: true };
        let later = stream::unfold(events, |mut events| async {
            let text = events.piece().await?.into();
            Some((Piece { text, is_up_to_date: events.event.is_none() }, events))
        });
        let retry = Piece { text: Bytes::from_static(RETRY), is_up_to_date: false };
        Ok(sse::reply_with(gzip, stream::iter([retry]).chain(later)))
    }
}

/// The state of one SSE response.
struct Events {
    follower: Follower,
    until: Instant,
    /// The event that is being sent.
    event: Option<Changes>,
    /// Whether no piece of it was sent yet.
    is_new: bool,
}

impl Events {
    /// The next text to send. `None` ends the response. After a failure, the client gets the reason
    /// when it reconnects.
    async fn piece(&mut self) -> Option<String> {
        let Self { follower, until, event, is_new } = self;
        if event.is_none() && Instant::now() < *until {
            let keep_alive = Instant::now() + follower.app.config.sse_keep_alive;
            (*event, *is_new) = (follower.wait(keep_alive.min(*until)).await.ok()?, true);
        }
        if follower.credential_watch.as_ref().is_some_and(|watch| watch.is_over()) {
            return None;
        }
        let start = if std::mem::take(is_new) { "event: changes\ndata:" } else { "" };
        let piece =
            event.as_mut()?.piece(&follower.owner, &follower.app.telemetry).await.ok()??;
        // The id comes last, so that no client resumes after an event that was cut off.
        Some(match event.take_if(|event| event.is_encoded()) {
            Some(sent) => format!("{start}{piece}\nid:{}\n\n", sent.scanner.scan.next),
            None => format!("{start}{piece}"),
        })
    }
}
