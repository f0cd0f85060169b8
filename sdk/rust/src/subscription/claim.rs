//! The request with which a worker asks for work.

use std::time::Duration;

use futures_util::FutureExt as _;
use serde::de::DeserializeOwned;

use super::options::Stop;
use crate::error::Result;
use crate::request::Request;
use crate::response;
use crate::retry::Patience;

const NOTHING_TO_CLAIM: [&str; 3] = ["NO_PENDING_WORK", "ALREADY_CLAIMED", "SUBSCRIPTION_PAUSED"];
/// A claim of a pool that is open for longer waits for messages, so a stop can drop it.
const BUSY_CLAIM_TIME: Duration = Duration::from_millis(500);

/// `None` if there is nothing to claim, or after a stop. A stop lets an attempt end unless that
/// waits for messages, because its response can have leases that the worker has to release.
pub(super) async fn claim<T: DeserializeOwned>(request: Request, stop: &Stop) -> Result<Option<T>> {
    claim_with(request, Patience::Unlimited, stop, |body| response::json(body)).await
}

/// Like [`claim`], with a limit for the retries and a parser.
pub(super) async fn claim_with<T>(
    request: Request,
    patience: Patience,
    stop: &Stop,
    parse: fn(&[u8]) -> Result<T>,
) -> Result<Option<T>> {
    let mut retry = request.session.retry(patience);
    loop {
        let attempt = Box::pin(request.attempt());
        let attempt = if request.waits() {
            stop.interrupt_after(BUSY_CLAIM_TIME, attempt).await
        } else {
            Some(stop.limit(attempt.map(Ok)).await?)
        };
        let Some(attempt) = attempt else { return Ok(None) };
        match attempt.and_then(|response| Ok(parse(response.body())?)) {
            Ok(claimed) => return Ok(Some(claimed)),
            Err(failure) if failure.error.has_code(&NOTHING_TO_CLAIM) => return Ok(None),
            Err(failure) => match stop.interrupt(retry.wait(failure)).await {
                Some(waited) => waited?,
                None => return Ok(None),
            },
        }
    }
}
