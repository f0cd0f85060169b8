//! Requests that delete one stream or many.

use std::thread;

use ureq::http::Method;

use crate::address::StreamAddress;
use crate::client::incarnation::Pin;
use crate::client::selection::Selection;
use crate::client::{CONNECTIONS_MAX, Client, Payload, retry};
use crate::failure::{Outcome, unless_missing};
use crate::output::screen::say;

pub(crate) fn one(client: &Client, stream: &StreamAddress, pin: &Pin) -> Outcome {
    let what = format!("delete {stream}");
    client
        .stream_call(Method::DELETE, stream.path(), stream, what)
        .pinned(pin)
        .send(Payload::none())
        .map(drop)
}

/// Deletes the selected streams, several at a time, so that they share the server's commits.
pub(crate) fn all(client: &Client, selection: &Selection) -> Outcome {
    let delete = |stream: &StreamAddress| {
        unless_missing(retry::while_rate_limited(|| one(client, stream, &Pin::default()))).map(drop)
    };
    let mut count = 0;
    selection.each_page(client, |streams| {
        count += streams.len();
        let parts = streams.chunks(streams.len().div_ceil(CONNECTIONS_MAX).max(1));
        thread::scope(|scope| {
            let threads: Vec<_> =
                parts.map(|part| scope.spawn(move || part.iter().try_for_each(delete))).collect();
            threads.into_iter().try_for_each(|thread| thread.join().expect("it does not panic"))
        })
    })?;
    say(format_args!("deleted {count} {}", if count == 1 { "stream" } else { "streams" }));
    Ok(())
}
