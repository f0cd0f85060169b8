//! Finds and ends the answers whose writer has died.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::heartbeat::SUFFIX;
use super::{AnswerEvent, EndReason};
use crate::append::AppendOptions;
use crate::bucket::{AsyncBucket, ListOptions, StreamEntry};
use crate::error::{CLOSED_CODE, CONFLICT_CODE, GONE_CODES, HeadwaterError, Result, ignoring};
use crate::message::Message;

const SILENCE: Duration = Duration::from_secs(10);
/// The time between two probes of the server. A probe that takes longer counts as an outage.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const MAX_OUTAGES: u32 = 10;
const MAX_CONCURRENT_ENDS: usize = 256;
/// Marks the stream of a thread of runs, which stays open and is no answer.
const THREAD_ATTR: &str = "hw-thread";

type Identity = (String, Option<String>);

fn identity(entry: &StreamEntry) -> Identity {
    (entry.stream_id.clone(), entry.incarnation.clone())
}

impl AsyncBucket {
    /// Ends the started, open answers whose ids begin with `prefix`, and whose writer shows no sign
    /// of life for 10 seconds, with [`EndReason::Interrupted`]. It takes that time once, for any
    /// number of answers. A task then goes on checking the other ones, until they have ended or a
    /// request fails for good.
    pub async fn finish_interrupted(&self, prefix: &str) -> Result<()> {
        self.finish_interrupted_after(prefix, SILENCE).await
    }

    /// Like [`AsyncBucket::finish_interrupted`], with another time. Below 6 seconds, a living
    /// writer may have no heartbeat in it.
    pub async fn finish_interrupted_after(&self, prefix: &str, silence: Duration) -> Result<()> {
        let mut left = self.check(prefix, silence, None).await?;
        let (bucket, prefix) = (self.clone(), prefix.to_owned());
        // In a rolling deploy, the old instance is killed after the new one has started.
        tokio::spawn(async move {
            while !left.is_empty() {
                sleep(silence.max(PROBE_INTERVAL)).await;
                left = bucket.check(&prefix, silence, Some(&left)).await.unwrap_or_default();
            }
        });
        Ok(())
    }

    /// Ends the silent answers, and returns the other open ones.
    async fn check(
        &self,
        prefix: &str,
        silence: Duration,
        only: Option<&HashSet<Identity>>,
    ) -> Result<HashSet<Identity>> {
        let (mut silent, before) = self.survey(prefix).await?;
        silent.retain(|entry| only.is_none_or(|only| only.contains(&identity(entry))));
        let mut spared: HashSet<_> = silent.iter().map(identity).collect();
        self.watch(&mut silent, silence).await?;
        if silent.is_empty() {
            return Ok(spared);
        }
        let (_, after) = self.survey(prefix).await?;
        silent.retain(|StreamEntry { stream_id, .. }| {
            after.get(stream_id).is_none_or(|heartbeat| before.get(stream_id) == Some(heartbeat))
        });
        let ends = stream::iter(silent).map(|entry| self.end(entry));
        let mut ends = ends.buffer_unordered(MAX_CONCURRENT_ENDS);
        while let Some(ended) = ends.next().await {
            let ended = ended.map(|identity| spared.remove(&identity));
            ignoring(&GONE_CODES, ignoring(&[CONFLICT_CODE, CLOSED_CODE], ended))?;
        }
        Ok(spared)
    }

    /// The started, open answers, and the last heartbeats by the id of their answer.
    async fn survey(&self, prefix: &str) -> Result<(Vec<StreamEntry>, HashMap<String, Value>)> {
        let (mut answers, mut heartbeats) = (Vec::new(), HashMap::new());
        let mut entries = self.list(ListOptions { prefix, attrs: true, ..ListOptions::default() });
        while let Some(mut entry) = entries.next().await.transpose()? {
            let attrs = entry.attrs.take();
            let is_thread = attrs.as_ref().is_some_and(|attrs| attrs[THREAD_ATTR] == true);
            if !is_thread && !entry.closed && entry.offset.parse() != Ok(0_u64) {
                answers.push(entry);
            } else if let Some((id, attrs)) = entry.stream_id.strip_suffix(SUFFIX).zip(attrs) {
                heartbeats.insert(id.to_owned(), attrs["heartbeat"].clone());
            }
        }
        Ok((answers, heartbeats))
    }

    /// Waits until the server has been available for `silence` in a row, since no writer can show
    /// life during an outage. Removes the answers in which a probe finds a change.
    async fn watch(&self, silent: &mut Vec<StreamEntry>, silence: Duration) -> Result<()> {
        let (mut left, mut outages) = (silence, 0);
        while let Some(entry) = silent.last().filter(|_| !left.is_zero()) {
            sleep(left.min(PROBE_INTERVAL)).await;
            let started_at = Instant::now();
            if self.has_changed(entry).await? {
                silent.pop();
            }
            if started_at.elapsed() < PROBE_INTERVAL {
                left = left.saturating_sub(PROBE_INTERVAL);
            } else if outages < MAX_OUTAGES {
                (left, outages) = (silence, outages + 1);
            } else {
                let detail = "the server fails too often to tell which writers live";
                return Err(HeadwaterError::network(detail));
            }
        }
        Ok(())
    }

    async fn has_changed(&self, entry: &StreamEntry) -> Result<bool> {
        let options = ListOptions { prefix: &entry.stream_id, ..ListOptions::default() };
        let now = self.list(options).next().await.transpose()?;
        Ok(now.is_none_or(|now| identity(&now) != identity(entry) || now.offset != entry.offset))
    }

    async fn end(&self, entry: StreamEntry) -> Result<Identity> {
        let answer = self.stream(&entry.stream_id)?.with_incarnation(entry.incarnation.as_deref());
        let end = Message::json(&AnswerEvent::End { reason: EndReason::Interrupted })?;
        // The condition spares each answer that has got a token since the first listing.
        let options = AppendOptions { expect_offset: Some(&entry.offset), key: None, close: true };
        answer.append_at_once(end, options).await.map(|_| identity(&entry))
    }
}
