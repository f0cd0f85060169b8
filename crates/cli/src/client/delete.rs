//! Requests that delete one stream or many.

use http::Method;

use crate::address::StreamAddress;
use crate::client::incarnation::Pin;
use crate::client::selection::Selection;
use crate::client::{CONNECTIONS_MAX, Client, retry};
use crate::failure::{Exit, Outcome, unless_missing};
use crate::output::screen::say;
use crate::parallel;

pub(crate) fn one(client: &Client, stream: &StreamAddress, pin: &Pin) -> Outcome {
    let what = format!("delete {stream}");
    client.stream_call(Method::DELETE, stream, None, what).pinned(pin).send().map(drop)
}

/// A 404 without an error code can be that of a proxy, so the stream has to be missing afterwards.
fn if_present(client: &Client, stream: &StreamAddress) -> Outcome {
    match retry::while_rate_limited(|| one(client, stream, &Pin::default())) {
        Err(failure) if failure.is_missing() && failure.code().is_none() => {
            let head = client.stream_call(Method::HEAD, stream, None, format!("delete {stream}"));
            if unless_missing(head.send_with_retries())?.is_none() {
                return Ok(());
            }
            let why = "the stream exists, so something else has answered in place of the server";
            Err(failure.note(why).exit(Exit::Failed).hint("let the proxy pass on DELETE requests"))
        }
        deleted => unless_missing(deleted).map(drop),
    }
}

/// Deletes the selected streams, several at a time, so that they share the server's commits.
pub(crate) fn all(client: &Client, selection: &Selection) -> Outcome {
    let delete = |stream: &StreamAddress| if_present(client, stream);
    let mut count = 0;
    selection.each_page(client, |streams| {
        count += streams.len();
        parallel::in_order(streams, CONNECTIONS_MAX, delete, |_, deleted| deleted)
    })?;
    say(format_args!("deleted {count} {}", if count == 1 { "stream" } else { "streams" }));
    Ok(())
}
