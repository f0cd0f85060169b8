//! Finds out whether a stream has an append with an idempotency key, and reads its events.

use std::time::Duration;

use http::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::error::{Result, TRIMMED_CODE};
use crate::producer::Producer;
use crate::read::Start;
use crate::response::{self, silence};
use crate::retry::{Attempt, Kind};
use crate::stream::AsyncStream;

/// A route may never answer a request that it does not know.
const DEADLINE: Duration = Duration::from_secs(3);

/// The records of an append. Servers before 0.7.0 do not list them with its producer.
#[derive(Clone, Copy, Deserialize)]
pub(super) struct Records {
    #[serde(rename = "record_start")]
    pub(super) start: Option<u64>,
    #[serde(rename = "record_next")]
    pub(super) next: Option<u64>,
}

#[derive(Deserialize)]
struct Listing {
    producers: Vec<Entry>,
}

#[derive(Deserialize)]
struct Entry {
    producer_id: String,
    #[serde(flatten)]
    records: Records,
}

impl AsyncStream {
    /// `None` if the key is not stored, or if the credential or a route prevents the question.
    pub(super) async fn find_key(&self, key: Option<&str>) -> Result<Option<Records>> {
        let Some(key) = key else { return Ok(None) };
        let mut retry = self.session.retry(self.session.patience());
        let mut is_server_up = false;
        loop {
            let failure = match Box::pin(self.find_producer(key)).await {
                Ok(found) => return Ok(found),
                Err(failure) => failure,
            };
            let is_from_server = failure.error.code().is_some();
            match failure.kind {
                Kind::Temporary | Kind::TokenRefused if is_from_server => {
                    retry.wait(failure).await?;
                }
                // An outage must not hide a stored key. A request that routes pass on waits it out.
                Kind::Temporary if !is_server_up => {
                    Box::pin(self.bootstrap()).await?;
                    is_server_up = true;
                }
                _ => return Ok(None),
            }
        }
    }

    async fn find_producer(&self, key: &str) -> Attempt<Option<Records>> {
        let id = Producer::new(key, 0).id;
        // An id sorts before all others that begin with it.
        let request = self
            .resource(Method::GET, "producers")
            .query("prefix", id.as_str())
            .query("limit", "1");
        let page = timeout(DEADLINE, request.attempt()).await.map_err(|_elapsed| silence())??;
        let Listing { producers } = response::json(page.body())?;
        Ok(producers.iter().find(|entry| entry.producer_id == id).map(|entry| entry.records))
    }

    /// No events if the records are unknown or discarded.
    pub(super) async fn read_events<T: DeserializeOwned>(
        &self,
        records: Records,
    ) -> Result<Vec<T>> {
        let Some((start, next)) = records.start.zip(records.next) else { return Ok(Vec::new()) };
        let mut missing = start..next;
        let mut events = Vec::new();
        let mut batches = self.read_from(Start::record(start));
        while !missing.is_empty()
            && let Some(batch) = batches.next().await
        {
            let batch = match batch {
                Err(error) if error.code() == Some(TRIMMED_CODE) => return Ok(Vec::new()),
                batch => batch?,
            };
            for (message, _record) in batch.messages.iter().zip(&mut missing) {
                events.push(message.parse()?);
            }
        }
        Ok(events)
    }
}
