//! A command on one or several streams: decide, append, and decide again on newer states.

use futures_util::future::{BoxFuture, join_all};
use serde::Serialize;

use super::definition::VersionedState;
use super::handle::{AsyncStateHandle, Updated};
use super::participant::{AnyHandle, AnyState, AnyUpdated, Participant};
use super::stored_key::Records;
use crate::append::{Appended, AtomicSender};
use crate::error::{CLOSED_CODE, HeadwaterError, MISSING_CODE, REPLACED_CODE, Result};
use crate::message::Message;
use crate::retry::Patience;

/// There is no pause between them: a writer that pauses loses against one that does not.
const MAX_ATTEMPTS: usize = 1000;
/// Several streams are not read at one instant, so a refusal holds once a further load has found
/// no change. On busy streams, it holds at this number.
const MAX_REFUSALS: usize = 3;
/// The conflict of a further stream hides a stored key, so the command looks it up this often.
const CONFLICTS_PER_LOOKUP: usize = 10;
const REPETITION_CODE: &str = "ATOMIC_REPETITION";

/// The encoded events for each stream, or for none.
pub(super) type Events = Vec<Vec<Message>>;

/// The inner error is that of `decide`, and leaves the states intact.
type Outcome<E> = Result<Result<Vec<AnyUpdated>, E>>;

impl<S: VersionedState> AsyncStateHandle<S> {
    /// Appends the events that `decide` returns for the state, and returns the new state.
    ///
    /// `decide` refuses with an error or without events. It runs again if its state was outdated,
    /// up to 1,000 times. If the [idempotency key](crate::AppendOptions::key) is already stored,
    /// the result is a [duplicate](Updated::duplicate), even if `decide` refuses. If the handle
    /// cannot find out whether it is stored, the update fails with the error of that lookup.
    ///
    /// If the stream has no snapshot, and a retention rule that discards messages, the update first
    /// publishes an empty snapshot, for which the rule waits. That needs the action `publish`.
    ///
    /// Updates in a tight loop can starve a more distant writer of the stream, which then fails
    /// with [`HeadwaterError::Conflict`]. Return many events from one update instead.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # #[derive(Default, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
    /// # struct Balance(i64);
    /// # impl State for Balance { type Event = i64; fn fold(&mut self, _: i64) {} }
    /// # impl VersionedState for Balance { const STATE_NAME: &str = "b"; const VERSION: u64 = 1; }
    /// # async fn run(account: AsyncStateHandle<Balance>) -> Result<(), BoxError> {
    /// let withdraw = |balance: &Balance| -> Result<_, BoxError> {
    ///     if balance.0 >= 80 { Ok(vec![-80]) } else { Err("no funds".into()) }
    /// };
    /// let updated = account.update(Some("payment-3"), withdraw).await?;
    /// println!("{} cents are left", updated.state.0);
    /// # Ok(()) }
    /// ```
    pub async fn update<E: From<HeadwaterError>>(
        &self,
        key: Option<&str>,
        mut decide: impl FnMut(&S) -> Result<Vec<S::Event>, E>,
    ) -> Result<Updated<S>, E> {
        let decide_on_any = |mut states: Vec<AnyState>| {
            let events = decide(&states.remove(0).downcast())?;
            Ok(vec![encode(&events)?])
        };
        let results: Result<_, E> = Box::pin(execute(&[self], key, decide_on_any)).await;
        Ok(results?.remove(0).downcast()?)
    }
}

pub(super) fn encode(events: &[impl Serialize]) -> Result<Vec<Message>> {
    events.iter().map(Message::json).collect()
}

/// Runs a command on different streams of one bucket. States and results are in their order.
pub(super) async fn execute<E>(
    handles: &[&dyn AnyHandle],
    key: Option<&str>,
    decide: impl FnMut(Vec<AnyState>) -> Result<Events, E>,
) -> Result<Vec<AnyUpdated>, E>
where
    E: From<HeadwaterError>,
{
    let participants = join(handles).await?;
    let mut command =
        Command { participants, key, is_current: false, may_be_stored: false, conflicts: 0 };
    let outcome = command.run(decide).await;
    let failure = outcome.as_ref().map(drop).map_err(Clone::clone);
    command.each(|participant| participant.finish(failure.clone())).await;
    outcome?
}

