//! Publishes a state as a snapshot when the events outweigh the last one.

use std::cmp::Ordering;
use std::sync::Arc;
use std::time::Duration;

use http::Method;
use tokio::time::timeout;

use super::loader::Folded;
use super::version::{CopyOnWrite, VersionedState, encode};
use crate::error::Result;
use crate::path::escape;
use crate::response::{header, silence};
use crate::retry::Patience;
use crate::snapshot_info::{SnapshotInfo, StreamInfo, content_type_of};

/// Fewer bytes of events are not worth a snapshot.
const MIN_EVENT_BYTES: u64 = 8 << 10;
/// How long a request may delay the call that has made a snapshot due.
const DEADLINE: Duration = Duration::from_secs(5);
/// Each such part of a snapshot adds a second to the deadline.
const UPLOAD_BYTES_PER_SECOND: usize = 1 << 20;
const DISCARDING_DIRECTIVES: [&str; 3] = ["max-age", "max-bytes", "max-messages"];
const LOST_RACE_CODES: [&str; 3] = ["PRECONDITION_FAILED", "SNAPSHOT_STALE", "SNAPSHOT_CONFLICT"];

impl<S: VersionedState> Folded<CopyOnWrite<S>> {
    /// Makes a retention rule wait for the first snapshot.
    pub(super) async fn protect_from_rule(&mut self) -> Result<()> {
        if !self.must_check_rule {
            return Ok(());
        }
        let result =
            timeout(DEADLINE, Box::pin(self.protect())).await.map_err(|_elapsed| silence())?;
        // A credential or a proxy that has refused would do so again.
        self.must_check_rule =
            result.as_ref().is_err_and(|error| !matches!(error.status(), Some(403 | 404)));
        result
    }

    /// A rule never passes the application's snapshot, so an empty one at offset 0 makes it wait.
    async fn protect(&mut self) -> Result<()> {
        if self.retention_rule.is_none() {
            let info = StreamInfo::fetch(&self.stream).await?;
            self.snapshot = info.snapshot.unwrap_or_default();
            self.retention_rule = info.retention_rule;
        }
        let rule = self.retention_rule.as_deref().unwrap_or_default();
        let discards = DISCARDING_DIRECTIVES.iter().any(|name| rule.contains(name));
        if self.snapshot.digest.is_some() || !discards {
            return Ok(());
        }
        // Below `/ds`, this would replace a concurrent snapshot, and end reads from `-1`.
        let mut stream = self.stream.clone();
        if let Some(path) = self.stream.path.encoded.strip_prefix("/ds/") {
            Arc::make_mut(&mut stream.path).encoded = format!("/{path}");
        }
        match stream.resource(Method::PUT, "snapshot/0").patience(Patience::NONE).send().await {
            Err(error) if !error.has_code(&LOST_RACE_CODES) => Err(error),
            _ => self.learn_snapshot().await,
        }
    }

    /// An error leaves the state intact.
    pub(super) async fn publish_if_due(&mut self) -> Result<()> {
        if !self.is_snapshot_due() {
            return Ok(());
        }
        let result = Box::pin(self.publish()).await;
        self.failed_publish = result.is_err().then(|| self.position());
        result
    }

    fn is_snapshot_due(&self) -> bool {
        let threshold = self.snapshot.bytes.max(MIN_EVENT_BYTES);
        let bytes_since = |offset: u64| self.position().saturating_sub(offset);
        if self.failed_publish.is_some_and(|offset| bytes_since(offset) < threshold) {
            return false;
        }
        let covered = self.snapshot.offset;
        // A rule has discarded events, so no other reader can load the state.
        if self.snapshot.placeholder {
            return self.position() >= covered;
        }
        match self.snapshot.version().map(|version| version.cmp(&S::VERSION)) {
            Some(Ordering::Greater) => false,
            Some(Ordering::Less) => bytes_since(covered) > 0,
            Some(Ordering::Equal) | None => bytes_since(covered) >= threshold,
        }
    }

    async fn publish(&mut self) -> Result<()> {
        if self.snapshot.is_incomplete() {
            self.learn_snapshot().await?;
            if !self.is_snapshot_due() {
                return Ok(());
            }
        }
        match self.replace_snapshot().await {
            Err(error) if error.has_code(&LOST_RACE_CODES) => self.learn_snapshot().await,
            result => result,
        }
    }

    async fn learn_snapshot(&mut self) -> Result<()> {
        let fetched = timeout(DEADLINE, StreamInfo::fetch(&self.stream)).await;
        self.snapshot = fetched.map_err(|_elapsed| silence())??.snapshot.unwrap_or_default();
        Ok(())
    }

    /// Replaces only the known snapshot, since another one can have a newer version.
    async fn replace_snapshot(&mut self) -> Result<()> {
        let json = encode(&*self.state.0)?;
        let bytes = json.len();
        let content_type = content_type_of(S::VERSION);
        let known = self.snapshot.digest.as_ref().map(|digest| format!("\"{digest}\""));
        let request = self
            .stream
            .resource(Method::PUT, &format!("snapshot/{}", escape(&self.offset)))
            .header("if-match", known.as_deref())
            .header("if-none-match", known.is_none().then_some("*"))
            .body(content_type.as_str(), json)
            .patience(Patience::NONE);
        let deadline = DEADLINE + Duration::from_secs((bytes / UPLOAD_BYTES_PER_SECOND) as u64);
        let response = timeout(deadline, request.send()).await.map_err(|_elapsed| silence())??;
        self.snapshot = SnapshotInfo {
            offset: self.position(),
            bytes: bytes as u64,
            content_type: Some(content_type),
            digest: header(response.headers(), "stream-snapshot-digest"),
            placeholder: false,
        };
        Ok(())
    }
}
