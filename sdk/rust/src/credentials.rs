//! Tokens, and their renewal.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::blocking::runtime;
use crate::error::{BoxError, HeadwaterError};
use crate::retry::{Attempt, Failure, Kind};

type TokenFuture = BoxFuture<'static, Result<String, BoxError>>;
/// One call of a token function. It has `None` until the function returns.
type Call = watch::Receiver<Option<Attempt<Arc<str>>>>;

/// The source of tokens. An empty token is no credential.
#[derive(Clone)]
pub(crate) enum Credentials {
    Fixed(Arc<str>),
    EachRequest(Arc<dyn Fn() -> String + Send + Sync>),
    Renewed(Arc<Renewal>),
}

pub(crate) struct Renewal {
    function: Box<dyn Fn() -> TokenFuture + Send + Sync>,
    latest: Mutex<Option<Call>>,
}

impl Credentials {
    pub(crate) fn renewed(function: impl Fn() -> TokenFuture + Send + Sync + 'static) -> Self {
        Self::Renewed(Arc::new(Renewal { function: Box::new(function), latest: Mutex::default() }))
    }

    pub(crate) async fn token(&self, limit: Duration) -> Attempt<Arc<str>> {
        match self {
            Self::Fixed(token) => Ok(token.clone()),
            // The source may block, and that thread serves all blocking clients.
            Self::EachRequest(source) if runtime::is_this_thread() => {
                let source = source.clone();
                Ok(spawn_blocking(move || source()).await.map_err(HeadwaterError::invalid)?.into())
            }
            Self::EachRequest(source) => Ok(source().into()),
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
        let Self::Renewed(renewal) = self else { return false };
        // A later call can return the same text. Refusals of the earlier one do not concern it.
        let is_refused =
            |call: &mut Call| token_of(call).is_some_and(|it| Arc::ptr_eq(&it, refused));
        renewal.latest.lock().take_if(is_refused);
        true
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
        tokio::spawn(async move {
            result.send_replace(Some(match timeout(limit, (renewal.function)()).await {
                Ok(Ok(token)) => checked(&token),
                Ok(Err(error)) => Err(of_function(&error)),
                Err(elapsed) => Err(temporary(elapsed)),
            }));
        });
        call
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
