//! Request bodies: read within limits of size, time and memory, or discarded.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use h2::RecvStream;
use headwater_core::ids::{StreamId, StreamName};
use http::{HeaderMap, StatusCode, header};
use http_body::Body as _;
use hyper::body::Incoming;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, Sleep};

use super::body_wake::hold_wake;
use super::unread::UnreadBody;
use crate::auth::Principal;
use crate::forwarded::X_FORWARDED_FOR;
use crate::http::response::failure::BrokenBody;
use crate::http::response::respond::Failure;
use crate::http::{App, StreamRef};

/// The unit of the memory budget for request bodies, in bytes.
pub(crate) const BUDGET_UNIT: u64 = 1024;

/// The first bytes of each body are not counted in the memory budget. Most bodies are not longer,
/// and their number is limited by the number of requests.
const UNCOUNTED_BYTES: u64 = 4 * 1024;

/// The number of bytes that count as progress of a body; its rest does too. Otherwise a client that
/// sends a byte now and then would hold a connection and memory for ever.
const PROGRESS_BYTES: u64 = 64 * 1024;

/// A body up to this many bytes is read even if the response does not need it, so that the
/// connection can be reused.
const SHORT_BYTES_MAX: u64 = 64 * 1024;

/// How long reading such a short body may take.
const SHORT_TIMEOUT: Duration = Duration::from_millis(100);

/// Input after the response is read and discarded, since many clients read the response only after
/// sending everything. Each step of this many bytes must arrive within [`UNREAD_TIMEOUT`].
const UNREAD_STEP_BYTES: u64 = 16 * 1024;

/// See [`UNREAD_STEP_BYTES`].
const UNREAD_TIMEOUT: Duration = Duration::from_secs(2);

/// How long reading and discarding such input may take in total.
const UNREAD_TIME_MAX: Duration = Duration::from_mins(2);

/// The body of a request over HTTP/1.1 or HTTP/2.
pub(crate) struct RequestBody {
    source: Source,
    /// A piece that was read before the body was needed.
    early: Option<Result<Bytes, BrokenBody>>,
    /// The end of the body was read.
    is_over: bool,
    /// The body was cut short or its framing is invalid.
    is_broken: bool,
    /// The number of bytes read so far.
    received: u64,
    /// The credential of the request. When it expires, the body is refused.
    principal: Option<Arc<Principal>>,
    /// The incarnation that an earlier attempt of a standby has bound the write to.
    incarnation: Option<StreamId>,
}

enum Source {
    Empty,
    Http1(Incoming),
    /// Boxed, since every request has memory for this enum.
    Http2(Box<Http2Source>),
}

struct Http2Source {
    stream: RecvStream,
    declared_len: Option<u64>,
    /// Set when the body is first read, if the client waits for `100 Continue`.
    wanted: Option<Arc<AtomicBool>>,
    /// Counts the unread bytes of the body, if it has any.
    counted: Option<UnreadBody>,
}

impl From<Incoming> for RequestBody {
    fn from(body: Incoming) -> Self {
        Self {
            source: Source::Http1(body),
            early: None,
            is_over: false,
            is_broken: false,
            received: 0,
            principal: None,
            incarnation: None,
        }
    }
}

impl RequestBody {
    /// The body of an HTTP/2 request with these `headers`. `wanted` is set when the client should
    /// get `100 Continue`.
    pub(crate) fn http2(
        stream: RecvStream,
        headers: &HeaderMap,
        wanted: Option<Arc<AtomicBool>>,
        counted: Option<UnreadBody>,
    ) -> Self {
        let declared = headers.get(header::CONTENT_LENGTH).and_then(|len| len.to_str().ok());
        let declared_len = match declared.and_then(|len| len.parse().ok()) {
            None if stream.is_end_stream() => Some(0),
            declared => declared,
        };
        let source = Http2Source { stream, declared_len, wanted, counted };
        let source = Source::Http2(Box::new(source));
        Self {
            source,
            early: None,
            is_over: false,
            is_broken: false,
            received: 0,
            principal: None,
            incarnation: None,
        }
    }

    /// An empty body.
    pub(crate) fn empty() -> Self {
        Self {
            source: Source::Empty,
            early: None,
            is_over: true,
            is_broken: false,
            received: 0,
            principal: None,
            incarnation: None,
        }
    }

    /// Ends the body when the credential expires.
    pub(crate) fn end_with(&mut self, principal: &Arc<Principal>) {
        self.principal = Some(Arc::clone(principal));
    }

