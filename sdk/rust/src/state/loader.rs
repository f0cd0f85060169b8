//! Folds a stream into a state, from its snapshot or from its beginning.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use super::definition::{History, VersionedState, restore};
use crate::bootstrap::OnCut;
use crate::error::{HeadwaterError, Result, TRIMMED_CODE};
use crate::message::{JSON, Message, is_type};
use crate::read::Start;
use crate::retry::{Attempt, Patience};
use crate::short_wait::Retried;
use crate::snapshot_info::SnapshotInfo;
use crate::stream::AsyncStream;
use crate::warning::warn;

const BEGINNING: &str = "-1";

/// The state after the events before `offset`.
///
/// If a method fails or is cancelled, the state fits the offset only if it `is_intact`.
pub(super) struct Folded<S> {
    /// The state is cloned only if the application still holds it at the next event.
    pub(super) state: Arc<S>,
    pub(super) offset: String,
    pub(super) is_intact: bool,
    /// Pinned to the incarnation of the state.
    pub(super) stream: AsyncStream,
    pub(super) snapshot: SnapshotInfo,
    /// Another process has published that snapshot since the load.
    pub(super) is_superseded: bool,
    /// The events since the last snapshot, or the last attempt to publish one.
    pub(super) unpublished_events: u64,
    /// The offset of the last publish that has failed.
    pub(super) failed_publish: Option<u64>,
    pub(super) protection: Protection,
    /// `None` if the bootstrap has not named it.
    pub(super) retention_rule: Option<String>,
    pub(super) patience: Patience,
}

/// Whether the events of a state are safe from the stream's retention rule.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Protection {
    /// The stream has a snapshot, or no rule that discards messages.
    Settled,
    Untried,
    /// The credential or a proxy has refused the empty snapshot. Only a command tries again.
    Refused,
}

enum Bootstrapped {
    Folded,
    Declined(HeadwaterError),
}

impl<S: VersionedState> Folded<S> {
    pub(super) async fn load(stream: &AsyncStream, patience: Patience) -> Result<Self> {
        let mut folded = Self {
            state: Arc::default(),
            offset: BEGINNING.to_owned(),
            is_intact: true,
            stream: stream.with_incarnation(None),
            snapshot: SnapshotInfo::default(),
            is_superseded: false,
            unpublished_events: 0,
            failed_publish: None,
            protection: Protection::Settled,
            retention_rule: None,
            patience,
        };
        folded.reload().await?;
        Ok(folded)
    }

    /// Folds the events up to the present end.
    pub(super) async fn catch_up(&mut self) -> Result<()> {
        match self.read_to_end().await {
            Err(error) if error.code() == Some(TRIMMED_CODE) => self.reload().await,
            result => result,
        }
    }

    /// Folds the next events, which end at `offset`.
    pub(super) fn apply(&mut self, messages: &[Message], offset: String) -> Result<()> {
        self.is_intact = false;
        messages.iter().try_fold(self.position(), |start, message| self.fold(message, start))?;
        (self.offset, self.is_intact) = (offset, true);
        Ok(())
    }

    /// Folds the stored event that begins at `start`, and returns its end.
    fn fold(&mut self, message: &Message, start: u64) -> Result<u64> {
        let AsyncStream { content_type, path, .. } = &self.stream;
        // Offsets count a separator after each JSON message.
        let end =
            start.saturating_add(message.0.len() as u64 + u64::from(is_type(content_type, JSON)));
        let place =
            || format!("the event at offset {start} of {}, which ends at {end}", path.encoded);
        let event = message.parse().map_err(|error| error.with_note(&format!("in {}", place())))?;
        if let Err(panic) =
            catch_unwind(AssertUnwindSafe(|| Arc::make_mut(&mut self.state).fold(event)))
        {
            warn(format_args!("fold failed on {}", place()));
            resume_unwind(panic);
        }
        self.unpublished_events += 1;
        Ok(end)
    }

    /// The offset as a count of bytes.
    pub(super) fn position(&self) -> u64 {
        self.offset.parse().unwrap_or_default()
    }

    pub(super) async fn reload(&mut self) -> Result<()> {
        let Bootstrapped::Declined(_) = self.bootstrap(History::Untried).await? else {
            return Ok(());
        };
        self.state = Arc::default();
        BEGINNING.clone_into(&mut self.offset);
        let trimmed = match self.read_to_end().await {
            Err(error) if error.code() == Some(TRIMMED_CODE) => error,
            result => return result,
        };
        // The trim may have followed a new snapshot that can be restored.
        match self.bootstrap(History::Discarded).await? {
            Bootstrapped::Folded => Ok(()),
            Bootstrapped::Declined(error) => Err(error.caused_by(trimmed)),
        }
    }

    async fn bootstrap(&mut self, history: History) -> Result<Bootstrapped> {
        let mut retry = self.stream.session.retry(self.patience);
        let retried = Retried::from_now(self.patience);
        loop {
            match Box::pin(self.try_bootstrap(history, retried)).await {
                Ok(outcome) => return Ok(outcome),
                Err(failure) => retry.wait(failure).await?,
            }
        }
    }

    async fn try_bootstrap(&mut self, history: History, retried: Retried) -> Attempt<Bootstrapped> {
        // A cut begins a new bootstrap, since a newer snapshot may have replaced the rest.
        let mut bootstrap = self.stream.open_bootstrap(OnCut::Fail, retried).await?;
        if let Some(gap) = &bootstrap.gap {
            return Err(HeadwaterError::history_lost(&gap.to_offset)
                .about(&self.stream.path)
                .into());
        }
        self.is_intact = false;
        self.is_superseded = false;
        self.unpublished_events = 0;
        self.snapshot = bootstrap.snapshot_info;
        self.retention_rule = bootstrap.retention_rule;
        self.protection =
            if self.snapshot.exists() { Protection::Settled } else { Protection::Untried };
        self.state = match bootstrap.snapshot.map(|body| restore(&self.snapshot, &body, history)) {
            None => Arc::default(),
            Some(Err(error)) if error.code() == Some(TRIMMED_CODE) => {
                return Ok(Bootstrapped::Declined(error.about(&self.stream.path)));
            }
            Some(restored) => restored?,
        };
        let mut position = bootstrap.start;
        while let Some(message) = bootstrap.messages.next().await {
            position = self.fold(&message?, position)?;
        }
        (self.offset, self.is_intact) = (bootstrap.offset, true);
        Ok(Bootstrapped::Folded)
    }

    async fn read_to_end(&mut self) -> Result<()> {
        let start = Start::offset(&self.offset);
        let mut batches = self.stream.batches(start, self.patience, |batch| batch.up_to_date);
        while let Some(batch) = batches.next().await.transpose()? {
            self.apply(&batch.messages, batch.offset)?;
        }
        Ok(())
    }
}
