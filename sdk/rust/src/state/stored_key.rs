//! Finds out whether a stream has an append with an idempotency key, and reads its events.

use std::time::Duration;

use http::Method;
use serde::Deserialize;
use tokio::time::{sleep, timeout};

use crate::error::{HeadwaterError, Result, TRIMMED_CODE};
use crate::message::Message;
use crate::producer::Producer;
use crate::read::Start;
use crate::response::{self, header, silence};
use crate::retry::{Attempt, Backoff, FIRST_DELAY, Failure, Kind, MAX_DELAY, Patience};
use crate::short_wait::Retried;
use crate::stream::AsyncStream;

/// A proxy may never respond to a request that it does not know.
const DEADLINE: Duration = Duration::from_secs(3);
/// After so many failures beside a working bootstrap, a proxy does not pass on the listing.
const MAX_ROUNDS: u32 = 3;
/// Only the listing locates the events of a stored key, so quick failures get more rounds then.
const MAX_ROUNDS_IF_STORED: u32 = 6;
const MAY_BE_DUPLICATE: &str = "a refused command may be a duplicate: repeat it with the same key";

/// The records of an append. Only a JSON stream has them.
#[derive(Clone, Copy, Default, Deserialize)]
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

enum Round {
    /// Another round would tell no more.
    Settled,
    /// The listing has failed, either at a dead node or at a proxy that does not know it.
    Unanswered(HeadwaterError),
}

impl AsyncStream {
    /// `None` if the key is not stored. Fails if an outage or a proxy hides that.
    ///
    /// Each round asks the listing of producers, which also names the records. If that fails, it
    /// asks the bootstrap, which every proxy of a state passes on.
    pub(super) async fn find_key(
        &self,
        key: Option<&str>,
        patience: Patience,
    ) -> Result<Option<Records>> {
        let Some(key) = key else { return Ok(None) };
        let id = Producer::new(key, 0).id;
        let mut outage = self.session.retry(patience);
        let mut backoff = Backoff::new(FIRST_DELAY, MAX_DELAY);
        let (mut rounds, mut found) = (1, None);
        loop {
            match Box::pin(self.ask_once(&id, &mut found)).await {
                Ok(Round::Unanswered(error)) if rounds < max_rounds(found.is_some(), &error) => {
                    rounds += 1;
                    sleep(backoff.next_delay()).await;
                }
                Ok(Round::Unanswered(error)) if found.is_none() => {
                    return Err(error.with_note(MAY_BE_DUPLICATE));
                }
                Ok(_) => return Ok(found),
                Err(failure) => {
                    if let Err(error) = outage.wait(failure).await {
                        return found.map(Some).ok_or_else(|| error.with_note(MAY_BE_DUPLICATE));
                    }
                }
            }
        }
    }

    /// Sets `found` if it learns that the key is stored. Fails if it learns nothing.
    async fn ask_once(&self, id: &str, found: &mut Option<Records>) -> Attempt<Round> {
        let failure = match self.find_producer(id).await {
            Ok(listed) => {
                *found = listed;
                return Ok(Round::Settled);
            }
            Err(failure) => failure,
        };
        let is_from_server = failure.error.code().is_some();
        // A caller who may not append has stored no command.
        if failure.error.has_code(&["FORBIDDEN"]) {
            return Ok(Round::Settled);
        }
        if found.is_none() {
            match self.knows_producer(id).await {
                Ok(Some(true)) => *found = Some(Records::default()),
                Ok(Some(false)) => return Ok(Round::Settled),
                Ok(None) | Err(Failure { kind: Kind::Final | Kind::Denied, .. }) => {}
                Err(outage) => return Err(outage),
            }
        }
        match failure.kind {
            Kind::Temporary | Kind::TokenRefused if is_from_server => Err(failure),
            Kind::Temporary => Ok(Round::Unanswered(failure.error)),
            _ if found.is_some() => Ok(Round::Settled),
            _ => Err(failure),
        }
    }

    /// `None` if the response to a bootstrap does not say.
    async fn knows_producer(&self, id: &str) -> Attempt<Option<bool>> {
        let response = self.bootstrap_request().header("producer-id", id).open(Retried::No).await?;
        Ok(header::<u64>(response.headers(), "producer-expected-seq").map(|seq| seq > 0))
    }

    async fn find_producer(&self, id: &str) -> Attempt<Option<Records>> {
        // An id sorts before all others that begin with it.
        let request =
            self.resource(Method::GET, "producers").query("prefix", id).query("limit", "1");
        let page = timeout(DEADLINE, request.attempt()).await.map_err(|_elapsed| silence())??;
        let Listing { producers } = response::json(page.body())?;
        Ok(producers.iter().find(|entry| entry.producer_id == id).map(|entry| entry.records))
    }

    /// No messages if the records are unknown or discarded.
    pub(super) async fn read_records(&self, records: Records) -> Result<Vec<Message>> {
        let Some((start, next)) = records.start.zip(records.next) else { return Ok(Vec::new()) };
        let mut missing = start..next;
        let mut messages = Vec::new();
        let mut batches = self.read_from(Start::record(start));
        while !missing.is_empty()
            && let Some(batch) = batches.next().await
        {
            let batch = match batch {
                Err(error) if error.code() == Some(TRIMMED_CODE) => return Ok(Vec::new()),
                batch => batch?,
            };
            let wanted = batch.messages.into_iter().zip(&mut missing);
            messages.extend(wanted.map(|(message, _record)| message));
        }
        Ok(messages)
    }
}

fn max_rounds(is_stored: bool, error: &HeadwaterError) -> u32 {
    if is_stored && *error != silence() { MAX_ROUNDS_IF_STORED } else { MAX_ROUNDS }
}