/// Takes the turns in the order of the streams' names, so that no commands wait for each other.
async fn join<'a>(handles: &[&'a dyn AnyHandle]) -> Result<Vec<Box<dyn Participant + 'a>>> {
    let mut places: Vec<usize> = (0..handles.len()).collect();
    places.sort_by_key(|place| &handles[*place].stream().path.name);
    let mut joined = Vec::new();
    for place in places {
        joined.push((place, handles[place].join().await?));
    }
    joined.sort_by_key(|(place, _)| *place);
    Ok(joined.into_iter().map(|(_, participant)| participant).collect())
}

struct Command<'a> {
    participants: Vec<Box<dyn Participant + 'a>>,
    /// The idempotency key, which only the first stream keeps.
    key: Option<&'a str>,
    /// Whether each state has been read to the end of its stream during this command.
    is_current: bool,
    /// If so, the command must not go to a new stream too.
    may_be_stored: bool,
    conflicts: usize,
}

impl<'a> Command<'a> {
    async fn run<E>(
        &mut self,
        mut decide: impl FnMut(Vec<AnyState>) -> Result<Events, E>,
    ) -> Outcome<E> {
        self.load_unknown_states().await?;
        let mut refusals = 0;
        for _ in 0..MAX_ATTEMPTS {
            match decide(self.states()) {
                Ok(events) if events.iter().any(|events| !events.is_empty()) => {
                    if let Some(results) = self.store(events).await? {
                        return Ok(Ok(results));
                    }
                }
                refusal => {
                    refusals += 1;
                    let holds = if self.has_one_stream() {
                        self.is_current
                    } else {
                        refusals >= MAX_REFUSALS
                    };
                    if holds || !self.load().await? {
                        return Ok(match self.find_duplicate().await? {
                            Some(duplicate) => Ok(duplicate),
                            None => refusal.map(|_| self.results()),
                        });
                    }
                }
            }
        }
        Err(HeadwaterError::Conflict)
    }

    async fn load_unknown_states(&mut self) -> Result<()> {
        let mut loads = Vec::new();
        self.is_current = true;
        for participant in &mut self.participants {
            if participant.remembers_state() {
                self.is_current = false;
            } else {
                loads.push(participant.load(true));
            }
        }
        join_all(loads).await.into_iter().try_for_each(|result| result.map(drop))
    }

    /// Returns whether a stream has changed.
    async fn load(&mut self) -> Result<bool> {
        let accepts_missing = !self.may_be_stored;
        let changes = self.try_each(|participant| participant.load(accepts_missing)).await?;
        self.is_current = true;
        Ok(changes.contains(&true))
    }

    /// `None` if a state was outdated, and is loaded again. Nothing is stored then.
    async fn store(&mut self, events: Events) -> Result<Option<Vec<AnyUpdated>>> {
        for (participant, messages) in self.participants.iter_mut().zip(events) {
            participant.propose(messages)?;
        }
        if self.try_each(Participant::create_if_missing).await?.contains(&false) {
            return Ok(None);
        }
        let results = self.append().await?;
        if results.is_none() {
            self.load().await?;
        }
        Ok(results)
    }

    async fn append(&mut self) -> Result<Option<Vec<AnyUpdated>>> {
        let mut sender = self.sender()?;
        let result = match self.try_each(Participant::protect_from_rule).await {
            Ok(_) => sender.send(self.patience()).await,
            Err(error) => Err(error),
        };
        let has_retried = sender.has_retried();
        self.may_be_stored |= has_retried;
        let error = match result {
            Ok(results) => return self.advance(results).await.map(Some),
            Err(HeadwaterError::Conflict) => return self.after_conflict(has_retried).await,
            // Like a conflict, this refusal comes only if the stream has not stored the append.
            Err(error) if error.is_redacted() && self.has_one_stream() => {
                return self.after_conflict(has_retried).await;
            }
            Err(error) => error,
        };
        match error.code() {
            Some(REPETITION_CODE) => {
                // The lookup only locates the events.
                let records = self.find_key().await.ok().flatten().unwrap_or_default();
                self.duplicate(records).await.map(Some)
            }
            // After a retry, the previous stream may have stored the events.
            Some(REPLACED_CODE) if !self.may_be_stored => Ok(None),
            Some(MISSING_CODE) if !self.may_be_stored && self.may_create() => Ok(None),
            // A closed stream refuses an append before it looks at the offset and the key.
            Some(CLOSED_CODE) if !self.is_current && !has_retried => Ok(None),
            Some(CLOSED_CODE) => self.find_duplicate().await?.map(Some).ok_or(error),
            _ => Err(error),
        }
    }

