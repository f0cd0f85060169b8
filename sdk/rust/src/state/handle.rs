//! The handle that keeps the state of a stream between calls.

use std::fmt;
use std::io::{Write as _, stderr};
use std::sync::Arc;

use tokio::sync::Mutex;

use super::loader::{Folded, State};
use super::version::{CopyOnWrite, VersionedState, restore};
use crate::error::{HeadwaterError, REPLACED_CODE, Result};
use crate::stream::AsyncStream;

/// Loads, updates and follows the state of a JSON stream.
///
/// Clones share the kept state, and their loads and updates take turns.
#[derive(Clone)]
pub struct AsyncStateHandle<S> {
    pub(super) stream: AsyncStream,
    /// A call takes the state out, so that an error, a panic or a cancellation leaves none.
    pub(super) kept: Arc<Mutex<Option<Folded<CopyOnWrite<S>>>>>,
    publishes: bool,
    on_error: Option<Arc<dyn Fn(HeadwaterError) + Send + Sync>>,
}

/// A state, and its place in the stream.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Loaded<S> {
    /// The fold of all events before `offset`. Later events do not change it.
    pub state: Arc<S>,
    /// The offset behind the last folded event.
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
    /// The offset behind the last folded event.
    pub offset: String,
    /// Identifies the stream: see [`AsyncStream::with_incarnation`].
    pub incarnation: Option<String>,
    /// The stored events. A duplicate has those of the first time, or none if they are discarded
    /// or a server before 0.7.0 does not name them.
    pub events: Vec<S::Event>,
    /// Whether the key was already stored, by another update or an earlier attempt of this one.
    pub duplicate: bool,
}

impl<S> Loaded<S> {
    pub(super) fn of(folded: &Folded<CopyOnWrite<S>>) -> Self {
        Self {
            state: folded.state.0.clone(),
            offset: folded.offset.clone(),
            incarnation: folded.stream.incarnation().map(str::to_owned),
        }
    }
}

impl AsyncStream {
    /// A handle of this stream's state. Sends no request.
    pub fn state<S: VersionedState>(&self) -> AsyncStateHandle<S> {
        const { assert!(S::VERSION > 0, "the versions of a state begin at 1") };
        let stream = self.clone();
        AsyncStateHandle { stream, kept: Arc::default(), publishes: false, on_error: None }
    }
}

impl<S: VersionedState> AsyncStateHandle<S> {
    /// Publishes a snapshot when the events outweigh the last one, or when that has an older
    /// version. Only under `/ds` does a snapshot discard events by itself.
    #[must_use]
    pub fn with_snapshots(self) -> Self {
        Self { publishes: true, ..self }
    }

    /// Gets the error of a failed publish, which fails no call. Default: a warning on stderr.
    #[must_use]
    pub fn on_error(self, report: impl Fn(HeadwaterError) + Send + Sync + 'static) -> Self {
        Self { on_error: Some(Arc::new(report)), ..self }
    }

    /// The present state. Fails with `OFFSET_TRIMMED` if discarded events are missing from it.
    pub async fn load(&self) -> Result<Loaded<S>> {
        let mut kept = self.kept.lock().await;
        let folded = match kept.take() {
            Some(mut folded) => self.refresh(&mut folded).await.map(|()| folded)?,
            None => self.load_anew().await?,
        };
        let folded = kept.insert(folded);
        self.publish_if_due(folded).await;
        Ok(Loaded::of(folded))
    }

    pub(super) async fn load_anew(&self) -> Result<Folded<CopyOnWrite<S>>> {
        Folded::load(&self.stream, restore, self.stream.session.patience(), None).await
    }

    /// If the application has pinned the incarnation, the load of a new stream fails too.
    pub(super) async fn refresh(&self, folded: &mut Folded<CopyOnWrite<S>>) -> Result<()> {
        match folded.catch_up().await {
            Err(error) if error.code() == Some(REPLACED_CODE) => *folded = self.load_anew().await?,
            result => result?,
        }
        Ok(())
    }

    pub(super) async fn protect_from_rule(&self, folded: &mut Folded<CopyOnWrite<S>>) {
        if self.publishes
            && let Err(error) = folded.protect_from_rule().await
        {
            self.report(error);
        }
    }

    pub(super) async fn publish_if_due(&self, folded: &mut Folded<CopyOnWrite<S>>) {
        self.protect_from_rule(folded).await;
        if self.publishes
            && let Err(error) = folded.publish_if_due().await
        {
            self.report(error);
        }
    }

    fn report(&self, error: HeadwaterError) {
        let path = &self.stream.path.encoded;
        match &self.on_error {
            Some(report) => report(error),
            None => drop(writeln!(stderr(), "headwater-client: no snapshot of {path}: {error}")),
        }
    }
}

impl<S> fmt::Debug for AsyncStateHandle<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AsyncStateHandle").field("stream", &self.stream).finish_non_exhaustive()
    }
}