    /// The declared length, if there is one. A request without a body has length 0.
    pub(crate) fn declared_len(&self) -> Option<u64> {
        match &self.source {
            Source::Empty => Some(0),
            Source::Http1(body) => {
                let early = self.early.iter().flatten().next().map_or(0, Bytes::len);
                body.size_hint().exact().map(|rest| rest + early as u64)
            }
            Source::Http2(source) => source.declared_len,
        }
    }

    /// The number of bytes read so far.
    pub(crate) fn received(&self) -> u64 {
        self.received
    }

    /// Returns all bytes that were read so far, so that the body can be read again.
    pub(crate) fn put_back(&mut self, bytes: Bytes) {
        if !bytes.is_empty() {
            self.early = Some(Ok(bytes));
        }
    }

    /// Whether the whole body was read.
    pub(crate) fn is_end(&self) -> bool {
        let nothing_comes = || match &self.source {
            Source::Empty => true,
            Source::Http1(body) => body.is_end_stream(),
            Source::Http2(source) => source.stream.is_end_stream(),
        };
        self.early.is_none() && (self.is_over || nothing_comes())
    }

    /// The whole of a short body that arrived together with its head, as most do.
    fn arrived(&mut self, cx: &mut Context<'_>, bytes_max: u64) -> Option<Bytes> {
        self.declared_len().filter(|len| (1..=bytes_max).contains(len))?;
        let (piece, connection) = hold_wake(|| self.poll_next(cx));
        match piece {
            Poll::Ready(Some(Ok(data))) if self.is_end() => {
                self.is_over = true;
                return Some(data);
            }
            Poll::Ready(data) => self.early = data,
            Poll::Pending => {}
        }
        if let Some(connection) = connection {
            connection.wake();
        }
        None
    }

    /// The next piece, or `None` at the end. Pieces are never empty.
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BrokenBody>>> {
        if let Some(data) = self.early.take() {
            return Poll::Ready(Some(data));
        }
        loop {
            let data = match &mut self.source {
                _ if self.is_over => None,
                Source::Empty => None,
                Source::Http1(body) => ready!(poll_http1(body, cx)),
                Source::Http2(source) => match source.stream.poll_data(cx) {
                    Poll::Pending => {
                        if let Some(wanted) = source.wanted.take() {
                            wanted.store(true, Ordering::Relaxed);
                        }
                        return Poll::Pending;
                    }
                    Poll::Ready(data) => {
                        if let Some(Ok(data)) = &data {
                            let len = data.len();
                            let window = source.stream.flow_control();
                            let _ended = window.release_capacity(len).is_err();
                            source.counted.iter().for_each(UnreadBody::was_read);
                        }
                        data.map(|data| data.map_err(|_reset_or_gone| BrokenBody::CutShort))
                    }
                },
            };
            match data {
                Some(Ok(data)) if data.is_empty() => {}
                None => {
                    self.is_over = true;
                    return Poll::Ready(None);
                }
                data => {
                    match &data {
                        Some(Ok(data)) => self.received += data.len() as u64,
                        Some(Err(_)) => self.is_broken = true,
                        None => {}
                    }
                    return Poll::Ready(data);
                }
            }
        }
    }

