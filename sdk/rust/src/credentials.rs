//! Tokens, and their renewal.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until, timeout};

use crate::error::{BoxError, HeadwaterError};
use crate::retry::{Attempt, Failure, Kind};
use crate::runtime;

/// The least time between two calls of the token function that are caused by a 403.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

type TokenFuture = BoxFuture<'static, Result<String, BoxError>>;
/// One call of a token function. It has `None` until the function returns.
type Call = watch::Receiver<Option<Attempt<Arc<str>>>>;

/// The source of tokens. An empty token is no credential.
#[derive(Clone)]
pub(crate) enum Credentials {
    Fixed(Arc<str>),
    EachRequest(Arc<dyn Fn() -> String + Send + Sync>),
    Renewed(Arc<Renewal>),
    /// A token function that each request calls in its own task, where it can see the caller.
    Uncached(Arc<Renewal>),
}

pub(crate) struct Renewal {
    function: Box<dyn Fn() -> TokenFuture + Send + Sync>,
    latest: Mutex<Option<Call>>,
    /// The last call that a 403 has caused, and its start.
    recheck: Mutex<Option<(Instant, Call)>>,
}

impl Credentials {
    pub(crate) fn renewed(function: impl Fn() -> TokenFuture + Send + Sync + 'static) -> Self {
        Self::Renewed(Arc::new(Renewal {
            function: Box::new(function),
            latest: Mutex::default(),
            recheck: Mutex::default(),
        }))
    }

    /// Changes only a token function.
    pub(crate) fn set_caching(&mut self, is_on: bool) {
        if let Self::Renewed(renewal) | Self::Uncached(renewal) = self.clone() {
            *self = if is_on { Self::Renewed(renewal) } else { Self::Uncached(renewal) };
        }
    }

    pub(crate) async fn token(&self, limit: Duration) -> Attempt<Arc<str>> {
        match self {
            Self::Fixed(token) => Ok(token.clone()),
            // The source may block, and that thread serves all blocking clients.
            Self::EachRequest(source) if runtime::is_this_thread() => {
                let source = source.clone();
                Ok(spawn_blocking(move || source())
                    .await
                    .map_err(HeadwaterError::bad_connection)?
                    .into())
            }
            Self::EachRequest(source) => Ok(source().into()),
            Self::Uncached(renewal) => renewal.run_function(limit).await,
            Self::Renewed(renewal) => {
                let mut call = renewal.call(limit);
                let result = call.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
                result.unwrap_or_else(|| Err(temporary("it panicked")))
            }
        }
    }

    pub(crate) fn has_stored_token(&self) -> bool {
        let Self::Renewed(renewal) = self else { return false };
        renewal.latest.lock().as_ref().and_then(token_of).is_some()
    }

    /// Forgets a token that the server has refused. Returns whether there can be a new one.
    pub(crate) fn forget(&self, refused: &Arc<str>) -> bool {
        let Self::Renewed(renewal) = self else { return matches!(self, Self::Uncached(_)) };
        // A later call can return the same text. Refusals of the earlier one do not concern it.
        let is_refused =
            |call: &mut Call| token_of(call).is_some_and(|it| Arc::ptr_eq(&it, refused));
        renewal.latest.lock().take_if(is_refused);
        true
    }

    /// Forgets the stored token, and the call that may be running.
    pub(crate) fn forget_any(&self) {
        if let Self::Renewed(renewal) = self {
            renewal.latest.lock().take();
            renewal.recheck.lock().take();
        }
    }

    /// Whether a request that has got 403 with this token can be sent with another one, because
    /// the user has a new right, or another user has signed in. If the function fails, the stored
    /// token stays. A call from before `sent_at` does not count: it may be older than the right.
    pub(crate) async fn has_other_than(
        &self,
        forbidden: &Arc<str>,
        sent_at: Instant,
        limit: Duration,
    ) -> bool {
        let Self::Renewed(renewal) = self else { return false };
        let stored = || renewal.latest.lock().as_ref().and_then(token_of);
        while let Some(present) = stored() {
            let (began, mut call) = renewal.recheck(present, sent_at, limit);
            // Unlike the result, the end of the channel comes after the token has been stored.
            while call.changed().await.is_ok() {}
            if began >= sent_at {
                break;
            }
            sleep_until(began + RECHECK_INTERVAL).await;
        }
        stored().as_ref() != Some(forbidden)
    }
}

impl Renewal {
    /// The call that runs or has succeeded, or else a new one.
    fn call(self: &Arc<Self>, limit: Duration) -> Call {
        let mut latest = self.latest.lock();
        if let Some(call) = latest.as_ref() {
            let is_running = call.has_changed().is_ok();
            if call.borrow().as_ref().map_or(is_running, Result::is_ok) {
                return call.clone();
            }
        }
        let (result, call) = watch::channel(None);
        *latest = Some(call.clone());
        drop(latest);
        // A task, so that the call does not end with the request that began it.
        let renewal = self.clone();
        tokio::spawn(async move { result.send_replace(Some(renewal.run_function(limit).await)) });
        call
    }

    /// The last call that a 403 has caused if it runs, is recent or began after `sent_at`, or else
    /// a new one. Also returns its start. A different token from a new call replaces `present`.
    fn recheck(
        self: &Arc<Self>,
        present: Arc<str>,
        sent_at: Instant,
        limit: Duration,
    ) -> (Instant, Call) {
        let mut recheck = self.recheck.lock();
        if let Some((began, call)) = recheck.as_ref()
            && (*began >= sent_at
                || began.elapsed() < RECHECK_INTERVAL
                || call.has_changed().is_ok())
        {
            return (*began, call.clone());
        }
        let (result, call) = watch::channel(None);
        let began = Instant::now();
        *recheck = Some((began, call.clone()));
        drop(recheck);
        let renewal = self.clone();
        tokio::spawn(async move {
            let returned = renewal.run_function(limit).await;
            let is_different = returned.as_ref().is_ok_and(|token| *token != present);
            let mut latest = renewal.latest.lock();
            let stored = latest.as_ref().and_then(token_of);
            result.send_replace(Some(returned));
            if is_different && stored.is_some_and(|token| Arc::ptr_eq(&token, &present)) {
                *latest = Some(result.subscribe());
            }
        });
        (began, call)
    }

    async fn run_function(&self, limit: Duration) -> Attempt<Arc<str>> {
        match timeout(limit, (self.function)()).await {
            Ok(Ok(token)) => checked(&token),
            Ok(Err(error)) => Err(of_function(&error)),
            Err(elapsed) => Err(temporary(elapsed)),
        }
    }
}

fn token_of(call: &Call) -> Option<Arc<str>> {
    call.borrow().as_ref()?.as_ref().ok().cloned()
}

fn checked(token: &str) -> Attempt<Arc<str>> {
    let token = token.trim();
    if token.bytes().all(|byte| byte.is_ascii_graphic()) {
        Ok(token.into())
    } else {
        Err(temporary("its result cannot be a token"))
    }
}

fn of_function(error: &BoxError) -> Failure {
    match error.downcast_ref::<HeadwaterError>() {
        Some(error) if matches!(error.status(), Some(401 | 403)) => {
            Failure { error: error.clone(), kind: Kind::Denied }
        }
        _ => temporary(error),
    }
}

fn temporary(cause: impl std::fmt::Display) -> Failure {
    HeadwaterError::Network(format!("the token function failed: {cause}")).into()
}
