//! One attempt of a standby to serve a request over its uplink. The usual handlers run, and call
//! the owner through this. If a call cannot be answered, the attempt ends with a [`Retry`].

use std::sync::Arc;

use headwater_core::command::{AppendReceipt, Body, Command, Receipt};
use headwater_core::ids::{Boundary, Incarnation, Offset};
use headwater_core::multi_append::MultiAppend;
use headwater_core::refusal::Refusal;
use headwater_core::stream::append::Append;
use headwater_core::stream::condition::Conditions;
use headwater_core::stream::read::StreamMetadata;
use headwater_core::wire::problem::Effect;
use headwater_engine::{self as engine, MultiOutcome};
use headwater_uplink::wire::Tokens;
use headwater_uplink::wire::{AccessVersion, Answer, Call, Location, Lookup, Piece};
use headwater_uplink::{Cause, Client, Fault};
use parking_lot::Mutex;

use crate::common::limits::{Rate, RateKind, RateLimited, RateSubject};
use crate::http::Failure;
use crate::node::cluster::Cluster;

/// What to do after an attempt that has changed nothing, in place of its response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retry {
    /// Serve it again, with the new keys.
    Now,
    /// Serve it again when an owner is available.
    Later,
    /// Pass it on to the owner.
    Proxy,
}

/// The state of one attempt.
pub(crate) struct UplinkRequest {
    pub(super) client: Arc<Client>,
    pub(super) cluster: Arc<Cluster>,
    /// The keys before the request was authorized.
    version: AccessVersion,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Whether the owner has found `version` current, under its lease.
    is_confirmed: bool,
    may_have_written: bool,

    is_last_attempt: bool,
    retry: Option<Retry>,
    user_rate: Option<Box<RateUse>>,
    /// The request's use of the rate of its bucket or client.
    rate: Option<Box<RateUse>>,
}

impl State {
    fn rate_use(&mut self, is_of_user: bool) -> &mut Option<Box<RateUse>> {
        if is_of_user { &mut self.user_rate } else { &mut self.rate }
    }
}

/// The rate limit of a request, and the tokens that the request has spent.
struct RateUse {
    subject: RateSubject,
    rate: Rate,
    spent: usize,
}

impl RateUse {
    fn call(&self, tokens: Tokens) -> Call {
        match &self.subject {
            RateSubject::Client(client) => Call::Rate(*client, tokens),
            RateSubject::Bucket(bucket) => Call::BucketRate(bucket.clone(), tokens),
        }
    }
}

impl UplinkRequest {
    /// `None` while this node has no keys.
    pub(crate) fn new(client: Arc<Client>, cluster: &Arc<Cluster>) -> Option<Arc<Self>> {
        let (version, cluster) = (cluster.access.version()?, Arc::clone(cluster));
        Some(Arc::new(Self { client, cluster, version, state: Mutex::default() }))
    }

    /// Another state on the same uplink, for reads that do not depend on the keys.
    pub(super) fn independent(&self) -> Arc<Self> {
        Arc::new(Self {
            client: Arc::clone(&self.client),
            cluster: Arc::clone(&self.cluster),
            version: self.version,
            state: Mutex::new(State { is_confirmed: true, ..State::default() }),
        })
    }

    /// The epoch of the owner.
    pub(super) fn epoch(&self) -> u64 {
        self.version.epoch
    }

    /// Sends a call at once, and returns the wait for its answer.
    pub(super) fn call(&self, call: Call) -> impl Future<Output = Result<Answer, Failure>> + Send {
        let is_write = matches!(call, Call::Append(..) | Call::MultiAppend(_));
        let confirms = !matches!(call, Call::Rate(..) | Call::BucketRate(..));
        let state = self.state.lock();
        let access = (is_write || !state.is_confirmed).then_some(self.version);
        let reply = state.retry.is_none().then(|| self.client.call(access, call));
        drop(state);
        async move {
            let result = match reply {
                Some(reply) => reply.await,
                None => Err(Fault::Unsent),
            };
            let mut state = self.state.lock();
            state.is_confirmed |= confirms && matches!(result, Ok(_) | Err(Fault::Refused(_)));
            state.may_have_written |=
                is_write && result.as_ref().map_or_else(Fault::may_be_applied, |_| true);
            drop(state);
            result.map_err(|fault| self.failure(fault))
        }
    }

