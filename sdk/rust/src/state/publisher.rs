//! Publishes a state as a snapshot when the events outweigh the last one.

use std::time::Duration;

use http::Method;
use tokio::time::timeout;

use super::definition::{VersionedState, encode};
use super::loader::{Folded, Protection};
use super::protection::LOST_RACE_CODES;
use crate::error::Result;
use crate::path::escape;
use crate::response::{header, silence};
use crate::retry::Patience;
use crate::snapshot_info::{Owner, SnapshotInfo, StreamInfo, content_type_of};

/// Fewer bytes of events are not worth a snapshot.
const MIN_EVENT_BYTES: u64 = 8 << 10;
/// How long a request may delay the call that has made a snapshot due.
const DEADLINE: Duration = Duration::from_secs(5);
/// Each such part of a snapshot adds a second to the deadline.
const UPLOAD_BYTES_PER_SECOND: u64 = 1 << 20;

impl<S: VersionedState> Folded<S> {
    /// Protects the events for a call that appends nothing, and so must not wait long.
    pub(super) async fn try_to_protect(&mut self) -> Result<()> {
        if self.protection != Protection::Untried {
            return Ok(());
        }
        let protected = timeout(DEADLINE, self.protect_from_rule(Patience::NONE)).await;
        protected.map_err(|_elapsed| silence())?
    }

    /// A snapshot is also due after `max_events`. An error leaves the state intact.
    pub(super) async fn publish_if_due(&mut self, max_events: u64) -> Result<()> {
        if !self.is_snapshot_due(max_events) {
            return Ok(());
        }
        let result = Box::pin(self.publish(max_events)).await;
        self.failed_publish = result.is_err().then(|| self.position());
        if result.is_err() {
            self.unpublished_events = 0;
        }
        result
    }

    fn is_snapshot_due(&self, max_events: u64) -> bool {
        let threshold = self.snapshot.bytes.max(MIN_EVENT_BYTES);
        let has_grown_since = |offset: u64| {
            let bytes = self.position().saturating_sub(offset);
            bytes >= threshold || (bytes > 0 && self.unpublished_events >= max_events)
        };
        if !self.failed_publish.is_none_or(has_grown_since) {
            return false;
        }
        let covered = self.snapshot.offset;
        // A rule has discarded events, so no other reader can load the state.
        if self.snapshot.placeholder {
            return self.position() >= covered;
        }
        let version = self.snapshot.version().unwrap_or(S::VERSION);
        match self.snapshot.owner(S::STATE_NAME) {
            Owner::Other(_) => false,
            Owner::Same if version == S::VERSION => has_grown_since(covered),
            Owner::Same | Owner::Unnamed => version <= S::VERSION && self.position() > covered,
        }
    }

    async fn publish(&mut self, max_events: u64) -> Result<()> {
        // The other snapshot can be a repair, which the kept state would undo.
        if self.is_superseded {
            let patience = self.patience;
            *self = Self::load(&self.stream, Patience::NONE).await?;
            self.patience = patience;
        }
        if self.snapshot.is_incomplete() {
            self.learn_snapshot().await?;
        }
        if self.is_superseded || !self.is_snapshot_due(max_events) {
            return Ok(());
        }
        self.unpublished_events = 0;
        match self.replace_snapshot().await {
            Err(error) if error.has_code(&LOST_RACE_CODES) => self.learn_snapshot().await,
            result => result,
        }
    }

    async fn learn_snapshot(&mut self) -> Result<()> {
        let fetched = timeout(DEADLINE, StreamInfo::fetch(&self.stream, Patience::NONE)).await;
        self.note_snapshot(fetched.map_err(|_elapsed| silence())??.snapshot.unwrap_or_default());
        Ok(())
    }

    pub(super) fn note_snapshot(&mut self, snapshot: SnapshotInfo) {
        let known = &self.snapshot;
        let is_new = snapshot.offset != known.offset
            || (known.digest.is_some() && snapshot.digest != known.digest);
        self.is_superseded |= is_new
            && snapshot.version() == Some(S::VERSION)
            && snapshot.owner(S::STATE_NAME) == Owner::Same;
        self.snapshot = snapshot;
    }

    /// Replaces only the known snapshot, since another one can have a newer version.
    async fn replace_snapshot(&mut self) -> Result<()> {
        let json = encode(&*self.state)?;
        let bytes = json.len() as u64;
        let content_type = content_type_of(S::STATE_NAME, S::VERSION);
        let known = self.snapshot.digest.as_ref().map(|digest| format!("\"{digest}\""));
        let request = self
            .stream
            .resource(Method::PUT, &format!("snapshot/{}", escape(&self.offset)))
            .header("if-match", known.as_deref())
            .header("if-none-match", known.is_none().then_some("*"))
            .body(content_type.as_str(), json)
            .patience(Patience::NONE);
        let deadline = DEADLINE + Duration::from_secs(bytes / UPLOAD_BYTES_PER_SECOND);
        let response = timeout(deadline, request.send()).await.map_err(|_elapsed| silence())??;
        self.snapshot = SnapshotInfo {
            offset: self.position(),
            bytes,
            content_type: Some(content_type),
            digest: header(response.headers(), "stream-snapshot-digest"),
            placeholder: false,
        };
        Ok(())
    }
}
