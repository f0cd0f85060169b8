//! Reads the body of a request within limits of size, time and memory.

pub(crate) mod copy;

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use headwater_core::refusal::Refusal;
use headwater_engine::LoggedBytes;
use http::StatusCode;
use tokio::time::{Instant, Sleep};

use self::copy::{BodyCopy, CopyFiles};
use super::request::body::{Received, UNCOUNTED_BYTES};
use super::{Access, Failure, RequestBody};
use crate::common::limits::{Budget, Permit, Tenant};
use crate::config::Config;

/// The number of bytes that count as progress of a body; its rest does too. Otherwise a client that
/// sends a byte now and then would hold a connection and memory for ever.
const PROGRESS_BYTES: u64 = 64 * 1024;

/// A request body in memory, with its permit from the memory budget.
pub(crate) struct BufferedBody {
    pub(crate) bytes: Bytes,
    /// Must be kept as long as the bytes or a copy of them.
    pub(crate) share: BodyMemory,
}

/// The permit of a body from the memory budget. `None` for a small body.
pub(crate) type BodyMemory = Option<Permit>;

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

    /// The whole of a short body that has arrived together with its head, as most do.
    pub(crate) fn arrived(
        self,
        body: &mut RequestBody,
        cx: &mut Context<'_>,
    ) -> Option<BufferedBody> {
        let bytes = body.arrived(cx, self.bytes.min(UNCOUNTED_BYTES))?;
        body.keep(Some(&bytes));
        Some(BufferedBody { bytes, share: None })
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

/// Reads request bodies. All workers share the memory budget.
pub(crate) struct Bodies {
    config: Arc<Config>,
    /// In bytes.
    budget: Arc<Budget>,
    access: Access,
    copy_files: Option<CopyFiles>,
}

impl Bodies {
    pub(crate) fn new(config: &Arc<Config>, access: &Access) -> Self {
        let budget = Budget::new(config.body_bytes_in_flight_max);
        Self {
            config: Arc::clone(config),
            budget,
            access: access.clone(),
            copy_files: CopyFiles::new(config),
        }
    }

    pub(crate) fn for_worker(&self, access: &Access) -> Self {
        Self {
            budget: Arc::clone(&self.budget),
            copy_files: self.copy_files.clone(),
            ..Self::new(&self.config, access)
        }
    }

    /// The memory that request bodies take, in bytes.
    pub(crate) fn memory(&self) -> u64 {
        self.budget.used()
    }

    /// The size limit for the body of a create, an append or a batch.
    pub(crate) fn longest_append(&self) -> SizeLimit {
        let bytes = self.config.append_bytes_max;
        self.within_memory(SizeLimit { bytes, setting: Some("max-append-size") })
    }

    /// Lowers a limit to the memory budget, since no retry of a longer body could succeed.
    fn within_memory(&self, limit: SizeLimit) -> SizeLimit {
        let bytes = self.budget.max().saturating_add(UNCOUNTED_BYTES);
        if bytes < limit.bytes {
            SizeLimit { bytes, setting: Some("max-body-memory") }
        } else {
            limit
        }
    }

    /// The size limit of a snapshot.
    pub(crate) fn longest_snapshot(&self) -> SizeLimit {
        SizeLimit { bytes: self.config.snapshot_bytes_max, setting: Some("max-snapshot-size") }
    }

    /// Reads the whole body into memory.
    pub(crate) fn take<'a>(
        &'a self,
        body: &'a mut RequestBody,
        limit: SizeLimit,
    ) -> impl Future<Output = Result<BufferedBody, Failure>> + Send + 'a {
        let limit = self.within_memory(limit);
        let mut pieces = BodyChunks::new(self, body, limit);
        async move {
            pieces.limit.check_declared(pieces.body)?;
            if pieces.body.is_end() {
                pieces.body.check_digest()?;
                return Ok(BufferedBody { bytes: Bytes::new(), share: None });
            }
            pieces.body.keep(None);
            let declared = pieces.body.declared_len();
            let limit = declared.unwrap_or(limit.bytes);
            let mut share = None;
            // Most bodies come in one piece, which needs no copy.
            let (mut first, mut all) = (Bytes::new(), BytesMut::new());
            loop {
                let piece = match pieces.next().await {
                    Ok(Some(piece)) => piece,
                    Ok(None) => break,
                    // The body itself is intact, and another attempt may accept the credential.
                    Err(failure) if failure.is_of_credential() => {
                        pieces.body.keep(Some(&if all.is_empty() { first } else { all.freeze() }));
                        return Err(failure);
                    }
                    Err(failure) => return Err(failure),
                };
                if first.is_empty() {
                    first = piece;
                } else {
                    if all.is_empty() {
                        all.reserve(usize::try_from(declared.unwrap_or(0)).unwrap_or(0));
                        all.extend_from_slice(&first);
                    }
                    all.extend_from_slice(&piece);
                }
                self.widen(&mut share, pieces.body.tenant(), first.len().max(all.len()), limit)?;
                if pieces.body.is_end() {
                    break;
                }
            }
            let bytes = if all.is_empty() { first } else { all.freeze() };
            pieces.body.keep(Some(&bytes));
            pieces.body.check_digest()?;
            Ok(BufferedBody { bytes, share })
        }
    }

    /// Extends the permit to the bytes that have arrived, not to the declared length. It never
    /// exceeds `limit`.
    pub(crate) fn widen(
        &self,
        share: &mut BodyMemory,
        tenant: Tenant,
        arrived: usize,
        limit: u64,
    ) -> Result<(), Failure> {
        let held = UNCOUNTED_BYTES + share.as_ref().map_or(0, Permit::units);
        let missing = (arrived as u64).saturating_sub(held);
        if missing == 0 {
            return Ok(());
        }
        // Doubling limits the number of extensions.
        let more = missing.max(held.min(limit.saturating_sub(held)));
        let permit = share.get_or_insert_with(|| Permit::empty(Arc::clone(&self.budget)));
        if permit.grow(|| tenant, more) {
            return Ok(());
        }
        let detail = "Request bodies in progress use all memory for bodies, or the bucket's share.";
        Err(Failure::busy(detail, self.budget.max()).named("max-body-memory").closing())
    }

    /// Extends the permit of a body to the bytes that its request logs, if those are more.
    #[inline]
    pub(crate) fn reserve_logged(
        &self,
        share: &mut BodyMemory,
        tenant: impl FnOnce() -> Tenant,
        logged: LoggedBytes,
    ) -> Result<(), Refusal> {
        let held = UNCOUNTED_BYTES + share.as_ref().map_or(0, Permit::units);
        let missing = ((logged.queued + logged.group) as u64).saturating_sub(held);
        if missing == 0 {
            return Ok(());
        }
        let limit = self.budget.max();
        // A retry sends only what is not queued, so only the group has to fit at all.
        if logged.group as u64 > limit.saturating_add(UNCOUNTED_BYTES) {
            return Err(Refusal::LoggedTooLarge { limit });
        }
        let permit = share.get_or_insert_with(|| Permit::empty(Arc::clone(&self.budget)));
        if permit.grow(tenant, missing) { Ok(()) } else { Err(Refusal::BodyMemoryFull { limit }) }
    }
}

