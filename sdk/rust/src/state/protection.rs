//! Keeps a retention rule from discarding the events of a state that has no snapshot yet.

use std::sync::Arc;

use http::Method;

use super::definition::VersionedState;
use super::loader::{Folded, Protection};
use crate::error::{GONE_CODES, Result};
use crate::response::header;
use crate::retry::Patience;
use crate::snapshot_info::StreamInfo;

pub(super) const LOST_RACE_CODES: [&str; 3] =
    ["PRECONDITION_FAILED", "SNAPSHOT_STALE", "SNAPSHOT_CONFLICT"];
const DISCARDING_DIRECTIVES: [&str; 3] = ["max-age", "max-bytes", "max-messages"];
const ADVICE: &str = "a retention rule would discard the events of this state: allow the action \
                      publish, or create the stream without the rule";

impl<S: VersionedState> Folded<S> {
    /// A rule never passes the application's snapshot, so an empty one at offset 0 makes it wait.
    pub(super) async fn protect_from_rule(&mut self, patience: Patience) -> Result<()> {
        if self.protection == Protection::Settled {
            return Ok(());
        }
        // After a refusal, somebody else may have published a snapshot, or removed the rule.
        if self.retention_rule.is_none() || self.protection == Protection::Refused {
            Box::pin(self.learn_rule(patience)).await?;
        }
        let rule = self.retention_rule.as_deref().unwrap_or_default();
        if !self.snapshot.exists() && DISCARDING_DIRECTIVES.iter().any(|it| rule.contains(it)) {
            Box::pin(self.publish_empty_snapshot(patience)).await?;
        }
        self.protection = Protection::Settled;
        Ok(())
    }

    async fn learn_rule(&mut self, patience: Patience) -> Result<()> {
        match StreamInfo::fetch(&self.stream, patience).await {
            Ok(info) => {
                self.note_snapshot(info.snapshot.unwrap_or_default());
                self.retention_rule = info.retention_rule;
                Ok(())
            }
            Err(error) if error.is_retryable() || error.has_code(&GONE_CODES) => Err(error),
            // Other servers, and some proxies, do not have this route.
            Err(_) => Ok(()),
        }
    }

    async fn publish_empty_snapshot(&mut self, patience: Patience) -> Result<()> {
        // Below `/ds`, this would replace a concurrent snapshot, and end reads from `-1`.
        let mut stream = self.stream.clone();
        if let Some(path) = self.stream.path.encoded.strip_prefix("/ds/") {
            Arc::make_mut(&mut stream.path).encoded = format!("/{path}");
        }
        match stream.resource(Method::PUT, "snapshot/0").patience(patience).send().await {
            Ok(response) => {
                self.snapshot.digest = header(response.headers(), "stream-snapshot-digest");
                Ok(())
            }
            Err(error) if error.has_code(&LOST_RACE_CODES) => self.learn_rule(patience).await,
            Err(error) if error.is_retryable() || error.has_code(&GONE_CODES) => Err(error),
            Err(error) => {
                self.protection = Protection::Refused;
                Err(error.with_note(ADVICE))
            }
        }
    }
}
