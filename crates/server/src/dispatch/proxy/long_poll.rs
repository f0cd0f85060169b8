//! Ends a long-poll that waits at another node when this one drains. Only that node knows the
//! position for the response, so it is asked again, and told not to wait.

use std::future::pending;

use headwater_core::wire::headers::{PREFER, PREFERENCE_APPLIED};
use headwater_core::wire::query;
use http::{HeaderMap, HeaderValue};

use crate::http::{Head, Reply, Shutdown};

/// What the drain means for one attempt to pass a request on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::dispatch) enum LongPoll {
    /// The request is no long-poll.
    None,
    /// It waits until the drain.
    Waiting,
    /// The drain has begun.
    Last,
}

impl LongPoll {
    pub(in crate::dispatch) fn of(head: &Head, is_live: bool, shutdown: &Shutdown) -> Self {
        if !is_live || query::first(head.uri.query(), "live").is_some_and(|live| live == "sse") {
            Self::None
        } else if shutdown.is_draining() {
            Self::Last
        } else {
            Self::Waiting
        }
    }

    /// Adapts the headers for the other node.
    pub(in crate::dispatch) fn prepare(self, headers: &mut HeaderMap) {
        if self == Self::Last {
            headers.insert(PREFER, HeaderValue::from_static("wait=0"));
        }
    }

    /// Resolves when the attempt has to make way for the last one.
    pub(in crate::dispatch) async fn is_over(self, shutdown: &Shutdown) {
        if self == Self::Waiting { shutdown.drain().await } else { pending().await }
    }

    /// Removes the confirmation of a preference that the client has not sent.
    pub(in crate::dispatch) fn finish(self, reply: &mut Reply) {
        if self == Self::Last {
            reply.headers_mut().remove(PREFERENCE_APPLIED);
        }
    }
}
