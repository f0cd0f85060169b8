//! A write can get a success that does not look like Headwater's, such as `{"ok":true}`.
//!
//! That may come from a proxy that has passed the write on and replaced the response. It may also
//! come from a fallback handler that accepts every request, and then the write is lost.
//!
//! With strict writes turned on, the client tells the two apart by a probe: a request without a
//! body to the same URL. It is a POST that Headwater would refuse, or a HEAD if the write got 204.
//! A refusal, or another kind of success than the write got, shows that the route does not accept
//! everything alike, and the write counts as stored. The same kind of success, or a redirect, makes
//! the write fail. So does a probe that gets no conclusive response after a few retries.

use std::time::Duration;

use http::header::{CONTENT_LENGTH, DATE, TRANSFER_ENCODING};
use http::{HeaderMap, Response, StatusCode};
use tokio::time::Instant;

use crate::error::{HeadwaterError, Result};
use crate::foreign::is_problem;
use crate::response::retry_after;

/// Without `Retry-After`, they wait 1, 2, 4 and 8 s.
const MAX_RETRIES: u32 = 4;

/// Strict writes leave out a response without the headers of HTTP servers. Stubs rely on that.
pub(crate) fn is_exempt(headers: &HeaderMap) -> bool {
    // A fixed response of `HAProxy` has only its length.
    let is_framed = headers.contains_key(CONTENT_LENGTH) || headers.contains_key(TRANSFER_ENCODING);
    !headers.contains_key(DATE) && (!is_framed || headers.contains_key("stream-next-offset"))
}

/// The attempts of the probe for one success.
pub(crate) struct Probe {
    pub(crate) is_after_204: bool,
    /// That of the write, unless the probe confirms it.
    error: HeadwaterError,
    began: Instant,
    retry_for: Duration,
    retries: u32,
}

impl Probe {
    pub(crate) fn new<B>(
        success: &Response<B>,
        error: HeadwaterError,
        retry_for: Duration,
    ) -> Self {
        Self {
            is_after_204: success.status() == StatusCode::NO_CONTENT,
            error,
            began: Instant::now(),
            retry_for,
            retries: 0,
        }
    }

    /// The delay before the next attempt, or `None` if the write is confirmed. `answer` has the
    /// beginning of its body, and is `None` after a failure of the network.
    pub(crate) fn judge(&mut self, answer: Option<Response<Vec<u8>>>) -> Result<Option<Duration>> {
        let Some(answer) = answer else { return self.retry(None).map(Some) };
        let is_confirmed = match answer.status().as_u16() {
            // A busy gateway sends these, whatever is after it.
            408 | 429 | 503 | 504 => return self.retry(retry_after(answer.headers())).map(Some),
            status @ 300.. => status >= 400,
            status => {
                let is_refusal = is_problem(answer.headers(), answer.body());
                is_refusal || (status == 204) != self.is_after_204
            }
        };
        if is_confirmed { Ok(None) } else { Err(self.error.clone()) }
    }

    fn retry(&mut self, asked: Option<Duration>) -> Result<Duration> {
        let delay = asked.unwrap_or(Duration::from_secs(1 << self.retries));
        let time_left = self.retry_for.saturating_sub(self.began.elapsed());
        if self.retries == MAX_RETRIES || delay >= time_left {
            return Err(self.error.clone());
        }
        self.retries += 1;
        Ok(delay)
    }
}