    pub(super) fn lookup(
        &self,
        lookup: Lookup,
    ) -> impl Future<Output = Result<Result<StreamMetadata, Refusal>, Failure>> + Send {
        let answer = self.call(Call::Lookup(lookup));
        async move {
            match answer.await {
                Ok(answer) => Client::metadata(answer).map(Ok).map_err(|it| self.failure(it)),
                Err(Failure::Refused(refusal)) => Ok(Err(refusal)),
                Err(failure) => Err(failure),
            }
        }
    }

    pub(super) async fn locate(
        &self,
        stream: Incarnation,
        location: Location,
    ) -> Result<Option<Boundary>, Failure> {
        self.client.locate(stream, location).await.map_err(|fault| self.query_failure(fault))
    }

    pub(super) async fn read(
        &self,
        stream: Incarnation,
        from: Offset,
        to: Offset,
    ) -> Result<Piece, Failure> {
        self.client.read(stream, from, to).await.map_err(|fault| self.query_failure(fault))
    }

    /// Submits the command of an append.
    pub(super) async fn append(&self, command: Command) -> Result<AppendReceipt, Failure> {
        let (command, conditions) = match command {
            Command::If(conditional) => (conditional.command, conditional.conditions),
            command => (command, Conditions::default()),
        };
        let append = match command {
            Command::Append(append) if can_be_sent(&append) => append,
            _ => return Err(self.decline()),
        };
        match self.call(Call::Append(append, conditions)).await? {
            Answer::Appended(Receipt::Appended(receipt)) => Ok(receipt),
            _ => Err(self.failure(Fault::Unanswered)),
        }
    }

    pub(super) async fn multi_append(&self, request: MultiAppend) -> Result<MultiOutcome, Failure> {
        if !request.appends.iter().all(|append| can_be_sent(append.append())) {
            return Err(self.decline());
        }
        let count = request.appends.len();
        match self.call(Call::MultiAppend(request)).await? {
            Answer::MultiRefused(index, refusal) if index < count => {
                Ok(MultiOutcome::Refused(index, refusal.0))
            }
            Answer::MultiAppended(results, cause) => {
                let results = results.into_iter().map(|result| result.map_err(|it| it.0));
                let error = cause.map(|cause| cause.error(engine::Effect::NotApplied));
                Ok(MultiOutcome::Results(results.collect(), error))
            }
            _ => Err(self.failure(Fault::Unanswered)),
        }
    }

    /// Sets a rate limit in which the request counts.
    pub(super) fn set_rate_limit(&self, subject: RateSubject, rate: Rate) {
        let is_of_user = subject.kind() == RateKind::User;
        *self.state.lock().rate_use(is_of_user) =
            Some(Box::new(RateUse { subject, rate, spent: 0 }));
    }

    /// Takes tokens of the bucket or the client at the owner, if the request has such a rate limit.
    pub(super) async fn take_tokens(
        &self,
        tokens: Tokens,
    ) -> Result<Result<(), RateLimited>, Failure> {
        self.take(false, tokens).await
    }

    /// Like [`Self::take_tokens`], for the user.
    pub(super) async fn take_user_tokens(
        &self,
        tokens: Tokens,
    ) -> Result<Result<(), RateLimited>, Failure> {
        self.take(true, tokens).await
    }

    async fn take(
        &self,
        is_of_user: bool,
        tokens: Tokens,
    ) -> Result<Result<(), RateLimited>, Failure> {
        let call =
            self.state.lock().rate_use(is_of_user).as_ref().map(|rate_use| rate_use.call(tokens));
        let Some(call) = call else { return Ok(Ok(())) };
        let Answer::Rate(shortage) = self.call(call).await? else {
            return Err(self.failure(Fault::Unanswered));
        };
        Ok(self.state.lock().rate_use(is_of_user).as_mut().map_or(Ok(()), |rate_use| {
            rate_use.spent = match tokens {
                Tokens::Refund(returned) => rate_use.spent.saturating_sub(returned),
                _ => rate_use.spent + tokens.taken(shortage),
            };
            RateLimited::check(shortage, rate_use.rate, rate_use.subject.kind())
        }))
    }