    /// Discards a body that the response does not need. Returns whether the response must say
    /// `Connection: close`.
    ///
    /// - Over HTTP/1.1, the next request follows the body. A short body is read; after a long one
    ///   the connection closes. `is_last` says that the response already has `Connection: close`.
    /// - From a proxy, a long body is read too. After an early response, Caddy may close its
    ///   client's connection without `Connection: close`, and the next request on it fails. The
    ///   proxy need not be trusted: the same limits apply as to input after the response.
    /// - Over HTTP/2, only this stream is affected. The rest is read while the response is sent,
    ///   since some clients ignore the response on a stream that was reset.
    pub(crate) async fn leave(
        mut self,
        headers: &HeaderMap,
        is_last: bool,
        bytes_max: u64,
    ) -> bool {
        if let Source::Http2(_) = self.source {
            self.discard_in_background(bytes_max);
            return false;
        }
        if is_last {
            return false;
        }
        let is_short = self.declared_len().is_some_and(|len| len <= SHORT_BYTES_MAX);
        // Reading the body would send `100 Continue` to a client that waits for it.
        let may_read = !headers.contains_key(header::EXPECT);
        let fits = self.declared_len().is_none_or(|len| len <= bytes_max);
        if is_short && may_read {
            let rest = async {
                while let Some(Ok(_forgotten)) = poll_fn(|cx| self.poll_next(cx)).await {}
            };
            let _too_slow = tokio::time::timeout(SHORT_TIMEOUT, rest).await.is_err();
        } else if may_read && fits && !self.is_broken && headers.contains_key(X_FORWARDED_FOR) {
            self.discard(bytes_max).await;
            return self.is_broken || !self.is_end();
        } else if may_read && (self.is_broken || self.breaks().await) {
            return true;
        }
        drop(self);
        // hyper notices before the response that the body is not read, and adds
        // `Connection: close`.
        let mut has_yielded = false;
        poll_fn(|cx| {
            if std::mem::replace(&mut has_yielded, true) {
                return Poll::Ready(());
            }
            cx.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
        false
    }

    /// Like [`Self::leave`], for a body over HTTP/2.
    pub(crate) fn discard_in_background(mut self, bytes_max: u64) {
        drop(tokio::spawn(async move { self.discard(bytes_max).await }));
    }

    /// Reads and discards the rest, within the limits of [`skip`].
    async fn discard(&mut self, bytes_max: u64) {
        skip(bytes_max, |cx| self.poll_next(cx).map(|data| Some(data?.ok()?.len()))).await;
    }

    /// Whether the part that has arrived is malformed. hyper would not add `Connection: close`
    /// then.
    async fn breaks(&mut self) -> bool {
        let mut taken = 0;
        while taken < SHORT_BYTES_MAX {
            // hyper reads more input between two polls.
            let mut is_second = false;
            let next = poll_fn(|cx| match self.poll_next(cx) {
                Poll::Pending if !std::mem::replace(&mut is_second, true) => {
                    cx.waker().wake_by_ref();
                    Poll::Pending
                }
                Poll::Pending => Poll::Ready(None),
                next @ Poll::Ready(_) => next,
            });
            match next.await {
                Some(Ok(data)) => taken += data.len() as u64,
                Some(Err(_broken)) => return true,
                None => return false,
            }
        }
        false
    }
}

/// The next data that hyper has of a body. Trailers are ignored.
fn poll_http1(
    body: &mut Incoming,
    cx: &mut Context<'_>,
) -> Poll<Option<Result<Bytes, BrokenBody>>> {
    loop {
        let data = match ready!(Pin::new(&mut *body).poll_frame(cx)) {
            None => None,
            Some(Ok(frame)) => match frame.into_data() {
                Ok(data) => Some(Ok(data)),
                Err(_trailers) => continue,
            },
            Some(Err(error)) if error.is_incomplete_message() => Some(Err(BrokenBody::CutShort)),
            Some(Err(_error)) => Some(Err(BrokenBody::Framing)),
        };
        return Poll::Ready(data);
    }
}

/// Reads and discards up to `bytes_max` bytes, while the client sends fast enough. `read` returns
/// the number of bytes, or `None` at the end.
pub(crate) async fn skip(
    bytes_max: u64,
    mut read: impl FnMut(&mut Context<'_>) -> Poll<Option<usize>>,
) {
    let mut left = bytes_max;
    let until = Instant::now() + UNREAD_TIME_MAX;
    while left > 0 && Instant::now() < until {
        let step = async {
            let mut taken = 0;
            while taken < UNREAD_STEP_BYTES {
                taken += poll_fn(&mut read).await? as u64;
            }
            Some(taken)
        };
        let Ok(Some(taken)) = tokio::time::timeout(UNREAD_TIMEOUT, step).await else { return };
        left = left.saturating_sub(taken);
    }
}

/// A request body in memory, with its permit from the memory budget.
pub(crate) struct BufferedBody {
    pub(crate) bytes: Bytes,
    /// Must be kept as long as the bytes or a copy of them.
    pub(crate) share: BodyMemory,
}

/// The permit of a body from the memory budget. `None` for a small body.
pub(crate) type BodyMemory = Option<OwnedSemaphorePermit>;

/// The size limit of a body.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SizeLimit {
    bytes: u64,
    /// The setting that raises the limit, if there is one.
    setting: Option<&'static str>,
}

impl SizeLimit {
    /// A limit that is not configurable.
    pub(crate) const fn fixed(bytes: u64) -> Self {
        Self { bytes, setting: None }
    }

    /// Refuses a body whose declared length exceeds the limit, before it is read.
    pub(crate) fn check_declared(self, body: &RequestBody) -> Result<(), Failure> {
        match body.declared_len() {
            Some(len) if len > self.bytes => Err(self.exceeded()),
            _ => Ok(()),
        }
    }

    fn exceeded(self) -> Failure {
        let failure = Failure::limit(
            StatusCode::PAYLOAD_TOO_LARGE,
            "BODY_TOO_LARGE",
            "The body is too large",
            format!("The body has more than {} bytes.", self.bytes),
            self.bytes,
        );
        let named = match self.setting {
            Some(setting) => failure.named(setting),
            None => failure,
        };
        named.closing()
    }
}

impl App {
    /// The size limit for the body of a create, an append or a batch. It is never more than the
    /// memory budget, as a longer body could never be read.
    pub(crate) fn longest_append(&self) -> SizeLimit {
        let limit = self.config.append_bytes_max;
        let room = self.config.body_bytes_in_flight_max.saturating_add(UNCOUNTED_BYTES);
        if room < limit {
            return SizeLimit { bytes: room, setting: Some("max-body-memory") };
        }
        SizeLimit { bytes: limit, setting: Some("max-append-size") }
    }

    /// The size limit of a snapshot.
    pub(crate) fn longest_snapshot(&self) -> SizeLimit {
        SizeLimit { bytes: self.config.snapshot_bytes_max, setting: Some("max-snapshot-size") }
    }

    /// Reads the body of a write to an existing stream. If the body arrives later than the head,
    /// the write is bound to the current incarnation of the stream. Otherwise it might reach
    /// another stream that has got the name meanwhile.
    pub(crate) async fn take_body_of(
        &self,
        stream_ref: &StreamRef,
        body: &mut RequestBody,
        limit: SizeLimit,
    ) -> Result<(BufferedBody, Option<StreamId>), Failure> {
        let short = limit.bytes.min(UNCOUNTED_BYTES);
        if let Some(bytes) = poll_fn(|cx| Poll::Ready(body.arrived(cx, short))).await {
            self.uplink.iter().for_each(|uplink| uplink.keep_body(Some(&bytes)));
            return Ok((BufferedBody { bytes, share: None }, body.incarnation));
        }
        // Boxed, since most bodies have arrived.
        Box::pin(self.take_late_body(&stream_ref.name, body, limit)).await
    }

    async fn take_late_body(
        &self,
        name: &StreamName,
        body: &mut RequestBody,
        limit: SizeLimit,
    ) -> Result<(BufferedBody, Option<StreamId>), Failure> {
        let bound = body.incarnation;
        let (taken, incarnation) = {
            let mut taken = pin!(self.take_body(body, limit));
            if let Poll::Ready(taken) = poll_fn(|cx| Poll::Ready(taken.as_mut().poll(cx))).await {
                return Ok((taken?, bound));
            }
            let found = match self.metadata_for_write(name).await.map(|stream| stream.id) {
                // A standby's next attempt needs the whole body.
                Err(failure) if !self.uplink.as_ref().is_some_and(|uplink| uplink.has_ended()) => {
                    return Err(failure);
                }
                found => found,
            };
            (taken.await?, found?)
        };
        body.incarnation = Some(incarnation);
        Ok((taken, body.incarnation))
    }

    /// Reads the whole body into memory.
    pub(crate) fn take_body<'a>(
        &'a self,
        body: &'a mut RequestBody,
        limit: SizeLimit,
    ) -> impl Future<Output = Result<BufferedBody, Failure>> + Send + 'a {
        let mut pieces = BodyChunks::new(self, body, limit);
        async move {
            pieces.limit.check_declared(pieces.body)?;
            if pieces.body.is_end() {
                return Ok(BufferedBody { bytes: Bytes::new(), share: None });
            }
            self.uplink.iter().for_each(|uplink| uplink.keep_body(None));
            let declared = pieces.body.declared_len();
            let limit = declared.unwrap_or(limit.bytes);
            let mut share = None;
            // Most bodies come in one piece, which needs no copy.
            let (mut first, mut all) = (Bytes::new(), BytesMut::new());
            while let Some(piece) = pieces.next().await? {
                if first.is_empty() {
                    first = piece;
                } else {
                    if all.is_empty() {
                        all.reserve(usize::try_from(declared.unwrap_or(0)).unwrap_or(0));
                        all.extend_from_slice(&first);
                    }
                    all.extend_from_slice(&piece);
                }
                self.widen(&mut share, first.len().max(all.len()), limit)?;
                if pieces.body.is_end() {
                    break;
                }
            }
            let bytes = if all.is_empty() { first } else { all.freeze() };
            self.uplink.iter().for_each(|uplink| uplink.keep_body(Some(&bytes)));
            Ok(BufferedBody { bytes, share })
        }
    }

