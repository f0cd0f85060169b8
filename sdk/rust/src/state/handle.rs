//! The handle that keeps the state of a stream between calls.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::Mutex;

use super::definition::{State, VersionedState, describe_owner};
use super::loader::Folded;
use super::turn::{Kept, Turn};
use crate::error::{HeadwaterError, REPLACED_CODE, Result};
use crate::lease::Lease;
use crate::pin::is_same_stream;
use crate::request::Request;
use crate::retry::Patience;
use crate::snapshot_info::Owner;
use crate::stream::{AsyncStream, CreateOptions};
use crate::warning::warn;

/// Loads, updates and follows the state of a JSON stream.
///
/// Clones share the kept state, and their loads and updates take turns.
#[derive(Clone)]
pub struct AsyncStateHandle<S> {
    pub(super) stream: AsyncStream,
    kept: Arc<Mutex<Kept<S>>>,
    /// The request that creates a missing stream.
    pub(super) creation: Option<Arc<Request>>,
    publishes: bool,
    snapshot_every: u64,
    has_reported_owner: Arc<AtomicBool>,
    on_error: Option<Arc<dyn Fn(HeadwaterError) + Send + Sync>>,
}

/// A state, and its place in the stream.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Loaded<S> {
    /// The fold of all events before `offset`. Later events do not change it.
    pub state: Arc<S>,
    /// The offset after the last folded event.
    pub offset: String,
    /// Identifies the stream: see [`AsyncStream::with_incarnation`].
    pub incarnation: Option<String>,
}

/// The result of an update.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Updated<S: State> {
    /// The fold of all events before `offset`, which include those of the update.
    pub state: Arc<S>,
    /// The offset after the last folded event.
    pub offset: String,
    /// Identifies the stream: see [`AsyncStream::with_incarnation`].
    pub incarnation: Option<String>,
    /// The stored events. A duplicate has those of the first time, or none if they are discarded
    /// or the server or a proxy does not name them.
    pub events: Vec<S::Event>,
    /// Whether the key was already stored, by another update or an earlier attempt of this one.
    pub duplicate: bool,
}

impl<S> Loaded<S> {
    pub(super) fn of(folded: &Folded<S>) -> Self {
        Self {
            state: folded.state.clone(),
            offset: folded.offset.clone(),
            incarnation: folded.stream.incarnation().map(str::to_owned),
        }
    }
}

impl AsyncStream {
    /// A handle of this stream's state. Sends no request.
    ///
    /// [`VersionedState`] shows how to define `Balance`.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # #[derive(Default, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
    /// # struct Balance(i64);
    /// # impl State for Balance { type Event = i64; fn fold(&mut self, _: i64) {} }
    /// # impl VersionedState for Balance { const STATE_NAME: &str = "b"; const VERSION: u64 = 1; }
    /// # async fn run(stream: AsyncStream) -> Result<(), BoxError> {
    /// let account = stream.state::<Balance>().with_snapshots();
    /// println!("{} cents", account.load().await?.state.0);
    /// # Ok(()) }
    /// ```
    pub fn state<S: VersionedState>(&self) -> AsyncStateHandle<S> {
        const { assert!(S::VERSION > 0, "the versions of a state begin at 1") };
        const { assert!(!S::STATE_NAME.is_empty(), "a state needs a name") };
        AsyncStateHandle {
            stream: self.clone(),
            kept: Arc::default(),
            creation: None,
            publishes: false,
            snapshot_every: u64::MAX,
            has_reported_owner: Arc::default(),
            on_error: None,
        }
    }
}

impl<S: VersionedState> AsyncStateHandle<S> {
    /// Publishes a snapshot when the events outweigh the last one, or when that has an older
    /// version. Only under `/ds` does a snapshot discard events by itself.
    #[must_use]
    pub fn with_snapshots(self) -> Self {
        Self { publishes: true, ..self }
    }

    /// Like [`Self::with_snapshots`], and also publishes after `events` events since the last
    /// snapshot. Use it if folding many small events makes a load slow.
    #[must_use]
    pub fn snapshot_every(self, events: u64) -> Self {
        Self { snapshot_every: events, ..self.with_snapshots() }
    }

    /// Lets an update create the stream with `options` if it is missing.
    ///
    /// A refused command creates nothing, and neither does a handle with an
    /// [incarnation](AsyncStream::with_incarnation). `load` and `follow` still need the stream.
    #[must_use]
    pub fn create_on_update(self, options: CreateOptions<'_>) -> Self {
        Self { creation: Some(Arc::new(self.stream.creation(options))), ..self }
    }

