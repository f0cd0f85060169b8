//! Finds the end of a stream also behind a cache that passes on `HEAD` as `GET`, as nginx's does.
//!
//! The response then has the end of the first page, at which a copy would stop.

use std::sync::Once;

use crate::client::{Call, Response};
use crate::failure::Failure;
use crate::output::screen::say;

const UP_TO_DATE: &str = "stream-up-to-date";

/// Sends `head`. Returns a response whose `Stream-Next-Offset` is the end of the stream.
pub(super) fn send(head: Call<'_>) -> Result<Response, Failure> {
    let response = head.send_with_retries()?;
    let has_length = response.number("content-length").as_u64() > Some(0);
    if !has_length || response.flag(UP_TO_DATE) {
        return Ok(response);
    }
    match head.query("offset", "now").send_with_retries() {
        // Another server can send a length for `HEAD`, and refuse its parameters.
        Err(failure) if failure.status() == Some(http::StatusCode::BAD_REQUEST) => Ok(response),
        at_end => at_end,
    }
}

/// Warns once if `response`, which is Headwater's, is that to a `GET`.
pub(super) fn warn_if_converted(response: &Response) {
    static WARNING: Once = Once::new();
    if response.flag(UP_TO_DATE) {
        WARNING.call_once(|| {
            say("warning: a proxy passes on HEAD as GET, which hides the lifetimes, retention \
                 rules and sources of streams; in nginx, set `proxy_cache_convert_head off`");
        });
    }
}