    /// Extends the permit to the bytes that have arrived, not to the declared length. It never
    /// exceeds `limit`.
    pub(crate) fn widen(
        &self,
        share: &mut BodyMemory,
        arrived: usize,
        limit: u64,
    ) -> Result<(), Failure> {
        let units = share.as_ref().map_or(0, OwnedSemaphorePermit::num_permits) as u64;
        let held = UNCOUNTED_BYTES + units * BUDGET_UNIT;
        let missing = (arrived as u64).saturating_sub(held);
        if missing == 0 {
            return Ok(());
        }
        // Doubling limits the number of extensions.
        let more = missing.max(held.min(limit.saturating_sub(held)));
        let units = u32::try_from(more.div_ceil(BUDGET_UNIT)).unwrap_or(u32::MAX);
        let more =
            Arc::clone(&self.body_budget).try_acquire_many_owned(units).map_err(|_busy| {
                let detail = "Request bodies in progress use all memory for bodies.";
                let limit = self.config.body_bytes_in_flight_max;
                Failure::busy(detail, limit).named("max-body-memory").closing()
            })?;
        match share {
            Some(share) => share.merge(more),
            None => *share = Some(more),
        }
        Ok(())
    }
}

/// Reads a request body piece by piece, within its limits of size and time.
pub(crate) struct BodyChunks<'a> {
    app: &'a App,
    body: &'a mut RequestBody,
    limit: SizeLimit,
    taken: u64,
    /// How long the client may still take until the next progress.
    time_left: Duration,
    /// Bytes received since the last progress.
    progress: u64,
    /// Set while the client has not sent the next piece.
    waiting: Option<Waiting>,
}