    /// Ends the attempt, because only the owner can serve the request.
    pub(super) fn decline(&self) -> Failure {
        self.failure(Fault::Declined)
    }

    /// Makes this the last attempt, unless it has ended.
    pub(super) fn forbid_retry(&self) {
        let mut state = self.state.lock();
        state.is_last_attempt |= state.retry.is_none();
    }

    /// Whether the attempt has ended without a response.
    pub(super) fn has_ended(&self) -> bool {
        self.state.lock().retry.is_some()
    }

    /// Lets the owner confirm the keys and buckets, unless an answer has done so, or the attempt
    /// has ended.
    pub(crate) async fn confirm(&self) -> Result<(), Failure> {
        if self.has_ended() || self.state.lock().is_confirmed {
            return Ok(());
        }
        Box::pin(self.call(Call::Confirm)).await.map(drop)
    }

    /// Called when the handler has returned. `None` if its response stands. Otherwise the request
    /// has had no effect. `wanted` counts unless a call has already ended the attempt.
    pub(crate) async fn finish(&self, wanted: Option<Retry>) -> Option<Retry> {
        let (retry, rates) = {
            let mut state = self.state.lock();
            let can_retry = !(state.may_have_written || state.is_last_attempt);
            (
                state.retry.or(wanted).filter(|_| can_retry)?,
                [state.user_rate.take(), state.rate.take()],
            )
        };
        for rate in rates.into_iter().flatten().filter(|rate| rate.spent > 0) {
            drop(Box::pin(self.client.call(None, rate.call(Tokens::Refund(rate.spent)))).await);
        }
        Some(retry)
    }

    /// Notes whether a fault allows another attempt, and returns the response if there is none.
    pub(super) fn failure(&self, fault: Fault) -> Failure {
        let retry = match fault {
            Fault::AccessChanged => Some(Retry::Now),
            // A proxied request is held while the fence of a split is up.
            Fault::Declined | Fault::Refused(Refusal::Fenced) => Some(Retry::Proxy),
            Fault::Unsent | Fault::Unanswered => Some(Retry::Later),
            Fault::Failed(cause) | Fault::Interrupted(cause) => {
                matches!(cause, Cause::Unavailable | Cause::Stopped).then_some(Retry::Later)
            }
            _ => None,
        };
        let mut state = self.state.lock();
        state.retry = state.retry.or(retry);
        response(fault, state.may_have_written)
    }

    /// Like [`Self::failure`]. Messages that storage cannot read fail only their own stream.
    fn query_failure(&self, fault: Fault) -> Failure {
        match fault {
            Fault::Failed(_) => response(fault, false),
            _ => self.failure(fault),
        }
    }
}

/// The error in a JSON body cannot be sent. The owner has to find it again, since other refusals
/// take precedence.
fn can_be_sent(append: &Append) -> bool {
    !matches!(append.body, Body::Json(Err(_)))
}

fn response(fault: Fault, may_have_written: bool) -> Failure {
    let effect = if may_have_written { Effect::Unknown } else { Effect::NotApplied };
    match fault {
        Fault::Refused(refusal) => refusal.into(),
        Fault::Discarded | Fault::AccessChanged => Failure::unsettled(),
        Fault::ReaderLimit(limit) => Failure::many_readers(limit),
        Fault::BucketReaderLimit(limit) => Failure::many_bucket_readers(limit),
        Fault::WatchLimit(limit) => {
            Failure::busy("Standbys watch too many streams.", limit).named("max-watches")
        }
        Fault::Interrupted(cause) if may_have_written => {
            cause.error(engine::Effect::Unknown).into()
        }
        Fault::Failed(cause) | Fault::Interrupted(cause) => {
            cause.error(engine::Effect::NotApplied).into()
        }
        Fault::Declined => Failure::owner_unavailable("it has declined the call", effect),
        Fault::Unsent | Fault::Unanswered => {
            Failure::owner_unavailable("the uplink has ended", effect)
        }
    }
}