    /// Gets the error of a failed publish, which fails no call. Default: a warning.
    #[must_use]
    pub fn on_error(self, report: impl Fn(HeadwaterError) + Send + Sync + 'static) -> Self {
        Self { on_error: Some(Arc::new(report)), ..self }
    }

    /// A clone whose writes require `lease`: see [`with_lease`](crate::AsyncBucket::with_lease).
    ///
    /// It shares the kept state, so a worker does not load that again at each turn.
    pub fn with_lease<'a>(&self, lease: impl Into<Option<&'a Lease>>) -> Result<Self> {
        let lease = Lease::required(lease.into())?;
        let mut leased = self.clone();
        let creation = self.creation.as_deref().map(|it| it.clone().leased(Some(&lease)));
        (leased.stream.lease, leased.creation) = (Some(lease), creation.map(Arc::new));
        Ok(leased)
    }

    /// The present state. Fails with `OFFSET_TRIMMED` if discarded events are missing from it.
    pub async fn load(&self) -> Result<Loaded<S>> {
        let mut turn = self.turn().await?;
        let result = Box::pin(self.take_current(&mut turn)).await;
        let folded = turn.record(result)?;
        let folded = turn.kept.folded.insert(folded);
        self.publish_if_due(folded).await;
        Ok(Loaded::of(folded))
    }

    pub(super) async fn turn(&self) -> Result<Turn<'_, S>> {
        let mut turn = Turn::wait(&self.kept, self.stream.session.settings.retry_for).await?;
        // A clone with another lease may have kept the state.
        if let Some(folded) = &mut turn.kept.folded {
            folded.stream.lease.clone_from(&self.stream.lease);
        }
        Ok(turn)
    }

    /// The state at the end of the stream, which it reads with the caller's credential.
    async fn take_current(&self, turn: &mut Turn<'_, S>) -> Result<Folded<S>> {
        let Some(mut folded) = turn.kept.folded.take() else {
            return self.load_anew(turn.patience).await;
        };
        let Err(error) = self.refresh(&mut folded).await else { return Ok(folded) };
        self.keep_after_error(turn, folded);
        Err(error)
    }

    /// A caller who lacks a right must not cost the other callers a new load.
    pub(super) fn keep_after_error(&self, turn: &mut Turn<'_, S>, folded: Folded<S>) {
        if folded.is_intact && self.stream.session.settings.credential_varies() {
            turn.kept.folded = Some(folded);
        }
    }

    /// Begins again if a redaction interrupts the load, unless the application has set a pin.
    pub(super) async fn load_anew(&self, patience: Patience) -> Result<Folded<S>> {
        loop {
            match Folded::load(&self.stream, patience).await {
                Err(error) if error.is_redacted() && self.stream.pin.is_none() => {}
                result => return result,
            }
        }
    }

    /// Loads the stream of an earlier state again, after a redaction.
    pub(super) async fn load_redacted(
        &self,
        earlier: &AsyncStream,
        patience: Patience,
    ) -> Result<Folded<S>> {
        let folded = Box::pin(self.load_anew(patience)).await?;
        let incarnations = earlier.incarnation().zip(folded.stream.incarnation());
        let is_same = incarnations.is_some_and(|(old, new)| is_same_stream(old, new));
        if is_same { Ok(folded) } else { Err(HeadwaterError::replaced()) }
    }

    /// If the application has pinned the incarnation, the load of a new stream fails too.
    pub(super) async fn refresh(&self, folded: &mut Folded<S>) -> Result<()> {
        match folded.catch_up().await {
            Err(error) if error.code() == Some(REPLACED_CODE) => {
                *folded = self.load_anew(folded.patience).await?;
            }
            result => result?,
        }
        Ok(())
    }

    pub(super) async fn publish_if_due(&self, folded: &mut Folded<S>) {
        if !self.publishes {
            return;
        }
        if let Err(error) = folded.try_to_protect().await {
            self.report(error);
        }
        if let Err(error) = folded.publish_if_due(self.snapshot_every).await {
            self.report(error);
        }
        if let Owner::Other(name) = folded.snapshot.owner(S::STATE_NAME)
            && !self.has_reported_owner.swap(true, Ordering::Relaxed)
        {
            self.report(HeadwaterError::Invalid(describe_owner::<S>(name)));
        }
    }

    fn report(&self, error: HeadwaterError) {
        let path = &self.stream.path.encoded;
        match &self.on_error {
            Some(report) => report(error),
            None => warn(format_args!("no snapshot of {path}: {error}")),
        }
    }
}

impl<S> fmt::Debug for AsyncStateHandle<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AsyncStateHandle").field("stream", &self.stream).finish_non_exhaustive()
    }
}