/// The wait for the next piece of a body.
struct Waiting {
    began: Instant,
    late: Pin<Box<Sleep>>,
    /// Resolves when the credential of the request expires, if it has one.
    over: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl<'a> BodyChunks<'a> {
    pub(crate) fn new(app: &'a App, body: &'a mut RequestBody, limit: SizeLimit) -> Self {
        let time_left = app.config.body_timeout;
        Self { app, body, limit, taken: 0, time_left, progress: 0, waiting: None }
    }

    /// The next piece, or `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Failure>> {
        let data = match ready!(self.poll_data(cx)?) {
            None => return Poll::Ready(Ok(None)),
            Some(Err(broken)) => return Poll::Ready(Err(Failure::broken_body(broken).closing())),
            Some(Ok(data)) => data,
        };
        self.taken += data.len() as u64;
        if self.taken > self.limit.bytes {
            return Poll::Ready(Err(self.limit.exceeded()));
        }
        self.progress += data.len() as u64;
        if self.progress >= PROGRESS_BYTES {
            self.progress = 0;
            self.time_left = self.app.config.body_timeout;
        }
        Poll::Ready(Ok(Some(data)))
    }

    /// The next piece, if the client is in time and its credential is valid. Usually it has arrived
    /// already, so the clock is not read.
    fn poll_data(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Received>, Failure>> {
        let over = self.waiting.as_mut().and_then(|waiting| waiting.over.as_mut());
        if over.is_some_and(|over| over.as_mut().poll(cx).is_ready()) {
            return Poll::Ready(Err(self.app.deny_ended_credential().closing()));
        }
        if let Poll::Ready(data) = self.body.poll_next(cx) {
            if let Some(Waiting { began, .. }) = self.waiting.take() {
                self.time_left = self.time_left.saturating_sub(began.elapsed());
            }
            return Poll::Ready(Ok(data));
        }
        let (time_left, principal) = (self.time_left, &self.body.principal);
        let waiting = self.waiting.get_or_insert_with(|| {
            let credential_watch =
                principal.as_ref().map(|principal| principal.watch(self.app.engine.now().wall));
            Waiting {
                began: Instant::now(),
                late: Box::pin(tokio::time::sleep(time_left)),
                over: credential_watch.map(|mut credential_watch| {
                    Box::pin(async move { credential_watch.over().await }) as _
                }),
            }
        });
        if waiting.over.as_mut().is_some_and(|over| over.as_mut().poll(cx).is_ready()) {
            return Poll::Ready(Err(self.app.deny_ended_credential().closing()));
        }
        ready!(waiting.late.as_mut().poll(cx));
        Poll::Ready(Err(Failure::body_timeout(self.app.config.body_timeout).closing()))
    }
}

/// The result of reading a piece.
type Received = Result<Bytes, BrokenBody>;
