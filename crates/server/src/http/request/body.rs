//! The body of a request, as pieces from its connection, and the discarding of unneeded input.

pub(crate) mod put_back;

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use h2::RecvStream;
use headwater_core::ids::Incarnation;
use http::{HeaderMap, header};
use http_body::Body as _;
use hyper::body::Incoming;
use tokio::time::Instant;

use self::put_back::PutBack;
use super::body_wake::hold_wake;
use super::digest::DigestCheck;
use super::unread::UnreadBody;
use crate::auth::Principal;
use crate::common::limits::{Permit, Tenant};
use crate::config::trusted_proxies::X_FORWARDED_FOR;
use crate::http::response::failure::BrokenBody;
use crate::http::response::respond::Failure;

/// The first bytes of each body are not counted in the memory budget. Most bodies are not longer,
/// and their number is limited by the number of requests.
pub(crate) const UNCOUNTED_BYTES: u64 = 4 * 1024;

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
    /// Whom its memory is charged to.
    tenant: Tenant,
    /// Set by [`Self::begin_attempt`] and [`Self::put_back_parts`].
    replay: Option<Box<Replay>>,
    /// Set by [`Self::expect_digest`].
    digest: Option<Box<DigestCheck>>,
}

/// What another attempt to serve a request needs of its body.
#[derive(Default)]
struct Replay {
    /// What this attempt has read of the body. `None` if some of that is not at hand.
    read: Option<Bytes>,
    /// In place of `read`, if the handler does not keep the body in memory.
    copy: Option<PutBack>,
    /// Counts `copy`.
    memory: Option<Permit>,
    /// What follows the early piece, before the rest from the connection.
    put_back: PutBack,
    /// The incarnation that an attempt has bound the write to.
    incarnation: Option<Incarnation>,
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
        Self::new(Source::Http1(body))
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
        Self::new(Source::Http2(Box::new(source)))
    }

    /// An empty body.
    pub(crate) fn empty() -> Self {
        Self::new(Source::Empty)
    }

    fn new(source: Source) -> Self {
        Self {
            is_over: matches!(source, Source::Empty),
            source,
            early: None,
            is_broken: false,
            received: 0,
            principal: None,
            tenant: Tenant::SOLE,
            replay: None,
            digest: None,
        }
    }

    /// Ends the body when the credential expires.
    pub(crate) fn end_with(&mut self, principal: &Arc<Principal>) {
        self.principal = Some(Arc::clone(principal));
    }

    /// Sets whom the memory of the body is charged to, if it needs any of the budget.
    #[inline]
    pub(crate) fn charge_to(&mut self, tenant: impl FnOnce() -> Tenant) {
        if self.declared_len().is_none_or(|len| len > UNCOUNTED_BYTES) {
            self.tenant = tenant();
        }
    }

    pub(crate) fn tenant(&self) -> Tenant {
        self.tenant
    }

    pub(crate) fn principal(&self) -> Option<&Principal> {
        self.principal.as_deref()
    }

    /// Begins the check of the `Content-Digest` in `headers`, if they have one.
    #[inline]
    pub(crate) fn expect_digest(&mut self, headers: &HeaderMap) {
        self.digest = DigestCheck::of(headers);
    }

    /// Adds the next piece of the body to the check of its digest.
    pub(crate) fn hash(&mut self, piece: &[u8]) {
        if let Some(digest) = &mut self.digest {
            digest.update(piece);
        }
    }

    /// Ends the check of the digest, after the last piece.
    pub(crate) fn check_digest(&mut self) -> Result<(), Failure> {
        self.digest.take().map_or(Ok(()), |digest| digest.finish())
    }

    /// Keeps what is read from now on, until [`Self::end_attempt`].
    pub(crate) fn begin_attempt(&mut self) {
        if self.replay.is_some() || !self.is_end() {
            self.replay.get_or_insert_default().read = Some(Bytes::new());
        }
    }

    /// Whether another attempt may need the body, which is still unread.
    pub(crate) fn is_kept(&self) -> bool {
        self.replay.as_ref().is_some_and(|replay| replay.read.is_some())
    }

    /// Like [`Self::keep`], for a copy with its own memory.
    pub(crate) fn keep_copy(&mut self, copy: PutBack, memory: Option<Permit>) {
        if let Some(replay) = &mut self.replay {
            replay.copy = Some(copy);
            replay.memory = memory;
        }
    }

    /// Notes all that was read of the body, or with `None` that its reading begins.
    pub(crate) fn keep(&mut self, body: Option<&Bytes>) {
        if let Some(replay) = &mut self.replay {
            replay.read = body.cloned();
        }
    }

    /// The bytes for [`Self::put_back`]. `None` if they were not kept. A copy is put back at once.
    pub(crate) fn end_attempt(&mut self) -> Option<Bytes> {
        // The next attempt begins its own checks, and the owner checks a proxied body.
        self.digest = None;
        self.principal = None;
        let Some(replay) = &mut self.replay else { return Some(Bytes::new()) };
        replay.memory = None;
        let Some(copy) = replay.copy.take() else { return replay.read.take() };
        replay.put_back.prepend(copy);
        Some(Bytes::new())
    }

    /// The incarnation that an earlier attempt has bound the write to.
    pub(crate) fn incarnation(&self) -> Option<Incarnation> {
        self.replay.as_ref()?.incarnation
    }

    /// Binds later attempts to an incarnation.
    pub(crate) fn bind(&mut self, incarnation: Incarnation) {
        self.replay.iter_mut().for_each(|replay| replay.incarnation = Some(incarnation));
    }

    /// The declared length, if there is one. A request without a body has length 0.
    pub(crate) fn declared_len(&self) -> Option<u64> {
        match &self.source {
            Source::Empty => Some(0),
            Source::Http1(body) => body
                .size_hint()
                .exact()
                .map(|rest| rest + self.early_len() as u64 + self.put_back_len()),
            Source::Http2(source) => source.declared_len,
        }
    }

    /// The number of unread bytes that are in memory.
    pub(crate) fn buffered_len(&self) -> usize {
        self.early_len() + self.replay.as_ref().map_or(0, |replay| replay.put_back.memory_len())
    }

    fn put_back_len(&self) -> u64 {
        self.replay.as_ref().map_or(0, |replay| replay.put_back.len())
    }

    fn early_len(&self) -> usize {
        self.early.iter().flatten().next().map_or(0, Bytes::len)
    }

    /// The number of bytes read so far.
    pub(crate) fn received(&self) -> u64 {
        self.received
    }

    /// Returns the bytes that were read last, so that they can be read again.
    pub(crate) fn put_back(&mut self, bytes: Bytes) {
        self.put_back_parts(PutBack::new(None, [bytes]));
    }

    /// Like [`Self::put_back`]. No early piece is left once something was read.
    pub(crate) fn put_back_parts(&mut self, parts: PutBack) {
        if parts.len() > 0 {
            self.replay.get_or_insert_default().put_back.prepend(parts);
        }
    }

    /// Whether the whole body was read.
    pub(crate) fn is_end(&self) -> bool {
        let nothing_comes = || match &self.source {
            Source::Empty => true,
            Source::Http1(body) => body.is_end_stream(),
            Source::Http2(source) => source.stream.is_end_stream(),
        };
        self.early.is_none() && (self.is_over || nothing_comes()) && self.put_back_len() == 0
    }

    /// The whole of a short body that arrived together with its head, as most do. `None` for a body
    /// whose digest must be checked.
    pub(crate) fn arrived(&mut self, cx: &mut Context<'_>, bytes_max: u64) -> Option<Bytes> {
        self.declared_len().filter(|len| (1..=bytes_max).contains(len) && self.digest.is_none())?;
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
    pub(crate) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Received>> {
        if let Some(data) = self.early.take() {
            return Poll::Ready(Some(data));
        }
        if let Some(replay) = &mut self.replay
            && let Some(data) = ready!(replay.put_back.poll_next(cx))
        {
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

/// The result of reading a piece.
pub(crate) type Received = Result<Bytes, BrokenBody>;