    fn sender(&self) -> Result<AtomicSender> {
        let appends = self.participants.iter().map(|participant| participant.conditional());
        let appends: Vec<_> = appends.collect::<Option<_>>().expect("all streams are created");
        AtomicSender::new(&appends[0], &appends[1..], self.key)
    }

    async fn advance(&mut self, results: Vec<Appended>) -> Result<Vec<AnyUpdated>> {
        if let Some(first) = results.first().filter(|first| first.duplicate && self.key.is_some()) {
            let records = Records { start: first.first_record, next: first.next_record };
            return self.duplicate(records).await;
        }
        let mut advances = Vec::new();
        for (participant, appended) in self.participants.iter_mut().zip(results) {
            advances.push(participant.advance(appended));
        }
        join_all(advances).await.into_iter().collect()
    }

    async fn after_conflict(&mut self, has_retried: bool) -> Result<Option<Vec<AnyUpdated>>> {
        if self.has_one_stream() || self.key.is_none() {
            // Each append had a producer, so the server would have recognised a repetition.
            self.may_be_stored = false;
            return Ok(None);
        }
        self.conflicts += 1;
        // Without an answer, the server recognises the key in a later attempt.
        if (has_retried || self.conflicts.is_multiple_of(CONFLICTS_PER_LOOKUP))
            && let Ok(Some(records)) = self.find_key().await
        {
            return self.duplicate(records).await.map(Some);
        }
        Ok(None)
    }

    async fn find_duplicate(&mut self) -> Result<Option<Vec<AnyUpdated>>> {
        let Some(records) = self.find_key().await? else { return Ok(None) };
        self.duplicate(records).await.map(Some)
    }

    async fn find_key(&self) -> Result<Option<Records>> {
        let Some(first) = self.participants[0].conditional() else { return Ok(None) };
        first.stream.find_key(self.key, self.patience()).await
    }

    /// `records` are those of the first stream.
    async fn duplicate(&mut self, records: Records) -> Result<Vec<AnyUpdated>> {
        self.try_each(Participant::catch_up).await?;
        let mut results = self.results();
        if let Some(first) = self.participants[0].conditional() {
            results[0].events = first.stream.read_records(records).await?;
        }
        for result in &mut results {
            result.duplicate = true;
        }
        Ok(results)
    }

    fn has_one_stream(&self) -> bool {
        self.participants.len() == 1
    }

    fn may_create(&self) -> bool {
        self.participants.iter().any(|participant| participant.may_create())
    }

    fn patience(&self) -> Patience {
        let patiences = self.participants.iter().map(|participant| participant.patience());
        patiences.min().unwrap_or(Patience::NONE)
    }

    fn states(&self) -> Vec<AnyState> {
        self.participants.iter().map(|participant| participant.state()).collect()
    }

    fn results(&self) -> Vec<AnyUpdated> {
        self.participants.iter().map(|participant| participant.result()).collect()
    }

    /// Runs a step for all streams side by side.
    fn each<'s, T: Send + 's>(
        &'s mut self,
        step: impl Fn(&'s mut (dyn Participant + 'a)) -> BoxFuture<'s, T>,
    ) -> BoxFuture<'s, Vec<T>> {
        Box::pin(join_all(self.participants.iter_mut().map(|participant| step(&mut **participant))))
    }

    /// Fails with the error of the first stream that has one, when all steps have ended.
    fn try_each<'s, T: Send + 's>(
        &'s mut self,
        step: impl Fn(&'s mut (dyn Participant + 'a)) -> BoxFuture<'s, Result<T>>,
    ) -> BoxFuture<'s, Result<Vec<T>>> {
        let results = self.each(step);
        Box::pin(async { results.await.into_iter().collect() })
    }
}
