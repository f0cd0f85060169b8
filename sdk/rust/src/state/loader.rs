//! Folds a stream into a state, from its snapshot or from its beginning.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::bootstrap::OnCut;
use crate::error::{HeadwaterError, Result, TRIMMED_CODE};
use crate::message::Message;
use crate::producer::Producer;
use crate::read::Start;
use crate::retry::{Attempt, Patience};
use crate::snapshot_info::SnapshotInfo;
use crate::stream::AsyncStream;

const BEGINNING: &str = "-1";

/// The state after the events of a JSON stream. `Default` is that of an empty stream.
pub trait State: Default {
    /// One message.
    type Event: Serialize + DeserializeOwned;

    /// Applies the next event.
    fn fold(&mut self, event: Self::Event);

    /// The state in a snapshot. With `None`, the stream is read from its beginning.
    fn restore(_snapshot: &[u8]) -> Option<Self> {
        None
    }
}

/// Returns the state in a snapshot. It declines one with `OFFSET_TRIMMED`, which becomes the error
/// of the load if the beginning of the stream is discarded.
type Restore<S> = fn(&SnapshotInfo, &[u8]) -> Result<S>;

/// The state after the events before `offset`.
///
/// Drop it if a method fails or is cancelled: the state may then be ahead of the offset.
pub(super) struct Folded<S> {
    pub(super) state: S,
    pub(super) offset: String,
    /// Pinned to the incarnation of the state.
    pub(super) stream: AsyncStream,
    pub(super) snapshot: SnapshotInfo,
    /// The offset of the last publish that has failed.
    pub(super) failed_publish: Option<u64>,
    /// The stream had no snapshot, and may have a retention rule.
    pub(super) must_check_rule: bool,
    /// `None` if the bootstrap has not named it.
    pub(super) retention_rule: Option<String>,
    /// That of the idempotency key for which each bootstrap asks.
    producer_id: Option<String>,
    /// `None` if the last bootstrap has not answered that.
    key_state: Option<KeyState>,
    restore: Restore<S>,
    patience: Patience,
}

enum KeyState {
    Stored,
    NewAt { offset: String },
}

enum Bootstrapped {
    Folded,
    Declined(HeadwaterError),
}

impl<S: State> Folded<S> {
    pub(super) async fn load(
        stream: &AsyncStream,
        restore: Restore<S>,
        patience: Patience,
        key: Option<&str>,
    ) -> Result<Self> {
        let mut folded = Self {
            state: S::default(),
            offset: BEGINNING.to_owned(),
            stream: stream.with_incarnation(None),
            snapshot: SnapshotInfo::default(),
            failed_publish: None,
            must_check_rule: false,
            retention_rule: None,
            producer_id: key.map(|key| Producer::new(key, 0).id),
            key_state: None,
            restore,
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
        for message in messages {
            self.state.fold(message.parse()?);
        }
        self.offset = offset;
        Ok(())
    }

    /// Whether the state may have the events of the key. False if the server has not answered that.
    pub(super) fn may_include_key(&self) -> bool {
        match &self.key_state {
            Some(KeyState::Stored) => true,
            Some(KeyState::NewAt { offset }) => *offset != self.offset,
            None => false,
        }
    }

    /// The offset as a count of bytes.
    pub(super) fn position(&self) -> u64 {
        self.offset.parse().unwrap_or_default()
    }

    pub(super) async fn reload(&mut self) -> Result<()> {
        let Bootstrapped::Declined(_) = self.bootstrap().await? else { return Ok(()) };
        self.state = S::default();
        BEGINNING.clone_into(&mut self.offset);
        match self.read_to_end().await {
            Err(error) if error.code() == Some(TRIMMED_CODE) => {}
            result => return result,
        }
        // The trim may have followed a new snapshot that can be restored.
        match self.bootstrap().await? {
            Bootstrapped::Folded => Ok(()),
            Bootstrapped::Declined(error) => Err(error),
        }
    }

    async fn bootstrap(&mut self) -> Result<Bootstrapped> {
        let mut retry = self.stream.session.retry(self.patience);
        loop {
            match Box::pin(self.try_bootstrap()).await {
                Ok(outcome) => return Ok(outcome),
                Err(failure) => retry.wait(failure).await?,
            }
        }
    }

    async fn try_bootstrap(&mut self) -> Attempt<Bootstrapped> {
        // A cut begins a new bootstrap, since a newer snapshot may have replaced the rest.
        let mut bootstrap =
            self.stream.open_bootstrap(OnCut::Fail, self.producer_id.as_deref()).await?;
        if let Some(gap) = &bootstrap.gap {
            return Err(HeadwaterError::history_lost(&gap.to_offset).into());
        }
        self.key_state = bootstrap.knows_producer.map(|is_known| {
            if is_known {
                KeyState::Stored
            } else {
                KeyState::NewAt { offset: bootstrap.offset.clone() }
            }
        });
        self.snapshot = bootstrap.snapshot_info;
        self.retention_rule = bootstrap.retention_rule;
        self.must_check_rule = self.snapshot.digest.is_none() && !self.snapshot.has_state();
        self.state = match bootstrap.snapshot.map(|body| (self.restore)(&self.snapshot, &body)) {
            None => S::default(),
            Some(Err(error)) if error.code() == Some(TRIMMED_CODE) => {
                return Ok(Bootstrapped::Declined(error));
            }
            Some(restored) => restored?,
        };
        while let Some(message) = bootstrap.messages.next().await {
            self.state.fold(message?.parse()?);
        }
        self.offset = bootstrap.offset;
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
