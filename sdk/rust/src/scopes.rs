//! Shares streams with a user, through the user's scope stream.

mod grant;
mod list;

use std::time::Duration;

use serde::Serialize;
use tokio::time::sleep;

use self::grant::removes_access;
pub use self::list::Share;
use self::list::{List, grants_in};
use crate::append::AppendOptions;
use crate::error::{GONE_CODES, HeadwaterError, Result};
use crate::message::JSON;
use crate::read::Start;
use crate::retry::Backoff;
use crate::scope_queue::ScopeQueues;
use crate::stream::{AsyncStream, CreateOptions, Head};

const FIRST_DELAY: Duration = Duration::from_millis(2);
const MAX_DELAY: Duration = Duration::from_millis(100);

/// Why an attempt has stored no list.
enum Failure<E> {
    Load(E),
    Request(HeadwaterError),
    /// Another writer has changed or deleted the stream, so the list may be out of date.
    Overtaken(HeadwaterError),
}

impl AsyncStream {
    /// Replaces the list in this scope stream of a user, and creates the stream if needed.
    ///
    /// Call it after each commit that changes the user's rights. It succeeds only when a list that
    /// was loaded after the call began is stored. After an error or a cancellation, call it again.
    ///
    /// `load` returns all of the user's shares, and further members of the message: a value that
    /// serializes as a JSON object, or `()`. It runs again if another writer came first, and
    /// concurrent calls for one stream share the newest caller's `load`. So each run must read the
    /// latest committed data, not a cache, a replica or an open transaction's snapshot. It must not
    /// depend on the current request.
    ///
    /// If `load` fails, nothing is stored. Its caller gets that error, and the calls that share it
    /// get [`Fault::Data`](crate::Fault::Data). No other flaw blocks a removal. The call stores
    /// what it can, and then fails:
    ///
    /// - [`Fault::Argument`](crate::Fault::Argument) if a share was left out, for example for an
    ///   unknown action or an empty name.
    /// - The same if the list exceeds 256 KiB. Further members were left out, and then the last
    ///   shares.
    /// - The status 507 if there was no room. If the list takes a right away, the stream was
    ///   deleted, so the user has no shares. Otherwise nothing has changed.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # use serde_json::json;
    /// # async fn run(bucket: AsyncBucket) -> Result<(), BoxError> {
    /// let load = || async {
    ///     let document = Share::stream("doc-7", ["read", "append"]);
    ///     let project = Share::prefix("project-3.", ["read"]);
    ///     Ok::<_, BoxError>((vec![document, project], json!({ "titles": { "doc-7": "Plan" } })))
    /// };
    /// bucket.stream("scopes.ada")?.write_scopes(load).await?;
    /// # Ok(()) }
    /// ```
    pub async fn write_scopes<M, E, F>(&self, mut load: impl FnMut() -> F) -> Result<(), E>
    where
        M: Serialize,
        E: From<HeadwaterError>,
        F: Future<Output = Result<(Vec<Share>, M), E>>,
    {
        // The list belongs to the name, whatever incarnation or content type the handle has.
        let by_name = Self { pin: None, ..self.clone() }.with_content_type(JSON);
        let queues = if self.session.settings.credential_varies() || self.lease.is_some() {
            ScopeQueues::default()
        } else {
            self.session.scope_queues.clone()
        };
        let place = queues.join(format!("{}/{}", self.path.scope, self.path.name));
        let mut backoff = Backoff::new(FIRST_DELAY, MAX_DELAY);
        loop {
            if let Some(result) = place.result_or_turn().await {
                return Ok(result?);
            }
            let error = tokio::select! {
                biased;
                () = place.superseded() => continue,
                outcome = Box::pin(by_name.attempt_scopes(&mut load)) => match outcome {
                    Ok(flaw) => {
                        place.stored(&flaw.map_or(Ok(()), Err));
                        continue;
                    }
                    Err(Failure::Request(error)) => {
                        place.failed(error);
                        continue;
                    }
                    Err(Failure::Load(error)) => {
                        let text = "nothing was stored: the `load` of a concurrent call has failed";
                        place.failed(HeadwaterError::bad_data(text));
                        return Err(error);
                    }
                    Err(Failure::Overtaken(error)) => error,
                },
            };
            sleep(backoff.next_delay()).await;
            place.overtaken(error);
        }
    }

    /// Reads the tail, loads the list, and appends it there. Returns the flaw of the stored list.
    async fn attempt_scopes<M: Serialize, E, F: Future<Output = Result<(Vec<Share>, M), E>>>(
        &self,
        load: &mut impl FnMut() -> F,
    ) -> Result<Option<HeadwaterError>, Failure<E>> {
        // The tail comes first, so that a slower writer cannot store an older list.
        let tail = self.tail_of_scopes().await?;
        let list = {
            let (shares, members) = load().await.map_err(Failure::Load)?;
            List::new(&shares, &members, self.bucket_of_scopes())
        };
        let stream = self.with_incarnation(tail.incarnation.as_deref());
        match stream.append_scopes(&list, &tail.offset).await {
            Ok(()) => Ok(list.flaw),
            Err(error) if error == HeadwaterError::Conflict || error.has_code(&GONE_CODES) => {
                Err(Failure::Overtaken(error))
            }
            Err(error) => Err(Failure::Request(error)),
        }
    }

    /// Creates a missing stream.
    async fn tail_of_scopes<E>(&self) -> Result<Head, Failure<E>> {
        let is_missing = |error: &HeadwaterError| matches!(error.status(), Some(404 | 410));
        match self.head().await {
            Err(error) if is_missing(&error) => {}
            result => return result.map_err(Failure::Request),
        }
        let options =
            CreateOptions { retention_rule: Some("max-messages=1"), ..Default::default() };
        self.create_if_missing(options).await.map_err(Failure::Request)?;
        self.head().await.map_err(|error| {
            if is_missing(&error) { Failure::Overtaken(error) } else { Failure::Request(error) }
        })
    }

    async fn append_scopes(&self, list: &List, offset: &str) -> Result<()> {
        let options = AppendOptions { expect_offset: Some(offset), ..Default::default() };
        let mut no_room = match self.append_at_once(list.message.clone(), options).await {
            Err(error) if error.status() == Some(507) => error,
            result => return result.map(drop),
        };
        // A lack of room must not block a removal. Without the stream, the user has no shares.
        let stored = self.read_from(Start::last(1)).next().await.transpose()?;
        let stored = stored.filter(|it| it.offset == offset).ok_or(HeadwaterError::Conflict)?;
        let granted = stored.messages.first().map(|it| grants_in(it, self.bucket_of_scopes()));
        if removes_access(&granted.unwrap_or_default(), &list.grants) {
            self.delete_expecting(offset).await?;
            no_room.add_note("the scope stream was deleted, so the user has no shares");
        }
        Err(no_room)
    }

    /// Empty for `/v1/stream`.
    fn bucket_of_scopes(&self) -> &str {
        self.path.scope.trim_start_matches('/')
    }
}