/// Reads a request body piece by piece, within its limits of size and time.
pub(crate) struct BodyChunks<'a> {
    bodies: &'a Bodies,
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
    pub(crate) fn new(bodies: &'a Bodies, body: &'a mut RequestBody, limit: SizeLimit) -> Self {
        let time_left = bodies.config.body_timeout;
        Self { bodies, body, limit, taken: 0, time_left, progress: 0, waiting: None }
    }

    /// The next piece, or `None` at the end. A body that differs from its digest fails at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Failure>> {
        let data = match ready!(self.poll_data(cx)?) {
            None => return Poll::Ready(self.body.check_digest().map(|()| None)),
            Some(Err(broken)) => return Poll::Ready(Err(Failure::broken_body(broken).closing())),
            Some(Ok(data)) => data,
        };
        self.taken += data.len() as u64;
        if self.taken > self.limit.bytes {
            return Poll::Ready(Err(self.limit.exceeded()));
        }
        self.body.hash(&data);
        self.progress += data.len() as u64;
        if self.progress >= PROGRESS_BYTES {
            self.progress = 0;
            self.time_left = self.bodies.config.body_timeout;
        }
        Poll::Ready(Ok(Some(data)))
    }

    /// The next piece, if the client is in time and its credential is valid. Usually it has arrived
    /// already, so the clock is not read.
    fn poll_data(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Received>, Failure>> {
        let over = self.waiting.as_mut().and_then(|waiting| waiting.over.as_mut());
        if over.is_some_and(|over| over.as_mut().poll(cx).is_ready()) {
            return Poll::Ready(Err(self
                .bodies
                .access
                .deny_ended(self.body.principal())
                .closing()));
        }
        if let Poll::Ready(data) = self.body.poll_next(cx) {
            if let Some(Waiting { began, .. }) = self.waiting.take() {
                self.time_left = self.time_left.saturating_sub(began.elapsed());
            }
            return Poll::Ready(Ok(data));
        }
        let (time_left, principal) = (self.time_left, self.body.principal());
        let waiting = self.waiting.get_or_insert_with(|| {
            let credential_watch = principal.map(|principal| self.bodies.access.watch(principal));
            Waiting {
                began: Instant::now(),
                late: Box::pin(tokio::time::sleep(time_left)),
                over: credential_watch.map(|mut credential_watch| {
                    Box::pin(async move { credential_watch.over_before_write().await }) as _
                }),
            }
        });
        if waiting.over.as_mut().is_some_and(|over| over.as_mut().poll(cx).is_ready()) {
            return Poll::Ready(Err(self.bodies.access.deny_ended(principal).closing()));
        }
        ready!(waiting.late.as_mut().poll(cx));
        Poll::Ready(Err(Failure::body_timeout(self.bodies.config.body_timeout).closing()))
    }
}

/// A body that its handler does not keep in memory. If another cluster may need it after a split,
/// it is copied.
pub(crate) struct StreamedBody<'a> {
    chunks: BodyChunks<'a>,
    copy: Option<Box<BodyCopy>>,
}

impl<'a> StreamedBody<'a> {
    pub(crate) fn new(bodies: &'a Bodies, body: &'a mut RequestBody, limit: SizeLimit) -> Self {
        let copy = body.is_kept().then(Box::default);
        body.keep(None);
        Self { chunks: BodyChunks::new(bodies, body, limit), copy }
    }

    /// Like [`BodyChunks::next`].
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        let next = self.chunks.next().await;
        let Some(mut copy) = self.copy.take() else { return next };
        let BodyChunks { bodies, body, .. } = &mut self.chunks;
        match &next {
            Ok(Some(piece)) => {
                copy.add(bodies, body.tenant(), piece).await;
                self.copy = Some(copy);
            }
            Err(failure) if !failure.is_of_credential() => {}
            Ok(None) | Err(_) => copy.keep_in(body),
        }
        next
    }
}
